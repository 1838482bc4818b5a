//! Backups as restic's snapshots, and the choice of one.
//!
//! A snapshot's host is the name of its volume, which restic groups by. Its tags have the rest of a [`BackupSnapshot`];
//! snapshots without them belong to other programs, and are never touched.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::{BackupSnapshot, Timestamp};
use serde::Deserialize;

/// Digits of an identifier that all releases of restic print.
pub(crate) const ID_LENGTH: usize = 8;
/// Ends the host of empty backups, so that they displace no others.
const EMPTY: &str = "/empty";
/// Ends the host of a dump, so that the newest snapshot of a volume's own host has its files.
const DUMP: &str = "/dump";

/// The difference between clocks beyond which a backup is from the future.
const MAX_SKEW: Duration = Duration::from_hours(1);

/// A snapshot in restic's output.
#[derive(Debug, Deserialize)]
pub(crate) struct Listed {
    pub(crate) id: String,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    tags: Vec<String>,
}

impl Listed {
    pub(crate) fn read(&self, repository: &str) -> Option<BackupSnapshot> {
        let text = |name: &str| {
            self.tags
                .iter()
                .find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
        };
        let number = |name| text(name)?.parse().ok();
        Some(BackupSnapshot {
            id: self.id.get(..ID_LENGTH)?.to_owned(),
            name: self
                .hostname
                .trim_end_matches(EMPTY)
                .trim_end_matches(DUMP)
                .to_owned(),
            cluster: text("netd")?.to_owned(),
            time: Timestamp(UNIX_EPOCH + Duration::from_millis(number("moment")?)),
            is_dump: text("dump")?.parse().ok()?,
            files: number("files")?,
            bytes: number("bytes")?,
            pause_ms: number("pause")?,
            volumes: number("volumes")?,
            repository: repository.to_owned(),
        })
    }
}

/// The options of `restic backup` that describe a snapshot.
pub(crate) fn options(snapshot: &BackupSnapshot) -> [String; 2] {
    let BackupSnapshot {
        name,
        cluster,
        time,
        is_dump,
        files,
        bytes,
        pause_ms,
        volumes,
        ..
    } = snapshot;
    let moment = time
        .0
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis();
    let suffix = if *is_dump && name != BackupSnapshot::STATE {
        DUMP
    } else if *bytes == 0 && name != BackupSnapshot::IMAGES {
        EMPTY
    } else {
        ""
    };
    [
        format!("--host={name}{suffix}"),
        format!(
            "--tag=netd={cluster},moment={moment},dump={is_dump},files={files},bytes={bytes},pause={pause_ms},volumes={volumes}"
        ),
    ]
}

/// Leaves one backup of each volume and moment: its dump if that `is_wanted` for the volume, and otherwise its files. Release
/// 0.10.0 has stored dumps without files, which stay.
pub fn keep_kind(all: &mut Vec<BackupSnapshot>, is_wanted: impl Fn(&str) -> bool) {
    let moment = |snapshot: &BackupSnapshot| (snapshot.name.clone(), snapshot.time);
    let with_files =
        BTreeSet::from_iter(all.iter().filter(|snapshot| !snapshot.is_dump).map(moment));
    all.retain(|snapshot| {
        if is_wanted(&snapshot.name) {
            snapshot.is_dump
        } else {
            !snapshot.is_dump || !with_files.contains(&moment(snapshot))
        }
    });
}

/// No backup can be picked.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoChoice {
    #[error("the repository has no such backup of {0}")]
    None(String),
    #[error("the repository has backups of {0} from several clusters: {1}")]
    Clusters(String, String),
}

/// The newest backup of a name up to a time: from the first of `clusters` that has one, else from the only cluster that does.
/// Those from the future, and those whose moment has lost one of the `partners`, count only where there are no others.
///
/// # Errors
/// When there is none, or it is not clear which.
pub fn newest<'a>(
    all: &'a [BackupSnapshot],
    (name, partners): (&str, &[String]),
    clusters: &[String],
    at: Option<Timestamp>,
) -> Result<&'a BackupSnapshot, NoChoice> {
    let is_whole = |it: &BackupSnapshot| {
        let stored = Vec::from_iter(
            all.iter()
                .filter(|other| other.time == it.time)
                .map(|it| &it.name),
        );
        stored.len() as u64 >= it.volumes || partners.iter().all(|it| stored.contains(&it))
    };
    let of_cluster = |cluster: &String| {
        let own = all.iter().filter(|it| {
            it.name == name && it.cluster == *cluster && at.is_none_or(|at| it.time <= at)
        });
        own.max_by_key(|it| {
            (
                it.time.0 < SystemTime::now() + MAX_SKEW,
                is_whole(it),
                it.time,
            )
        })
    };
    let none = || NoChoice::None(name.to_owned());
    let holders = BTreeSet::from_iter(
        all.iter()
            .filter(|it| it.name == name)
            .map(|it| &it.cluster),
    );
    if clusters.iter().any(|it| holders.contains(it)) {
        return clusters.iter().find_map(of_cluster).ok_or_else(none);
    }
    match &Vec::from_iter(holders.into_iter().filter_map(of_cluster))[..] {
        [] => Err(none()),
        [only] => Ok(only),
        several => {
            let texts = several
                .iter()
                .map(|it| format!("{} until {}", it.cluster, it.time));
            Err(NoChoice::Clusters(
                name.to_owned(),
                Vec::from_iter(texts).join(", "),
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volumes_of_one_task_come_from_one_past_moment() {
        let all = [
            backup("data", "a", 1, 2),
            backup("wal", "a", 1, 2),
            backup("data", "a", 2, 2),
            backup("data", "a", 1 << 33, 1),
        ];
        for at in [None, Some(all[2].time)] {
            assert_eq!(
                newest(&all, ("data", &["wal".to_owned()]), &[], at),
                Ok(&all[0])
            );
            assert_eq!(newest(&all, ("data", &[]), &[], at), Ok(&all[2]));
        }
    }

    #[test]
    fn the_backups_of_another_cluster_never_replace_its_own() {
        let all = [
            backup("data", "a", 2, 1),
            backup("data", "b", 1, 1),
            backup("data", "b", 3, 1),
        ];
        let own = ["new", "a"].map(str::to_owned);
        assert_eq!(newest(&all, ("data", &[]), &own, None), Ok(&all[0]));
        assert!(matches!(
            newest(&all, ("data", &[]), &own, Some(all[1].time)),
            Err(NoChoice::None(_))
        ));
        assert!(matches!(
            newest(&all, ("data", &[]), &[], None),
            Err(NoChoice::Clusters(..))
        ));
    }

    #[test]
    fn a_dump_counts_if_it_is_wanted_or_has_no_files_beside_it() {
        let dump = |second| BackupSnapshot {
            is_dump: true,
            ..backup("data", "a", second, 1)
        };
        let (alone, files, beside) = (dump(1), backup("data", "a", 2, 1), dump(2));
        for (is_wanted, newer) in [(false, &files), (true, &beside)] {
            let mut all = vec![alone.clone(), files.clone(), beside.clone()];
            keep_kind(&mut all, |_| is_wanted);
            assert_eq!(all, [alone.clone(), newer.clone()]);
        }
    }

    fn backup(name: &str, cluster: &str, second: u64, volumes: u64) -> BackupSnapshot {
        let time = Timestamp(UNIX_EPOCH + Duration::from_secs(second));
        BackupSnapshot {
            id: String::new(),
            name: name.to_owned(),
            cluster: cluster.to_owned(),
            time,
            is_dump: false,
            files: 1,
            bytes: 1,
            pause_ms: 0,
            volumes,
            repository: String::new(),
        }
    }
}
