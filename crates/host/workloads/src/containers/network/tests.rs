use std::net::TcpListener;

use api::Protocol;

use super::ports::FREE_PORTS;
use super::*;

const fn who(id: u128, name: &str) -> Identity<'_> {
    Identity {
        id: Id::new(id),
        name,
        task: None,
    }
}

fn port(number: Option<u16>) -> ContainerPort {
    ContainerPort {
        last_port: None,
        address: Some(Ipv4Addr::LOCALHOST.into()),
        port: number,
        target: 80,
        protocol: Protocol::Tcp,
    }
}

#[test]
fn containers_have_addresses_and_ports_of_their_own() {
    let network = Network::new(
        "n1".to_owned(),
        Networks::default(),
        StoredBypasses::default(),
    );
    let (one, two) = (who(1 << 100, "web"), who(2 << 100, "db"));
    let (first, ports) = network.place(one, &with(port(None))).unwrap();
    assert_eq!((first.block, first.number), (BLOCKS[0], FIRST));
    assert!(FREE_PORTS.contains(&ports[0].port.unwrap()));
    let (place, _) = network.place(two, &ContainerSpec::default()).unwrap();
    assert_eq!(place.number, FIRST + 1);
    let part = network.part().borrow().clone();
    let [web, db] = &part.containers[..] else {
        panic!("{part:?}");
    };
    assert_eq!(web.gateway.v4.unwrap().to_string(), "198.18.0.2");
    assert_eq!(db.ingress.v4.unwrap().to_string(), "198.18.4.3");
    for container in [web, db] {
        let inside = |block: PerFamily<IpNetwork>, address: PerFamily<IpAddr>| {
            block.v4.unwrap().contains(address.v4.unwrap())
                && block.v6.unwrap().contains(address.v6.unwrap())
        };
        assert!(inside(part.blocks.gateway, container.gateway));
        assert!(inside(part.blocks.ingress, container.ingress));
    }
    network.release(one.id);
    assert_eq!(
        network.place(one, &ContainerSpec::default()).unwrap().0,
        first
    );
}

fn with(port: ContainerPort) -> ContainerSpec {
    ContainerSpec {
        ports: vec![port],
        ..ContainerSpec::default()
    }
}

#[tokio::test]
async fn a_container_keeps_its_address_when_it_joins_another_network() {
    let directory = tempfile::tempdir().unwrap();
    let networks = Networks::load(directory.path().join("n.json"));
    let network = Network::new("n1".to_owned(), networks, StoredBypasses::default());
    let wanted = |name: &str, address: &str| {
        let used = NetworkUse {
            network: name.to_owned(),
            aliases: Vec::new(),
        };
        let mut spec = ContainerSpec::default();
        spec.task.networks.push(used);
        let address = address.parse().ok();
        spec.addresses
            .extend(address.map(|it: IpAddr| (name.to_owned(), it)));
        spec
    };
    for name in ["app", "back"] {
        let spec = NetworkSpec {
            name: name.to_owned(),
            ..NetworkSpec::default()
        };
        network.create(spec, None).await.unwrap();
    }
    let subnet = network.networks()["app"].subnets[0].network().to_string();
    let address = subnet.trim_end_matches('0').to_owned() + "9";
    let mut spec = wanted("app", &address);
    let (place, _) = network.place(who(1, "web"), &spec).unwrap();
    let taken = network.place(who(2, "db"), &spec);
    assert!(matches!(taken, Err(PlaceError::AddressTaken(_))));
    let outside = network.place(who(2, "db"), &wanted("back", &address));
    assert!(matches!(outside, Err(PlaceError::Outside(..))));

    spec.task.networks.extend(wanted("back", "").task.networks);
    let moved = network.replace(who(1, "web"), &place, &spec).unwrap();
    assert_eq!(moved.networks["app"], place.networks["app"]);
    let places = network.part().borrow().containers[0].places.clone();
    assert_eq!(places.len(), 2);
    assert_eq!(places[0].addresses.v4.unwrap().to_string(), address);
}

#[test]
fn a_port_of_the_host_is_refused() {
    let network = Network::new(
        "n1".to_owned(),
        Networks::default(),
        StoredBypasses::default(),
    );
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let taken = listener.local_addr().unwrap();
    let refused = network.place(who(1, "web"), &with(port(Some(taken.port()))));
    assert!(matches!(refused, Err(PlaceError::Taken(address)) if address == taken));
    assert!(network.part().borrow().containers.is_empty());
}

#[test]
fn a_range_gives_its_first_free_port_at_the_networks_address() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let first = listener.local_addr().unwrap().port();
    let range = ContainerPort {
        address: None,
        last_port: Some(first + 100),
        ..port(Some(first))
    };
    let default = Some(Ipv4Addr::LOCALHOST.into());
    let chosen = ports::choose(&[range.clone(), range], default, &[]).unwrap();
    let numbers = [Some(first), chosen[0].port, chosen[1].port];
    assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
    assert_eq!((chosen[0].address, chosen[0].last_port), (default, None));
}
