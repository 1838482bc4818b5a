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
const OTHERS: [&str; 5] = ["/netd.toml", "/updatedb.conf", ".log", ".md", ".txt"];
/// The commands that look for the objects of a daemon.
const VERBS: &str = "container|cp|exec|inspect|logs|ps|run|service|stack|volume";
const MAX_BYTES: u64 = 256 << 10;

/// The things that pass from one daemon to the other.
pub(super) struct Departure<'a> {
    /// The directory that volumes leave.
    pub(super) from: &'a Path,
    pub(super) to: &'a Path,
    /// The command line that no longer finds the tasks, and the one that does.
    pub(super) programs: [&'a str; 2],
    /// Of stacks, services and volumes.
    pub(super) names: &'a [String],
}

/// The links and text files near the top of these places that miss a departure. Hidden ones, such as a shell's history, do not count.
pub(super) fn outdated(departure: &Departure<'_>, places: &[&str]) -> io::Result<Vec<String>> {
    let search = "-xdev -maxdepth 3 -mindepth 1 -name .* -prune -o -type f,l -print0";
    // It fails if a place is missing.
    let output = Command::new("find")
        .arg("-H")
        .args(places)
        .args(search.split(' '))
        .output()?;
    let patterns = Patterns::new(departure).map_err(io::Error::other)?;
    let volumes = departure.from.join("volumes");
    // The files of /proc have no size.
    let is_outdated = |file: &&str| {
        fs::read_link(file).is_ok_and(|it| it.starts_with(&volumes) && it != volumes)
            || !OTHERS.iter().any(|it| file.ends_with(it))
                && fs::metadata(file)
                    .is_ok_and(|it| it.is_file() && (1..MAX_BYTES).contains(&it.len()))
                && fs::read_to_string(file).is_ok_and(|it| patterns.miss(file, &it))
    };
    let files = String::from_utf8_lossy(&output.stdout);
    Ok(files
        .split('\0')
        .filter(is_outdated)
        .map(str::to_owned)
        .collect())
}

struct Patterns {
    /// Comments, and the places that name a directory without reading it.
    unmeant: Regex,
    directory: Regex,
    /// A path inside a volume.
    inner: Regex,
    new_directory: Regex,
    /// A line with a command of the old daemon and a name.
    command: Regex,
    /// The two parts of that, which a script may have apart, and a loop over all volumes.
    parts: [Regex; 3],
    new_command: Regex,
}

impl Patterns {
    fn new(departure: &Departure<'_>) -> Result<Self, regex::Error> {
        let [from, to] = [departure.from, departure.to].map(|it| escape(&it.to_string_lossy()));
        let names = || departure.names.iter().map(|it| escape(it));
        let short = names().filter_map(|it| Some(it.split_once('_')?.1.to_owned()));
        let all = Vec::from_iter(names().chain(short.map(|it| format!("name=[\"'^_]*{it}"))));
        let name = format!(r"(?-u:\b)(?:{})(?-u:\b)", all.join("|"));
        let [program, successor] = departure.programs;
        let command = |program| format!(r"{program} +(?:{VERBS}) ");
        // Docker's client serves both daemons.
        let socket = if successor == "netctl" {
            r"|netd\.sock"
        } else {
            ""
        };
        Ok(Self {
            unmeant: Regex::new(r#"(?m)^\s*#.*|(?:exclude|data-root)["':= ]+\S+"#)?,
            directory: Regex::new(&format!(r"(?m){from}(?:/volumes|/?(?:[^\w./-]|$))"))?,
            inner: Regex::new(&format!(r"{from}/volumes/\S"))?,
            new_directory: Regex::new(&to)?,
            command: Regex::new(&format!("{}.*{name}", command(program)))?,
            parts: [
                Regex::new(&command(program))?,
                Regex::new(&format!(
                    r"{name}|(?-u:\b)(?:{})_",
                    Vec::from_iter(names()).join("|")
                ))?,
                Regex::new(&format!("{program} +volume +ls"))?,
            ],
            new_command: Regex::new(&format!("{}.*{name}{socket}", command(successor)))?,
        })
    }

    fn miss(&self, file: &str, whole: &str) -> bool {
        if !self.directory.is_match(whole) && !self.parts[0].is_match(whole) {
            return false;
        }
        let text = self.unmeant.replace_all(whole, "");
        if file.ends_with("/fstab") || Path::new(file).extension().is_some_and(|it| it == "mount") {
            return self.inner.is_match(&text);
        }
        let runs = whole.starts_with("#!") || file.contains("/cron") || file.contains("/systemd/");
        let [has_command, has_name, has_loop] = self.parts.each_ref().map(|it| it.is_match(&text));
        let is_meant =
            self.command.is_match(&text) || runs && (has_command && has_name || has_loop);
        self.directory.is_match(&text) && !self.new_directory.is_match(&text)
            || is_meant && !self.new_command.is_match(&text)
    }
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
            ("sftp.mount", "What=/srv/docker/volumes/data/_data"),
            (
                "apart",
                "#!/bin/sh\nV=data\ntar -c $(docker volume inspect -f {{.Mountpoint}} $V)",
            ),
            ("crontab", "docker run --network shop_net postgres pg_dump"),
            ("short", "docker exec $(docker ps -qf name=db) pg_dump"),
            (
                "every",
                "#!/bin/sh\nfor it in $(docker volume ls -q); do save $it; done",
            ),
            (
                "pointed",
                "export DOCKER_HOST=unix:///run/netd/netd.sock\ndocker exec shop_db dump",
            ),
            ("logs", "/srv/docker/containers/*/*.log /srv/docker-files"),
            ("other", "docker exec shop_db2 true\n# /srv/docker"),
        ] {
            fs::write(place.path().join(name), text).unwrap();
        }
        std::os::unix::fs::symlink("/srv/docker/volumes/data/_data", place.path().join("link"))
            .unwrap();
        let departure = Departure {
            from: Path::new("/srv/docker"),
            to: Path::new("/srv/netd"),
            programs: ["docker", "netctl"],
            names: &["shop", "shop_db", "data"].map(str::to_owned),
        };
        let place = place.path().to_str().unwrap();
        let mut found = outdated(&departure, &["/missing", place]).unwrap();
        found.sort();
        assert_eq!(
            found,
            [
                "all",
                "apart",
                "crontab",
                "dump",
                "every",
                "link",
                "one",
                "sftp.mount",
                "short"
            ]
            .map(|it| format!("{place}/{it}"))
        );
    }
}
