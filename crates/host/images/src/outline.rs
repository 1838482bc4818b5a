//! Media type and platforms of an image, which are known without its layers.

use crate::digest::Digest;
use crate::document::{Config, Descriptor, Document, OCI_INDEX, OCI_MANIFEST, read};
use crate::error::Error;
use crate::platform::Platform;
use crate::store::Store;

/// The manifest, or index of manifests, that the name of an image stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// Its media type.
    pub media_type: String,
    /// Its length in bytes.
    pub size: u64,
    /// What the image runs on; empty if that is not known.
    pub platforms: Vec<Platform>,
    /// The configuration with the platform of a manifest, if the store lacks it.
    pub(crate) missing: Option<Descriptor>,
}

impl Store {
    /// `None` if the store does not have the document with this digest.
    ///
    /// # Errors
    /// When a document cannot be read.
    pub fn outline(&self, digest: &Digest) -> Result<Option<Outline>, Error> {
        let Some(text) = self.document(digest)? else {
            return Ok(None);
        };
        let outline = |media_type: Option<String>, usual: &str, platforms, missing| Outline {
            media_type: media_type.unwrap_or_else(|| usual.to_owned()),
            size: text.len() as u64,
            platforms,
            missing,
        };
        Ok(Some(match read(digest, &text)? {
            Document::Index(index) => {
                // An entry without a platform is for all.
                let all = index.manifests.into_iter().map(|it| it.platform);
                let platforms = all.collect::<Option<_>>().unwrap_or_default();
                outline(index.media_type, OCI_INDEX, platforms, None)
            }
            Document::Manifest(manifest) => {
                let config = self.document(&manifest.config.digest)?;
                let config = config.map(|text| read(&manifest.config.digest, &text));
                let config: Option<Config> = config.transpose()?;
                let missing = config.is_none().then_some(manifest.config);
                let is_stated = |it: &Platform| !it.os.is_empty() && !it.architecture.is_empty();
                let platforms = config
                    .iter()
                    .map(Config::platform)
                    .filter(is_stated)
                    .collect();
                outline(manifest.media_type, OCI_MANIFEST, platforms, missing)
            }
        }))
    }
}
