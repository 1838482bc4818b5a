//! The contents of a service's configs and variables.

use super::templates::{config_texts, used};
use crate::code::Code;
use crate::finding::Finding;
use crate::objects::{Object, items, text};
use crate::spec;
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

/// An obstacle for each of its configs that differs from the one of that name among netd's `own`.
pub(in crate::plan) fn replaced_configs(
    service: &Object,
    survey: &Survey,
    own: &[Object],
) -> Vec<Finding> {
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
            Finding::new(
                Code::OtherData,
                format!(
                    "config {} has other data in netd: remove the outdated one",
                    it.name()
                ),
            )
        })
        .collect()
}
