//! Network policy of this node's tasks: part of the desired state, and its meaning.
//!
//! Identities are names. The programs decide by the maps that `lower` makes of these rules; [`Policy`]
//! gives the same answers for `trace` and for connections that are open already.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use abi::{Identity, NetId};
use ipnetwork::IpNetwork;
use model::persistent::OrdMap;

/// The identity of each address that a policy may have to judge. A VIP has that of its backends.
pub type Identities = OrdMap<(NetId, IpAddr), Arc<str>>;

/// The tasks of this node that have a policy, and its rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Attachments whose clients need a rule, by the endpoint's name.
    pub attachments: OrdMap<String, Enforcement>,
    /// Tasks that need a rule to reach the outside, by their namespace.
    pub gateways: OrdMap<PathBuf, Enforcement>,
    /// Tasks that nodes need a rule to reach in the ingress network, by their namespace.
    pub ingress: OrdMap<PathBuf, Enforcement>,
    /// The rules, by the identity of these tasks.
    pub rules: OrdMap<Arc<str>, Vec<Rule>>,
}

/// The treatment of traffic that no rule allows. It is counted in both cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enforcement {
    /// It is refused.
    Enforce,
    /// It passes.
    Audit,
}

/// Allows connections between a task and a peer, and ICMP in the same direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The other side.
    pub peer: Peer,
    /// IP protocol number and the server's ports; `None` for all protocols.
    pub ports: Option<(u8, RangeInclusive<u16>)>,
    /// The rule as it was written, for `trace`.
    pub text: Arc<str>,
}

/// The other side of a [`Rule`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Every client on a network.
    Any(NetId),
    /// The clients on a network that have this identity.
    Client(NetId, Arc<str>),
    /// Servers outside.
    Outside(IpNetwork),
}

/// The first packet of a connection, after any translation. It leaves by the gateway if `net` is
/// [`NetId::GATEWAY`].
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    /// The network.
    pub net: NetId,
    /// IP protocol number.
    pub protocol: u8,
    /// The source.
    pub client: IpAddr,
    /// The destination.
    pub server: SocketAddr,
}

/// The decision about a [`Connection`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// Both sides have this identity.
    Same(Arc<str>),
    /// The task with this identity has a rule with this text.
    Allowed(Arc<str>, Arc<str>),
    /// No rule allows this client to reach this server.
    Denied(Arc<str>, Arc<str>),
    /// No rule allows it, and a side has no identity: a node, or a task before its record arrives.
    Unknown,
}

impl Policy {
    /// Whether a task's rules allow all that those of an earlier policy have, as far as their order shows that.
    pub(crate) fn only_adds_to(&self, earlier: &Self, task: &str) -> bool {
        let mut own = self.rules.get(task).into_iter().flatten();
        earlier
            .rules
            .get(task)
            .into_iter()
            .flatten()
            .all(|rule| own.any(|it| it == rule))
    }

    /// Judges a connection to or from a task that has a policy.
    pub(crate) fn judge(&self, identities: &Identities, connection: &Connection) -> Judgement {
        let Connection {
            net,
            protocol,
            client,
            server,
        } = *connection;
        let client = identities.get(&(net, client));
        let (task, other) = match identities.get(&(net, server.ip())) {
            _ if net == NetId::GATEWAY => match client {
                Some(client) => (client, server.ip().to_string().into()),
                None => return Judgement::Unknown,
            },
            Some(server) if Some(server) == client && Identity::of(server).is_service() => {
                return Judgement::Same(server.clone());
            }
            Some(server) => (server, server.clone()),
            None => return Judgement::Unknown,
        };
        let has_peer = |rule: &&Rule| match &rule.peer {
            Peer::Any(on) => *on == net,
            Peer::Client(on, name) => *on == net && Some(name) == client,
            Peer::Outside(prefix) => net == NetId::GATEWAY && prefix.contains(server.ip()),
        };
        let has_port = |rule: &&Rule| {
            let ports = rule.ports.as_ref();
            ports
                .is_none_or(|(number, ports)| *number == protocol && ports.contains(&server.port()))
        };
        let rules = self.rules.get(task).into_iter().flatten();
        match rules.filter(has_peer).find(has_port) {
            Some(rule) => Judgement::Allowed(task.clone(), rule.text.clone()),
            None => client.map_or(Judgement::Unknown, |it| {
                Judgement::Denied(it.clone(), other)
            }),
        }
    }
}

/// The identity by which the kernel's rules name an outside prefix.
pub(crate) fn prefix_identity(prefix: IpNetwork) -> Identity {
    Identity::of(&prefix.to_string())
}
