//! A node's place in its cluster: its long form.

use std::time::{Duration, SystemTime};

use api::Timestamp;
use api::cluster::{Cluster, ClusterSpec, Labels, Membership, OldNode, Role};

use crate::cell;
use crate::output::{Shown, align};

impl Shown for Membership {
    fn example() -> Self {
        let id = "0123456789abcdefghijklmno".to_owned();
        Self {
            node_id: id.clone(),
            cluster_id: id.clone(),
            state: "active".to_owned(),
            role: Role::Manager,
            error: String::new(),
            refused_messages: 0,
            managers: vec!["192.0.2.11:2377".to_owned()],
            cluster: Some(Cluster {
                id,
                version: 7,
                created: Timestamp(SystemTime::UNIX_EPOCH),
                updated: Timestamp(SystemTime::UNIX_EPOCH),
                spec: ClusterSpec {
                    docker: None,
                    labels: Some(Labels::new()),
                    task_history: Some(5),
                    certificate_validity: Some(7_776_000),
                    address_pools: Some(Vec::new()),
                    subnet_length: Some(24),
                    data_path_port: Some(4789),
                    autolock: Some(false),
                    encrypted: Some(false),
                    auto_encryption: None,
                    routed: None,
                    rebalance: None,
                    requires_certificate_roles: None,
                    heartbeat_ms: None,
                    discovery: None,
                },
                nodes: 5,
                managers: 3,
                format: 1,
                auto_encryption: Some(true),
                held_back_by: vec![OldNode {
                    id: "0123456789abcdefghijklmno".to_owned(),
                    hostname: "n5".to_owned(),
                    version: "0.1.0".to_owned(),
                }],
            }),
        }
    }
}

/// The cluster's data format, and what keeps it from the next one.
fn format(cluster: &Cluster) -> String {
    let name = |node: &OldNode| match node.hostname.as_str() {
        "" => node.id.clone(),
        name => format!("{name} ({})", node.version),
    };
    let behind: Vec<_> = cluster.held_back_by.iter().map(name).collect();
    if behind.is_empty() {
        return cluster.format.to_string();
    }
    let behind = behind.join(", ");
    format!(
        "{}, until these nodes are upgraded: {behind}",
        cluster.format
    )
}

fn encrypted(cluster: &Cluster) -> String {
    let is_encrypted = cluster.spec.encrypted.unwrap_or_default();
    let flag = cell::flag(is_encrypted);
    if !is_encrypted && cluster.auto_encryption == Some(true) {
        return format!("{flag}, until a node has a public address");
    }
    flag
}

/// The lines of `cluster inspect`.
pub(crate) fn describe(membership: &Membership) -> Vec<String> {
    let mut lines = vec![format!("State:\t{}", membership.state)];
    if !membership.error.is_empty() {
        lines.push(format!("Error:\t{}", membership.error));
    }
    if membership.node_id.is_empty() {
        return align(&lines);
    }
    lines.extend([
        format!("Node:\t{}", membership.node_id),
        format!("Role:\t{}", membership.role.as_str()),
        format!("Cluster:\t{}", membership.cluster_id),
        format!("Managers at:\t{}", cell::list(&membership.managers)),
    ]);
    if membership.refused_messages > 0 {
        let count = membership.refused_messages;
        lines.push(format!("Refused:\t{count} oversized or malformed messages"));
    }
    if let Some(cluster) = &membership.cluster {
        let spec = &cluster.spec;
        let number = |it: Option<u64>| it.map(|it| it.to_string()).unwrap_or_default();
        let pools = spec.address_pools.iter().flatten();
        let pools: Vec<_> = pools.map(ToString::to_string).collect();
        let labels = spec.labels.iter().flatten();
        let labels: Vec<_> = labels
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let validity = spec.certificate_validity.unwrap_or_default();
        lines.extend([
            format!("Nodes:\t{}, managers: {}", cluster.nodes, cluster.managers),
            format!("Format:\t{}", format(cluster)),
            format!("Created:\t{}", cluster.created),
            format!("Labels:\t{}", cell::list(&labels)),
            format!("Address pools:\t{}", cell::list(&pools)),
            format!(
                "Subnet length:\t{}",
                number(spec.subnet_length.map(Into::into))
            ),
            format!(
                "Data-path port:\t{}",
                number(spec.data_path_port.map(Into::into))
            ),
            format!(
                "Ended tasks kept:\t{}",
                spec.task_history.unwrap_or_default()
            ),
            format!(
                "Managers locked:\t{}",
                cell::flag(spec.autolock.unwrap_or_default())
            ),
            format!("Encrypted:\t{}", encrypted(cluster)),
            format!(
                "Certificates:\tvalid for {}",
                cell::span(Duration::from_secs(validity))
            ),
            format!(
                "Roles required:\t{}",
                cell::flag(spec.requires_certificate_roles.unwrap_or_default())
            ),
        ]);
        lines.extend(
            spec.rebalance
                .map(|it| format!("Rebalance:\t{}", cell::flag(it))),
        );
        lines.extend(spec.routed.map(|it| format!("Routed:\t{}", cell::flag(it))));
        lines.extend(
            spec.discovery
                .iter()
                .map(|url| format!("Discovery:\t{url}")),
        );
    }
    align(&lines)
}
