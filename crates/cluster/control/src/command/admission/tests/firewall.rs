//! A port obeys the host's firewall unless the record has a bypass for its number and its service's name.

use model::Protocol;
use model::firewall::Firewall::{self, Bypass, Obey};

use super::*;
use crate::command::{BadEdge, set_firewall};

fn web(number: i64, firewall: Option<Firewall>) -> ServiceSpec {
    let mut spec = publishing(plain("web"), number, "");
    spec.endpoint.ports[0].firewall = firewall;
    spec
}

/// A cluster whose leader has begun the record.
fn new_cluster() -> World {
    let mut world = cluster();
    world.settle();
    world
}

fn listed(world: &World) -> Vec<String> {
    let all = crate::bypasses(&world.state).unwrap().iter();
    all.map(|bypass| format!("{} {}", bypass.name, bypass.port))
        .collect()
}

fn set(world: &mut World, number: i64, wanted: Firewall) -> Result<(), CommandError> {
    let number = (number.try_into().unwrap(), Protocol::Tcp);
    world.ask(|draft| set_firewall(draft, &[number], wanted))
}

#[test]
fn an_upgrade_keeps_the_existing_ports_open_and_no_later_one() {
    let mut world = cluster();
    let mut spec = web(80, None);
    spec.endpoint.ports.push(PublishSpec {
        published: None,
        ..port(81)
    });
    let id = world.run(spec);
    let automatic = world.service(id).endpoint.ports[1].port;
    world.decide(|draft| draft.remove::<crate::Edge>(crate::Edge::ID));
    assert_eq!(crate::bypasses(&world.state), None);

    world.raise_from_format_9();
    world.run(publishing(plain("new"), 82, ""));
    assert_eq!(
        listed(&world),
        ["web 80".to_owned(), format!("web {automatic}")]
    );
    // Each `settle` starts a new leader, which must not grant the bypass again.
    set(&mut world, 80, Obey).unwrap();
    world.settle();
    assert_eq!(listed(&world), [format!("web {automatic}")]);
}

#[test]
fn a_bypass_outlives_deploys_and_its_service_and_passes_to_no_other_name() {
    let mut world = new_cluster();
    let id = world.run(web(80, Some(Bypass)));
    assert_eq!(world.service(id).spec, web(80, None));
    world.run(web(80, None));
    world.remove(id);
    world.run(publishing(plain("other"), 80, ""));
    assert_eq!(listed(&world), ["web 80"]);
    set(&mut world, 80, Bypass).unwrap();
    assert_eq!(listed(&world), ["other 80", "web 80"]);
    set(&mut world, 80, Obey).unwrap();
    assert!(listed(&world).is_empty());
}

#[test]
fn a_rollback_brings_no_bypass_back() {
    let mut world = new_cluster();
    let id = world.run(web(80, Some(Bypass)));
    world.run(labelled(web(80, Some(Obey)), "release", "2"));
    world.admit(Verb::Rollback { id, version: None });
    assert!(listed(&world).is_empty());
}

#[test]
fn a_takeover_keeps_the_ports_of_the_swarm_open() {
    let mut world = new_cluster();
    let take_over = |world: &mut World| {
        let verb = put(&world.state, web(80, None));
        world.admit(Request {
            origin: Origin::Takeover,
            ..verb.into()
        });
    };
    take_over(&mut world);
    assert_eq!(listed(&world), ["web 80"]);
    // `netctl migrate back` updates the service, too.
    set(&mut world, 80, Obey).unwrap();
    take_over(&mut world);
    assert!(listed(&world).is_empty());
}

#[test]
fn a_bypass_needs_a_number_and_a_service() {
    let mut world = new_cluster();
    let (mut automatic, number) = (web(80, Some(Bypass)), port(80).target);
    automatic.endpoint.ports[0].published = None;
    let created = world.ask(|draft| create_service(draft, automatic));
    assert_eq!(created, Err(BadEdge::FirewallWithoutNumber(number).into()));
    let unused = BadEdge::NotPublished(number, Protocol::Tcp);
    assert_eq!(set(&mut world, 80, Bypass), Err(unused.into()));
}
