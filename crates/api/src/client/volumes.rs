//! Volumes of the node.

use super::{Client, ClientError};
use crate::{DiskSize, Volume, VolumeSpec, path};

impl Client {
    /// All volumes.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn volumes(&self) -> Result<Vec<Volume>, ClientError> {
        self.get(path::VOLUMES).await
    }

    /// One of them, by its name.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn volume(&self, name: &str) -> Result<Volume, ClientError> {
        self.get(&path::of(path::VOLUMES, name)).await
    }

    /// Size of its files.
    ///
    /// # Errors
    /// See [`ClientError`]; status 400 for a volume that is a mount.
    pub async fn volume_size(&self, name: &str) -> Result<DiskSize, ClientError> {
        self.size(path::VOLUMES, name).await
    }

    /// Creates a volume, unless there is one of the same name and settings.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_volume(&self, spec: &VolumeSpec) -> Result<Volume, ClientError> {
        self.post(path::VOLUMES, spec).await
    }

    /// Removes a volume with its files.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when a container has it.
    pub async fn remove_volume(&self, name: &str) -> Result<Volume, ClientError> {
        self.post(&(path::of(path::VOLUMES, name) + path::REMOVE), &())
            .await
    }
}
