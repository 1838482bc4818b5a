//! Nodes as managers see them: their table and their long form.

use std::time::SystemTime;

use api::Timestamp;
use api::cluster::{Disk, Labels, Node, NodeSpec, Role};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for Node {
    fn example() -> Self {
        Self {
            id: "123456789abcdefghijklmnop".to_owned(),
            name: "n1".to_owned(),
            version: 7,
            spec: NodeSpec::default(),
            role: Role::Manager,
            state: "ready".to_owned(),
            message: "heartbeats have stopped".to_owned(),
            since: Timestamp(SystemTime::UNIX_EPOCH),
            address: [192, 0, 2, 11].into(),
            manager_status: "leader".to_owned(),
            platform: "linux/amd64".to_owned(),
            nano_cpus: 2_000_000_000,
            memory_bytes: 4 << 30,
            engine_labels: Labels::new(),
            host_networks: "192.0.2.0/24".parse().into_iter().collect(),
            engine_version: "0.1.0".to_owned(),
            runtime: "crun 1.21".to_owned(),
            manager_address: String::new(),
            created: None,
            updated: None,
            generic_resources: vec!["ssd=2".to_owned()],
            disk: Some(Disk::default()),
        }
    }
}

impl Row for Node {
    const HEADERS: &'static [&'static str] = &[
        "ID",
        "HOSTNAME",
        "STATUS",
        "AVAILABILITY",
        "MANAGER STATUS",
        "ADDRESS",
        "VERSION",
        "DISK",
        "INODES",
        "MESSAGE",
    ];

    fn cells(&self, width: Width) -> Vec<String> {
        let disk = self.disk.clone().unwrap_or_default();
        vec![
            cell::id(&self.id, width),
            self.name.clone(),
            self.state.clone(),
            self.spec.availability.as_str().to_owned(),
            cell::text(&self.manager_status),
            self.address.to_string(),
            cell::text(&self.engine_version),
            used(disk.free_bytes, disk.bytes),
            used(disk.free_inodes, disk.inodes),
            cell::text(&self.message),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// The used part, rounded up as by df(1).
fn used(free: u64, all: u64) -> String {
    let percent = (u128::from(free) * 100).checked_div(all.into());
    cell::optional(percent.map(|free| format!("{}%", 100_u128.saturating_sub(free))))
}

/// Describes one node.
pub(crate) fn describe(node: &Node) -> Vec<String> {
    let list = |labels: &Labels| {
        let labels = labels.iter().map(|(name, value)| format!("{name}={value}"));
        cell::list(&labels.collect::<Vec<_>>())
    };
    let (whole, part) = (
        node.nano_cpus / 1_000_000_000,
        node.nano_cpus / 10_000_000 % 100,
    );
    let disk = node.disk.as_ref().map(|disk| {
        let (free, all) = (cell::bytes(disk.free_bytes), cell::bytes(disk.bytes));
        format!(
            "{free} of {all} and {} of {} inodes are free in {}",
            disk.free_inodes, disk.inodes, disk.directory
        )
    });
    align(&[
        format!("ID:\t{}", node.id),
        format!("Hostname:\t{}", node.name),
        format!("Labels:\t{}", list(&node.spec.labels)),
        format!("Role:\t{}", node.role.as_str()),
        format!("Wanted role:\t{}", node.spec.role.as_str()),
        format!("Manager status:\t{}", cell::text(&node.manager_status)),
        format!("Availability:\t{}", node.spec.availability.as_str()),
        format!("Status:\t{} since {}", node.state, node.since),
        format!("Message:\t{}", cell::text(&node.message)),
        format!("Address:\t{}", node.address),
        format!("Platform:\t{}", node.platform),
        format!("Processors:\t{whole}.{part:02}"),
        format!("Memory:\t{}", cell::bytes(node.memory_bytes)),
        format!("Disk:\t{}", cell::optional(disk)),
        format!("Resources:\t{}", cell::list(&node.generic_resources)),
        format!("Engine labels:\t{}", list(&node.engine_labels)),
        format!("Host networks:\t{}", cell::list(&node.host_networks)),
        format!("Version:\t{}", cell::text(&node.engine_version)),
        format!("Runtime:\t{}", cell::text(&node.runtime)),
    ])
}
