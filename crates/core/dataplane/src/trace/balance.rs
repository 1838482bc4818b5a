//! Selects a backend for a new flow.

use std::net::{IpAddr, SocketAddr};

use abi::{
    Address, Algorithm, Delivery, DropReason, Flow, NetId, Service, ServiceKey, client_hash,
    connection_hash, cursor_key, delivery, pick_index,
};

use super::{Outcome, Simulation, Stop, algorithm_name, network};

/// Maximum attempts to find another backend than one that did not answer.
const ATTEMPTS: u32 = 4;

impl Simulation<'_> {
    /// Handles a task's packet to a VIP.
    pub(super) fn deliver_to_vip(&mut self, ifindex: u32, net: NetId) -> Result<Outcome, Stop> {
        let flow = match self.forward(net) {
            Some(flow) => flow,
            None => self.open_vip(ifindex, net).map_err(Stop::reported)?,
        };
        self.path.backend = flow.backend;
        if let Some(task) = self.tables.endpoint(net, flow.peer) {
            self.admit(
                net,
                &task,
                SocketAddr::new(flow.peer.into(), flow.peer_port),
            )?;
        }
        self.translate(&flow);
        self.send_to_target(net, &flow.delivery, flow.backend)
    }

    fn open_vip(&mut self, ifindex: u32, net: NetId) -> Result<Flow, Stop> {
        let service = self.service(net).ok_or(DropReason::NoPort)?;
        self.open(&service, net, ifindex)
    }

    /// Selects a backend and a client port that is unique there.
    pub(super) fn open(
        &mut self,
        service: &Service,
        net: NetId,
        ifindex: u32,
    ) -> Result<Flow, Stop> {
        if service.table_length == 0 {
            self.record(
                "picks",
                service.id.to_string(),
                "the service has no backend",
            );
            return Err(DropReason::NoBackend.into());
        }
        let mut flow = self.choose_other(service)?;
        if flow.delivery.kind == delivery::TASK && flow.delivery.target == ifindex {
            flow.client = self.hairpin(net)?;
        }
        let backend = SocketAddr::new(flow.peer.into(), flow.peer_port);
        let is_mesh = flow.delivery.kind == delivery::TUNNEL
            && self.tables.settings().map(|it| it.ingress_net) == Some(net);
        if !is_mesh {
            flow.client_port = self.free_port(net, flow.client, backend)?;
        }
        self.path.opens = true;
        Ok(flow)
    }

    fn hairpin(&mut self, net: NetId) -> Result<Address, Stop> {
        let addresses = self.tables.network(net).ok_or(DropReason::NotReady)?;
        let address = if self.source().is_v4() {
            addresses.gateway_v4
        } else {
            addresses.gateway_v6
        };
        let shown = format!(
            "the task is its own backend: it sees {} as its client",
            IpAddr::from(address)
        );
        self.record("networks", network(net), shown);
        Ok(address)
    }

    /// As `choose`, but avoids a backend that has not answered the same packet.
    fn choose_other(&mut self, service: &Service) -> Result<Flow, Stop> {
        let mut chosen = self.choose(service, 0)?;
        for attempt in 1..ATTEMPTS {
            if chosen.backend != self.unanswered {
                break;
            }
            chosen = self.choose(service, attempt)?;
        }
        Ok(chosen)
    }

    fn choose(&mut self, service: &Service, attempt: u32) -> Result<Flow, Stop> {
        let id = self.select(service, attempt)?;
        self.flow_to(service, id)
    }

    /// Selects a backend by the service's algorithm.
    fn select(&mut self, service: &Service, attempt: u32) -> Result<u32, Stop> {
        if service.affinity_seconds != 0 {
            return Err(Stop::Unknown("a service with affinity"));
        }
        let algorithm = Algorithm::from_u32(service.algorithm);
        let algorithm = algorithm.ok_or(Stop::Unknown("a service with an unknown algorithm"))?;
        let packet = self.path.packet;
        let (source, length) = (self.source(), service.table_length);
        let value = match algorithm {
            Algorithm::RoundRobin | Algorithm::WeightedRoundRobin => {
                self.cursor_value(service, attempt)
            }
            Algorithm::SourceHash => client_hash(&source).wrapping_add(attempt),
            Algorithm::Maglev => {
                let port = packet.source.port();
                connection_hash(&source, port, packet.protocol, service.id).wrapping_add(attempt)
            }
            Algorithm::DestinationHash => client_hash(&self.destination()).wrapping_add(attempt),
            Algorithm::LeastConnection
            | Algorithm::WeightedLeastConnection
            | Algorithm::Locality
            | Algorithm::ReplicatedLocality
            | Algorithm::ShortestDelay
            | Algorithm::NeverQueue
            | Algorithm::TwoChoices => return self.select_by_load(service, algorithm, attempt),
        };
        let index = pick_index(value, length);
        let id = self
            .backend_at(service, index)
            .ok_or(DropReason::NoBackend)?;
        self.record(
            "picks",
            format!("service {:08x}, {index} of {length}", service.id),
            format!("backend {id:08x}"),
        );
        Ok(id)
    }

    /// The value of the round robin cursor; 0 for a service without one.
    fn cursor_value(&mut self, service: &Service, attempt: u32) -> u32 {
        let key = cursor_key(service.id, self.path.packet.protocol);
        let cursor = self.tables.cursor(key);
        let value = cursor.map_or(0, |cursor| cursor.wrapping_add(attempt));
        let next = pick_index(value, service.table_length);
        let last = service.table_length.saturating_sub(1);
        let shown = format!("round robin: the next new flow gets pick {next} (of 0 to {last})");
        self.record("cursors", format!("{key:08x}"), shown);
        value
    }

    /// An entry of the service's backend table.
    pub(super) fn backend_at(&self, service: &Service, index: u32) -> Option<u32> {
        if service.table_length <= Service::INLINE {
            let place = usize::try_from(index).unwrap_or(usize::MAX);
            return service.inline.get(place).copied();
        }
        self.tables.pick(service.table_offset.wrapping_add(index))
    }

    /// Creates the flow to a backend, as on the client's node.
    fn flow_to(&mut self, service: &Service, id: u32) -> Result<Flow, Stop> {
        let Some(backend) = self.tables.backend(id) else {
            self.record("backends", format!("{id:08x}"), "gone");
            return Err(DropReason::NoBackend.into());
        };
        let packet = self.path.packet;
        let port = match backend.port {
            0 => packet.destination.port(),
            port => port,
        };
        let place = SocketAddr::new(backend.address.into(), port);
        let there = if backend.vtep == 0 {
            let task = self.tables.endpoint(backend.net, backend.address);
            let task = task.ok_or(DropReason::NoBackend)?;
            self.record(
                "backends",
                format!("{id:08x}"),
                format!("{place}, on this node"),
            );
            Delivery {
                target: task.ifindex,
                mac: task.mac,
                kind: delivery::TASK,
            }
        } else {
            self.record(
                "backends",
                format!("{id:08x}"),
                format!("{place}, on another node"),
            );
            Delivery {
                target: backend.vtep,
                mac: [0; 6],
                kind: delivery::TUNNEL,
            }
        };
        Ok(Flow {
            peer: backend.address,
            peer_port: port,
            client: self.source(),
            client_port: packet.source.port(),
            delivery: there,
            backend: id,
            service: service.id,
            ..Flow::default()
        })
    }

    /// Looks up the service of a VIP: by port, then for the whole address.
    fn service(&mut self, net: NetId) -> Option<Service> {
        let packet = self.path.packet;
        let mut key = ServiceKey {
            net,
            address: self.destination(),
            port: packet.destination.port(),
            protocol: packet.protocol,
            reserved: 0,
        };
        let mut found = self.tables.service(key);
        let mut shown = "";
        if found.is_none() {
            key.port = 0;
            key.protocol = 0;
            found = self.tables.service(key);
            shown = " (every port)";
        }
        let words = match &found {
            Some(service) => describe(service) + shown,
            None => "the service does not have this port".to_owned(),
        };
        let key = format!("{} in {}", packet.destination, network(net));
        self.record("services", key, words);
        found
    }
}

/// Formats a service.
pub(super) fn describe(service: &Service) -> String {
    let (id, length) = (service.id, service.table_length);
    let (algorithm, picks) = match Algorithm::from_u32(service.algorithm) {
        // Each backend takes two entries: its number and its weight.
        Some(algorithm) if algorithm.uses_load() => {
            (algorithm_name(algorithm).to_owned(), length / 2)
        }
        Some(algorithm) => (algorithm_name(algorithm).to_owned(), length),
        None => (format!("algorithm {}", service.algorithm), length),
    };
    format!("service {id:08x}, {algorithm}, {picks} picks")
}
