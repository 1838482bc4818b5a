//! Ends the connections that a changed policy or a new block forbids: the programs judge only their first packets.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use abi::{NetId, protocol};
use ipnetwork::IpNetwork;

use super::Dataplane;
use crate::desired::Desired;
use crate::kernel::netns::Netns;
use crate::kernel::sock_diag::{self, Established};
use crate::policy::{Connection, Enforcement, Judgement};
use crate::problem::{Problem, ProblemCode};

/// The addresses of a task for which a policy is enforced, each with its network.
type Guarded = BTreeMap<IpAddr, NetId>;

impl Dataplane {
    /// To be called when the maps hold the policy of `desired`. After an error the next call tries again.
    pub(super) fn end_forbidden(&mut self, desired: &Desired) -> Result<(), Problem> {
        self.identities.clone_from(&desired.identities);
        if self.policy != desired.policy {
            self.has_unjudged |= !desired.policy.only_adds_to(&self.policy);
            self.policy.clone_from(&desired.policy);
        }
        if self.has_unjudged {
            self.end_all(desired).map_err(|error| {
                let message = format!("connections that the policy forbids stay open: {error}");
                let needed = "a kernel with CONFIG_INET_DIAG_DESTROY, or a restart of their tasks";
                Problem::new(ProblemCode::Refused, message, needed)
            })?;
            self.has_unjudged = false;
        }
        Ok(())
    }

    /// Removes the flows of clients that were not blocked before. After an error the next call tries again.
    pub(super) fn end_blocked(&mut self, desired: &Desired) -> Result<(), Problem> {
        let new = desired.blocked.difference(&self.blocked);
        let lengths: BTreeSet<u8> = new.map(IpNetwork::prefix).collect();
        let is_blocked = |client: IpAddr| {
            let prefix = |length| {
                IpNetwork::new(IpNetwork::new(client, length).ok()?.network(), length).ok()
            };
            let mut prefixes = lengths.iter().copied().filter_map(prefix);
            prefixes.any(|it| desired.blocked.contains(&it))
        };
        if !lengths.is_empty() {
            let removed = self.maps.remove_flows_where(|key| {
                Some(key.net) == desired.ingress && is_blocked(key.client.into())
            });
            removed.map_err(|error| Problem::from_error(ProblemCode::Refused, &error))?;
        }
        self.blocked.clone_from(&desired.blocked);
        Ok(())
    }

    fn end_all(&self, desired: &Desired) -> io::Result<()> {
        let tasks = guarded(desired);
        if tasks.is_empty() {
            return Ok(());
        }
        let is_denied = |connection: Connection| {
            let judgement = desired.policy.judge(&desired.identities, &connection);
            matches!(judgement, Judgement::Denied(..))
        };
        let removed = self.maps.remove_forbidden_flows(|key| {
            let server = IpAddr::from(key.server);
            let connection = Connection {
                net: key.net,
                protocol: key.protocol,
                client: key.client.into(),
                server: SocketAddr::new(server, key.server_port),
            };
            is_denied(connection) && tasks.values().any(|it| it.get(&server) == Some(&key.net))
        });
        removed.map_err(io::Error::other)?;
        for (path, guarded) in &tasks {
            let is_forbidden = |it: &Established| judged(guarded, it).is_some_and(is_denied);
            let close = || sock_diag::close_connections(is_forbidden);
            let count = match Netns::open(path).and_then(|namespace| namespace.run(close)) {
                Ok(closed) => closed?,
                // The sockets disappeared together with their namespace.
                Err(error) if error.is_missing() => 0,
                Err(error) => return Err(io::Error::other(error)),
            };
            if count > 0 {
                let task = path.display();
                tracing::info!(count, %task, "closed connections that the policy forbids");
            }
        }
        Ok(())
    }
}

fn guarded(desired: &Desired) -> BTreeMap<&Path, Guarded> {
    let is_enforced = |it: Option<&Enforcement>| it == Some(&Enforcement::Enforce);
    let mut tasks = BTreeMap::<&Path, Guarded>::new();
    for (name, attachment) in &desired.attachments {
        if is_enforced(desired.policy.attachments.get(name)) {
            let addresses = attachment.addresses.iter();
            let task = tasks.entry(&attachment.namespace).or_default();
            task.extend(addresses.map(|it| (it.ip(), attachment.net)));
        }
    }
    for (namespace, gateway) in &desired.gateways {
        if is_enforced(desired.policy.gateways.get(namespace)) {
            let task = tasks.entry(namespace).or_default();
            task.extend(gateway.addresses.iter().map(|it| (*it, NetId::GATEWAY)));
        }
    }
    tasks
}

/// The connection of a socket, if it has the direction that the task's own policy judges.
fn judged(guarded: &Guarded, socket: &Established) -> Option<Connection> {
    let net = *guarded.get(&socket.local.ip())?;
    let (client, server) = match (net == NetId::GATEWAY, socket.is_accepted) {
        (false, true) => (socket.remote, socket.local),
        (true, false) => (socket.local, socket.remote),
        (false, false) | (true, true) => return None,
    };
    (client.ip() != server.ip()).then_some(Connection {
        net,
        protocol: protocol::TCP,
        client: client.ip(),
        server,
    })
}
