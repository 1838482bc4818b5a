use std::net::Ipv4Addr;

use formats::Format;
use model::edge::ForwardedPorts;
use model::spec::PublishSpec;
use model::{HostNetworks, Id};

use super::*;
use crate::Assignment;
use crate::command::{create_address, create_service};
use crate::object::{Published, Task};
use crate::testing::{World, node, port, service, task};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 50));

#[test]
fn an_entry_names_a_service_one_of_its_ports_or_the_service_that_has_a_port() {
    let mut world = world();
    for (entries, stored) in [
        ("", ""),
        ("mail", "mail"),
        ("587", "mail:587/tcp"),
        ("mail:25 2fa dns:53/udp", "2fa dns:53/udp mail:25/tcp"),
        ("mail mail:25", "mail"),
    ] {
        forward(&mut world, entries).unwrap();
        assert_eq!(stored_entries(&world).join(" "), stored);
    }
}

#[test]
fn an_entry_that_names_no_single_service_is_refused() {
    let mut world = world();
    forward(&mut world, "mail").unwrap();
    for (entries, refusal) in [
        ("all", "`all` names no service"),
        ("all", "mail, twin"),
        ("25", "published by mail, twin"),
        ("443", "no service publishes 443"),
        ("mail none", "`none` is neither"),
        ("mail:smtp", "`mail:smtp` is neither"),
        ("70000", "`70000` is neither"),
        ("192.0.2.1", "`192.0.2.1` is neither"),
        (&"mail ".repeat(257), "at most 256"),
    ] {
        let error = forward(&mut world, entries).unwrap_err().to_string();
        assert!(error.contains(refusal), "{error}");
    }
    assert_eq!(stored_entries(&world), ["mail"]);
}

#[test]
fn no_change_of_nodes_and_no_new_service_changes_the_record() {
    let mut world = world();
    forward(&mut world, "587").unwrap();
    let part = |world: &World| {
        let edge = Assignment::of(&world.state, Id::new(1)).edge();
        edge.addresses[&ADDRESS].forwards.clone().unwrap()
    };
    let before = part(&world);
    world.put(node(2));
    world
        .ask(|draft| create_service(draft, server("late", &[587])))
        .unwrap();
    world.lead();
    world.decide(|draft| draft.remove::<Node>(Id::new(2)));
    world.lead();
    assert_eq!(part(&world), before);
    assert!(!before.has_holder_ports && before.entries() == ["mail:587/tcp"]);
}

#[test]
fn notes_name_what_is_left_out_what_is_missing_and_what_competes() {
    let mut world = world();
    for (entries, expected) in [
        ("mail", &["ports of twin in host mode do not answer"][..]),
        ("587 twin", &["ports of mail in host mode do not answer"]),
        (
            "mail web twin:25 twin:26",
            &[
                "matches twin:26/tcp, web yet",
                "only one of",
                "25/tcp of only one of",
            ],
        ),
    ] {
        let floating = forward(&mut world, entries).unwrap();
        let notes = Exposure::of(&world.state, ADDRESS, &floating).notes();
        let mut pairs = notes.iter().zip(expected);
        let matches = pairs.all(|(note, text)| note.contains(text));
        assert!(matches && notes.len() == expected.len(), "{notes:?}");
    }
}

#[test]
fn an_update_is_warned_only_of_a_port_that_it_takes_from_an_address() {
    let mut world = world();
    forward(&mut world, "mail:25").unwrap();
    let warned = |spec| warnings(&world.state, &spec, &[]).join("; ");
    assert_eq!(warned(server("mail", &[25, 587])), "");
    assert_eq!(warned(server("twin", &[26])), "");
    assert_eq!(warned(server("new", &[25])), "");
    assert!(warned(server("mail", &[26])).contains("does not forward 26/tcp to mail"));
}

#[test]
fn the_upgrade_keeps_what_an_address_exposes() {
    let listed = server("any", &[443, 5432, 9000]);
    for (ports, entries, has_holder_ports) in [
        (ForwardedPorts::All, "automatic web", false),
        (
            ForwardedPorts::Listed(listed.public_host_ports().collect()),
            "web:443/tcp",
            true,
        ),
        (ForwardedPorts::Unset, "", true),
    ] {
        let mut world = old_world(ports);
        world.raise_from_format_9();
        let floating = stored(&world);
        let forwards = floating.forwards.as_ref().unwrap();
        assert_eq!(forwards.entries().join(" "), entries);
        assert_eq!(forwards.has_holder_ports, has_holder_ports);

        // As a holder, the withheld node might answer for its own tasks.
        assert!(!floating.admits(&node(4)));
        let floating = forward(&mut world, "web").unwrap();
        assert!(floating.admits(&node(4)) && !floating.forwards.unwrap().has_holder_ports);
    }
}

fn forward(world: &mut World, entries: &str) -> Result<FloatingAddress, CommandError> {
    let entries = Vec::from_iter(entries.split_whitespace().map(str::to_owned));
    world.ask(|draft| set_forwards(draft, ADDRESS, &entries))
}

fn stored(world: &World) -> FloatingAddress {
    world.state.get::<Edge>(Edge::ID).unwrap().addresses[&ADDRESS].clone()
}

fn stored_entries(world: &World) -> Vec<String> {
    Exposure::of(&world.state, ADDRESS, &stored(world))
        .forwards
        .entries()
}

fn server(name: &str, numbers: &[i64]) -> ServiceSpec {
    let mut spec = service(0, name, 1).spec;
    let in_host_mode = |number: &i64| PublishSpec {
        mode: PublishMode::Host,
        ..port(*number)
    };
    spec.endpoint.ports = numbers.iter().map(in_host_mode).collect();
    spec
}

/// An address, `mail` with the ports 25 and 587, and `twin` with 25.
fn world() -> World {
    let mut world = World::with_nodes(1);
    world.decide(|draft| draft.raise(Format::NEWEST));
    for spec in [server("mail", &[25, 587]), server("twin", &[25])] {
        world.ask(|draft| create_service(draft, spec)).unwrap();
    }
    world
        .ask(|draft| create_address(draft, ADDRESS, FloatingAddress::default()))
        .unwrap();
    world
}

/// An address as 0.10.0 has left it. n1 is eligible, n2 misses the constraints, n3 lacks the subnet, and n4 is withheld.
fn old_world(ports: ForwardedPorts) -> World {
    let mut world = World::with_nodes(4);
    let host = HostNetworks::new([ADDRESS.into()]);
    for number in [1, 2, 4] {
        world.decide(|draft| {
            draft.change(Id::new(number), |node: &mut Node| {
                node.description = node.description.clone().reporting(&host, "");
            });
        });
    }
    let mut floating = FloatingAddress {
        ports,
        constraints: vec!["node.hostname!=n2".parse().unwrap()],
        withheld: [Id::new(4)].into(),
        ..FloatingAddress::default()
    };
    let listed = [
        (server("web", &[80, 443]), &["n1", "n3"][..]),
        (server("db", &[5432]), &[]),
        (server("admin", &[9000]), &["n3"]),
    ];
    for ((spec, places), number) in listed.into_iter().zip(10..) {
        let places = places.iter().map(|name| (*name).to_owned()).collect();
        floating.places.insert(spec.name.to_string(), Some(places));
        world.put(Service::new(Id::new(number), spec));
    }
    // A service with only an automatic number has no places.
    let mut automatic = Service::new(Id::new(20), server("automatic", &[30_000]));
    let spec = &mut automatic.spec.endpoint.ports[0];
    automatic.endpoint.ports = vec![Published {
        port: spec.published.take().unwrap(),
        spec: spec.clone(),
    }];
    world.put(Task {
        node: Some(Id::new(1)),
        ..task(21, &automatic, 1)
    });
    world.put(automatic);
    world
        .ask(|draft| create_address(draft, ADDRESS, floating))
        .unwrap();
    world
}
