//! The agent at one moment, for one request.

use std::sync::Arc;

use model::{EndpointName, PerFamily, ServiceId};
use topology::Topology;
use topology::cluster::Wanted;

use super::refusal::Refusal;
use crate::Handle;
use agent::State;

/// Name of the ingress network.
pub(super) const INGRESS: &str = model::NetworkName::INGRESS;

/// The agent's state, and the topology in it.
pub(super) struct Snapshot {
    /// The state.
    pub(super) state: Arc<State>,
    /// The topology in force, with the objects that [`Snapshot::with`] has added.
    pub(super) topology: Arc<Topology>,
}

impl Snapshot {
    /// The agent now; refused while there is no topology, which would look like an empty one.
    pub(super) fn of(agent: &Handle) -> Result<Self, Refusal> {
        let state = Arc::clone(&agent.state.borrow());
        let Some(topology) = state.topology.clone() else {
            let first = state.load.errors.first();
            return Err(Refusal::NoTopology(first.map_or_else(
                || format!("{} has not been read yet", state.load.file.display()),
                ToString::to_string,
            )));
        };
        Ok(Self { state, topology })
    }

    /// The topology in force with objects that this node need not hold, from the records of their nodes.
    pub(super) async fn with(self, wanted: Vec<Wanted>) -> Result<Self, Refusal> {
        let Some(records) = self.state.records.clone() else {
            return Ok(self);
        };
        let Self { state, topology } = self;
        let mut topology = Topology::clone(state.topology.as_ref().unwrap_or(&topology));
        let joining = tokio::task::spawn_blocking(move || {
            records.add_to(&mut topology, &wanted);
            Arc::new(topology)
        });
        let topology = joining.await.map_err(|error| {
            Refusal::Failed(format!("join the records of other nodes: {error}"))
        })?;
        Ok(Self { state, topology })
    }

    /// The agent now, with the objects of the `typed` name. If these lack what `is_found` looks for, it has all objects:
    /// the text may be an ID.
    pub(super) async fn for_name(
        agent: &Handle,
        typed: &str,
        is_found: impl Fn(&Topology) -> bool,
    ) -> Result<Self, Refusal> {
        let named = vec![Wanted::Named(typed.to_owned())];
        let snapshot = Self::of(agent)?.with(named).await?;
        if is_found(&snapshot.topology) {
            return Ok(snapshot);
        }
        snapshot.with(vec![Wanted::All]).await
    }

    /// The agent now, with the objects of one network, or of all.
    pub(super) async fn for_network(agent: &Handle, name: Option<String>) -> Result<Self, Refusal> {
        let wanted = name.map_or(Wanted::All, Wanted::Network);
        Self::of(agent)?.with(vec![wanted]).await
    }

    /// Adds the task of an endpoint with all its networks, and `more`.
    pub(super) async fn around(
        self,
        endpoint: &str,
        mut more: Vec<Wanted>,
    ) -> Result<Self, Refusal> {
        more.push(Wanted::Named(endpoint.to_owned()));
        let snapshot = self.with(more.clone()).await?;
        let topology = &snapshot.topology;
        let name = endpoint.parse::<EndpointName>().ok();
        let own = name.and_then(|name| topology.endpoints.get(&name));
        let siblings = own
            .into_iter()
            .flat_map(|own| &topology.task_of(own).endpoints);
        let networks = siblings.filter_map(|name| topology.endpoints[name].network.as_ref());
        more.extend(networks.map(|network| Wanted::Network(network.to_string())));
        snapshot.with(more).await
    }

    /// The name server's view of this topology.
    pub(super) fn names(&self, agent: &Handle) -> dns::server::Lookup {
        match self.state.records {
            Some(_) => agent.names.within(&self.topology),
            None => agent.names.clone(),
        }
    }
}

/// The values of both families, IPv4 first.
pub(super) fn values<T: Copy>(both: &PerFamily<T>) -> Vec<T> {
    both.iter().copied().collect()
}

/// Whether an object is on the network that a list is filtered by, if there is one.
pub(super) fn is_on(own: Option<&model::NetworkName>, wanted: Option<&str>) -> bool {
    wanted.is_none() || own.map(model::NetworkName::as_str) == wanted
}

/// How a service's number is shown.
pub(super) fn service_id(id: ServiceId) -> String {
    format!("{:08x}", id.get())
}

/// A protocol on the wire.
pub(super) const fn wire_protocol(protocol: model::Protocol) -> api::Protocol {
    match protocol {
        model::Protocol::Tcp => api::Protocol::Tcp,
        model::Protocol::Udp => api::Protocol::Udp,
    }
}

/// A backend's state on the wire.
pub(super) const fn backend_state(state: model::BackendState) -> api::BackendState {
    match state {
        model::BackendState::Ready => api::BackendState::Ready,
        model::BackendState::Starting => api::BackendState::Starting,
        model::BackendState::Draining => api::BackendState::Draining,
        model::BackendState::Unreachable => api::BackendState::Unreachable,
    }
}
