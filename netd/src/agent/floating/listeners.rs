//! The ports of this node's processes and standalone containers. One that was there before a service is not forwarded to that.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::edge::{Eligible, HostPort, OwnPort};
use model::{Protocol, PublishMode};
use tokio::time::Instant;
use topology::Topology;
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Listeners {
    due: Option<Instant>,
    /// The source of the next two fields: an idle node does not visit its services again.
    topology: Weak<Topology>,
    of_services: BTreeSet<HostPort>,
    of_containers: BTreeSet<OwnPort>,
}

impl Listeners {
    /// Updates the node's own ports.
    pub(super) fn note(&mut self, topology: &Arc<Topology>, eligible: &mut Eligible) {
        if self.due.is_some_and(|it| Instant::now() < it) {
            return;
        }
        self.due = Some(Instant::now() + INTERVAL);
        self.read(topology);
        let bound = match dataplane::floating::server_ports(&Vec::from_iter(
            eligible.nodes.keys().copied(),
        )) {
            Ok(bound) => bound,
            Err(error) => return warn!(%error, "cannot read the ports of this node's processes"),
        };
        let bound = bound.into_iter().filter_map(|(port, number)| {
            let protocol = [Protocol::Tcp, Protocol::Udp]
                .into_iter()
                .find(|it| it.number() == number)?;
            Some((i64::from(port).try_into().ok()?, protocol))
        });
        let processes = bound.map(|it| (it, None));
        let own = BTreeSet::from_iter(processes.chain(self.of_containers.iter().cloned()));
        eligible.own_ports.update(own, &self.of_services);
    }

    fn read(&mut self, topology: &Arc<Topology>) {
        if self.topology.ptr_eq(&Arc::downgrade(topology)) {
            return;
        }
        self.topology = Arc::downgrade(topology);
        (self.of_services, self.of_containers) = Default::default();
        for (name, service) in &topology.services {
            let public = service.published.iter().filter(|it| {
                it.scope.mode == PublishMode::Host
                    && (it.scope.addresses.is_empty()
                        || it.scope.addresses.iter().any(|it| it.is_unspecified()))
            });
            for it in public {
                let port = (it.mapping.port, it.mapping.protocol);
                if it.scope.nodes.is_empty() {
                    self.of_services.insert(port);
                } else {
                    // Without the ID, which a container that is created again does not keep.
                    let name = name.as_str().rsplit_once('.').map(|it| it.0.to_owned());
                    self.of_containers.insert((port, name));
                }
            }
        }
    }
}
