//! Tells the operator whether traffic between public addresses is encrypted: when a node enters a cluster, and in `doctor`.

use std::net::SocketAddr;

use api::cluster::Entered;
use api::{Finding, Verdict};
use cluster_node::Joined;
use control::{Node, State};
use model::{Id, is_public};

use crate::Handle;

/// The answer to the creation or the restore of a cluster. The leader may not have decided about this node yet.
pub(crate) fn created(agent: &Handle, node: Id) -> Entered {
    let known = state(agent).and_then(|state| {
        let manager = state.get::<Node>(node)?.manager.as_ref()?;
        let address = manager.address.parse::<SocketAddr>().ok()?.ip();
        Some(Joined {
            node,
            address,
            encrypts_all: state.cluster()?.spec.encrypts_with(address),
        })
    });
    let unknown = || Entered {
        id: node.to_string(),
        ..Entered::default()
    };
    known.map_or_else(unknown, |first| joined(agent, first))
}

/// The answer to a join.
pub(crate) fn joined(agent: &Handle, joined: Joined) -> Entered {
    let mut entered = Entered {
        id: joined.node.to_string(),
        ..Entered::default()
    };
    let address = joined.address;
    match (joined.encrypts_all, &agent.membership) {
        (true, Some(membership)) => {
            let port = membership.settings().tunnel_port;
            let reason = if is_public(address) {
                ", as it does by default with public addresses"
            } else {
                ""
            };
            entered.notes.push(format!(
                "The cluster encrypts all networks{reason}. Keep port {port}/udp open between all nodes."
            ));
        }
        (false, _) if is_public(address) => entered.warnings.push(format!(
            "warning: the address {address} is public, and the cluster does not encrypt all networks, so others may \
             read and forge traffic between nodes: run `netctl cluster update --encrypted` on a manager"
        )),
        _ => {}
    }
    entered
}

/// On a manager, the findings about a cluster that does not encrypt all networks.
pub(crate) fn check(agent: &Handle) -> Vec<Finding> {
    state(agent).as_ref().map(findings).unwrap_or_default()
}

fn state(agent: &Handle) -> Option<State> {
    agent.manager.borrow().as_ref().map(raft::Manager::state)
}

fn findings(state: &State) -> Vec<Finding> {
    let Some(cluster) = state.cluster().filter(|cluster| !cluster.spec.encrypted) else {
        return Vec::new();
    };
    let finding = |about: &str, verdict, message, advice: &str| Finding {
        id: String::new(),
        name: "encryption".to_owned(),
        about: about.to_owned(),
        verdict,
        message,
        advice: advice.to_owned(),
    };
    let plain = state.public_nodes().next().map(|node| {
        let (name, address) = (&node.description.hostname, node.advertised());
        let others = match state.public_nodes().count() {
            1 => String::new(),
            count => format!(" ({count} nodes have one)"),
        };
        let fact = format!("{name} has the public address {address}{others}");
        if cluster.spec.auto_encryption == Some(false) {
            let message = format!("{fact}, and encryption of all networks is turned off");
            return finding("", Verdict::Ok, message, "");
        }
        let message = format!("{fact}, and the cluster does not encrypt all networks");
        let advice = "open the tunnel's port (51820/udp by default) between all nodes, and run `netctl cluster update \
                      --encrypted`; `--encrypted=false` accepts plain text";
        finding("", Verdict::Warn, message, advice)
    });
    let is_automatic = cluster.spec.auto_encryption == Some(true);
    let unable = state.nodes_without_tunnel();
    let unable = unable.filter(|_| is_automatic || plain.is_some());
    let unable = unable.map(|(node, reason)| {
        let message = format!("it cannot encrypt: {reason}");
        let advice = "correct the cause: the cluster starts to encrypt all networks when a node with a public address joins";
        finding(&node.description.hostname, Verdict::Warn, message, advice)
    });
    plain.clone().into_iter().chain(unable).collect()
}

#[cfg(test)]
mod tests {
    use control::{Draft, Time};
    use model::spec::NodeSpec;

    use super::*;
    use crate::testing;

    #[test]
    fn doctor_names_the_command_for_a_plain_cluster_that_has_never_chosen() {
        let (public, private) = ("203.0.113.1", "10.0.0.1");
        for (address, settings, has_tunnel, expected) in [
            (public, (false, None), true, &[Verdict::Warn][..]),
            (public, (false, Some(false)), true, &[Verdict::Ok]),
            (public, (true, None), true, &[]),
            (private, (false, None), false, &[]),
            (private, (false, Some(true)), true, &[]),
            (private, (false, Some(true)), false, &[Verdict::Warn]),
        ] {
            let mut draft = Draft::new(&State::default(), Time::default(), 1);
            let mut cluster = testing::cluster();
            (cluster.spec.encrypted, cluster.spec.auto_encryption) = settings;
            let mut node = Node::new(Id::new(2), NodeSpec::default(), Time::default());
            node.status.address = address.parse().unwrap();
            if !has_tunnel {
                node.description.set_tunnel(&Err("no IPv6".to_owned()));
            }
            draft.put(cluster);
            draft.put(node);
            let found = findings(&draft);
            let verdicts = Vec::from_iter(found.iter().map(|finding| finding.verdict));
            assert_eq!(verdicts, expected, "{address} {settings:?}");
            let command = "`netctl cluster update --encrypted`";
            let names_command = found.iter().any(|finding| finding.advice.contains(command));
            assert_eq!(
                names_command,
                (address, settings) == (public, (false, None))
            );
        }
    }
}
