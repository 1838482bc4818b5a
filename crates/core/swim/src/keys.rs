//! Gossip keys and their file, with one key per line, the newest first.
//!
//! A key that is announced and not in use yet is in a second file (`<file>.next`), so that the ring is complete and in
//! order after a crash at any step of a rotation.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::SecureRandom as _;
use serde::{Deserialize, Serialize};

const HEADER: &str =
    "# Gossip keys, one a line. The first is in use, the others are still accepted.\n";

/// Last line of a key file that managers write. All releases read it as a comment.
const MANAGED: &str =
    "# Managed by the cluster. The first key is in use, the others are still accepted.\n";

/// A key of AES-256.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key([u8; 32]);

impl Key {
    /// Generates a key.
    ///
    /// # Panics
    ///
    /// When the operating system has no random numbers.
    #[must_use]
    pub fn random() -> Self {
        Self(random())
    }

    /// Parses a key of the key file.
    #[must_use]
    pub fn from_base64(text: &str) -> Option<Self> {
        BASE64.decode(text).ok()?.try_into().ok().map(Self)
    }

    /// The key as in the key file.
    #[must_use]
    pub fn to_base64(&self) -> String {
        BASE64.encode(self.0)
    }

    pub(crate) const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(…)")
    }
}

/// Cryptographically random bytes.
pub(crate) fn random<const LENGTH: usize>() -> [u8; LENGTH] {
    let mut bytes = [0; LENGTH];
    ring::rand::SystemRandom::new()
        .fill(&mut bytes)
        .expect("the operating system has random numbers");
    bytes
}

/// A key ring cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum KeyRingError {
    #[error("read gossip keys from {}", file.display())]
    Read { file: PathBuf, source: io::Error },
    /// The file or its replacement cannot be written. The old file is unchanged.
    #[error("write gossip keys to {}", file.display())]
    Write { file: PathBuf, source: io::Error },
    /// A line is neither a key nor a comment.
    #[error("line {line} of {} is not a gossip key: expected 32 bytes in base64", file.display())]
    NoKey {
        file: PathBuf,
        /// Line number, from 1.
        line: usize,
    },
    /// The file has no key.
    #[error("{} has no gossip key", file.display())]
    Empty { file: PathBuf },
}

/// The keys of a node: the first encrypts, each decrypts.
#[derive(Clone, Debug)]
pub struct KeyRing {
    file: Option<PathBuf>,
    /// Present and previous keys, the newest first; never empty.
    pub(crate) keys: Vec<Key>,
    /// A key that other members may not have yet.
    pub(crate) next: Option<Key>,
    /// Whether managers write the file: nodes do not rotate or send the keys then.
    pub(crate) is_managed: bool,
}

impl KeyRing {
    /// Reads the ring from its file.
    ///
    /// # Errors
    ///
    /// When the file cannot be read, has no key, or has an invalid line.
    pub fn load(file: &Path) -> Result<Self, KeyRingError> {
        let keys = read(file)?;
        let next = next_file(file);
        let is_managed = fs::read_to_string(file).is_ok_and(|text| Self::is_managed(&text));
        Ok(Self {
            is_managed,
            next: if next.exists() && !is_managed {
                read(&next)?.pop()
            } else {
                None
            },
            file: Some(file.to_owned()),
            keys,
        })
    }

    /// Creates a file with a new key.
    ///
    /// # Errors
    ///
    /// When it cannot be written, or exists.
    pub fn create(file: &Path) -> Result<Self, KeyRingError> {
        let exists = || KeyRingError::Write {
            file: file.to_owned(),
            source: io::ErrorKind::AlreadyExists.into(),
        };
        if file.exists() {
            return Err(exists());
        }
        let ring = Self {
            file: Some(file.to_owned()),
            ..Self::in_memory(Key::random())
        };
        ring.save()?;
        Ok(ring)
    }

    /// A ring without a file: rotations are lost when the process ends.
    #[must_use]
    pub fn in_memory(key: Key) -> Self {
        Self {
            file: None,
            keys: vec![key],
            next: None,
            is_managed: false,
        }
    }

    /// Text of a key file for keys of managers, the present one first.
    #[must_use]
    pub fn managed(keys: impl Iterator<Item = String>) -> String {
        keys.map(|key| key + "\n").collect::<String>() + MANAGED
    }

    /// Whether managers have written a key file with this text.
    #[must_use]
    pub fn is_managed(text: &str) -> bool {
        text.ends_with(MANAGED)
    }

    /// The keys as in the key file, the present one first.
    pub fn texts(&self) -> impl Iterator<Item = String> {
        self.keys.iter().map(Key::to_base64)
    }

    pub(crate) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Remembers a key that is to be used soon.
    pub(crate) fn announce(&mut self, key: &Key) -> Result<(), KeyRingError> {
        if self.keys.contains(key) {
            return Ok(());
        }
        if let Some(file) = &self.file {
            write(&next_file(file), std::slice::from_ref(key))?;
        }
        self.next = Some(key.clone());
        Ok(())
    }

    /// Whether this node has missed the present key of others, whose previous ones are `older`.
    ///
    /// If both sides of a partition have replaced the same key, the greater new one wins.
    pub(crate) fn is_behind(&self, key: &Key, older: &[Key]) -> bool {
        let own = &self.keys[0];
        match (older.contains(own), self.keys[1..].contains(key)) {
            (true, false) => true,
            (false, true) => false,
            (true, true) | (false, false) => key >= own,
        }
    }

    /// Moves a key to the front.
    pub(crate) fn promote(&mut self, key: &Key) -> Result<(), KeyRingError> {
        if self.keys.first() == Some(key) {
            return Ok(());
        }
        let mut promoted = self.clone();
        promoted.keys.retain(|known| known != key);
        promoted.keys.insert(0, key.clone());
        if promoted.next.as_ref() == Some(key) {
            promoted.next = None;
        }
        promoted.save()?;
        *self = promoted;
        Ok(())
    }

    /// Removes all keys but these; never the present one.
    pub(crate) fn keep(&mut self, keys: &[Key]) -> Result<(), KeyRingError> {
        let mut kept = self.clone();
        let in_use = kept.keys.remove(0);
        kept.keys.retain(|key| keys.contains(key));
        kept.keys.insert(0, in_use);
        kept.next = kept.next.filter(|next| keys.contains(next));
        if kept.keys.len() < self.keys.len() || kept.next != self.next {
            kept.save()?;
            *self = kept;
        }
        Ok(())
    }

    fn save(&self) -> Result<(), KeyRingError> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        write(file, &self.keys)?;
        // In this order, a crash leaves the key in both files, which is harmless.
        if self.next.is_none() {
            match fs::remove_file(next_file(file)) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    return Err(KeyRingError::Write {
                        file: next_file(file),
                        source,
                    });
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn next_file(file: &Path) -> PathBuf {
    with_suffix(file, ".next")
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn read(file: &Path) -> Result<Vec<Key>, KeyRingError> {
    let text = fs::read_to_string(file).map_err(|source| KeyRingError::Read {
        file: file.to_owned(),
        source,
    })?;
    let mut keys = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }
        let key = Key::from_base64(line).ok_or_else(|| KeyRingError::NoKey {
            file: file.to_owned(),
            line: index + 1,
        })?;
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    if keys.is_empty() {
        return Err(KeyRingError::Empty {
            file: file.to_owned(),
        });
    }
    Ok(keys)
}

/// Replaces the file atomically: a reader, or the next start, sees the old ring or the new one.
fn write(file: &Path, keys: &[Key]) -> Result<(), KeyRingError> {
    let replace = || -> io::Result<()> {
        let draft = with_suffix(file, ".new");
        match fs::remove_file(&draft) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut text = HEADER.to_owned();
        for key in keys {
            text.push_str(&key.to_base64());
            text.push('\n');
        }
        let mut options = OpenOptions::new();
        let mut target = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;
        target.write_all(text.as_bytes())?;
        target.sync_all()?;
        fs::rename(&draft, file)?;
        let directory = file.parent().filter(|path| !path.as_os_str().is_empty());
        File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
    };
    replace().map_err(|source| KeyRingError::Write {
        file: file.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn file() -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("gossip.key");
        (directory, file)
    }

    #[test]
    fn comments_and_empty_lines_are_passed_over_and_a_bad_line_is_named() {
        let (_directory, file) = file();
        let key = Key::random();
        fs::write(&file, format!("# ours\n\n{} # new\n", key.to_base64())).unwrap();
        assert_eq!(KeyRing::load(&file).unwrap().keys, [key]);

        fs::write(&file, "# ours\n\nc2hvcnQ=\n").unwrap();
        let error = KeyRing::load(&file).unwrap_err().to_string();
        assert!(error.starts_with("line 3 of "), "{error}");

        fs::write(&file, "# none\n").unwrap();
        assert!(matches!(
            KeyRing::load(&file),
            Err(KeyRingError::Empty { .. })
        ));
    }

    #[test]
    fn after_a_crash_at_any_step_of_a_rotation_the_ring_is_complete() {
        let (_directory, file) = file();
        let mut ring = KeyRing::create(&file).unwrap();
        let (old, new) = (ring.keys[0].clone(), Key::random());

        ring.announce(&new).unwrap();
        let seen = KeyRing::load(&file).unwrap();
        assert_eq!(
            (seen.keys, seen.next),
            (vec![old.clone()], Some(new.clone()))
        );

        ring.promote(&new).unwrap();
        let seen = KeyRing::load(&file).unwrap();
        assert_eq!((seen.keys, seen.next), (vec![new.clone(), old], None));

        ring.keep(&[]).unwrap();
        assert_eq!(KeyRing::load(&file).unwrap().keys, [new]);
        let mode = fs::metadata(&file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn of_two_rings_the_same_one_is_behind_on_both_sides() {
        let mut keys = [Key::random(), Key::random(), Key::random()];
        keys.sort();
        let [a, b, c] = keys;
        for (ahead, behind) in [
            (vec![&a, &b], vec![&b]),
            (vec![&a, &b], vec![&b, &c]),
            (vec![&b, &a], vec![&a, &b]),
            (vec![&c, &a], vec![&b, &a]),
        ] {
            let ring = |keys: &[&Key]| KeyRing {
                keys: keys.iter().map(|&key| key.clone()).collect(),
                ..KeyRing::in_memory(a.clone())
            };
            let (ahead, behind) = (ring(&ahead), ring(&behind));
            assert!(behind.is_behind(&ahead.keys[0], &ahead.keys[1..]));
            assert!(!ahead.is_behind(&behind.keys[0], &behind.keys[1..]));
        }
    }

    #[test]
    fn only_what_is_to_be_kept_stays_and_what_is_in_use() {
        let (_directory, file) = file();
        let mut ring = KeyRing::create(&file).unwrap();
        let in_use = ring.keys[0].clone();
        let (missed, previous, given_up) = (Key::random(), Key::random(), Key::random());
        ring.keys.extend([previous.clone(), missed]);
        ring.announce(&given_up).unwrap();

        ring.keep(&[Key::random(), previous.clone()]).unwrap();
        let kept = KeyRing::load(&file).unwrap();
        assert_eq!((kept.keys, kept.next), (vec![in_use, previous], None));
    }

    #[test]
    fn managed_key_files_are_recognised() {
        let (_directory, file) = file();
        let ring = KeyRing::create(&file).unwrap();
        assert!(!KeyRing::load(&file).unwrap().is_managed);
        fs::write(&file, KeyRing::managed(ring.texts())).unwrap();
        let managed = KeyRing::load(&file).unwrap();
        assert!(managed.is_managed);
        assert_eq!(managed.keys, ring.keys);
    }

    #[test]
    fn a_ring_is_never_created_over_another() {
        let (_directory, file) = file();
        KeyRing::create(&file).unwrap();
        assert!(KeyRing::create(&file).is_err());
    }
}
