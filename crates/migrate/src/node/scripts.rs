//! Finds the host's scripts and schedules that name a path. A backup of a directory that volumes have left would still succeed.

use std::io;
use std::path::Path;
use std::process::Command;

/// The usual places of schedules, units, scripts and their settings.
pub(super) const PLACES: [&str; 6] = [
    "/etc",
    "/opt",
    "/root",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/var/spool/cron",
];

/// The small text files with `path` near the top of these places. Hidden ones, such as a shell's history, do not count.
pub(super) fn naming(path: &Path, places: &[&str]) -> io::Result<Vec<String>> {
    let search =
        "-xdev -maxdepth 3 -mindepth 1 -name .* -prune -o -type f -size -256k -exec grep -lsIF -e";
    // Its status tells only whether each place exists, and each call of grep has found something.
    let output = Command::new("find")
        .arg("-H")
        .args(places)
        .args(search.split(' '))
        .arg(path)
        .args(["{}", "+"])
        .output()?;
    let found = String::from_utf8_lossy(&output.stdout);
    Ok(found.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_schedule_is_found_and_a_history_is_not() {
        let place = tempfile::tempdir().unwrap();
        fs::create_dir(place.path().join("cron.d")).unwrap();
        let backup = "0 3 * * * root rsync -a --delete /srv/docker/volumes/ /backup";
        for (name, text) in [
            ("cron.d/backup", backup),
            (".history", backup),
            ("fstab", "/dev/sdb /srv/docker"),
        ] {
            fs::write(place.path().join(name), text).unwrap();
        }
        let place = place.path().to_str().unwrap();
        let found = naming(Path::new("/srv/docker/volumes"), &["/missing", place]);
        assert_eq!(found.unwrap(), [format!("{place}/cron.d/backup")]);
    }
}
