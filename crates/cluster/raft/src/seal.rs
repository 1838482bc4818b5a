//! Authenticated encryption of files.

use std::fmt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};

/// AES-256-GCM key (NIST SP 800-38D). A random nonce follows the ciphertext.
#[derive(Clone)]
pub struct Key {
    present: LessSafeKey,
    /// These only decrypt.
    former: Vec<LessSafeKey>,
}

impl Key {
    /// Length of the secret in bytes.
    pub const LENGTH: usize = 32;

    #[must_use]
    pub fn new(secret: &[u8; Self::LENGTH]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, secret);
        Self {
            present: LessSafeKey::new(key.expect("it has the right length")),
            former: Vec::new(),
        }
    }

    /// This key, which also decrypts all that `other` does.
    #[must_use]
    pub fn or(mut self, other: Self) -> Self {
        self.former.push(other.present);
        self.former.extend(other.former);
        self
    }

    /// Encrypts and authenticates data.
    #[must_use]
    pub fn seal(&self, mut content: Vec<u8>) -> Vec<u8> {
        let mut nonce = [0; NONCE_LEN];
        let random = SystemRandom::new().fill(&mut nonce);
        random.expect("the kernel has random numbers");
        let unique = Nonce::assume_unique_for_key(nonce);
        let sealed = self
            .present
            .seal_in_place_append_tag(unique, Aad::empty(), &mut content);
        sealed.expect("it is shorter than 64 GiB");
        content.extend(nonce);
        content
    }

    /// Decrypts data; `None` if it was encrypted with another key, or has changed.
    #[must_use]
    pub fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (text, nonce) = sealed.split_last_chunk()?;
        [&self.present]
            .into_iter()
            .chain(&self.former)
            .find_map(|key| {
                let (mut text, nonce) = (text.to_vec(), Nonce::assume_unique_for_key(*nonce));
                let length = key
                    .open_in_place(nonce, Aad::empty(), &mut text)
                    .ok()?
                    .len();
                text.truncate(length);
                Some(text)
            })
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_decrypts_unchanged_data() {
        let key = Key::new(&[1; 32]);
        let sealed = key.seal(b"content".to_vec());
        assert!(!sealed.windows(7).any(|it| it == b"content"));
        assert_eq!(key.unseal(&sealed).as_deref(), Some(&b"content"[..]));
        assert_ne!(sealed, key.seal(b"content".to_vec()), "nonces differ");
        assert_eq!(Key::new(&[2; 32]).unseal(&sealed), None);
        for place in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[place] ^= 1;
            assert_eq!(key.unseal(&changed), None);
            assert_eq!(key.unseal(&sealed[..place]), None);
        }
    }
}
