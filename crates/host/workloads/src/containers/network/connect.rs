//! Containers join and leave networks.

use std::sync::Arc;

use api::cluster::NetworkUse;
use api::{Connecting, ContainerSpec};

use super::{BRIDGE, is_bridge};
use crate::containers::record::{self, Record};
use crate::containers::{Container, ContainerError, Containers, StartError, connection, lock};

/// Stands for no network: a container that names none is on the default one.
const NONE: &str = "none";

impl Containers {
    /// Puts a container on one more network.
    pub async fn connect(
        &self,
        container: &Arc<Container>,
        wanted: Connecting,
    ) -> Result<(), ContainerError> {
        let _turn = container.turn.lock().await;
        let network = canonical(&wanted.network).to_owned();
        let before = container.record();
        let mut spec = before.spec.clone();
        let mut uses = uses(&spec);
        if uses.iter().any(|it| it.network == network) {
            return Err(ContainerError::Connected(before.name, network));
        }
        let is_running = container.phase.borrow().state.is_active();
        // One that was started without a network has no place for any.
        uses.retain(|it| it.network != NONE || (is_running && before.place.is_none()));
        let used = NetworkUse {
            network: network.clone(),
            aliases: wanted.aliases,
        };
        uses.push(used.clone());
        spec.task.networks = uses;
        let address = wanted.address.map(|it| (network.clone(), it));
        spec.addresses.extend(address);
        if !wanted.interface.is_empty() {
            spec.interfaces.insert(network.clone(), wanted.interface);
        }
        record::check(&spec).map_err(ContainerError::Spec)?;
        self.check_network(&spec, &used)
            .map_err(ContainerError::Spec)?;
        if is_running && !self.0.network.shared(&[used]).is_empty() {
            return Err(ContainerError::Shared(network));
        }
        self.replace(container, (before, spec), is_running).await
    }

    /// Takes a container from a network.
    pub async fn disconnect(
        &self,
        container: &Arc<Container>,
        network: &str,
    ) -> Result<(), ContainerError> {
        let _turn = container.turn.lock().await;
        let network = canonical(network);
        let before = container.record();
        let mut spec = before.spec.clone();
        let mut uses = uses(&spec);
        let Some(position) = uses.iter().position(|it| it.network == network) else {
            let network = network.to_owned();
            return Err(ContainerError::NotConnected(before.name, network));
        };
        let left = uses.remove(position);
        let is_running = container.phase.borrow().state.is_active();
        if is_running && network != NONE && !self.0.network.shared(&[left]).is_empty() {
            return Err(ContainerError::Shared(network.to_owned()));
        }
        if uses.is_empty() {
            uses.push(named(NONE));
        }
        spec.task.networks = uses;
        spec.addresses.remove(network);
        spec.interfaces.remove(network);
        self.replace(container, (before, spec), is_running).await
    }

    /// Gives a container other networks, of which those of a cluster are the same while it runs.
    async fn replace(
        &self,
        container: &Arc<Container>,
        (before, spec): (Record, ContainerSpec),
        is_running: bool,
    ) -> Result<(), ContainerError> {
        lock(&container.record).spec = spec;
        self.apply_or_undo(container, is_running, |it| it.spec = before.spec)
            .await
    }

    /// Brings a changed record to the networks and the disk, or takes the change back.
    pub(in crate::containers) async fn apply_or_undo(
        &self,
        container: &Arc<Container>,
        is_running: bool,
        undo: impl FnOnce(&mut Record),
    ) -> Result<(), ContainerError> {
        let replaced = async {
            if is_running {
                self.move_running(container).await?;
            }
            container.save().await.map_err(ContainerError::Write)
        };
        if let Err(error) = replaced.await {
            undo(&mut lock(&container.record));
            if is_running {
                // The first error is more informative.
                let _ = self.move_running(container).await;
            }
            return Err(error);
        }
        Ok(())
    }

    /// Gives a running container the networks and names of its record.
    async fn move_running(&self, container: &Arc<Container>) -> Result<(), ContainerError> {
        let record = container.record();
        let who = record.identity(container.id);
        if let Some(place) = &record.place {
            let former = self.addresses(container).into_iter();
            // Its gateway attachment may keep that address.
            let former = former.filter(|(network, _)| !is_bridge(network));
            let former = former.flat_map(|(_, addresses)| addresses).collect();
            let place = self.0.network.replace(who, place, &record.spec);
            let place = place.map_err(StartError::from)?;
            container.change(|record| record.place = Some(place));
            let moved = async {
                connection::attached(self, container, &record).await?;
                connection::named(self, container, &record).await?;
                connection::detached(self, container, former).await
            };
            tokio::select! {
                moved = moved => moved?,
                // Its next start connects it.
                () = container.ended() => {}
            }
        }
        Ok(())
    }
}

/// The networks of a container, with the default one by its name.
pub(super) fn uses(spec: &ContainerSpec) -> Vec<NetworkUse> {
    let mut uses = spec.task.networks.clone();
    for used in &mut uses {
        used.network = canonical(&used.network).to_owned();
    }
    if uses.is_empty() {
        uses.push(named(BRIDGE));
    }
    uses
}

fn named(network: &str) -> NetworkUse {
    NetworkUse {
        network: network.to_owned(),
        aliases: Vec::new(),
    }
}

fn canonical(network: &str) -> &str {
    if is_bridge(network) { BRIDGE } else { network }
}
