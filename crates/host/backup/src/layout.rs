//! The repositories below the location that the operator has stated.
//!
//! Any key of a restic repository opens all of it. So data that different nodes may read is in different repositories.
//!
//! | path | content |
//! |---|---|
//! | `state` | the managers' state, and the images that no registry has |
//! | `volumes/NAME` | a volume with an owner |
//! | `nodes/NODE/volumes/NAME` | a node's own copy of a volume |
//! | `nodes/NODE/unnamed` | the unnamed volumes of that node's replicas and containers, which get new names all the time |
//! | `nodes/NODE/directories/WORDS-HASH` | a tied directory |
//! | the location itself | all backups of format 9 |

use ring::digest::{SHA256, digest};

pub const STATE: &str = "state";
pub const SHARED: &str = "";

/// The longest file name.
const MAX_NAME: usize = 255;
/// Characters of a path that stay readable in a file name.
const READABLE: usize = 80;

/// The path of the repository for a name in `netctl backup status`.
#[must_use]
pub fn path_of(name: &str) -> String {
    match name.rsplit_once('@') {
        None if name.starts_with('(') => STATE.to_owned(),
        None => format!("volumes/{}", file_name(name)),
        Some((source, node)) => {
            let kind = if source.starts_with('/') {
                "directories"
            } else {
                "volumes"
            };
            format!("nodes/{}/{kind}/{}", file_name(node), file_name(source))
        }
    }
}

/// The path of the repository for the unnamed volumes of a node.
#[must_use]
pub fn unnamed_of(node: &str) -> String {
    format!("nodes/{}/unnamed", file_name(node))
}

/// A file name that stands for this text alone, also in a URL. The name of a volume stays as it is.
#[must_use]
pub fn file_name(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
    if text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(is_plain)
        && text.len() <= MAX_NAME
    {
        return text.to_owned();
    }
    let words = String::from_iter(
        text.chars()
            .map(|letter| if is_plain(letter) { letter } else { '_' }),
    );
    let hash = hex(&digest(&SHA256, text.as_bytes()).as_ref()[..8]);
    format!(
        "_{}-{hash}",
        words[words.len().saturating_sub(READABLE)..].trim_start_matches('_')
    )
}

/// The location of a repository, as restic takes it.
#[must_use]
pub fn location_of(stated: &str, path: &str) -> String {
    match stated {
        _ if path == SHARED => stated.to_owned(),
        // The home directory of an SFTP server.
        _ if stated.ends_with(':') => format!("{stated}{path}"),
        _ => format!("{}/{path}", stated.trim_end_matches('/')),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_a_repository_of_its_own_below_the_location() {
        for (name, start) in [
            ("(state)", "state"),
            ("(images)", "state"),
            ("state", "volumes/state"),
            ("data@n1", "nodes/n1/volumes/data"),
            ("/srv/my db@n1", "nodes/n1/directories/_srv_my_db-"),
            ("/srv/a@b@n1", "nodes/n1/directories/_srv_a_b-"),
            ("..", "volumes/_..-"),
            ("data@../é", "nodes/_..__-"),
        ] {
            assert!(path_of(name).starts_with(start), "{}", path_of(name));
        }
        assert_ne!(path_of("/a/b@n1"), path_of("/a_b@n1"));
        assert!(file_name(&"/x".repeat(2000)).len() < MAX_NAME);
        assert_eq!(
            location_of("s3:host/bucket/", STATE),
            "s3:host/bucket/state"
        );
        assert_eq!(location_of("sftp:me@host:", STATE), "sftp:me@host:state");
    }
}
