//! From this node's assignment to its records, object by object.
//!
//! Only the node itself and the ingress network are validated here. Networks, endpoints and services
//! become one record each, and `topology::cluster::join` refuses a bad record without affecting others.

use std::collections::{BTreeMap, BTreeSet};

use model::Id;
use topology::cluster::Refusal;
use topology::raw::{self, Field, Located};
use topology::{Place, Problem};

use super::Rejection;

/// Completes an assigned part with all that follows from the node itself. Tasks keep the gateway
/// addresses that they have in the part `before`. Also returns the objects that were left out.
///
/// # Errors
/// When the node itself or the ingress network is invalid, on which all objects depend.
pub fn complete(
    mut part: raw::Topology,
    before: &raw::Topology,
    place: &Place,
) -> Result<(raw::Topology, Vec<Refusal>), Vec<Problem>> {
    // Managers assign the ingress addresses: they need no defaults.
    let ingress = part.ingress.take();
    keep_gateway_addresses(&mut part, before);
    let (completed, refusals) = match topology::complete(part.clone(), place) {
        Ok(completed) => (completed, Vec::new()),
        Err(_) => {
            let refusals = refuse_incomplete(&mut part, place);
            (topology::complete(part, place)?, refusals)
        }
    };
    let node = raw::Topology {
        ingress,
        gateway: completed.gateway.clone(),
        nodes: completed.nodes.clone(),
        ..raw::Topology::default()
    };
    topology::validate(&node)?;
    let ingress = node.ingress;
    Ok((
        raw::Topology {
            ingress,
            ..completed
        },
        refusals,
    ))
}

/// Without this a new task could take the address of a running one, whose name hashes alike.
fn keep_gateway_addresses(part: &mut raw::Topology, before: &raw::Topology) {
    let blocks = |part: &raw::Topology| part.nodes.first().map(|it| it.value.gateway.clone());
    if blocks(part) != blocks(before) {
        return;
    }
    let addressed = before.endpoints.iter().map(|it| &it.value);
    let addressed = addressed.filter(|it| !it.gateway.is_empty());
    let mut known: BTreeMap<_, _> = addressed.map(|it| (text(&it.namespace), it)).collect();
    for Located { value, .. } in &mut part.endpoints {
        if let Some(before) = known.remove(text(&value.namespace)) {
            value.gateway.clone_from(&before.gateway);
        }
    }
}

/// Removes the endpoints and services that [`topology::complete`] refuses. It names them by their lines.
fn refuse_incomplete(part: &mut raw::Topology, place: &Place) -> Vec<Refusal> {
    let (mut numbered, mut keys) = (part.clone(), Vec::new());
    let mut number = |kind, name: &Field<String>| {
        keys.push(format!("{kind}/{}", text(name)));
        keys.len()
    };
    for it in &mut numbered.endpoints {
        it.line = number("endpoint", &it.value.name);
    }
    for it in &mut numbered.services {
        it.line = number("service", &it.value.name);
    }
    let problems = topology::complete(numbered, place)
        .err()
        .unwrap_or_default();
    let lines: BTreeSet<_> = problems.iter().map(|it| it.line).collect();
    let mut stays = (1..).map(|line| !lines.contains(&line));
    part.endpoints.retain(|_| stays.next() == Some(true));
    part.services.retain(|_| stays.next() == Some(true));
    let refusal = |problem: &Problem| {
        Some(Refusal {
            owner: place.node.clone(),
            key: keys.get(problem.line.checked_sub(1)?)?.clone(),
            why: problem.to_string(),
        })
    };
    problems.iter().filter_map(refusal).collect()
}

impl Rejection {
    /// The rejection of the record with this key, with the tasks that depend on it in an assigned part.
    #[must_use]
    pub fn of(key: &str, reason: String, part: &raw::Topology) -> Self {
        let (kind, name) = key.split_once('/').unwrap_or((key, ""));
        let services = part.services.iter().map(|it| &it.value);
        let service = services.filter(|it| kind == "service" && text(&it.name) == name);
        let backends = service.flat_map(|it| &it.backends);
        let backends: BTreeSet<_> = backends.map(|it| text(&it.value.endpoint)).collect();
        let depends = |it: &&raw::Endpoint| match kind {
            "endpoint" => text(&it.name) == name,
            "network" => text(&it.network) == name,
            _ => backends.contains(text(&it.name)),
        };
        let endpoints = part.endpoints.iter().map(|it| &it.value).filter(depends);
        let task = |it: &raw::Endpoint| text(&it.namespace).rsplit('-').next()?.parse::<Id>().ok();
        Self {
            object: key.replacen('/', " ", 1),
            tasks: endpoints.filter_map(task).collect(),
            reason,
        }
    }
}

fn text(field: &Field<String>) -> &str {
    field.given().map_or("", |it| &it.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place() -> Place {
        Place {
            node: "n1".parse().unwrap(),
            address: [192, 0, 2, 1].into(),
        }
    }

    /// Tasks with these numbers on a network.
    fn part(tasks: impl Iterator<Item = u8>) -> raw::Topology {
        let endpoint = |number: u8| raw::Endpoint {
            name: format!("web-{number}").into(),
            namespace: format!("n1-{}", Id::new(number.into())).into(),
            network: "app".into(),
            addresses: vec![format!("10.0.1.{number}").into()],
            ..raw::Endpoint::default()
        };
        let network = raw::Network {
            name: "app".into(),
            vni: 4097.into(),
            subnets: vec!["10.0.0.0/16".into()].into(),
            ..raw::Network::default()
        };
        let mut part = raw::Topology {
            networks: vec![network.into()],
            endpoints: tasks.map(|it| endpoint(it).into()).collect(),
            ..raw::Topology::default()
        };
        crate::gateway::put(&mut part, &["172.30.1.0/24".parse().unwrap()]);
        part
    }

    #[test]
    fn an_endpoint_without_an_address_fails_alone_and_names_its_task() {
        let mut assigned = part(1..=3);
        assigned.endpoints[1].value.addresses.clear();
        let (completed, refusals) = complete(assigned.clone(), &part(0..0), &place()).unwrap();
        let names = completed.endpoints.iter().map(|it| text(&it.value.name));
        assert_eq!(names.collect::<Vec<_>>(), ["web-1", "web-3"]);
        let [Refusal { key, why, .. }] = &refusals[..] else {
            panic!("{refusals:?}");
        };
        let rejection = Rejection::of(key, why.clone(), &assigned);
        assert_eq!(rejection.object, "endpoint web-2");
        assert_eq!(rejection.tasks, [Id::new(2)]);
    }

    #[test]
    fn new_tasks_take_no_gateway_address_from_a_running_one() {
        let (before, _) = complete(part(100..=200), &part(0..0), &place()).unwrap();
        let (after, _) = complete(part(1..=200), &before, &place()).unwrap();
        assert_eq!(after.endpoints[99..], before.endpoints);
        topology::validate(&after).unwrap();
    }
}
