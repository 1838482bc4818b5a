//! Rule 5: a restriction ends only where it is named.

use model::Sources;
use model::spec::policy::{FROM, TO};

use super::*;
use crate::command::change_port_rule;
use crate::restrictions::ports::{Limits, number, port_rules};

fn web(number: i64, from: &str) -> ServiceSpec {
    in_stack(publishing(plain("web"), number, from))
}

fn clients(world: &World, id: Id) -> String {
    let spec = &world.service(id).spec;
    let clients = spec.clients(&spec.endpoint.ports[0]);
    if clients.is_empty() {
        "all".to_owned()
    } else {
        clients.to_string()
    }
}

#[test]
fn the_rule_of_a_number_outlives_deploys_and_services() {
    for is_note_of_format_9 in [true, false] {
        let mut world = cluster();
        let id = world.run(web(80, OFFICE));
        for spec in [web(80, ""), in_stack(plain("web")), web(80, "")] {
            world.run(spec);
        }
        assert_eq!(clients(&world, id), OFFICE);
        world.remove(id);
        if is_note_of_format_9 {
            let rule = world.state.all::<crate::PortRule>().next().unwrap().id;
            world.decide(|draft| {
                draft.remove::<crate::PortRule>(rule);
                let mut history = draft.history_of("shop");
                history.removed_ports = web(80, OFFICE).endpoint.ports;
                draft.put(history);
            });
        }
        assert_eq!(port_rules(&world.state).len(), 1);
        let other = world.run(publishing(plain("other"), 80, ""));
        assert_eq!(clients(&world, other), OFFICE);

        let open = Limits {
            from: Sources::everyone(),
            ..Limits::default()
        };
        world
            .ask(|draft| change_port_rule(draft, number(&port(80)).unwrap(), &open))
            .unwrap();
        assert_eq!(clients(&world, other), "all");
        world.remove(other);
        assert!(port_rules(&world.state).is_empty());
    }
}

#[test]
fn another_number_for_a_restricted_target_has_to_state_its_clients() {
    let mut world = cluster();
    world.run(web(80, OFFICE));
    assert_eq!(world.codes_of(web(81, "")), [Code::OpenPort]);
    assert!(!world.codes_of(web(81, OFFICE)).contains(&Code::OpenPort));
}

#[test]
fn a_rule_and_a_label_both_hold() {
    let mut world = cluster();
    let spec = web(80, "192.0.2.0/25,203.0.113.0/24");
    let id = world.run(labelled(spec, ServiceSpec::PORTS_FROM, OFFICE));
    assert_eq!(clients(&world, id), "192.0.2.0/25");
}

#[test]
fn a_port_that_returns_by_a_rollback_is_no_way_around_a_restriction() {
    let closed = labelled(in_stack(plain("web")), FROM, "none");
    for (later, expected) in [
        (web(81, OFFICE), OFFICE.to_owned()),
        (closed, Sources::loopback().to_string()),
        (web(81, ""), "all".to_owned()),
    ] {
        let mut world = cluster();
        let id = world.run(web(80, ""));
        world.run(later);
        world.admit(Verb::Rollback { id, version: None });
        assert_eq!(clients(&world, id), expected);
    }
}

#[test]
fn a_rollback_keeps_the_present_restrictions() {
    let mut world = cluster();
    let id = world.run(web(80, ""));
    world.run(replicas(2, labelled(web(80, OFFICE), TO, "none")));
    world.admit(Verb::Rollback { id, version: None });
    let spec = &world.service(id).spec;
    assert_eq!(
        (spec.mode, spec.any_label(TO)),
        (Mode::Replicated { replicas: 1 }, Some("none"))
    );
    assert_eq!(clients(&world, id), OFFICE);
}

#[test]
fn the_address_of_a_port_is_part_of_its_rule() {
    let on = |address: [u8; 4], number| {
        let mut spec = publishing(plain("web"), number, "");
        spec.endpoint.ports[0].addresses = [address.into()].into();
        spec
    };
    let addresses = |world: &World, id| {
        let service = world.state.get::<Service>(id).unwrap();
        service.spec.endpoint.ports[0].addresses.len()
    };
    let mut world = cluster();
    let id = world.run(on([100, 64, 0, 1], 80));
    world.run(publishing(plain("web"), 80, ""));
    assert_eq!(addresses(&world, id), 1);
    world.remove(id);
    let id = world.run(publishing(plain("web"), 80, ""));
    assert_eq!(addresses(&world, id), 1);
    world.run(publishing(plain("web"), 80, "127.0.0.0/8"));
    assert_eq!(addresses(&world, id), 0);
    world.run(on([100, 64, 0, 1], 80));
    assert_eq!((addresses(&world, id), &*clients(&world, id)), (1, "all"));
    world.run(on([0, 0, 0, 0], 80));
    assert_eq!(addresses(&world, id), 0);
}
