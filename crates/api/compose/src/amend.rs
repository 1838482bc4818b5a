//! Entries that amend an object under another key. `policy suggest` writes them: a cluster knows names, and no keys.

use std::collections::{BTreeMap, BTreeSet};

use api::ALLOW_FROM;

use crate::merge::merge;
use crate::schema::{SERVICE, dns_label};
use crate::tree::Node;

/// Applies them to the documents of a stack that are merged so far.
pub(crate) fn apply(root: &mut Node, stack: &str) {
    for (key, target) in service_pairs(&root["services"]) {
        let services = root.entry("services");
        let amendment = services.take(&key);
        merge(services.entry(&target), amendment, SERVICE);
    }
    for (key, target) in network_pairs(root, stack) {
        let networks = root.entry("networks");
        let list = networks.take(&key)["driver_opts"][ALLOW_FROM].clone();
        *networks
            .entry(&target)
            .entry("driver_opts")
            .entry(ALLOW_FROM) = list;
    }
}

/// Each service without an image, and the one that gets the same name.
fn service_pairs(services: &Node) -> Vec<(String, String)> {
    let is_whole = |it: &(&str, &Node)| it.1.has("image") || it.1.has("build");
    pairs(services, is_whole, |(key, _)| Some(dns_label(key)))
}

/// Each unused network with a list of clients, and the used one of the same name.
fn network_pairs(root: &Node, stack: &str) -> Vec<(String, String)> {
    let users = root["services"].entries().map(|it| &it.1["networks"]);
    let used = BTreeSet::from_iter(users.flat_map(Node::keys).chain(["default"]));
    let is_used = |it: &(&str, &Node)| used.contains(it.0);
    pairs(&root["networks"], is_used, |(key, network)| {
        let name = network["name"].stated();
        let name = name.unwrap_or_else(|| format!("{stack}_{key}"));
        (used.contains(key) || network["driver_opts"].has(ALLOW_FROM)).then(|| dns_label(&name))
    })
}

fn pairs(
    section: &Node,
    is_target: impl Fn(&(&str, &Node)) -> bool,
    name: impl Fn((&str, &Node)) -> Option<String>,
) -> Vec<(String, String)> {
    let (targets, others): (Vec<_>, Vec<_>) = section.entries().partition(is_target);
    let targets = targets.into_iter().filter_map(|it| Some((name(it)?, it.0)));
    let targets = BTreeMap::from_iter(targets);
    let pair = |it: (&str, &Node)| Some((it.0.to_owned(), (*targets.get(&name(it)?)?).to_owned()));
    others.into_iter().filter_map(pair).collect()
}
