//! Ports between the nodes themselves. A service that published one would receive the cluster's traffic, and nodes would not even
//! hear of its removal. The ports of this daemon's listeners count, too: it could not bind them at its next start.

use control::{Network, State};
use model::Protocol::{self, Tcp, Udp};
use model::spec::ServiceSpec;

use crate::Handle;
use crate::refusal::Refusal;
use cluster_node::Membership;

/// Refuses a service that publishes one of them.
pub(super) fn check(agent: &Handle, state: &State, spec: &ServiceSpec) -> Result<(), Refusal> {
    if spec.endpoint.ports.is_empty() {
        return Ok(());
    }
    let is_published = |number, protocol| {
        let mut ports = spec.endpoint.ports.iter();
        ports.any(|it| it.protocol == protocol && it.published.is_some_and(|it| it.get() == number))
    };
    let mut own = all(agent, state).into_iter();
    match own.find(|(number, protocol, _)| is_published(*number, *protocol)) {
        Some((number, protocol, purpose)) => Err(Refusal::Unusable(format!(
            "port '{number}/{protocol}' is already in use by the cluster, for {purpose}"
        ))),
        None => Ok(()),
    }
}

/// Each port with its purpose.
fn all(agent: &Handle, state: &State) -> Vec<(u16, Protocol, &'static str)> {
    let managers = state.managers();
    let numbers = managers.filter_map(|it| it.address.rsplit_once(':')?.1.parse().ok());
    let mut all: Vec<_> = numbers.map(|it| (it, Tcp, "its managers")).collect();
    if let Some(cluster) = state.cluster() {
        all.push((cluster.spec.data_path_port.get(), Udp, "VXLAN"));
    }
    if let Some(settings) = agent.membership.as_ref().map(Membership::settings) {
        all.extend([Tcp, Udp].map(|protocol| (settings.port.get(), protocol, "gossip")));
        // Without encrypted networks a service may be a WireGuard server.
        if state.all::<Network>().any(|it| state.encrypts(it)) {
            all.push((settings.tunnel_port.get(), Udp, "encrypted networks"));
        }
    }
    // The settings of other nodes are not known here.
    all.extend(&agent.listeners);
    all
}
