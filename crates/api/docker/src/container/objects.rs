//! Images, networks and volumes that containers refer to.

use std::collections::BTreeSet;

use api::{Container, Image, Network, Volume};

use crate::error::Result;
use crate::server::Engine;

/// The images and volumes of the node, and the networks of some containers.
#[derive(Debug, Default)]
pub(crate) struct Objects {
    images: Vec<Image>,
    networks: Vec<Network>,
    volumes: Vec<Volume>,
}

impl Objects {
    /// `others` are names or IDs of further networks.
    pub(crate) async fn load(
        engine: &Engine,
        containers: &[Container],
        others: &[String],
    ) -> Result<Self> {
        let client = &engine.client;
        let stated = containers
            .iter()
            .flat_map(|container| &container.spec.task.networks);
        let present = containers
            .iter()
            .flat_map(|container| container.addresses.keys());
        let names = BTreeSet::from_iter(
            stated
                .map(|used| &used.network)
                .chain(present)
                .chain(others),
        );
        let names = Vec::from_iter(names.into_iter().cloned());
        let networks = async {
            if names.is_empty() {
                return Ok(Vec::new());
            }
            client.list_networks(None, &names).await
        };
        let all = tokio::join!(client.images(), networks, client.volumes());
        Ok(Self {
            images: all.0?,
            // There are none while the node has no topology.
            networks: all.1.unwrap_or_default(),
            volumes: all.2?,
        })
    }

    pub(super) fn image(&self, container: &Container) -> Option<&Image> {
        let mut images = self.images.iter();
        images.find(|it| it.digest == container.image_digest)
    }

    pub(super) fn network(&self, name: &str) -> Option<&Network> {
        self.networks.iter().find(|it| it.name == name)
    }

    /// The name of a network that is given by its name, or by the beginning of its ID.
    pub(super) fn network_name<'a>(&'a self, stated: &'a str) -> &'a str {
        // The ID of a local network is its name: `bridge` must not find `bridge2`.
        let has_id = |it: &&Network| {
            it.id != it.name && !stated.is_empty() && it.global_id().starts_with(stated)
        };
        let found = self.network(stated);
        let found = found.or_else(|| self.networks.iter().find(has_id));
        found.map_or(stated, |it| &it.name)
    }

    /// The directory with a volume's files.
    pub(super) fn mountpoint(&self, volume: &str) -> Option<&str> {
        let found = self.volumes.iter().find(|it| it.name == volume);
        found.map(|it| it.mountpoint.as_str())
    }
}
