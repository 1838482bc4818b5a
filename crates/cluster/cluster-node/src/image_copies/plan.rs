//! Chooses the nodes that keep each image. This does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use images::Name;
use model::Id;
use rpc::{CopyState, ImageCopy};

use super::{Order, Report};

/// Nodes that keep an image.
const COPIES: usize = 2;

/// A node that is up and has reported its images.
#[derive(Debug)]
pub(super) struct Candidate<'a> {
    pub(super) id: Id,
    pub(super) is_manager: bool,
    pub(super) is_drained: bool,
    pub(super) report: &'a Report,
}

/// How far a node is from having an image, the nearest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    Complete,
    Copying,
    Absent,
    Failed,
}

/// The order for each node. An image that no node reports is in a registry, or lost.
pub(super) fn plan(wanted: &[Name], nodes: &[Candidate<'_>]) -> BTreeMap<Id, Order> {
    let mut distances = BTreeMap::<&str, BTreeMap<Id, Distance>>::new();
    for node in nodes {
        for (image, state) in node.report {
            let distance = match state {
                CopyState::Loaded | CopyState::Kept => Distance::Complete,
                CopyState::Copying => Distance::Copying,
                CopyState::Failed => Distance::Failed,
            };
            let of_image = distances.entry(&image.digest).or_default();
            let known = of_image.entry(node.id).or_insert(distance);
            *known = distance.min(*known);
        }
    }
    let mut orders = BTreeMap::from_iter(nodes.iter().map(|node| (node.id, Order::new())));
    for image in with_digests(wanted, nodes) {
        let Some(distances) = distances.get(image.digest.as_str()) else {
            continue;
        };
        for keeper in keepers(&image, distances, nodes) {
            orders.entry(keeper).or_default().insert(image.clone());
        }
    }
    orders
}

/// The images that names stand for. Only managers count for a tag: a worker must not choose what others run.
fn with_digests(wanted: &[Name], nodes: &[Candidate<'_>]) -> BTreeSet<ImageCopy> {
    let (mut loaded, mut kept) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    let managers = nodes.iter().filter(|node| node.is_manager);
    for (image, state) in managers.flat_map(|node| node.report) {
        let tags = match state {
            CopyState::Loaded => &mut loaded,
            CopyState::Kept => &mut kept,
            CopyState::Copying | CopyState::Failed => continue,
        };
        tags.entry(&image.name).or_default().push(image);
    }
    let mut images = BTreeSet::new();
    for wanted in wanted {
        let name = wanted.to_string();
        if let Some(digest) = wanted.digest() {
            let digest = digest.to_string();
            images.insert(ImageCopy { name, digest });
        } else if let Some(found) = loaded.get(&name).or_else(|| kept.get(&name)) {
            images.extend(found.iter().copied().cloned());
        }
    }
    images
}

/// The nodes that are nearest to having an image, so that no copy is given up before another one is complete.
fn keepers(
    image: &ImageCopy,
    distances: &BTreeMap<Id, Distance>,
    nodes: &[Candidate<'_>],
) -> Vec<Id> {
    if !distances.values().any(|known| *known == Distance::Complete) {
        return Vec::new();
    }
    // Spreads images over equal nodes, alike on each leader.
    let digits = image.digest.get(image.digest.len().saturating_sub(32)..);
    let spread = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok());
    let mut ranked = Vec::from_iter(nodes.iter().map(|node| {
        let distance = distances.get(&node.id).copied().unwrap_or(Distance::Absent);
        let turn = node.id.get() ^ spread.unwrap_or_default();
        (distance, !node.is_manager, node.is_drained, turn, node.id)
    }));
    ranked.sort_unstable();
    let chosen = ranked.into_iter().take(COPIES);
    let able = chosen.filter(|(distance, ..)| *distance != Distance::Failed);
    able.map(|(.., node)| node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAG: &str = "docker.io/library/app:1";

    #[test]
    fn an_image_without_a_registry_is_kept_on_two_nodes() {
        for (case, nodes, expected) in [
            ("from a registry", "m m w", "- - -"),
            ("a single node", "mL", "1"),
            ("a manager and a worker", "mL w", "1 1"),
            ("loaded on a worker", "w m wL", "- 1 1"),
            ("managers first", "mL w m", "1 - 1"),
            ("drained nodes last", "mL d w", "1 - 1"),
            ("after the first node has gone", "m wK", "1 1"),
            ("two copies are enough", "m wK wL", "- 1 1"),
            ("a third copy is given up", "wK mK mL", "- 1 1"),
            ("a copy under way continues", "mL m wC", "1 - 1"),
            ("but displaces no complete one", "mL mC wK", "1 - 1"),
            ("another node after a failure", "mL mF w", "1 - 1"),
            ("a node that has failed rests", "mL wF", "1 -"),
            ("no source", "m wC", "- -"),
        ] {
            let pinned = format!("{TAG}@{}", digest('1'));
            assert_eq!(kept(&[&pinned], nodes), expected, "{case}");
            assert!(!kept(&[], nodes).contains('1'), "{case}, without a service");
        }
    }

    #[test]
    fn a_tag_stands_for_the_image_of_a_manager() {
        for (case, nodes, expected) in [
            ("loaded on a manager", "mL w", "1 1"),
            ("loaded on a worker", "m wL", "- -"),
            ("another one on a worker", "mL wL2", "1 1"),
            ("built again", "mL2 mK", "2 2"),
            ("after the first node has gone", "mK m", "1 1"),
        ] {
            assert_eq!(kept(&[TAG], nodes), expected, "{case}");
        }
    }

    /// The digest of this name and 63 zeros.
    fn digest(name: char) -> String {
        format!("sha256:{name:0<64}")
    }

    /// The images that each node is to keep. A node is a word: manager, worker or drained worker; then the initial of the
    /// state of its image, if it has one; then the name of the digest, unless it is 1.
    fn kept(wanted: &[&str], nodes: &str) -> String {
        let reports = Vec::from_iter(nodes.split(' ').map(|word| {
            let state = word.chars().nth(1).map(|initial| match initial {
                'L' => CopyState::Loaded,
                'K' => CopyState::Kept,
                'C' => CopyState::Copying,
                _ => CopyState::Failed,
            });
            let image = ImageCopy {
                name: TAG.to_owned(),
                digest: digest(word.chars().nth(2).unwrap_or('1')),
            };
            (word, Report::from_iter(state.map(|state| (image, state))))
        }));
        let nodes = (1..).zip(&reports).map(|(id, (word, report))| Candidate {
            id: Id::new(id),
            is_manager: word.starts_with('m'),
            is_drained: word.starts_with('d'),
            report,
        });
        let wanted = Vec::from_iter(wanted.iter().map(|name| name.parse().unwrap()));
        let orders = plan(&wanted, &Vec::from_iter(nodes));
        let words = orders.values().map(|order| {
            let names = String::from_iter(order.iter().map(|image| &image.digest[7..8]));
            format!("{names:-<1}")
        });
        Vec::from_iter(words).join(" ")
    }
}
