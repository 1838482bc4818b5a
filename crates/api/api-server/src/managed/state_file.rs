//! The file of a backup: JSON whose last field is a checksum of all before it.
//!
//! White space does not count, so that a file may be formatted, or get other line endings. Backups of releases up to 0.8.0
//! have no checksum, and those releases ignore it.
//!
//! With autolock, that JSON is encrypted by the unlock key, inside a file of format [`LOCKED`].

use api::cluster::Contents;
use control::ca::UnlockKey;
use images::Digest;
use raft::{Backup, BackupFormat, Committed, ForeignFormat, Key};
use serde::{Deserialize, Serialize};

const LOCKED: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Locked {
    format: u32,
    encrypted: Contents,
}

/// Start of the last field. Within a JSON string the quotes would be escaped.
const FIELD: &str = r#","checksum":""#;
/// End of that field, and of the file.
const END: &str = r#""}"#;

/// A file cannot be restored.
#[derive(Debug, thiserror::Error)]
pub(super) enum BadBackup {
    #[error(transparent)]
    Newer(#[from] ForeignFormat),
    #[error("not a backup: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error(
        "this backup is damaged or was edited: use another copy, or delete its field `checksum` to restore it as it is"
    )]
    Changed,
    #[error(
        "this backup is encrypted: give the unlock key that its cluster had at the time with --unlock-key-file"
    )]
    NoKey,
    #[error(
        "the unlock key does not open this backup: it needs the key of its time, or is damaged"
    )]
    WrongKey,
}

/// Encrypts a file.
pub(super) fn lock(file: Vec<u8>, key: &UnlockKey) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&Locked {
        format: LOCKED,
        encrypted: Contents(Key::new(&key.0).seal(file)),
    })
}

/// Reads a file that may be encrypted.
pub(super) fn open(file: &[u8], key: Option<&str>) -> Result<Committed, BadBackup> {
    let Ok(Locked {
        format: LOCKED,
        encrypted,
    }) = serde_json::from_slice(file)
    else {
        return read(file);
    };
    let key: UnlockKey = key
        .ok_or(BadBackup::NoKey)?
        .trim()
        .parse()
        .map_err(|_| BadBackup::WrongKey)?;
    read(
        &Key::new(&key.0)
            .unseal(&encrypted.0)
            .ok_or(BadBackup::WrongKey)?,
    )
}

pub(super) fn write(backup: &Backup) -> serde_json::Result<Vec<u8>> {
    let mut file = serde_json::to_vec(backup)?;
    // The closing brace.
    file.pop();
    let checksum = Digest::of(&without_space(&file));
    file.extend(format!("{FIELD}{checksum}{END}").bytes());
    Ok(file)
}

fn read(file: &[u8]) -> Result<Committed, BadBackup> {
    if let Ok(format) = serde_json::from_slice::<BackupFormat>(file) {
        format.check()?;
    }
    if is_changed(&without_space(file)) {
        return Err(BadBackup::Changed);
    }
    Ok(serde_json::from_slice::<Backup>(file)?.open()?)
}

/// Whether the file ends with a checksum that is not that of its content.
fn is_changed(file: &[u8]) -> bool {
    let length = FIELD.len() + Digest::of(b"").to_string().len() + END.len();
    let (content, last) = file.split_at(file.len().saturating_sub(length));
    let checksum = last.strip_prefix(FIELD.as_bytes());
    let checksum = checksum.and_then(|it| it.strip_suffix(END.as_bytes()));
    checksum.is_some_and(|it| it != Digest::of(content).to_string().as_bytes())
}

fn without_space(text: &[u8]) -> Vec<u8> {
    let visible = text.iter().filter(|it| !it.is_ascii_whitespace());
    visible.copied().collect()
}

#[cfg(test)]
mod tests {
    use control::State;

    use super::*;

    fn backup() -> Backup {
        Backup::new(&Committed {
            index: 4711,
            state: State::default(),
        })
    }

    #[test]
    fn changed_content_is_refused_but_changed_space_is_not() {
        let file = String::from_utf8(write(&backup()).unwrap()).unwrap();
        let formatted = file.replace(',', ",\r\n  ") + "\n";
        for same in [&file, &formatted] {
            assert_eq!(read(same.as_bytes()).unwrap().index, 4711);
            let changed = read(same.replacen("4711", "4712", 1).as_bytes());
            assert!(matches!(changed, Err(BadBackup::Changed)));
        }
        let cut = read(&file.as_bytes()[..file.len() - 1]);
        assert!(matches!(cut, Err(BadBackup::Malformed(_))));
    }

    #[test]
    fn only_the_unlock_key_opens_a_locked_file() {
        let [key, other] = [1, 2].map(|byte| UnlockKey([byte; 32]));
        let file = lock(write(&backup()).unwrap(), &key).unwrap();
        assert!(!String::from_utf8_lossy(&file).contains("index"));
        assert_eq!(
            open(&file, Some(&format!("{key}\r\n"))).unwrap().index,
            4711
        );
        assert!(matches!(open(&file, None), Err(BadBackup::NoKey)));
        assert!(matches!(
            open(&file, Some(&other.to_string())),
            Err(BadBackup::WrongKey)
        ));
    }

    #[test]
    fn backups_without_a_checksum_open() {
        let file = serde_json::to_vec(&backup()).unwrap();
        assert_eq!(read(&file).unwrap().index, 4711);
    }
}
