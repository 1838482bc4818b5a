//! Finds the host's scripts and schedules that rely on one daemon. A backup would still succeed after its data has left.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use regex::{Regex, escape};

/// The usual places of schedules, units, scripts and their settings.
pub(super) const PLACES: [&str; 8] = [
    "/etc",
    "/home",
    "/opt",
    "/root",
    "/srv",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/var/spool/cron",
];
/// Those that name a daemon's directory for other reasons.
const OTHERS: [&str; 7] = [
    "/fstab",
    "/netd.toml",
    "/updatedb.conf",
    ".log",
    ".md",
    ".mount",
    ".txt",
];
const MAX_BYTES: u64 = 256 << 10;

/// The things that pass from one daemon to the other.
pub(super) struct Departure<'a> {
    /// The directory that volumes leave.
    pub(super) from: &'a Path,
    pub(super) to: &'a Path,
    /// The command line that no longer finds the tasks.
    pub(super) program: &'a str,
    pub(super) services: &'a [String],
}

/// The text files near the top of these places that miss a departure. Hidden ones, such as a shell's history, do not count.
pub(super) fn outdated(departure: &Departure<'_>, places: &[&str]) -> io::Result<Vec<String>> {
    let search = "-xdev -maxdepth 3 -mindepth 1 -name .* -prune -o -xtype f -print0";
    // It fails if a place is missing.
    let output = Command::new("find")
        .arg("-H")
        .args(places)
        .args(search.split(' '))
        .output()?;
    let [from, to] = [departure.from, departure.to].map(Path::to_string_lossy);
    let names = Vec::from_iter(departure.services.iter().map(|it| escape(it))).join("|");
    let [directory, command, unmeant] = [
        format!(r"{}(?:/volumes|/?(?:[^\w./-]|$))", escape(&from)),
        format!(
            r"{} (?:exec|ps|cp) .*(?-u:\b)(?:{names})(?-u:\b)",
            departure.program
        ),
        r"^\s*#|exclude|data-root|DOCKER_HOST|netd\.sock".to_owned(),
    ]
    .map(|it| Regex::new(&it).map_err(io::Error::other));
    let (directory, command, unmeant) = (directory?, command?, unmeant?);
    let misses = |text: String| {
        let is_adapted = text.contains(&*to);
        let mut lines = text.lines().filter(|it| !unmeant.is_match(it));
        lines.any(|it| !is_adapted && directory.is_match(it) || command.is_match(it))
    };
    // The files of /proc have no size.
    let is_outdated = |file: &&str| {
        !OTHERS.iter().any(|it| file.ends_with(it))
            && fs::metadata(file).is_ok_and(|it| (1..MAX_BYTES).contains(&it.len()))
            && fs::read_to_string(file).is_ok_and(misses)
    };
    let files = String::from_utf8_lossy(&output.stdout);
    Ok(files
        .split('\0')
        .filter(is_outdated)
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_of_the_old_directory_and_of_tasks_are_found() {
        let place = tempfile::tempdir().unwrap();
        let copy = "0 3 * * * root rsync -a --delete /srv/docker/ /backup";
        for (name, text) in [
            ("all", copy),
            (
                "dump",
                "docker exec $(docker ps -qf name=shop_db) pg_dump | gzip",
            ),
            ("one", "tar -c /srv/docker/volumes/data/_data"),
            (".history", copy),
            ("adapted", "tar -c /srv/docker/volumes /srv/netd/volumes"),
            ("fstab", "/dev/sdb /srv/docker"),
            ("logs", "/srv/docker/containers/*/*.log /srv/docker-files"),
            ("other", "docker exec shop_db2 true\n# /srv/docker"),
        ] {
            fs::write(place.path().join(name), text).unwrap();
        }
        let departure = Departure {
            from: Path::new("/srv/docker"),
            to: Path::new("/srv/netd"),
            program: "docker",
            services: &["shop_db".to_owned()],
        };
        let place = place.path().to_str().unwrap();
        let mut found = outdated(&departure, &["/missing", place]).unwrap();
        found.sort();
        assert_eq!(
            found,
            ["all", "dump", "one"].map(|it| format!("{place}/{it}"))
        );
    }
}
