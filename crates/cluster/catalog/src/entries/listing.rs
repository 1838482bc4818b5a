//! Names and tags for the ports of a service or container.

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::Protocol;
use model::spec::{Labels, ServiceSpec};

const TAGS: &str = "netd.tags";
const TRAEFIK: &str = "traefik.";
const TRAEFIK_PORT: &str = ".loadbalancer.server.port";

/// A port on which a process listens.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    /// The only address of the node that answers.
    pub(super) address: Option<IpAddr>,
    pub(super) published: Option<u16>,
    pub(super) target: u16,
    pub(super) protocol: Protocol,
}

/// The number of an [`Offer`] that readers dial.
#[derive(Clone, Copy)]
pub(super) enum Dial {
    Published,
    Target,
}

impl Dial {
    const fn port(self, offer: &Offer) -> Option<u16> {
        match self {
            Self::Published => offer.published,
            Self::Target => Some(offer.target),
        }
    }
}

/// A port as a service of the catalog.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) name: String,
    pub(super) address: Option<IpAddr>,
    pub(super) port: u16,
    pub(super) protocol: Protocol,
    pub(super) tags: Vec<String>,
}

impl Listing {
    /// Its tags where it has another number.
    pub(super) fn tags_for(&self, port: u16) -> Vec<String> {
        let usual = format!("={}", self.port);
        let tag = |tag: &String| {
            tag.strip_suffix(&usual)
                .filter(|it| is_traefik_port(it))
                .map_or_else(|| tag.clone(), |name| format!("{name}={port}"))
        };
        self.tags.iter().map(tag).collect()
    }
}

/// The main port as `name`, and the others as `name-TARGET`. They do not share tags: a proxy would route the same
/// requests to all of them.
pub(super) fn listings(
    name: &str,
    labels: &Labels,
    offers: Vec<Offer>,
    dial: Dial,
) -> Vec<Listing> {
    let main = main_port(labels, &offers, dial);
    let mut seen = BTreeSet::new();
    let all = main.iter().chain(&offers);
    let distinct = all.filter(|it| seen.insert((it.target, it.protocol)));
    let listing = |(position, offer): (usize, &Offer)| {
        let target = offer.target;
        let (name, tags) = if position == 0 {
            let mut tags = split(labels.get(TAGS));
            tags.extend(traefik_tags(labels, &offers, dial));
            (name.to_owned(), tags)
        } else {
            let name = match offer.protocol {
                Protocol::Tcp => format!("{name}-{target}"),
                Protocol::Udp => format!("{name}-{target}-udp"),
            };
            (name, split(labels.get(&format!("{TAGS}.{target}"))))
        };
        Some(Listing {
            name,
            address: offer.address,
            port: dial.port(offer)?,
            protocol: offer.protocol,
            tags,
        })
    };
    distinct.enumerate().filter_map(listing).collect()
}

/// The port that `netd.port` or a label for Traefik names, or else the first.
fn main_port(labels: &Labels, offers: &[Offer], dial: Dial) -> Option<Offer> {
    // On Swarm, Traefik itself has that label with a port that nothing listens on.
    let can_dial = |target| matches!(dial, Dial::Target) || find(offers, target).is_some();
    let for_traefik = labels
        .iter()
        .filter(|(name, value)| is_traefik_port(name) && value.parse().is_ok_and(can_dial));
    let stated = labels.get(ServiceSpec::MAIN_PORT).into_iter();
    let mut stated = stated.chain(for_traefik.map(|(_, value)| value));
    let Some(target) = stated.find_map(|it| it.parse().ok()) else {
        return offers.first().copied();
    };
    Some(find(offers, target).copied().unwrap_or(Offer {
        address: None,
        published: None,
        target,
        protocol: Protocol::Tcp,
    }))
}

/// The offer with this target; TCP if there are both.
fn find(offers: &[Offer], target: u16) -> Option<&Offer> {
    let matching = offers.iter().filter(|it| it.target == target);
    matching.min_by_key(|it| it.protocol != Protocol::Tcp)
}

/// Traefik's labels as `key=value`. It prefers the port in a tag to that of the entry, so that must be one to dial.
fn traefik_tags(labels: &Labels, offers: &[Offer], dial: Dial) -> Vec<String> {
    let tag = |(name, value): (&String, &String)| {
        let target = value.parse().ok().filter(|_| is_traefik_port(name));
        match target.and_then(|it| dial.port(find(offers, it)?)) {
            Some(port) => format!("{name}={port}"),
            None => format!("{name}={value}"),
        }
    };
    let own = labels.iter().filter(|(name, _)| name.starts_with(TRAEFIK));
    own.map(tag).collect()
}

fn is_traefik_port(label: &str) -> bool {
    label.starts_with(TRAEFIK) && label.to_ascii_lowercase().ends_with(TRAEFIK_PORT)
}

/// Splits at commas; `\,` is a comma within a tag.
fn split(list: Option<&String>) -> Vec<String> {
    let mut tags: Vec<String> = Vec::new();
    for part in list.into_iter().flat_map(|it| it.split(',')) {
        match tags.last_mut().filter(|it| it.ends_with('\\')) {
            Some(tag) => {
                tag.pop();
                tag.extend([",", part]);
            }
            None => tags.push(part.to_owned()),
        }
    }
    let tags = tags.iter().map(|it| it.trim()).filter(|it| !it.is_empty());
    tags.map(str::to_owned).collect()
}
