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
    /// The command line that no longer finds the tasks, and the one that does.
    pub(super) programs: [&'a str; 2],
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
    let [program, successor] = departure.programs;
    let command = |program| format!(r"{program} (?:exec|ps|cp) .*(?-u:\b)(?:{names})(?-u:\b)");
    let [directory, old, new, unmeant] = [
        format!(r"(?m){}(?:/volumes|/?(?:[^\w./-]|$))", escape(&from)),
        command(program),
        command(successor),
        r#"(?m)^\s*#.*|(?:exclude|data-root)["':= ]+\S+|.*netd\.sock.*"#.to_owned(),
    ]
    .map(|it| Regex::new(&it).map_err(io::Error::other));
    let (directory, old, new, unmeant) = (directory?, old?, new?, unmeant?);
    let misses = |whole: String| {
        if !whole.contains(&*from) && !whole.contains(program) {
            return false;
        }
        let text = unmeant.replace_all(&whole, "");
        directory.is_match(&text) && !text.contains(&*to)
            || old.is_match(&text) && !new.is_match(&text)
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
        let copy = "0 3 * * * root rsync -a --delete --exclude tmp /srv/docker/ /backup";
        for (name, text) in [
            ("all", copy),
            (
                "dump",
                "docker exec $(docker ps -qf name=shop_db) pg_dump | gzip\nnetctl exec wiki_db pg_dump",
            ),
            ("one", "tar -c /srv/docker/volumes/data/_data"),
            (".history", copy),
            ("adapted", "tar -c /srv/docker/volumes /srv/netd/volumes"),
            (
                "both",
                "docker exec shop_db dump || netctl exec shop_db dump",
            ),
            ("without", "tar -c --exclude=/srv/docker /"),
            ("fstab", "/dev/sdb /srv/docker"),
            ("logs", "/srv/docker/containers/*/*.log /srv/docker-files"),
            ("other", "docker exec shop_db2 true\n# /srv/docker"),
        ] {
            fs::write(place.path().join(name), text).unwrap();
        }
        let departure = Departure {
            from: Path::new("/srv/docker"),
            to: Path::new("/srv/netd"),
            programs: ["docker", "netctl"],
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
