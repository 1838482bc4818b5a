//! The network policy.

use std::net::SocketAddr;

use abi::{DropReason, Endpoint, Iface, NetId, endpoint, iface};

use super::{Simulation, Stop};
use crate::policy::{Connection, Judgement};

impl Simulation<'_> {
    /// Asks the policy of a task on this node, whose own address and port are `server`.
    pub(super) fn admit(
        &mut self,
        net: NetId,
        task: &Endpoint,
        server: SocketAddr,
    ) -> Result<(), Stop> {
        if task.flags & endpoint::GUARDED == 0 {
            return Ok(());
        }
        self.judge(net, server, task.flags & endpoint::AUDIT != 0)
    }

    /// Asks the policy of a task that sends to the outside.
    pub(super) fn let_leave(&mut self, gateway: &Iface) -> Result<(), Stop> {
        if gateway.flags & iface::GUARDED == 0 {
            return Ok(());
        }
        let server = self.path.packet.destination;
        self.judge(NetId::GATEWAY, server, gateway.flags & iface::AUDIT != 0)
    }

    fn judge(&mut self, net: NetId, server: SocketAddr, is_audit: bool) -> Result<(), Stop> {
        let connection = Connection {
            net,
            protocol: self.path.packet.protocol,
            client: self.path.packet.source.ip(),
            server,
        };
        let (is_allowed, mut found) = match self.tables.judge(&connection) {
            Judgement::Same(name) => (true, format!("tasks of {name} reach each other")),
            Judgement::Allowed(task, rule) => (true, format!("{task} has the rule {rule}")),
            Judgement::Denied(client, other) => {
                let port = server.port();
                (
                    false,
                    format!("no rule lets {client} reach port {port} of {other}"),
                )
            }
            Judgement::Unknown => (
                false,
                "no rule allows a node, or a client without an identity".to_owned(),
            ),
        };
        if !is_allowed && is_audit {
            found.push_str("; an audit only counts that");
        }
        self.record("rules", format!("{} -> {server}", connection.client), found);
        if is_allowed || is_audit {
            return Ok(());
        }
        Err(Stop::from(DropReason::Policy).reported())
    }
}
