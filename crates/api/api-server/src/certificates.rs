//! Client certificates that name no role: only a cluster's record gives them rights.

use api::{Finding, Verdict};
use cluster_node::Membership;

use crate::Handle;

/// Whether this node refuses such certificates now.
#[must_use]
pub fn requires_certificate_roles(agent: &Handle) -> bool {
    let status = agent.membership.as_ref().and_then(Membership::status);
    let state = agent.manager.borrow().as_ref().map(raft::Manager::state);
    let cluster = state.as_ref().and_then(control::State::cluster);
    is_required(
        status.map(|status| status.requires_certificate_roles),
        cluster.map(|cluster| cluster.spec.requires_certificate_roles),
    )
}

/// Decides from the node's copy of the setting, which it has in a cluster, and from a manager's state. Either may be behind.
fn is_required(on_node: Option<bool>, on_manager: Option<bool>) -> bool {
    on_node != Some(false) || on_manager == Some(true)
}

/// The warning of `doctor` on a node that gives such certificates all rights.
pub(crate) fn check(agent: &Handle) -> Option<Finding> {
    (agent.accepts_certificates && !requires_certificate_roles(agent)).then(|| Finding {
        id: String::new(),
        name: "certificates".to_owned(),
        about: String::new(),
        verdict: Verdict::Warn,
        message: "a client certificate without a role has all rights, and cannot be revoked".to_owned(),
        advice: "give each client a certificate with OU=netd:ROLE, then run `netctl cluster update --require-certificate-roles`"
            .to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_record_lets_a_certificate_do_without_a_role() {
        for (case, on_node, on_manager, expected) in [
            ("no cluster", None, None, true),
            ("worker of a new cluster", Some(true), None, true),
            (
                "worker or locked manager after an upgrade",
                Some(false),
                None,
                false,
            ),
            ("manager after an upgrade", Some(false), Some(false), false),
            (
                "manager just after the command",
                Some(false),
                Some(true),
                true,
            ),
            (
                "manager that replays its log",
                Some(true),
                Some(false),
                true,
            ),
        ] {
            assert_eq!(is_required(on_node, on_manager), expected, "{case}");
        }
    }
}
