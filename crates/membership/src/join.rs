//! Joining a cluster with a join token, which determines the role.

use std::sync::Arc;
use std::time::Duration;

use control::ca::JoinToken;
use model::spec::{Availability, Role};
use rpc::{Credentials, Denied};

use super::address::{Addresses, PORT, RequestedAddresses};
use super::manager_runtime::random_member_id;
use super::member::Member;
use super::state_dir::{LocalNode, NodeRecord, StateDir};
use super::{MembershipError, NodeContext, ports};

/// Timeout of a request to join, until the node has its first assignment.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);

/// Request to join a cluster.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// Addresses of managers, of which one is enough; the default port is 2377.
    pub managers: Vec<String>,
    pub token: JoinToken,
    pub address: RequestedAddresses,
    /// Whether the node takes tasks.
    pub availability: Availability,
}

pub(super) async fn join(
    context: &Arc<NodeContext>,
    dir: &StateDir,
    request: &JoinRequest,
) -> Result<Member, MembershipError> {
    let host = |error: anyhow::Error| MembershipError::Host(error);
    let managers: Vec<_> = request.managers.iter().map(|it| with_port(it)).collect();
    // Managers list the node as soon as it has a certificate.
    let first = managers.first().map(String::as_str);
    if let Ok(addresses) = Addresses::choose(context, request.address, first).await {
        ports::check(context, addresses.advertise.ip(), None).await?;
    }
    let (credentials, manager) = request_credentials(&managers, request).await?;
    let addresses = Addresses::choose(context, request.address, Some(&manager)).await?;
    context.observe_host().await;
    let is_manager = credentials.certificate().identity.role == Role::Manager;
    let record = NodeRecord::new(addresses, is_manager.then(random_member_id), managers);
    let node = LocalNode::new(record, credentials).map_err(|error| host(error.into()))?;
    let saved = dir.remove().and_then(|()| dir.save(&node));
    saved.map_err(|error| host(error.into()))?;
    Member::start(context, dir, node, None).map_err(host)
}

/// Requests a certificate from one manager after the other; returns it with the address of its manager.
async fn request_credentials(
    managers: &[String],
    request: &JoinRequest,
) -> Result<(Credentials, String), MembershipError> {
    let mut last = MembershipError::Nowhere;
    for address in managers {
        match rpc::join(address, &request.token, request.availability).await {
            Ok(credentials) => return Ok((credentials, address.clone())),
            Err(rpc::Error::Denied(Denied::Token(refusal))) => return Err(refusal.into()),
            Err(source) => {
                let address = address.clone();
                last = MembershipError::Unreached { address, source };
            }
        }
    }
    Err(last)
}

/// The address with port 2377, unless it has one.
fn with_port(address: &str) -> String {
    if let Ok(address) = address.parse::<std::net::IpAddr>() {
        return std::net::SocketAddr::new(address, PORT).to_string();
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
