//! Host names identify nodes in gossip, so no two present nodes have the same.

use crate::draft::Draft;
use crate::object::{Description, Node, NodeState};

/// Longest name that gets a number.
const LONGEST: usize = 55;

/// Gives a node whose host name is taken a name of its own, `n1-2`. The node learns it from its assignment. Returns the
/// reason why the node cannot run tasks, if there is one.
pub(super) fn settle(draft: &Draft, node: &Node, description: &mut Description) -> String {
    let wanted = description.hostname.clone();
    if wanted.is_empty() {
        return description.problem().to_owned();
    }
    let is_free = |name: &String| owner(draft, node, name).is_none();
    let present = Some(&node.description.hostname).filter(|it| is_variant(it, &wanted));
    let stem: String = wanted.chars().take(LONGEST).collect();
    let numbered = (2_u32..).map(|number| format!("{stem}-{number}"));
    let mut names = present.into_iter().cloned().chain([wanted]).chain(numbered);
    description.hostname = names.find(is_free).unwrap_or_default();
    description.problem().to_owned()
}

/// The other node that has the better claim to a name: the older one of two.
fn owner<'a>(draft: &'a Draft, node: &Node, name: &str) -> Option<&'a Node> {
    let has_name = node.description.hostname == name;
    let age = |it: &Node| (it.meta.created, it.id);
    let mut others = draft.nodes_named(name).map(AsRef::as_ref);
    others.find(|it: &&Node| {
        it.id != node.id && it.status.state != NodeState::Down && (!has_name || age(it) < age(node))
    })
}

/// Whether a name is the wanted one, or that with a number.
fn is_variant(name: &str, wanted: &str) -> bool {
    let stem = name.rsplit_once('-').filter(|(_, number)| {
        let is_number = number.bytes().all(|it| it.is_ascii_digit());
        !number.is_empty() && is_number
    });
    let is_cut = |(stem, _): (&str, &str)| wanted.chars().take(LONGEST).eq(stem.chars());
    name == wanted || stem.is_some_and(is_cut)
}
