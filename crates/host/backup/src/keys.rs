//! The keys of a repository: the operator's password, and a second key for the node that has its data.

use api::cluster::Contents;
use ring::hmac;
use serde::Deserialize;

use crate::error::RepositoryError;
use crate::repository::Repository;

impl Repository {
    /// The second key of the repository with this path. Only managers have the `seed`, so one key tells nothing about another.
    #[must_use]
    pub fn node_password(seed: &[u8], path: &str) -> Contents {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, seed), path.as_bytes());
        Contents(crate::layout::hex(tag.as_ref()).into_bytes())
    }

    /// The identifier of the key with which it is open. Given that, restic tries no other key, each of which takes half a second.
    pub async fn key_id(&self) -> Result<String, RepositoryError> {
        #[derive(Deserialize)]
        struct Key {
            current: bool,
            id: String,
        }
        let keys: Vec<Key> =
            serde_json::from_str(&self.text(&["key", "list", "--no-lock", "--json"]).await?)?;
        let current = keys.into_iter().find(|key| key.current);
        current
            .map(|key| key.id)
            .ok_or_else(|| RepositoryError::Restic {
                command: "key".to_owned(),
                output: "restic has named no key as the current key".to_owned(),
            })
    }

    /// Lets another password open it, too.
    pub async fn add_key(&mut self, password: &Contents) -> Result<(), RepositoryError> {
        let file = format!("--new-password-file={}", self.access.file(&password.0)?);
        self.text(&["key", "add", "--user=netd", "--host=node", &file])
            .await
            .map(drop)
    }

    /// Replaces the key with which it is open.
    pub async fn change_password(mut self, password: &Contents) -> Result<(), RepositoryError> {
        let file = format!("--new-password-file={}", self.access.file(&password.0)?);
        self.text(&["key", "passwd", &file]).await.map(drop)
    }
}
