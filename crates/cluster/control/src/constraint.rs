//! Placement constraints.

use ipnetwork::IpNetwork;
use model::spec::{Constraint, Operator, Role};

use crate::object::{FloatingAddress, Node};

/// Whether a node meets all constraints. Unknown keys match no node.
#[must_use]
pub fn meets(node: &Node, constraints: &[Constraint]) -> bool {
    constraints.iter().all(|constraint| {
        let is_equal = is_equal(node, &constraint.key, &constraint.value);
        is_equal == Some(constraint.operator == Operator::Equal)
    })
}

impl FloatingAddress {
    /// Whether a node may hold it.
    #[must_use]
    pub fn admits(&self, node: &Node) -> bool {
        meets(node, &self.constraints) && !self.withheld.contains(&node.id)
    }
}

fn is_equal(node: &Node, key: &str, value: &str) -> Option<bool> {
    let platform = &node.description.platform;
    let is = |property: &str| Some(property.eq_ignore_ascii_case(value));
    if let Some(value) = label(node, key) {
        return is(value);
    }
    match key.to_ascii_lowercase().as_str() {
        "node.id" => is(&node.id.to_string()),
        "node.hostname" => is(&node.description.hostname),
        "node.ip" => {
            let network: IpNetwork = value.parse().ok()?;
            Some(network.contains(node.status.address))
        }
        "node.role" => is(match node.role {
            Role::Worker => "worker",
            Role::Manager => "manager",
        }),
        "node.platform.os" => is(&platform.os),
        "node.platform.arch" => {
            Some(architecture(&platform.architecture) == architecture(&value.to_ascii_lowercase()))
        }
        _ => None,
    }
}

/// Images name an architecture as Go does, and Swarm's nodes as uname(2) does.
pub(crate) fn architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The value of a label, empty if the node does not have it; `None` if the key is not that of a label.
pub(crate) fn label<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    let labels = [
        ("node.labels.", &node.spec.labels),
        ("engine.labels.", &node.description.labels),
    ];
    labels.into_iter().find_map(|(prefix, labels)| {
        let (start, name) = key.split_at_checked(prefix.len())?;
        let is_label = start.eq_ignore_ascii_case(prefix) && !name.is_empty();
        is_label.then(|| labels.get(name).map_or("", String::as_str))
    })
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::testing::node;

    /// Whether node 1, a worker at 192.0.2.1, meets `key == value` and `key != value`.
    fn answers(key: &str, value: &str) -> [bool; 2] {
        let mut node = node(1);
        let labels = [("zone", "West"), ("Zone", "upper")];
        node.spec.labels = labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let labels = [("disk", "ssd")];
        node.description.labels = labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        node.description.platform.os = "linux".to_owned();
        node.description.platform.architecture = "amd64".to_owned();
        [Operator::Equal, Operator::NotEqual].map(|operator| {
            let (key, value) = (key.to_owned(), value.to_owned());
            let constraint = Constraint {
                key,
                operator,
                value,
            };
            meets(&node, &[constraint])
        })
    }

    #[test]
    fn every_property_is_compared_whatever_the_case_of_its_value() {
        for (key, value) in [
            ("node.id", Id::new(1).to_string().as_str()),
            ("node.hostname", "N1"),
            ("node.ip", "192.0.2.1"),
            ("node.ip", "192.0.2.0/24"),
            ("node.role", "WORKER"),
            ("Node.Role", "worker"),
            ("node.platform.os", "Linux"),
            ("node.platform.arch", "X86_64"),
            ("node.platform.arch", "amd64"),
            ("node.labels.zone", "west"),
            ("NODE.LABELS.zone", "west"),
            ("engine.labels.disk", "SSD"),
        ] {
            assert_eq!(answers(key, value), [true, false], "{key} {value}");
            let other = if key == "node.ip" { "10.0.0.0/8" } else { "x" };
            assert_eq!(answers(key, other), [false, true], "{key} {other}");
        }
    }

    #[test]
    fn the_name_of_a_label_is_compared_with_its_case() {
        assert_eq!(answers("node.labels.Zone", "upper"), [true, false]);
        assert_eq!(answers("node.labels.ZONE", "upper"), [false, true]);
    }

    #[test]
    fn a_label_that_is_missing_is_empty() {
        assert_eq!(answers("node.labels.none", ""), [true, false]);
        assert_eq!(answers("node.labels.none", "x"), [false, true]);
    }

    #[test]
    fn no_node_meets_a_constraint_with_an_unknown_key() {
        for key in ["node.colour", "node.labels.", "labels.zone", ""] {
            assert_eq!(answers(key, "x"), [false, false], "{key}");
        }
        assert_eq!(answers("node.ip", "here"), [false, false]);
    }
}
