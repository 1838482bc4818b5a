use formats::Format;
use model::spec::ClusterSpec;
use model::{HostNetworks, Id};

use super::*;
use crate::command::{CommandError, Removal, create_cluster, remove_node, update_cluster};
use crate::object::{Meta, Published, StandaloneContainer, StandalonePort, TunnelEnd};
use crate::testing::{World, cluster, node, port, service};

const PRIVATE: &str = "10.0.0.1";
const PUBLIC: &str = "203.0.113.1";
const TUNNEL_PORT: u16 = 51820;

/// The stored or stated `encrypted`, and `auto_encryption`.
type Stored = (bool, Option<bool>);
type Stated = (Option<bool>, Option<bool>);

const AUTO: Stored = (false, Some(true));
const OFF: Stored = (false, Some(false));
const UPGRADED: Stored = (false, None);
const BEGUN: Stored = (true, Some(true));

#[test]
fn a_new_cluster_encrypts_for_a_public_address_unless_that_is_turned_off() {
    for (address, stated, expected) in [
        (PRIVATE, None, AUTO),
        (PUBLIC, None, BEGUN),
        ("2001:db8::1", None, BEGUN),
        (PRIVATE, Some(true), BEGUN),
        (PRIVATE, Some(false), OFF),
        (PUBLIC, Some(false), OFF),
    ] {
        let mut new = cluster();
        new.spec = ClusterSpec::initial(stated);
        new.spec.set_encryption(stated, None);
        let mut world = World::default();
        let create = |draft: &mut Draft| create_cluster(draft, new, node_at(1, address));
        world.ask(create).unwrap();
        assert_eq!(stored(&world), expected, "{address} {stated:?}");
        let has_ingress = world.state.encrypted_networks().has_ingress;
        assert_eq!(has_ingress, expected.0, "{address} {stated:?}");
    }
}

#[test]
fn a_node_joins_a_cluster_that_has_to_encrypt_only_with_a_tested_port() {
    let untested = Err(JoinObstacle::Untested);
    for (before, address, is_reached, answer, after) in [
        (AUTO, PRIVATE, false, Ok(false), AUTO),
        (AUTO, PUBLIC, false, untested.clone(), AUTO),
        (AUTO, PUBLIC, true, Ok(true), BEGUN),
        (BEGUN, PRIVATE, false, untested, BEGUN),
        (BEGUN, PUBLIC, true, Ok(false), BEGUN),
        (OFF, PUBLIC, false, Ok(false), OFF),
        (UPGRADED, PUBLIC, false, Ok(false), UPGRADED),
    ] {
        let mut world = world_at(PRIVATE, before);
        let joined = join(&mut world, address, is_reached);
        let found = (joined, stored(&world));
        assert_eq!(found, (answer, after), "{before:?} {address} {is_reached}");
    }
}

#[test]
fn a_join_does_not_begin_encryption_that_would_break_the_cluster() {
    let taken = Err(JoinObstacle::PortPublished(TUNNEL_PORT));
    let rows: [(fn(&mut World), _); 5] = [
        (lose_tunnel, Err(JoinObstacle::NodeCannotEncrypt)),
        (|world| publish(world, Protocol::Udp), taken.clone()),
        (run_container, taken),
        (|world| publish(world, Protocol::Tcp), Ok(true)),
        (
            |world| {
                lose_tunnel(world);
                leave(world);
            },
            Ok(true),
        ),
    ];
    for (row, (prepare, answer)) in rows.into_iter().enumerate() {
        let mut world = world_at(PRIVATE, AUTO);
        prepare(&mut world);
        assert_eq!(join(&mut world, PRIVATE, false), Ok(false), "row {row}");
        assert_eq!(join(&mut world, PUBLIC, true), answer, "row {row}");
        assert_eq!(world.state.encrypts_all(), answer.is_ok(), "row {row}");
    }
}

#[test]
fn the_leader_encrypts_for_a_public_node_and_goes_on_when_that_is_gone() {
    for (before, address, after) in [
        (AUTO, PUBLIC, BEGUN),
        (AUTO, PRIVATE, AUTO),
        (OFF, PUBLIC, OFF),
        (UPGRADED, PUBLIC, UPGRADED),
    ] {
        let mut world = world_at(address, before);
        world.lead();
        assert_eq!(stored(&world), after, "{before:?} {address}");
        let remove = |draft: &mut Draft| remove_node(draft, Id::new(1), Removal::Forced);
        world.ask(remove).unwrap();
        world.lead();
        assert_eq!(stored(&world), after, "{before:?} {address}");
    }
}

#[test]
fn only_a_command_that_names_the_end_of_encryption_ends_it() {
    let (on, auto) = ((Some(true), None), (None, Some(true)));
    for (before, address, stated, after) in [
        (UPGRADED, PUBLIC, (None, None), UPGRADED),
        (UPGRADED, PUBLIC, auto, BEGUN),
        (UPGRADED, PRIVATE, auto, AUTO),
        (UPGRADED, PRIVATE, on, (true, None)),
        (UPGRADED, PUBLIC, (Some(false), Some(false)), OFF),
        (OFF, PUBLIC, auto, BEGUN),
        (BEGUN, PRIVATE, (None, None), BEGUN),
        (BEGUN, PRIVATE, auto, BEGUN),
        (BEGUN, PRIVATE, (None, Some(false)), (true, Some(false))),
        (BEGUN, PUBLIC, (Some(false), None), OFF),
        (AUTO, PRIVATE, (Some(false), None), AUTO),
        (AUTO, PRIVATE, (Some(false), Some(false)), OFF),
    ] {
        let mut world = world_at(address, before);
        update(&mut world, stated).unwrap();
        assert_eq!(stored(&world), after, "{before:?} {address} {stated:?}");
        world.lead();
        assert_eq!(stored(&world), after, "{before:?} {address} {stated:?}");
    }
}

#[test]
fn a_public_node_that_has_left_begins_no_encryption() {
    let mut world = world_at(PUBLIC, UPGRADED);
    leave(&mut world);
    update(&mut world, (None, Some(true))).unwrap();
    world.lead();
    assert_eq!(stored(&world), AUTO);
}

#[test]
fn no_command_encrypts_all_networks_while_the_port_of_the_tunnel_is_published() {
    for stated in [(Some(true), None), (None, Some(true))] {
        let mut world = world_at(PUBLIC, UPGRADED);
        publish(&mut world, Protocol::Udp);
        let refusal = update(&mut world, stated).unwrap_err().to_string();
        let expected = "service vpn publishes port 51820/udp";
        assert!(refusal.starts_with(expected), "{refusal}");
        assert_eq!(stored(&world), UPGRADED);
    }
}

#[test]
fn the_advertised_address_counts_and_not_the_source_of_the_session() {
    let mut world = world_at(PRIVATE, AUTO);
    let source = world.state.get::<Node>(Id::new(1)).unwrap().status.address;
    assert!(is_public(source));
    world.lead();
    assert_eq!(stored(&world), AUTO);

    let mut world = World::default();
    let mut new = cluster();
    new.spec.encrypted = true;
    let create = |draft: &mut Draft| create_cluster(draft, new, node_at(1, PUBLIC));
    world.ask(create).unwrap();
    world.lead();
    let ends = world.state.encryption().nodes;
    assert_eq!(ends[0].address.to_string(), PUBLIC);
}

/// A node of this release that can encrypt.
fn node_at(number: u128, address: &str) -> Node {
    let mut node = node(number);
    let description = node.description.reporting(&HostNetworks::default(), "");
    node.description = description.advertising(address.parse().unwrap());
    node.description.set_tunnel(&Ok(TunnelEnd {
        port: TUNNEL_PORT,
        key: "key".to_owned(),
        ..TunnelEnd::default()
    }));
    node
}

/// A cluster of the newest format with one node.
fn world_at(address: &str, settings: Stored) -> World {
    let mut world = World::default();
    world.decide(|draft| draft.raise(Format::NEWEST));
    let mut cluster = cluster();
    (cluster.spec.encrypted, cluster.spec.auto_encryption) = settings;
    world.put(cluster);
    world.put(node_at(1, address));
    world
}

fn stored(world: &World) -> Stored {
    let spec = &world.state.cluster().unwrap().spec;
    (spec.encrypted, spec.auto_encryption)
}

fn join(world: &mut World, address: &str, is_reached: bool) -> Result<bool, JoinObstacle> {
    let end = JoiningEnd {
        address: address.parse().unwrap(),
        port: TUNNEL_PORT,
        is_reached,
    };
    world.ask(|draft| Ok(prepare_join(draft, end))).unwrap()
}

fn update(world: &mut World, (encrypted, auto_encryption): Stated) -> Result<(), CommandError> {
    let cluster = world.state.cluster().unwrap().clone();
    let mut spec = cluster.spec.clone();
    spec.set_encryption(encrypted, auto_encryption);
    world.ask(|draft| update_cluster(draft, cluster.meta.version, spec))
}

fn lose_tunnel(world: &mut World) {
    let problem = Err("this host has no IPv6".to_owned());
    world.decide(|draft| {
        draft.change(Id::new(1), |node: &mut Node| {
            node.description.set_tunnel(&problem);
        });
    });
}

fn leave(world: &mut World) {
    let now = world.time;
    world.decide(|draft| draft.change(Id::new(1), |node: &mut Node| node.set_left(now)));
}

fn publish(world: &mut World, protocol: Protocol) {
    let mut spec = port(TUNNEL_PORT.into());
    spec.protocol = protocol;
    let mut vpn = service(10, "vpn", 0);
    let port = spec.target;
    vpn.endpoint.ports.push(Published { spec, port });
    world.put(vpn);
}

fn run_container(world: &mut World) {
    let port = StandalonePort {
        address: None,
        port: TUNNEL_PORT,
        target: TUNNEL_PORT,
        protocol: Protocol::Udp,
    };
    world.put(NodeContainers {
        id: Id::new(1),
        meta: Meta::default(),
        containers: vec![StandaloneContainer {
            id: Id::new(10),
            name: "vpn".to_owned(),
            labels: [].into(),
            ports: vec![port],
            is_healthy: true,
        }],
    });
}
