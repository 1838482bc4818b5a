//! Rules of the network policy, and the syntax of one: `PEER[:PORT[-PORT][/udp]]`.
//!
//! Rules name identities: a service's name, or `container:NAME`, in lowercase.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::{BadSources, NetworkName, NodeName, Protocol, Sources};

/// Prefix of the identity of a container without a service.
pub const CONTAINER: &str = "container:";
/// Prefix of a name that is not relative to a stack.
const SERVICE: &str = "service:";

/// The identity of a node that the list of a port in host mode admits. Other nodes have none.
#[must_use]
pub fn node_identity(node: &NodeName) -> String {
    format!("#node:{node}")
}

/// The whole policy of a task. Nodes store it as JSON, so later releases only add fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskPolicy {
    /// The task's identity.
    pub identity: String,
    /// Whether traffic without a rule is only counted.
    pub is_audit: bool,
    /// The networks on which clients need a rule.
    pub from: BTreeMap<NetworkName, Vec<Rule<Clients>>>,
    /// Whether its service has a list of clients, which holds against nodes even without a network.
    #[serde(default)]
    pub has_own_clients: bool,
    /// The networks whose lists lack this task. Its other networks lead to the same services at least as well.
    #[serde(default)]
    pub avoided: BTreeSet<NetworkName>,
    /// The destinations outside; `None` for all.
    pub to: Option<Vec<Rule<Destination>>>,
}

impl TaskPolicy {
    /// Whether nodes reach only its published ports.
    #[must_use]
    pub fn guards_ingress(&self) -> bool {
        self.has_own_clients || !self.from.is_empty()
    }

    /// Its rules as one text, by which managers and nodes tell one audit from the next.
    #[must_use]
    pub fn rules_text(&self) -> String {
        let from = self.from.values().flatten().map(|it| it.text.as_str());
        let all =
            BTreeSet::from_iter(from.chain(self.to.iter().flatten().map(|it| it.text.as_str())));
        Vec::from_iter(all).join(",")
    }
}

/// Allows connections with a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule<P> {
    /// The other side.
    pub peer: P,
    /// The server's own ports; `None` for all of all protocols.
    pub ports: Option<Ports>,
    /// The rule as it was written.
    pub text: String,
}

/// A range of ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// TCP or UDP.
    pub protocol: Protocol,
    /// The lowest.
    pub first: u16,
    /// The highest.
    pub last: u16,
}

/// Patterns of identities, in which a final `*` stands for any rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clients(Vec<String>);

/// Servers outside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Destination {
    /// Those with an address in a prefix.
    Prefix(IpNetwork),
    /// Those whose addresses the task has got for a DNS name, in lowercase. A leading `*.` stands for one or more labels.
    Name(String),
}

/// The fault of a rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRule {
    /// The client is not a name.
    #[error(
        "a client is a service, NAME*, service:NAME, container:NAME or *; addresses belong into `from` of a published port"
    )]
    Client,
    /// The ports are invalid.
    #[error("ports are written as 80, 8000-8100 or 53/udp")]
    Ports,
    /// The destination is neither a prefix nor a DNS name.
    #[error(
        "a destination is an address, a prefix, or a DNS name such as example.com or *.example.com"
    )]
    Name,
    /// The destination is not a prefix.
    #[error(transparent)]
    Prefix(#[from] BadSources),
    /// `none` is in a list with other rules.
    #[error("it must be the only one")]
    None,
}

/// The other side of a [`Rule`].
pub trait Peer {
    /// Whether it stands for all that `other` does.
    fn covers(&self, other: &Self) -> bool;
}

impl Peer for Clients {
    fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|it| self.matches(it))
    }
}

impl Peer for Destination {
    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Prefix(own), Self::Prefix(it)) => {
                own.prefix() <= it.prefix() && own.contains(it.network())
            }
            (_, Self::Name(name)) => self.has_name(name),
            (Self::Name(_), Self::Prefix(_)) => false,
        }
    }
}

impl<P: Peer> Rule<P> {
    /// Whether it allows all that `other` does.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.peer.covers(&other.peer)
            && self.ports.is_none_or(|own| {
                other.ports.is_some_and(|it| {
                    it.protocol == own.protocol && own.first <= it.first && it.last <= own.last
                })
            })
    }
}

impl Rule<Clients> {
    /// Reads a rule of `netd.allow.from`. In a stack, a name is that of one of its services, or with `_` also a
    /// full name. The meaning thus does not depend on the services that exist.
    pub(crate) fn clients(text: &str, stack: Option<&str>) -> Result<Self, BadRule> {
        let lower = text.to_ascii_lowercase();
        let qualified = [CONTAINER, SERVICE].into_iter().find_map(|kind| {
            let rest = lower.strip_prefix(kind)?;
            rest.parse::<Ports>().is_err().then_some((kind, rest))
        });
        let (kind, rest) = qualified.unwrap_or(("", &lower));
        let (name, ports) = with_ports(rest.split_once(':'), rest)?;
        let is_valid = |it: char| {
            it.is_ascii_alphanumeric() || "-_".contains(it) || (it == '.' && kind == CONTAINER)
        };
        let stem = name.strip_suffix('*').unwrap_or(name);
        if name.is_empty() || !stem.chars().all(is_valid) || (kind == SERVICE && stem.is_empty()) {
            return Err(BadRule::Client);
        }
        let patterns = match stack.filter(|_| kind.is_empty() && name != "*") {
            Some(stack) => {
                let own = format!("{}_{name}", stack.to_ascii_lowercase());
                let full = name.contains('_').then(|| name.to_owned());
                [own].into_iter().chain(full).collect()
            }
            None if kind == CONTAINER => vec![format!("{CONTAINER}{name}")],
            None => vec![name.to_owned()],
        };
        Ok(Self {
            peer: Clients(patterns),
            ports,
            text: text.to_owned(),
        })
    }
}

impl Rule<Destination> {
    /// Reads a rule of `netd.allow.to`. An IPv6 prefix with ports is in brackets.
    pub(crate) fn outside(text: &str) -> Result<Self, BadRule> {
        let parts = match text.strip_prefix('[') {
            Some(rest) => rest.split_once("]:"),
            None => text.split_once(':').filter(|(_, rest)| !rest.contains(':')),
        };
        let (prefix, ports) = with_ports(parts, text.trim_matches(['[', ']']))?;
        let is_name = |it: char| it.is_alphabetic() || it == '*';
        let peer = if !prefix.contains(':') && prefix.contains(is_name) {
            Destination::name(prefix)
        } else {
            let prefix = Sources::read([prefix])?.iter().next();
            prefix.map(Destination::Prefix)
        };
        Ok(Self {
            peer: peer.ok_or(BadRule::Name)?,
            ports,
            text: text.to_owned(),
        })
    }
}

impl Destination {
    /// A name without a dot is refused: it would be that of a service.
    fn name(text: &str) -> Option<Self> {
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let is_valid = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
        let is_label = |it: &str| (1..=63).contains(&it.len()) && it.chars().all(is_valid);
        let mut labels = name.strip_prefix("*.").unwrap_or(&name).split('.');
        let is_name = name.len() <= 253 && name.contains('.') && labels.all(is_label);
        is_name.then_some(Self::Name(name))
    }

    /// Whether it stands for a DNS name, which is in lowercase and without the final dot.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        match self {
            Self::Prefix(_) => false,
            Self::Name(own) => match own.strip_prefix('*') {
                Some(domain) => name.ends_with(domain),
                None => own == name,
            },
        }
    }
}

fn with_ports<'a>(
    parts: Option<(&'a str, &str)>,
    whole: &'a str,
) -> Result<(&'a str, Option<Ports>), BadRule> {
    match parts {
        Some((peer, ports)) => Ok((peer, Some(ports.parse()?))),
        None => Ok((whole, None)),
    }
}

impl Clients {
    /// Whether every client is meant, containers too.
    #[must_use]
    pub fn is_any(&self) -> bool {
        self.0 == ["*"]
    }

    /// Whether only containers without a service are meant.
    #[must_use]
    pub fn are_containers(&self) -> bool {
        self.0.iter().all(|it| it.starts_with(CONTAINER))
    }

    /// The identities, each of which may end in `*`.
    #[must_use]
    pub fn patterns(&self) -> &[String] {
        &self.0
    }

    /// Whether an identity is meant.
    #[must_use]
    pub fn matches(&self, identity: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(stem) => identity.starts_with(stem),
            None => identity == pattern,
        };
        let is_of_kind = self.are_containers() == identity.starts_with(CONTAINER);
        self.is_any() || (is_of_kind && self.0.iter().any(matches))
    }
}

impl FromStr for Ports {
    type Err = BadRule;

    fn from_str(text: &str) -> Result<Self, BadRule> {
        let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (protocol.parse(), first.parse(), last.parse()) {
            (Ok(protocol), Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self {
                protocol,
                first,
                last,
            }),
            _ => Err(BadRule::Ports),
        }
    }
}
