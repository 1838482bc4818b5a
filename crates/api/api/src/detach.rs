//! Key sequences that detach a client from a terminal and leave its process running.

use std::str::FromStr;

/// A key sequence such as `ctrl-p,ctrl-q`, the default, and the progress of the input in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetachKeys {
    sequence: Vec<u8>,
    /// Length of the sequence's prefix with which the input ends.
    matched: usize,
}

/// A key is neither a character of ASCII nor a control key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid detach keys ({0}) provided: separate characters or ctrl-a to ctrl-z by commas")]
pub struct BadDetachKeys(String);

impl DetachKeys {
    /// Returns the input for the process, and whether the sequence is complete. A prefix of the sequence is held back.
    pub fn filter(&mut self, data: &[u8]) -> (Vec<u8>, bool) {
        let mut rest = Vec::with_capacity(data.len());
        for byte in data {
            if self.sequence[self.matched] != *byte {
                rest.extend(&self.sequence[..self.matched]);
                self.matched = 0;
            }
            if self.sequence[self.matched] != *byte {
                rest.push(*byte);
                continue;
            }
            self.matched = (self.matched + 1) % self.sequence.len();
            if self.matched == 0 {
                return (rest, true);
            }
        }
        (rest, false)
    }
}

impl Default for DetachKeys {
    fn default() -> Self {
        Self {
            sequence: vec![0x10, 0x11],
            matched: 0,
        }
    }
}

impl FromStr for DetachKeys {
    type Err = BadDetachKeys;

    fn from_str(text: &str) -> Result<Self, BadDetachKeys> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let key = |name: &str| match name.as_bytes() {
            [character] => Some(*character),
            b"DEL" => Some(0x7f),
            [
                b'c',
                b't',
                b'r',
                b'l',
                b'-',
                key @ (b'@'..=b'_' | b'a'..=b'z'),
            ] => Some(key & 0x1f),
            _ => None,
        };
        let sequence: Option<_> = text.split(',').map(key).collect();
        Ok(Self {
            sequence: sequence.ok_or_else(|| BadDetachKeys(text.to_owned()))?,
            matched: 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_detaches_and_other_input_is_passed_on() {
        let mut keys = DetachKeys::default();
        assert_eq!(keys.filter(b"a\x10"), (b"a".to_vec(), false));
        assert_eq!(keys.filter(b"b\x10\x10"), (b"\x10b\x10".to_vec(), false));
        assert_eq!(keys.filter(b"\x11c"), (Vec::new(), true));
    }

    #[test]
    fn sequences_are_parsed_as_by_docker() {
        let keys: DetachKeys = "ctrl-a,x,ctrl-_".parse().unwrap();
        assert_eq!(keys.sequence, [1, b'x', 0x1f]);
        assert_eq!("".parse(), Ok(DetachKeys::default()));
        for text in ["ctrl-,", "a,,b", "ctrl-1", "ä"] {
            assert!(text.parse::<DetachKeys>().is_err(), "{text}");
        }
    }
}
