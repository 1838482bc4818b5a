//! Labels for what Compose files state, and Swarm's specs lack.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{ServiceSpec, TaskSpec};
use crate::spec::{Constraint, Operator, Source};

impl ServiceSpec {
    /// The container's label with [`TaskSpec::fixed_addresses`].
    pub const ADDRESSES: &str = "netd.addresses";
    /// The label of a service whose file was written for Compose: its only task resolves the service's names to itself.
    pub const COMPOSE: &str = "netd.compose";
    /// The label of a service whose last constraint ties it to the node with its directories.
    pub const DATA_DIRS: &str = "netd.data-dirs";
    /// The label with [`Self::dependencies`].
    pub const DEPENDS_ON: &str = "netd.depends-on";

    /// The constraint that keeps the service on the node with its directories.
    #[must_use]
    pub fn tie(&self) -> Option<&Constraint> {
        let tie = self
            .task
            .placement
            .constraints
            .iter()
            .rfind(|it| names_node(it));
        tie.filter(|_| self.labels.contains_key(Self::DATA_DIRS))
    }

    /// Keeps the tie of `before` to its directories, if this spec is from a client that knows nothing of it.
    pub fn keep_tie(&mut self, before: &Self) {
        let binds = |spec: &Self| {
            let mounts = spec.task.process.container.iter().flat_map(|it| &it.mounts);
            let paths = mounts.filter_map(|it| match &it.source {
                Source::Bind { path, .. } => Some(path.clone()),
                Source::Volume { .. } | Source::Memory { .. } => None,
            });
            paths.collect::<BTreeSet<_>>()
        };
        if let Some((label, tie)) = before.labels.get(Self::DATA_DIRS).zip(before.tie())
            && !self.labels.contains_key(Self::DATA_DIRS)
            && !binds(self).is_disjoint(&binds(before))
            && !self.task.placement.constraints.iter().any(names_node)
        {
            self.labels
                .insert(Self::DATA_DIRS.to_owned(), label.clone());
            self.task.placement.constraints.push(tie.clone());
        }
    }

    /// Keeps the fixed addresses of `before`, if this spec is from `docker stack deploy`, which drops them. Returns a warning.
    pub fn keep_addresses(&mut self, before: &Self) -> Option<String> {
        let addresses = before.task.process.labels.get(Self::ADDRESSES)?;
        let labels = &mut self.task.process.labels;
        if self.docker.is_empty()
            || !labels.contains_key(crate::spec::STACK_LABEL)
            || labels.contains_key(Self::ADDRESSES)
        {
            return None;
        }
        labels.insert(Self::ADDRESSES.to_owned(), addresses.clone());
        Some(format!(
            "service {} keeps its address {addresses}: only `netctl stack deploy` takes it away",
            self.name
        ))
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
    /// The addresses that the task has in the networks that contain them; `None` if the label is invalid.
    #[must_use]
    pub fn fixed_addresses(&self) -> Option<Vec<IpAddr>> {
        let label = self.process.labels.get(ServiceSpec::ADDRESSES);
        let all = label.into_iter().flat_map(|it| it.split(','));
        all.map(|it| it.trim().parse().ok()).collect()
    }
}
