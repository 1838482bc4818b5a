//! Joining a cluster with a join token, which determines the role.

mod search;

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use control::ca::JoinToken;
use control::{JoinObstacle, JoiningEnd};
use model::spec::{Availability, Role};
use model::{Id, chain};
use rpc::{Candidate, Credentials, Denied};
use swim::{BadDiscovery, Discovery, Seed};

use super::address::{Addresses, PORT, RequestedAddresses};
use super::encryption::TunnelPort;
use super::manager_runtime::random_member_id;
use super::member::Member;
use super::state_dir::{LocalNode, NodeRecord, StateDir};
use super::{MembershipError, NodeContext, ports};
use search::Search;

/// Timeout of a request to join, until the node has its first assignment.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);
/// Number of probes after which the port of the tunnel counts as closed.
const PROBES: u32 = 3;

/// Request to join a cluster.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// Tried in order; the default port is 2377.
    pub managers: Vec<ManagerSource>,
    pub token: JoinToken,
    pub address: RequestedAddresses,
    /// Whether the node takes tasks.
    pub availability: Availability,
}

/// The address of one manager, or a place that lists managers.
#[derive(Clone, Debug)]
pub struct ManagerSource {
    text: String,
    /// `None` if the text is an address.
    discovery: Option<Discovery>,
}

impl FromStr for ManagerSource {
    type Err = BadDiscovery;

    fn from_str(text: &str) -> Result<Self, BadDiscovery> {
        let is_address = text.parse::<Seed>().is_ok();
        Ok(Self {
            text: text.to_owned(),
            discovery: (!is_address).then(|| text.parse()).transpose()?,
        })
    }
}

/// The result of a join.
#[derive(Clone, Copy, Debug)]
pub struct Joined {
    pub node: Id,
    /// The address that the node advertises.
    pub address: IpAddr,
    /// Whether the cluster encrypts all networks.
    pub encrypts_all: bool,
}

/// A certificate, with the circumstances of its issue.
struct Issued {
    credentials: Credentials,
    /// Address of the manager that has issued it.
    manager: String,
    addresses: Addresses,
    /// As in [`Joined`].
    encrypts_all: bool,
}

pub(super) async fn join(
    context: &Arc<NodeContext>,
    dir: &StateDir,
    request: &JoinRequest,
) -> Result<(Member, Joined), MembershipError> {
    let host = |error: anyhow::Error| MembershipError::Host(error);
    let Issued {
        credentials,
        manager,
        addresses,
        encrypts_all,
    } = ask_in_order(context, request).await?;
    context.observe_host().await;
    let given = request.managers.iter().filter(|it| it.discovery.is_none());
    let mut managers: Vec<_> = given.map(|it| with_port(&it.text)).collect();
    if !managers.contains(&manager) {
        managers.insert(0, manager);
    }
    let is_manager = credentials.certificate().identity.role == Role::Manager;
    let record = NodeRecord::new(addresses, is_manager.then(random_member_id), managers);
    let node = LocalNode::new(record, credentials).map_err(|error| host(error.into()))?;
    let saved = dir.remove().and_then(|()| dir.save(&node));
    saved.map_err(|error| host(error.into()))?;
    let member = Member::start(context, dir, node, None).map_err(host)?;
    let joined = Joined {
        node: member.node(),
        address: addresses.advertise.ip(),
        encrypts_all,
    };
    Ok((member, joined))
}

/// Requests a certificate by one source after the other.
async fn ask_in_order(
    context: &NodeContext,
    request: &JoinRequest,
) -> Result<Issued, MembershipError> {
    let mut last = MembershipError::Nowhere;
    for source in &request.managers {
        let issued = match &source.discovery {
            None => ask(context, request, with_port(&source.text)).await,
            Some(discovery) => ask_listed(context, request, &source.text, discovery).await,
        };
        match issued {
            Err(error) if error.is_about_one_source() => last = error,
            issued => return issued,
        }
    }
    Err(last)
}

/// Requests a certificate from the managers in a list, in the order in which they answer.
async fn ask_listed(
    context: &NodeContext,
    request: &JoinRequest,
    list: &str,
    discovery: &Discovery,
) -> Result<Issued, MembershipError> {
    let (list, addresses) = (list.to_owned(), discovery.managers(PORT).await?);
    let count = addresses.len();
    if count == 0 {
        return Err(MembershipError::NoneListed { list });
    }
    let mut search = Search::new(addresses, &request.token);
    let mut last = None;
    while let Some(address) = search.next().await {
        match ask(context, request, address).await {
            Err(error) if error.is_about_one_source() => last = Some(error),
            issued => return issued,
        }
    }
    let example = match search.failure {
        Some((address, error)) => format!("{address}: {}", chain(&error)),
        None => rpc::Error::Timeout.to_string(),
    };
    Err(last.unwrap_or(MembershipError::AllStale {
        list,
        count,
        example,
    }))
}

async fn ask(
    context: &NodeContext,
    request: &JoinRequest,
    manager: String,
) -> Result<Issued, MembershipError> {
    // Managers list the node as soon as it has a certificate, so all checks come first.
    let addresses = choose_addresses(context, request, &manager).await?;
    ports::check(context, addresses.advertise.ip(), None).await?;
    let mut end = JoiningEnd {
        address: addresses.advertise.ip(),
        port: context.managed.tunnel_port.get(),
        is_reached: false,
    };
    let mut answer = apply(request, &manager, end).await;
    if is_untested(&answer) {
        let port = TunnelPort::open(context).await?;
        // The manager sends a probe with each such answer.
        for _ in 0..PROBES {
            answer = apply(request, &manager, end).await;
            if is_untested(&answer) && port.is_probed().await {
                end.is_reached = true;
                answer = apply(request, &manager, end).await;
            }
            if !is_untested(&answer) {
                break;
            }
        }
    }
    if is_untested(&answer) {
        let end = SocketAddr::new(end.address, end.port);
        return Err(MembershipError::TunnelPortClosed { manager, end });
    }
    let credentials = answer?;
    Ok(Issued {
        credentials,
        manager,
        addresses,
        encrypts_all: end.is_reached,
    })
}

/// The node's addresses. The lack of one may be the fault of the manager's address, and then the next manager is asked.
async fn choose_addresses(
    context: &NodeContext,
    request: &JoinRequest,
    manager: &str,
) -> Result<Addresses, MembershipError> {
    let chosen = Addresses::choose(context, request.address, Some(manager)).await;
    if chosen.is_err()
        && let Err(source) = rpc::probe(manager, &request.token).await
    {
        let address = manager.to_owned();
        return Err(MembershipError::Unreached { address, source });
    }
    chosen
}

const fn is_untested<T>(answer: &Result<T, MembershipError>) -> bool {
    matches!(
        answer,
        Err(MembershipError::Encryption(JoinObstacle::Untested))
    )
}

/// Sends one request for a certificate.
async fn apply(
    request: &JoinRequest,
    manager: &str,
    end: JoiningEnd,
) -> Result<Credentials, MembershipError> {
    let candidate = Candidate {
        availability: request.availability,
        end: Some(end),
    };
    match rpc::join(manager, &request.token, candidate).await {
        Ok(issued) => Ok(issued),
        Err(rpc::Error::Denied(Denied::Encryption(obstacle))) => Err(obstacle.into()),
        Err(rpc::Error::Denied(Denied::Token(refusal))) => Err(refusal.into()),
        Err(rpc::Error::Denied(Denied::Full(limit))) => Err(MembershipError::Refused(
            control::command::CommandError::Limit {
                owner: "a cluster",
                limit,
                what: "nodes",
                wanted: limit.saturating_add(1),
            },
        )),
        Err(source) => Err(MembershipError::Unreached {
            address: manager.to_owned(),
            source,
        }),
    }
}

/// The address with port 2377, unless it has one.
fn with_port(address: &str) -> String {
    if let Ok(address) = address.parse::<IpAddr>() {
        return SocketAddr::new(address, PORT).to_string();
    }
    match address.rsplit_once(':') {
        Some((_, port)) if port.parse::<u16>().is_ok() => address.to_owned(),
        _ => format!("{address}:{PORT}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_port_of_managers_is_2377() {
        for (text, expected) in [
            ("192.0.2.1", "192.0.2.1:2377"),
            ("fd00::1", "[fd00::1]:2377"),
            ("[fd00::1]:80", "[fd00::1]:80"),
            ("n1.example:99", "n1.example:99"),
            ("n1.example", "n1.example:2377"),
        ] {
            assert_eq!(with_port(text), expected);
        }
    }
}
