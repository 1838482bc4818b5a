//! The place of a build on the default network. It is that of a container without a record, so the next start of netd removes
//! what a crash has left of it.

use std::net::IpAddr;

use api::ContainerSpec;
use dataplane::Namespace;
use model::{Id, chain};
use tracing::warn;

use super::network::Identity;
use super::{Containers, StartError, connection, steps};
use crate::host::random;
use crate::worker::etc::node_address;

/// A network namespace on the default network. It exists until [`Self::remove`].
#[derive(Debug)]
pub(crate) struct BuildNetwork {
    containers: Containers,
    id: Id,
}

impl Containers {
    /// The address for `host-gateway`.
    pub(crate) fn node_address(&self) -> IpAddr {
        node_address(self.0.agent.get())
    }
}

impl BuildNetwork {
    /// Returns when the data plane has connected a new namespace. After an error nothing is left.
    pub(crate) async fn create(containers: &Containers) -> Result<Self, StartError> {
        let network = Self {
            containers: containers.clone(),
            id: Id::draw(random),
        };
        if let Err(error) = network.connect().await {
            network.remove().await;
            return Err(error);
        }
        Ok(network)
    }

    pub(crate) fn namespace(&self) -> Namespace {
        self.containers.0.network.namespace(self.identity())
    }

    /// Gives the addresses back, and removes the namespace.
    pub(crate) async fn remove(self) {
        let namespace = self.namespace();
        self.containers.0.network.release(self.id);
        steps::released(&self.containers, &namespace).await;
        if let Err(error) = namespace.remove() {
            warn!(error = chain(&error), "the namespace of a build is left");
        }
    }

    async fn connect(&self) -> Result<(), StartError> {
        let shared = &self.containers.0;
        let agent = shared.agent.get().ok_or(StartError::Stopped)?;
        self.namespace().create().await?;
        let topology = agent.borrow().topology.clone();
        shared.network.prepare(topology.as_deref()).await;
        // A container that names no network is on the default one.
        let spec = ContainerSpec::default();
        shared.network.place(self.identity(), &spec)?;
        let addresses = Vec::from_iter(shared.network.addresses(self.id).into_values().flatten());
        connection::has_network(&self.containers, self.identity(), &spec, &addresses).await
    }

    const fn identity(&self) -> Identity<'static> {
        Identity {
            id: self.id,
            name: "build",
            task: None,
        }
    }
}
