//! Copies images from a node's dockerd to its netd.

use std::collections::{BTreeMap, BTreeSet};

use api::{ImagePull, ImageTag, PullEvent};
use serde_json::Value;

use super::Daemons;
use crate::engine::Call;
use crate::error::{Error, Result, found};
use crate::identity;
use crate::objects::{Container, items, text};

impl Daemons<'_> {
    async fn inspect(&self, name: &str) -> Result<Value> {
        Call::get(format!("/images/{name}/json"))
            .to(&self.dockerd)
            .await
    }

    pub(super) async fn image_identities(
        &self,
        containers: &[Container],
    ) -> Result<BTreeMap<String, String>> {
        let is_meant = |container: &&Container| {
            container.runs() && container.service().is_some()
                || container.labels.contains_key(Container::HOLDER)
        };
        let mut identities = BTreeMap::new();
        for id in BTreeSet::from_iter(
            containers
                .iter()
                .filter(is_meant)
                .map(|container| &container.image_id),
        ) {
            if let Some(image) = found(self.inspect(id).await)? {
                identities.insert(id.clone(), identity::of_dockerd(&image));
            }
        }
        Ok(identities)
    }

    /// Returns the error, if any.
    pub(super) async fn pull(&self, image: &ImagePull) -> Result<Option<String>> {
        if found(self.netd.image(&image.name).await)?.is_some() {
            return Ok(None);
        }
        let mut events = self.netd.pull_image(image).await?;
        while let Some(event) = events.next().await? {
            match event {
                PullEvent::Progress(_) => {}
                PullEvent::Done(_) => return Ok(None),
                PullEvent::Failed(error) => return Ok(Some(error.message)),
            }
        }
        Ok(Some("the pull has ended early".to_owned()))
    }

    pub(super) async fn load(
        &self,
        id: &str,
        source: &ImagePull,
        replaces: bool,
        is_served: bool,
    ) -> Result<String> {
        let (running, name) = (self.inspect(id).await?, &source.name);
        let copy = self.copy_image(&running, source).await?;
        // Tasks may run an older image than the name stands for.
        let named = found(self.inspect(name).await)?.unwrap_or(running);
        let own = found(self.netd.image(name).await)?;
        // A tag on a manager would hide later images of a registry. One from an earlier copy passes for the registry's.
        let is_needed = !is_served || items(&named["RepoDigests"]).is_empty();
        if own.map_or(is_needed, |own| {
            replaces && (is_needed || identity::of_netd(&own) != identity::of_dockerd(&named))
        }) {
            let image = if named["Id"] == id {
                copy.id
            } else {
                self.copy_image(&named, source).await?.id
            };
            self.netd
                .tag_image(&image, &ImageTag { name: name.clone() })
                .await?;
        }
        Ok(copy.digest)
    }

    pub(super) async fn untag(&self, name: &str) -> Result<()> {
        let Some(own) = found(self.netd.image(name).await)? else {
            return Ok(());
        };
        for key in [&own.id, &own.digest, name] {
            if found(self.inspect(key).await)?
                .is_some_and(|theirs| identity::of_dockerd(&theirs) == identity::of_netd(&own))
            {
                return Ok(self.netd.remove_image(name, false).await.map(drop)?);
            }
        }
        Ok(())
    }

    async fn copy_image(&self, image: &Value, source: &ImagePull) -> Result<api::Image> {
        let id = text(&image["Id"]);
        if let Some(known) = found(self.netd.image(id).await)? {
            return Ok(known);
        }
        let exporting = async {
            let archive = Call::get(format!("/images/{id}/get"))
                .download(&self.dockerd)
                .await?;
            Ok::<_, Error>(self.netd.load_images(archive).await?.pop())
        };
        let cause = match exporting.await {
            Ok(Some(loaded)) => return Ok(loaded),
            Ok(None) => "the archive is empty".to_owned(),
            Err(error) => error.to_string(),
        };
        // containerd's store lacks the layers that it has unpacked from other files before (moby issue 49784).
        for name in items(&image["RepoDigests"]).iter().map(text) {
            if self
                .pull(&ImagePull {
                    name: name.to_owned(),
                    ..source.clone()
                })
                .await?
                .is_none()
            {
                return Ok(self.netd.image(name).await?);
            }
        }
        Err(Error::Export {
            image: source.name.clone(),
            cause,
        })
    }
}
