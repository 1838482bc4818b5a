//! Reads the ports of this node's processes and standalone containers, and those of services in host mode.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use dataplane::floating::server_ports;
use gossip::floating::BoundPorts;
use model::edge::{HostPort, OwnPort};
use model::{Protocol, PublishMode};
use topology::Topology;

#[derive(Default)]
pub(super) struct Listeners {
    /// The source of the next two fields: an idle node does not visit its services again.
    topology: Weak<Topology>,
    of_services: BTreeSet<HostPort>,
    of_containers: BTreeSet<OwnPort>,
}

impl Listeners {
    /// The ports that compete on these addresses.
    pub(super) fn ports(
        &mut self,
        topology: &Arc<Topology>,
        addresses: &[IpAddr],
    ) -> io::Result<BoundPorts> {
        self.read(topology);
        let bound = server_ports(addresses)?.into_iter();
        let of_processes = bound.filter_map(|(port, number)| {
            let mut protocols = [Protocol::Tcp, Protocol::Udp].into_iter();
            let protocol = protocols.find(|protocol| protocol.number() == number)?;
            Some(((i64::from(port).try_into().ok()?, protocol), None))
        });
        Ok(BoundPorts {
            own: of_processes
                .chain(self.of_containers.iter().cloned())
                .collect(),
            of_services: self.of_services.clone(),
        })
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
