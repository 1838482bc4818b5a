//! The addresses that netd has for itself, against the swarm's networks.

use api::cluster::NetworkSpec;
use ipnetwork::IpNetwork;
use model::spec::STACK_LABEL;
use serde_json::Value;

use crate::code::Code;
use crate::finding::Finding;
use crate::objects::{items, text};
use crate::survey::{Survey, attachments};

pub(crate) fn subnets(network: &Value) -> Vec<IpNetwork> {
    let all = items(&network["IPAM"]["Config"]).iter();
    Vec::from_iter(all.filter_map(|it| text(&it["Subnet"]).parse().ok()))
}

fn overlaps(network: &Value, other: IpNetwork) -> bool {
    let mut all = subnets(network).into_iter();
    all.any(|it| it.contains(other.network()) || other.contains(it.network()))
}

/// The obstacles to a copy of a network of the swarm, beside netd's `own`.
pub(super) fn conflicts(network: &Value, own: &[Value]) -> Vec<Finding> {
    let kept = model::kept_ranges().filter(|it| overlaps(network, *it));
    let name = text(&network["Name"]);
    kept.map(|it| {
        Finding::new(Code::NetworkConflict, format!("network {name} overlaps {it}, which netd keeps: give it another subnet in the swarm"))
    })
    .chain(own.iter().filter_map(|it| network_conflict(network, it)))
    .collect()
}

/// An obstacle if netd's `own` network has the name or the addresses of one of the swarm, and cannot stand for it.
pub(crate) fn network_conflict(network: &Value, own: &Value) -> Option<Finding> {
    let name = text(&own["Name"]);
    if network["Name"] != name {
        let is_in_the_way =
            own["Driver"] == "overlay" && subnets(own).iter().any(|it| overlaps(network, *it));
        let remedy = if own["Ingress"] == true {
            format!("run `netctl network update {name} --subnet`")
        } else {
            "remove it there".to_owned()
        };
        let theirs = text(&network["Name"]);
        return is_in_the_way.then(|| {
            Finding::new(
                Code::NetworkConflict,
                format!("netd's network {name} has addresses of {theirs}: {remedy}"),
            )
        });
    }
    let is_same = subnets(network).iter().all(|it| subnets(own).contains(it))
        && ["Driver", "Internal", "Attachable"]
            .iter()
            .all(|it| own[it] == network[it])
        && (network["Options"]["encrypted"].is_null() || !own["Options"]["encrypted"].is_null());
    (!is_same).then(|| {
        Finding::new(
            Code::NetworkConflict,
            format!("netd has a network {name} with other settings: remove it there"),
        )
    })
}

/// Whether a refused deploy has left netd's `own` network: no service has it, and only its addresses differ from the swarm's.
pub(crate) fn is_leftover(own: &Value, survey: &Survey) -> bool {
    let options = |it: &Value| {
        let mut all = it["Options"].as_object().cloned().unwrap_or_default();
        all.remove(NetworkSpec::VXLAN_IDS);
        all
    };
    let is_twin = |theirs: &Value| {
        ["Name", "Driver", "Internal", "Attachable", "Labels"]
            .iter()
            .all(|it| own[it] == theirs[it])
            && options(own) == options(theirs)
            && network_conflict(theirs, own).is_some()
    };
    let mut used = survey.own.iter().flat_map(|it| attachments(&it.spec));
    own["Labels"][STACK_LABEL].is_string()
        && survey.networks.values().any(is_twin)
        && used.all(|it| it["Target"] != own["Id"])
}
