//! Published ports and the mesh.

use std::net::{IpAddr, SocketAddr};

use abi::{
    Address, DropReason, Endpoint, EndpointKey, EndpointKind, Flow, Iface, NetId, PublishedKey,
    Rate, Service, delivery, protocol, service_flag,
};

use super::balance::describe;
use super::{Outcome, Simulation, Stop};

impl Simulation<'_> {
    pub(super) fn handle_from_uplink(&mut self, ifindex: u32) -> Result<Outcome, Stop> {
        let packet = self.path.packet;
        let settings = self.tables.settings().unwrap_or_default();
        let is_tunnel = packet.protocol == protocol::UDP
            && packet.destination.port() == settings.data_path_port;
        if settings.ingress_net == NetId(0) || is_tunnel {
            self.record(
                "settings",
                "",
                "no port is published, or it is the tunnel's own",
            );
            return Ok(Outcome::Stack);
        }
        self.deliver_to_published(ifindex, settings.ingress_net, true)
    }

    /// From a gateway attachment: a reply of a published port, or a packet to the outside.
    pub(super) fn handle_from_gateway(
        &mut self,
        ifindex: u32,
        iface: &Iface,
    ) -> Result<Outcome, Stop> {
        let settings = self.settings()?;
        let packet = self.path.packet;
        let ingress = if self.source().is_v4() {
            iface.ingress_v4
        } else {
            iface.ingress_v6
        };
        let is_ingress = self.source() == ingress;
        if !is_ingress && ![iface.v4, iface.v6].contains(&self.source()) {
            return Err(DropReason::SpoofedSource.into());
        }
        let is_unbound = packet.protocol == protocol::UDP && !ingress.is_unspecified();
        if is_ingress || is_unbound {
            let net = settings.ingress_net;
            if let Some(flow) = self.reply_flow(net, ingress) {
                return self.send_to_target(net, &flow.delivery, flow.backend);
            }
        }
        let net = settings.ingress_net;
        if self.tables.endpoint(net, self.destination()).is_some() {
            return self.reply_to_node(net, ingress);
        }
        if is_ingress {
            self.record(
                "flows",
                packet.source.to_string(),
                "no flow: only replies may leave from there",
            );
            return Err(DropReason::NoFlow.into());
        }
        let destination = self.destination();
        let is_node =
            self.tables.node_number(destination).is_some() || self.node(0) == Some(destination);
        if packet.protocol == protocol::UDP
            && packet.destination.port() == settings.data_path_port
            && is_node
        {
            return Err(DropReason::VxlanFromTask.into());
        }
        let key = EndpointKey {
            net: NetId::GATEWAY,
            address: destination,
        };
        if let Some(other) = self.tables.endpoint(key.net, key.address) {
            self.endpoint(key.net, key.address);
            if iface.flags & abi::iface::BRIDGE == 0 || other.flags & abi::endpoint::BRIDGE == 0 {
                return Err(DropReason::CrossNetwork.into());
            }
            return Ok(Outcome::Task(other.ifindex));
        }
        self.let_leave(iface)?;
        let outcome = self.deliver_to_published(ifindex, settings.ingress_net, false)?;
        Ok(self.masquerade(outcome))
    }

    fn masquerade(&mut self, outcome: Outcome) -> Outcome {
        let leaves = outcome == Outcome::Stack && !self.tables.is_own(self.destination());
        let Some(ports) = self.tables.masquerade().filter(|_| leaves) else {
            return outcome;
        };
        self.record(
            "masquerade",
            "",
            format!(
                "if the host has a route, it gets an address of the node and a port from {} to {}",
                ports.first, ports.last
            ),
        );
        Outcome::Uplink(0)
    }

    /// From another node, outside of the mesh: traffic between a node's own process and a task.
    fn between_node_and_task(&mut self, net: NetId, from: IpAddr) -> Result<Outcome, Stop> {
        let is_node = |it: &Endpoint| EndpointKind::from_u8(it.kind) == Some(EndpointKind::Node);
        let sender = self
            .endpoint(net, self.source())
            .ok_or(DropReason::BadMesh)?;
        let target = self.endpoint(net, self.destination());
        let target = target.ok_or(DropReason::BadMesh)?;
        if is_node(&sender) == is_node(&target) {
            return Err(DropReason::BadMesh.into());
        }
        if self.node(sender.vtep).map(IpAddr::from) != Some(from) {
            return Err(DropReason::SpoofedInner.into());
        }
        if target.vtep != 0 {
            return Err(DropReason::NotLocal.into());
        }
        if is_node(&target) {
            return Ok(Outcome::Own);
        }
        self.admit(net, &target, self.path.packet.destination)?;
        self.deliver(net, &target)
    }

    /// From a task with address `server` in the ingress network to another address there, which
    /// must belong to a node.
    fn reply_to_node(&mut self, net: NetId, server: Address) -> Result<Outcome, Stop> {
        let packet = self.path.packet;
        let node = self.endpoint(net, self.destination());
        let is_node = |it: &Endpoint| EndpointKind::from_u8(it.kind) == Some(EndpointKind::Node);
        let node = node.filter(|it| is_node(it) && !server.is_unspecified());
        let node = node.ok_or(DropReason::CrossNetwork)?;
        // Only first packets are simulated, and for TCP those are never replies.
        if packet.protocol != protocol::UDP {
            return Err(DropReason::CrossNetwork.into());
        }
        // The reply of an unbound socket has the gateway address as its source.
        self.path.packet.source.set_ip(server.into());
        if node.vtep != 0 {
            return self.encapsulate(net, node.vtep, 0);
        }
        Ok(Outcome::Own)
    }

    /// To a published port of this node, if the destination is one.
    fn deliver_to_published(
        &mut self,
        ifindex: u32,
        net: NetId,
        is_outside: bool,
    ) -> Result<Outcome, Stop> {
        let Some(service) = self.published() else {
            return Ok(Outcome::Stack);
        };
        // A flow that arrived through another node before starts anew.
        let known = self.forward(net);
        let known = known.filter(|flow| flow.delivery.kind == delivery::MESH || flow.via == 0);
        let flow = match known {
            Some(flow) => flow,
            None => {
                let destination = self.destination();
                let is_own = self.tables.is_own(destination);
                let shown = if is_own {
                    "this node's"
                } else {
                    "not this node's"
                };
                let key = IpAddr::from(destination).to_string();
                self.record("addresses", key, shown);
                if !is_own {
                    return Ok(Outcome::Stack);
                }
                let source = self.source();
                if is_outside && (source.is_martian() || self.tables.is_own(source)) {
                    return Err(DropReason::Martian.into());
                }
                if is_outside {
                    self.ask_firewall(&service)?;
                }
                self.open_published(&service, net, ifindex)
                    .map_err(Stop::reported)?
            }
        };
        self.path.backend = flow.backend;
        if flow.delivery.kind != delivery::MESH {
            self.translate(&flow);
        }
        self.send_to_target(net, &flow.delivery, flow.backend)
    }

    /// Only a real packet gets the firewall's verdict, so this names what the firewall has done last.
    fn ask_firewall(&mut self, service: &Service) -> Result<(), Stop> {
        let Some(firewall) = self.tables.host_firewall() else {
            return Ok(());
        };
        let packet = self.path.packet;
        let port = (packet.destination.port(), packet.protocol);
        let refused = firewall
            .refused
            .iter()
            .find(|refused| (refused.port, refused.protocol) == port);
        let found = match refused {
            _ if service.flags & service_flag::FIREWALLED == 0 => {
                format!("the port bypasses {}", firewall.kind)
            }
            Some(refused) => firewall.describe(refused),
            None => format!("{} decides; assumed to admit the client", firewall.kind),
        };
        self.record("firewall", crate::ports::name(port.1, port.0), found);
        if refused.is_some_and(|refused| refused.client == packet.source.ip()) {
            return Err(Stop::Unknown(
                "the host's firewall has refused this client's last attempt",
            ));
        }
        Ok(())
    }

    fn open_published(
        &mut self,
        service: &Service,
        net: NetId,
        ifindex: u32,
    ) -> Result<Flow, Stop> {
        self.check_client(service)?;
        if service.table_length != 0 {
            self.settings()?;
        }
        let mut flow = self.open(service, net, ifindex)?;
        if flow.delivery.kind == delivery::TUNNEL {
            flow.delivery.kind = delivery::MESH;
        }
        Ok(flow)
    }

    /// Checks the blocks, and the client lists of the node and of the port. The rate is only named.
    fn check_client(&mut self, service: &Service) -> Result<(), Stop> {
        let packet = self.path.packet;
        let (client, own) = (self.source(), self.destination());
        let mut port = PublishedKey::on_any(&own, packet.destination.port(), packet.protocol);
        if service.flags & service_flag::ADDRESSED != 0 {
            port.address = own;
        }
        let blocked = PublishedKey::on_any(&own, 0, PublishedKey::BLOCKED);
        if service.flags & service_flag::BLOCKS != 0 && self.tables.is_allowed(blocked, client) {
            self.record("allowed", packet.source.ip().to_string(), "is blocked");
            return Err(DropReason::Blocked.into());
        }
        let lists = [
            (
                service_flag::NODE_FILTERED,
                PublishedKey::on_any(&own, 0, 0),
                "the node's",
            ),
            (service_flag::FILTERED, port, "the port's"),
        ];
        for (flag, list, whose) in lists {
            if service.flags & flag == 0 {
                continue;
            }
            let is_allowed = self.tables.is_allowed(list, client);
            let shown = if is_allowed { "is" } else { "is not" };
            let found = format!("{shown} on {whose} list of clients that may connect");
            self.record("allowed", packet.source.ip().to_string(), found);
            if !is_allowed {
                return Err(DropReason::NotAllowed.into());
            }
        }
        let rate = Rate::from_flags(service.flags);
        if rate.count != 0 {
            let period = if rate.is_per_minute { 'm' } else { 's' };
            let found = format!(
                "may connect at {}/{period}; assumed to be below that",
                rate.count
            );
            self.record("rates", packet.source.ip().to_string(), found);
        }
        Ok(())
    }

    fn published(&mut self) -> Option<Service> {
        let packet = self.path.packet;
        let own = self.destination();
        let any = if own.is_v4() {
            Address::ANY_V4
        } else {
            Address::UNSPECIFIED
        };
        let key = PublishedKey {
            address: any,
            port: packet.destination.port(),
            protocol: packet.protocol,
            reserved: 0,
        };
        let settings = self.tables.settings().unwrap_or_default();
        let named = PublishedKey {
            address: own,
            ..key
        };
        let named = (settings.addressed_ports != 0)
            .then(|| self.tables.published(named))
            .flatten();
        let found = named.or_else(|| self.tables.published(key));
        let words = match &found {
            Some(service) => describe(service),
            None => "not published".to_owned(),
        };
        self.record("published", format!("port {}", key.port), words);
        found
    }

    /// Handles a packet of the mesh on the backend's node.
    pub(super) fn handle_from_mesh(
        &mut self,
        net: NetId,
        from: IpAddr,
        id: u32,
    ) -> Result<Outcome, Stop> {
        if self.tables.node_number(from.into()).is_none() {
            self.record("vteps", from.to_string(), "no node has it");
            return Err(DropReason::UnknownVtep.into());
        }
        if id == 0 {
            return self.between_node_and_task(net, from);
        }
        let Some(backend) = self.tables.backend(id) else {
            self.record("backends", format!("{id:08x}"), "gone");
            return Err(DropReason::UnknownBackend.into());
        };
        let port = match backend.port {
            0 => self.path.packet.destination.port(),
            port => port,
        };
        let place = SocketAddr::new(backend.address.into(), port);
        self.record("backends", format!("{id:08x}"), place.to_string());
        if backend.vtep != 0 || backend.net != net {
            return Err(DropReason::NotLocal.into());
        }
        if backend.address.is_v4() != self.destination().is_v4() {
            return Err(DropReason::BadMesh.into());
        }
        self.path.backend = id;
        if self.existing_flow(net, place).is_some() {
            self.path.packet.destination = place;
        } else if let Some(flow) = self.remapped_flow(net, id) {
            self.translate(&flow);
        } else {
            let port = self.free_port(net, self.source(), place);
            self.path
                .packet
                .source
                .set_port(port.map_err(Stop::reported)?);
            self.path.packet.destination = place;
            self.path.opens = true;
        }
        let task = self.endpoint(net, backend.address);
        let task = task.ok_or(DropReason::UnknownBackend)?;
        if task.vtep != 0 {
            return Err(DropReason::NotLocal.into());
        }
        self.deliver(net, &task)
    }
}
