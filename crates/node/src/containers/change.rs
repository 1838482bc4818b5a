//! Settings of containers that can change.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::cluster::{NetworkUse, Resources};
use api::{Connecting, ContainerSpec, RestartPolicy};
use model::Id;

use super::network::is_bridge;
use super::record::{self, Record};
use super::{Container, ContainerError, Containers, StartError, connection, lock};
use crate::lifecycle::Stop;

impl Containers {
    /// Gives a container another name. Networks know it by the old one until it is started again.
    pub async fn rename(
        &self,
        container: &Arc<Container>,
        name: &str,
    ) -> Result<(), ContainerError> {
        let before = {
            // No other container gets the name meanwhile.
            let all = lock(&self.0.all);
            let name = name.trim_start_matches('/');
            check_name(&all, name)?;
            std::mem::replace(&mut lock(&container.record).name, name.to_owned())
        };
        if let Err(error) = container.save().await {
            lock(&container.record).name = before;
            return Err(ContainerError::Write(error));
        }
        self.emit("rename", container);
        Ok(())
    }

    /// Ends a container and starts it again, also one that is removed at its end.
    pub(super) async fn restart(
        &self,
        container: &Arc<Container>,
        stop: Stop,
    ) -> Result<(), ContainerError> {
        let (containers, container) = (self.clone(), container.clone());
        // It goes on when the client disconnects.
        let restarting = tokio::spawn(async move {
            container.is_kept.store(true, Ordering::Relaxed);
            // It is still wanted if netd ends meanwhile.
            if container.phase.borrow().state.is_active() {
                container.end(stop).await;
                containers.emit("stop", &container);
            }
            container.is_kept.store(false, Ordering::Relaxed);
            containers.run(&container).await
        });
        let restarted = restarting.await;
        restarted.unwrap_or_else(|error| Err(ContainerError::Write(io::Error::other(error))))
    }

    /// Gives a container another restart policy.
    pub async fn set_restart_policy(
        &self,
        container: &Arc<Container>,
        (policy, max_restarts): (RestartPolicy, u64),
    ) -> Result<(), ContainerError> {
        let before = {
            let spec = &mut lock(&container.record).spec;
            if spec.auto_remove && policy != RestartPolicy::No {
                let text = "Restart policy cannot be updated because AutoRemove is enabled for the container";
                return Err(ContainerError::Spec(text.to_owned()));
            }
            let before = (spec.restart, spec.max_restarts);
            (spec.restart, spec.max_restarts) = (policy, max_restarts);
            before
        };
        if let Err(error) = container.save().await {
            let spec = &mut lock(&container.record).spec;
            (spec.restart, spec.max_restarts) = before;
            return Err(ContainerError::Write(error));
        }
        self.emit("update", container);
        Ok(())
    }

    /// Gives a container other limits, at once if it runs.
    pub async fn set_limits(
        &self,
        container: &Arc<Container>,
        limits: Resources,
    ) -> Result<(), ContainerError> {
        let mut spec = container.record().spec;
        let before = std::mem::replace(&mut spec.task.resources, limits.clone());
        record::check(&spec).map_err(ContainerError::Spec)?;
        let (_, resources) = crate::spec::local_task(&spec.task).map_err(StartError::from)?;
        if let Ok(running) = container.process() {
            running.limit(&resources)?;
        }
        lock(&container.record).spec.task.resources = limits;
        if let Err(error) = container.save().await {
            lock(&container.record).spec.task.resources = before;
            return Err(ContainerError::Write(error));
        }
        self.emit("update", container);
        Ok(())
    }

    /// Puts a container on one more network.
    pub async fn connect(
        &self,
        container: &Arc<Container>,
        wanted: Connecting,
    ) -> Result<(), ContainerError> {
        let _turn = container.turn.lock().await;
        let Connecting {
            network,
            aliases,
            address,
        } = wanted;
        let before = container.record();
        let mut spec = before.spec.clone();
        let uses = &mut spec.task.networks;
        if uses.iter().any(|it| it.network == network) {
            return Err(ContainerError::Connected(before.name, network));
        }
        // It stays reachable there.
        uses.retain(|it| !is_bridge(&it.network));
        uses.push(NetworkUse {
            network: network.clone(),
            aliases,
        });
        spec.addresses
            .extend(address.map(|address| (network.clone(), address)));
        record::check(&spec).map_err(ContainerError::Spec)?;
        let uses = &spec.task.networks;
        let is_shared = self.0.network.shared(&uses[uses.len() - 1..]).len() == 1;
        let is_running = container.phase.borrow().state.is_active();
        if is_running && is_shared {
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
        let before = container.record();
        let mut spec = before.spec.clone();
        let uses = &mut spec.task.networks;
        let is_running = container.phase.borrow().state.is_active();
        let Some(place) = uses.iter().position(|it| it.network == network) else {
            if is_bridge(network) {
                return Ok(());
            }
            return Err(ContainerError::NotConnected(
                before.name,
                network.to_owned(),
            ));
        };
        let is_shared = self.0.network.shared(&uses[place..=place]).len() == 1;
        if is_running && is_shared {
            return Err(ContainerError::Shared(network.to_owned()));
        }
        uses.remove(place);
        spec.addresses.remove(network);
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
        let replaced = async {
            if is_running {
                self.move_running(container).await?;
            }
            container.save().await.map_err(ContainerError::Write)
        };
        if let Err(error) = replaced.await {
            lock(&container.record).spec = before.spec;
            if is_running {
                // The first error is more informative.
                let _ = self.move_running(container).await;
            }
            return Err(error);
        }
        Ok(())
    }

    async fn move_running(&self, container: &Arc<Container>) -> Result<(), ContainerError> {
        let record = container.record();
        let who = record.identity(container.id);
        if let Some(place) = &record.place {
            let spec = &record.spec;
            let wanted = (&*spec.task.networks, &spec.addresses);
            let former = self.addresses(container).into_iter();
            // Its uplink keeps its address.
            let former = former.filter(|(network, _)| !is_bridge(network));
            let former = former.flat_map(|(_, addresses)| addresses).collect();
            let place = self.0.network.replace(who, place, wanted);
            let place = place.map_err(StartError::from)?;
            container.change(|record| record.place = Some(place));
            let moved = async {
                connection::attached(self, container, &record).await?;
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

/// Makes sure that a container can have a name.
pub(super) fn check_name(
    all: &BTreeMap<Id, Arc<Container>>,
    name: &str,
) -> Result<(), ContainerError> {
    if !model::spec::is_volume_name(name) || name.len() > 63 {
        return Err(ContainerError::Name(name.to_owned()));
    }
    let mut others = all.values();
    match others.find(|it| lock(&it.record).name == name) {
        Some(other) => Err(ContainerError::NameTaken {
            name: name.to_owned(),
            id: other.id.container_id(),
        }),
        None => Ok(()),
    }
}
