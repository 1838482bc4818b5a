//! The contents of a service's configs and variables.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::templates::{config_texts, used};
use crate::objects::{Object, items, service_of_task, text};
use crate::spec;
use crate::step::Listener;
use crate::survey::Survey;

/// The parts of its spec and its configs that may name servers, one in each line.
pub(crate) fn stated_texts(service: &Object, survey: &Survey) -> String {
    let container = spec::container(&service.spec);
    let configs = config_texts(used(service, "Config", &survey.configs));
    let lists = ["Hosts", "Env", "Command", "Args"].map(|it| &container[it]);
    let lists = lists
        .into_iter()
        .chain([&container["DNSConfig"]["Nameservers"]]);
    Vec::from_iter(lists.flat_map(items).map(text).chain([&*configs])).join("\n")
}

/// The IPv4 addresses in those. One that ends with 0 is taken for a prefix.
pub(super) fn stated_addresses(service: &Object, survey: &Survey) -> BTreeSet<IpAddr> {
    let texts = stated_texts(service, survey);
    let words = texts.split(|it: char| !it.is_ascii_digit() && it != '.');
    words
        .filter(|it| !it.ends_with(".0"))
        .filter_map(|it| it.parse().ok())
        .collect()
}

/// The addresses that a service names, or has connections with. One on the network `host` has the node's own routes.
pub(in crate::plan) fn peers(
    service: &Object,
    survey: &Survey,
    all: &[Listener],
) -> BTreeSet<IpAddr> {
    if survey.is_on_host(service) {
        return BTreeSet::new();
    }
    let own = all
        .iter()
        .filter(|it| service_of_task(&it.task) == Some(service.name()));
    let connected = own.flat_map(|it| it.peers.iter().map(SocketAddr::ip));
    connected.chain(stated_addresses(service, survey)).collect()
}

/// An obstacle for each of its configs that differs from the one of that name among netd's `own`.
pub(in crate::plan) fn replaced_configs(
    service: &Object,
    survey: &Survey,
    own: &[Object],
) -> Vec<String> {
    let is_replaced = |theirs: &&Object| {
        own.iter().any(|it| {
            it.name() == theirs.name()
                && (it.spec["Data"] != theirs.spec["Data"]
                    || it.is_template() != theirs.is_template())
        })
    };
    let replaced = used(service, "Config", &survey.configs).filter(is_replaced);
    replaced
        .map(|it| {
            format!(
                "config {} has other data in netd: remove the outdated one",
                it.name()
            )
        })
        .collect()
}
