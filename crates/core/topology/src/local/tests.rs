use model::Protocol;

use super::*;

fn part() -> LocalPart {
    let subnet = |text: &str| PerFamily {
        v4: Some(text.parse().unwrap()),
        v6: None,
    };
    let at = |last: u8| PerFamily {
        v4: Some([198, 18, 0, last].into()),
        v6: None,
    };
    let port = |number| LocalPort {
        firewall: Firewall::Obey,
        mapping: PortMapping {
            port: Port::try_from(number).unwrap(),
            target: Port::try_from(80).unwrap(),
            protocol: Protocol::Tcp,
        },
        addresses: BTreeSet::new(),
    };
    let container = |name: &str, last, places: Vec<_>, published| LocalContainer {
        name: name.parse().unwrap(),
        namespace: format!("/run/netns/{name}").into(),
        is_task: false,
        gateway: at(last),
        ingress: at(last + 129),
        bridge: places.is_empty().then(LocalBridge::default),
        shared: Vec::new(),
        places,
        published,
    };
    let place = LocalPlace {
        network: "app".parse().unwrap(),
        addresses: at(200),
        aliases: BTreeSet::from(["db".parse().unwrap()]),
        interface: LocalInterface::default(),
    };
    let network = |internal| LocalNetwork {
        vni: Vni::try_from(0xff_0001).unwrap(),
        subnets: subnet("10.9.0.0/24"),
        gateways: own_addresses(&subnet("10.9.0.0/24")),
        internal,
        mtu: None,
    };
    LocalPart {
        blocks: LocalBlocks {
            gateway: subnet("198.18.0.0/25"),
            ingress: subnet("198.18.0.128/25"),
            own: subnet("198.18.1.0/24"),
        },
        networks: BTreeMap::from([("app".parse().unwrap(), network(true))]),
        containers: vec![
            container("web.1", 2, Vec::new(), vec![port(8080)]),
            container("db.2", 3, vec![place], Vec::new()),
            container("other.3", 4, Vec::new(), vec![port(8080)]),
        ],
    }
}

#[test]
fn a_node_without_a_cluster_has_its_containers() {
    let (node, part): (NodeName, _) = ("n1".parse().unwrap(), part());
    let port = Port::try_from(4789).unwrap();
    let mut topology = Topology::alone(node.clone(), [192, 0, 2, 1].into(), port);
    let conflicts = topology.add_local(&node, &part);
    let refused: Vec<_> = conflicts
        .iter()
        .map(|(name, it)| format!("{name}: {it}"))
        .collect();
    let expected = "other.3: Bind for 8080/tcp failed: port is already allocated by web.1";
    assert_eq!(refused, [expected]);
    // It has its network all the same.
    assert!(
        topology
            .endpoints
            .contains_key(&"other.3".parse::<EndpointName>().unwrap())
    );
    assert!(
        !topology
            .services
            .contains_key(&"other.3".parse::<ServiceName>().unwrap())
    );
    let own = topology.nodes[&node].ingress.v4.unwrap();
    assert_eq!(own.to_string(), "198.18.1.2");
    let web = &topology.services[&"web.1".parse::<ServiceName>().unwrap()];
    let backend = &topology.backends[&web.frontends[0].backends[0]];
    assert_eq!(backend.address.to_string(), "198.18.0.131");
    let task =
        |name: &str| topology.task_of(&topology.endpoints[&name.parse::<EndpointName>().unwrap()]);
    assert_eq!(task("web.1").gateway_interface.as_deref(), Some("eth0"));
    // Its only network is internal.
    assert_eq!(task("db.2").gateway_interface, None);
}

#[test]
fn a_container_of_the_cluster_keeps_its_networks_and_gets_ports() {
    let (node, part): (NodeName, _) = ("n1".parse().unwrap(), part());
    let port = Port::try_from(4789).unwrap();
    let alone = Topology::alone(node.clone(), [192, 0, 2, 1].into(), port);
    let mut container = part.containers[0].clone();
    container.is_task = true;
    container.bridge = None;
    container.places = part.containers[1].places.clone();
    let own = LocalPart {
        containers: vec![container.clone()],
        ..part
    };
    // Its manager has not said anything yet.
    let mut topology = alone.clone();
    topology.add_local(&node, &own);
    assert!(topology.tasks.is_empty() && topology.services.is_empty());

    let mut topology = alone;
    let task = TaskId {
        node: node.clone(),
        namespace: container.namespace.clone(),
    };
    let gateway = PerFamily {
        v4: Some([10, 1, 0, 9].into()),
        v6: None,
    };
    let endpoint = Endpoint {
        identity: "web".into(),
        task: task.clone(),
        network: Some("net".parse().unwrap()),
        addresses: gateway,
        interface: "eth0".to_owned(),
        aliases: [].into(),
    };
    topology.endpoints.insert(container.name.clone(), endpoint);
    let known = Task {
        slot: None,
        endpoints: vec![container.name.clone()],
        gateway_interface: Some("eth1".to_owned()),
        gateway,
        ingress: PerFamily::default(),
    };
    topology.tasks.insert(task.clone(), known);
    assert!(topology.add_local(&node, &own).is_empty());
    let known = &topology.tasks[&task];
    assert_eq!(known.gateway_interface.as_deref(), Some("eth1"));
    assert_eq!((known.gateway, known.ingress), (gateway, container.ingress));
    let interfaces = known.endpoints.iter();
    let interfaces = interfaces.map(|it| topology.endpoints[it].interface.as_str());
    assert_eq!(interfaces.collect::<Vec<_>>(), ["eth0", "eth2"]);
    assert!(
        topology
            .services
            .contains_key(&"web.1".parse::<ServiceName>().unwrap())
    );
}

#[test]
fn a_network_of_the_cluster_comes_before_that_of_a_node() {
    let (node, part): (NodeName, _) = ("n1".parse().unwrap(), part());
    let port = Port::try_from(4789).unwrap();
    let mut topology = Topology::alone(node.clone(), [192, 0, 2, 1].into(), port);
    topology.add_local(
        &node,
        &LocalPart {
            containers: Vec::new(),
            ..part.clone()
        },
    );
    let conflicts = topology.add_local(&node, &part);
    let refused = &conflicts[&"db.2".parse().unwrap()];
    assert_eq!(*refused, LocalConflict::Network("app".parse().unwrap()));
    assert_eq!(topology.endpoints.len(), 2);
}

#[test]
fn the_default_network_keeps_its_interface_beside_another_network() {
    let (node, mut part): (NodeName, _) = ("n1".parse().unwrap(), part());
    part.containers[1].bridge = Some(LocalBridge::default());
    let port = Port::try_from(4789).unwrap();
    let mut topology = Topology::alone(node.clone(), [192, 0, 2, 1].into(), port);
    topology.add_local(&node, &part);
    let endpoint = &topology.endpoints[&"db.2".parse::<EndpointName>().unwrap()];
    let gateway = topology.task_of(endpoint).gateway_interface.as_deref();
    assert_eq!((gateway, &*endpoint.interface), (Some("eth0"), "eth1"));
    assert_eq!(topology.interfaces.bridge.len(), 3);
}
