//! Labels for what Compose files state, and Swarm's specs lack.

use std::net::IpAddr;
use std::path::Path;

use super::{ServiceSpec, TaskSpec};
use crate::spec::{Constraint, Operator};

impl ServiceSpec {
    /// The container's label with [`TaskSpec::fixed_addresses`].
    pub const ADDRESSES: &str = "netd.addresses";
    /// The label of [`Self::is_reached_before_healthy`].
    pub const BEFORE_HEALTHY: &str = "netd.before-healthy";
    /// The label of a service whose file was written for Compose: its only task resolves the service's names to itself.
    pub const COMPOSE: &str = "netd.compose";
    /// The label with which a request states that its last constraint for one node is a tie. Its value has the targets of the
    /// binds on that node, one on each line. A tab and a path may follow a target: its earlier source, if that is the same directory.
    /// Only format 9 stores the label and the constraint, with the value `node`.
    pub const DATA_DIRS: &str = "netd.data-dirs";
    /// The container's label with [`TaskSpec::network_provider`].
    pub const NETWORK_OF: &str = "netd.network-of";
    /// The label with [`Self::dependencies`].
    pub const DEPENDS_ON: &str = "netd.depends-on";

    /// Whether its names lead to tasks that are still starting. That is the default in a file that was written for Compose.
    #[must_use]
    pub fn is_reached_before_healthy(&self) -> bool {
        let stated = self
            .label(Self::BEFORE_HEALTHY)
            .and_then(|text| text.parse().ok());
        stated.unwrap_or_else(|| self.labels.contains_key(Self::COMPOSE))
    }

    /// The constraint that [`Self::DATA_DIRS`] marks.
    #[must_use]
    pub fn tie(&self) -> Option<&Constraint> {
        self.pin()
            .filter(|_| self.labels.contains_key(Self::DATA_DIRS))
    }

    /// The constraint that leaves it one node.
    #[must_use]
    pub fn pin(&self) -> Option<&Constraint> {
        self.task
            .placement
            .constraints
            .iter()
            .rfind(|it| names_node(it))
    }

    /// The name of its image, unless it runs a program of the host.
    #[must_use]
    pub fn image(&self) -> Option<&str> {
        Some(&self.task.process.container.as_ref()?.image)
    }

    /// Whether a constraint leaves it one node.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.pin().is_some()
    }

    /// The end of the name of the volume for a stack's directory, which is at `relative` from `up` levels above the project's.
    #[must_use]
    pub fn directory_hash(stack: &str, up: usize, relative: &Path) -> String {
        let identity = format!("{stack}/{up}/{}", relative.display());
        // FNV-1a, which unlike the standard library's hash is the same in every release.
        let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        format!("{:08x}", identity.bytes().fold(0x811c_9dc5, step))
    }

    /// The services that a node is given a moment to reach before it starts a task of this one.
    pub fn dependencies(&self) -> impl Iterator<Item = &str> {
        let label = self.labels.get(Self::DEPENDS_ON);
        label
            .into_iter()
            .flat_map(|it| it.split(','))
            .map(str::trim)
    }
}

fn names_node(constraint: &Constraint) -> bool {
    ["node.hostname", "node.id"].contains(&constraint.key.as_str())
        && constraint.operator == Operator::Equal
}

impl TaskSpec {
    /// The name of the service in whose network namespace the task runs.
    #[must_use]
    pub fn network_provider(&self) -> Option<&str> {
        self.process
            .labels
            .get(ServiceSpec::NETWORK_OF)
            .map(String::as_str)
    }

    /// The addresses that the task has in the networks that contain them; `None` if the label is invalid.
    #[must_use]
    pub fn fixed_addresses(&self) -> Option<Vec<IpAddr>> {
        let label = self.process.labels.get(ServiceSpec::ADDRESSES);
        let all = label.into_iter().flat_map(|it| it.split(','));
        all.map(|it| it.trim().parse().ok()).collect()
    }
}
