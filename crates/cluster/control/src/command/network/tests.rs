use std::sync::Arc;

use model::spec::{Labels, NetworkUse};

use super::*;
use crate::command::CommandErrorKind;
use crate::testing::{World, port, service, task};

fn network(name: &str) -> NetworkSpec {
    NetworkSpec {
        name: name.parse().unwrap(),
        labels: Labels::new(),
        subnets: Vec::new(),
        ipv6: false,
        internal: false,
        attachable: false,
        ingress: false,
        mtu: None,
        vni: None,
        driver_options: Labels::new(),
    }
}

fn ingress_network(name: &str) -> NetworkSpec {
    NetworkSpec {
        ingress: true,
        ..network(name)
    }
}

fn on(service: &Service, network: Id) -> Service {
    let mut service = service.clone();
    let aliases = Vec::new();
    service.spec.task.networks = vec![NetworkUse { network, aliases }];
    service
}

#[test]
fn networks_of_a_docker_client_keep_their_places_or_get_those_of_dockerd() {
    let mut world = World::default();
    let [a, m, z] = [("a", true), ("m", false), ("z", false)].map(|(name, internal)| {
        let spec = NetworkSpec {
            internal,
            ..network(name)
        };
        world.ask(|draft| create_network(draft, spec)).unwrap()
    });
    let order = |world: &World, stated: [Id; 3]| {
        let mut spec = service(9, "web", 1).spec;
        let uses = stated.map(|it| on(&service(9, "web", 1), it).spec.task.networks);
        spec.task.networks = uses.concat();
        order_networks(&world.state, &mut spec);
        Vec::from_iter(spec.task.networks.iter().map(|it| it.network))
    };
    assert_eq!(order(&world, [a, z, m]), [m, z, a]);
    world.put(on(&service(9, "web", 1), z));
    assert_eq!(order(&world, [a, m, z]), [z, m, a]);
}

#[test]
fn a_network_has_a_name_of_its_own() {
    let mut world = World::default();
    let id = world.ask(|draft| create_network(draft, network("backend")));
    let made = world.state.named::<Network>("backend").unwrap();
    assert_eq!(made.id, id.unwrap());
    let refusal = world.refusal(|draft| create_network(draft, network("backend")));
    let text = "network with name backend already exists".to_owned();
    assert_eq!(refusal, (CommandErrorKind::AlreadyExists, text));
    let refusal = world.refusal(|draft| create_network(draft, network("a.b")));
    assert_eq!(refusal.0, CommandErrorKind::InvalidArgument);
    let (_, text) = world.refusal(|draft| create_network(draft, network("ingress")));
    assert!(text.ends_with("take another name"), "{text}");
}

#[test]
fn there_is_one_ingress_network() {
    let mut world = World::default();
    let first = world.ask(|draft| create_network(draft, ingress_network("ingress")));
    let refusal = world.refusal(|draft| create_network(draft, ingress_network("other")));
    let text = format!("ingress network ({}) is already present", first.unwrap());
    assert_eq!(refusal, (CommandErrorKind::AlreadyExists, text));
}

#[test]
fn a_network_stays_while_something_is_on_it() {
    let mut world = World::default();
    let id = world.ask(|draft| create_network(draft, network("backend")));
    let id = id.unwrap();
    let web = service(1, "web", 1);
    let old = on(&web, id);
    world.put(old.clone());
    let refusal = world.refusal(|draft| remove_network(draft, id));
    let text = format!("network {id} is in use by service {}", web.id);
    assert_eq!(refusal, (CommandErrorKind::FailedPrecondition, text));
    let mut task = task(2, &old, 1);
    task.spec = Arc::new(old.spec.task);
    world.put(task);
    world.decide(|draft| draft.change(web.id, |it: &mut Service| it.spec = web.spec.clone()));
    let refusal = world.refusal(|draft| remove_network(draft, id));
    let text = format!("network {id} is in use by task {}", Id::new(2));
    assert_eq!(refusal, (CommandErrorKind::FailedPrecondition, text));
    world.decide(|draft| draft.remove::<Service>(web.id));
    world.ask(|draft| remove_network(draft, id)).unwrap();
    let refusal = world.refusal(|draft| remove_network(draft, id));
    let text = format!("network {id} not found");
    assert_eq!(refusal, (CommandErrorKind::NotFound, text));
}

#[test]
fn the_ingress_network_stays_while_a_port_is_published() {
    let mut world = World::default();
    let id = world.ask(|draft| create_network(draft, ingress_network("ingress")));
    let id = id.unwrap();
    let mut web = service(1, "web", 1);
    web.spec.endpoint.ports.push(port(80));
    world.put(web);
    let refusal = world.refusal(|draft| remove_network(draft, id));
    let text = "ingress network cannot be removed because service";
    let text = format!("{text} {} depends on it", Id::new(1));
    assert_eq!(refusal, (CommandErrorKind::FailedPrecondition, text));
    world.decide(|draft| draft.remove::<Service>(Id::new(1)));
    world.ask(|draft| remove_network(draft, id)).unwrap();
}

#[test]
fn a_network_is_encrypted_at_its_creation_or_later() {
    let mut world = World::default();
    let mut encrypted = network("app");
    encrypted.encrypt(true);
    let plain = world.ask(|draft| create_network(draft, network("plain")));
    let plain = plain.unwrap();
    let encrypted = world.ask(|draft| create_network(draft, encrypted));
    world
        .ask(|draft| encrypt_network(draft, plain, true))
        .unwrap();
    let is_encrypted = |id| world.state.get::<Network>(id).unwrap().spec.is_encrypted();
    assert!(is_encrypted(encrypted.unwrap()) && is_encrypted(plain));
}
