use std::sync::Arc;

use control::{Attachment, Draft, Meta, Published, Slot, StandalonePort, Time};
use model::spec::{Labels, NetworkSpec, NodeSpec, PublishSpec, ServiceSpec};
use model::{Port, Protocol, PublishMode, Returns};

use super::*;

const WEB: Id = Id::new(10);
const BACK: Id = Id::new(40);

#[test]
fn a_node_is_listed_once_and_passes_while_one_of_its_tasks_does() {
    let mut world = World::new(&[], &[(80, 8080)]);
    assert_eq!(
        world.lines("published"),
        ["web 192.0.2.1:80", "web 192.0.2.2:80"]
    );
    world.change_task(1, |it| it.desired = TaskState::Shutdown);
    world.change_task(2, |it| it.desired = TaskState::Remove);
    let expected = ["web 192.0.2.1:80", "web 192.0.2.2:80 critical"];
    assert_eq!(world.lines("published"), expected);
    world.change_task(2, |it| it.status.state = TaskState::Shutdown);
    assert_eq!(world.lines("published"), ["web 192.0.2.1:80"]);
}

#[test]
fn tasks_are_critical_when_they_stop_have_a_problem_or_lose_their_node() {
    let mut world = World::new(&[], &[(80, 8080)]);
    let lines = |end: &str| [1, 2, 3].map(|it| format!("web 10.0.1.{it}:8080{end}"));
    assert_eq!(world.lines("network:back"), lines(""));
    world.change_task(1, |it| it.status.message = TaskStatus::STOPPING.to_owned());
    world.change_task(3, |it| it.status.error = "no network".to_owned());
    let down = |it: &mut Node| it.status.state = NodeState::Down;
    world.change(|draft| draft.change(Id::new(2), down));
    assert_eq!(world.lines("network:back"), lines(" critical"));
}

#[test]
fn a_network_must_exist() {
    let addresses = "network:front".parse().unwrap();
    let built = build(&World::new(&[], &[]).state, &addresses);
    assert_eq!(built, Err(UnknownNetwork("front".to_owned())));
}

#[test]
fn further_ports_have_names_and_tags_of_their_own() {
    let labels = [
        ("netd.port", "8443"),
        (
            "netd.tags",
            r#"a, urlprefix-/ redirect=301\,https://x,,"{{b}}""#,
        ),
        ("netd.tags.9090", "metrics"),
        ("other", "private"),
    ];
    let mut world = World::new(&labels, &[(90, 9090), (443, 8443), (444, 8443), (70, 7070)]);
    world.change(|draft| draft.put(service(11, "WEB-7070")));
    let catalog = world.catalog("published");
    assert!(catalog.services.keys().eq(["web", "web-9090"]));
    let (main, further) = (
        &catalog.services["web"][0],
        &catalog.services["web-9090"][0],
    );
    assert_eq!((main.port, further.port), (443, 90));
    assert_eq!(
        main.tags,
        ["a", "urlprefix-/ redirect=301,https://x", "\"{{b}}\""]
    );
    assert_eq!(further.tags, ["metrics"]);
}

#[test]
fn the_port_in_traefiks_tag_is_the_one_to_dial() {
    const PORT: &str = "traefik.http.services.web.loadbalancer.server.port";
    let proxy = World::new(&[(PORT, "9999")], &[(80, 8080)]);
    assert_eq!(proxy.catalog("published").services["web"][0].port, 80);
    let world = World::new(&[(PORT, "8080")], &[(90, 9090), (80, 8080)]);
    for (addresses, port) in [("published", 80), ("network:back", 8080)] {
        let main = &world.catalog(addresses).services["web"][0];
        assert_eq!(
            (main.port, &main.tags),
            (port, &vec![format!("{PORT}={port}")])
        );
    }
}

#[test]
fn private_ports_are_listed_only_by_label_and_with_addresses_of_tasks() {
    let mut world = World::new(&[], &[(80, 8080)]);
    let restrict = |from: &'static str| {
        move |it: &mut Service| it.endpoint.ports[0].spec.from = from.parse().unwrap()
    };
    world.change(|draft| draft.change(WEB, restrict("127.0.0.1,198.51.100.0/24")));
    assert_eq!(world.lines("published").len(), 2);
    world.change(|draft| draft.change(WEB, restrict("127.0.0.0/8,::1")));
    assert!(world.catalog("network:back").services.is_empty());
    let label = |it: &mut Service| it.spec.task.process.labels = labels(&[("netd.port", "8080")]);
    world.change(|draft| draft.change(WEB, label));
    assert!(world.catalog("published").services.is_empty());
    assert_eq!(world.lines("network:back")[0], "web 10.0.1.1:8080");
}

#[test]
fn containers_share_a_name_with_each_other_and_never_with_a_service() {
    let mut world = World::new(&[], &[]);
    let container = |name: &str, address: Option<&str>| StandaloneContainer {
        id: Id::new(50),
        name: name.to_owned(),
        labels: Labels::new(),
        ports: vec![StandalonePort {
            address: address.map(|it| it.parse().unwrap()),
            port: 81,
            target: 80,
            protocol: Protocol::Tcp,
        }],
        is_healthy: address.is_none(),
    };
    let first = vec![container("box", None), container("Web", None)];
    let second = vec![
        container("Box", Some("192.0.2.9")),
        container("own", Some("127.0.0.1")),
    ];
    for (id, containers) in [(Id::new(1), first), (Id::new(2), second)] {
        let meta = Meta::default();
        world.change(|draft| {
            draft.put(NodeContainers {
                id,
                meta,
                containers,
            })
        });
    }
    assert_eq!(
        world.lines("ingress"),
        ["box 192.0.2.9:81 critical", "box 192.0.2.1:81"]
    );
}

#[test]
fn a_node_that_is_down_yields_its_name() {
    let mut world = World::new(&[], &[(80, 8080)]);
    world.change(|draft| {
        draft.change(Id::new(1), |it: &mut Node| {
            it.status.state = NodeState::Down
        });
        draft.change(Id::new(2), |it: &mut Node| {
            it.description.hostname = "n1".to_owned()
        });
    });
    assert_eq!(world.catalog("published").nodes.len(), 1);
    assert_eq!(world.lines("published"), ["web 192.0.2.2:80"]);
}

/// The service `web` on the network `back`, with its tasks 1 and 3 on n1, and 2 on n2.
#[derive(Default)]
struct World {
    state: State,
    index: u64,
}

impl World {
    fn new(own_labels: &[(&str, &str)], ports: &[(i64, i64)]) -> Self {
        let mut web = service(WEB.get(), "web");
        web.spec.labels = labels(own_labels);
        let published = |(port, target): &(i64, i64)| Published {
            port: Port::try_from(*port).unwrap(),
            spec: PublishSpec {
                rate: None,
                published: None,
                target: Port::try_from(*target).unwrap(),
                protocol: Protocol::Tcp,
                mode: PublishMode::Ingress,
                balancing: web.spec.endpoint.balancing,
                returns: Returns::Via,
                from: model::Sources::default(),
                is_within_labels: false,
                firewall: None,
                addresses: [].into(),
            },
        };
        web.endpoint.ports = ports.iter().map(published).collect();
        let mut world = Self::default();
        world.change(|draft| {
            draft.put(web);
            draft.put(Network {
                id: BACK,
                meta: Meta::default(),
                spec: NetworkSpec::named("back".parse().unwrap()),
                vni: None,
                subnets: Vec::new(),
            });
            (1..=2).for_each(|number| draft.put(node(number)));
            (1..=3).for_each(|number| draft.put(task(number)));
        });
        world
    }

    fn change(&mut self, change: impl FnOnce(&mut Draft)) {
        self.index += 1;
        let mut draft = Draft::new(&self.state, Time::default(), self.index.into());
        change(&mut draft);
        let old = self.state.clone();
        self.state
            .apply(draft.finish().unwrap(), self.index)
            .unwrap();
        // Every change of every test is also taken as a difference, there and back.
        let (mut builder, mut copy) = (Builder::default(), Catalog::default());
        for addresses in ["published", "network:back"].map(|it| it.parse().unwrap()) {
            for state in [&old, &self.state, &old] {
                let copied = builder.update(state, &addresses).map(|it| {
                    copy.apply(copy.change_to(it));
                    copy.clone()
                });
                assert_eq!(copied, build(state, &addresses));
            }
        }
    }

    fn change_task(&mut self, number: u128, change: impl FnOnce(&mut Task)) {
        self.change(|draft| draft.change(Id::new(20 + number), change));
    }

    fn catalog(&self, addresses: &str) -> Catalog {
        build(&self.state, &addresses.parse().unwrap()).unwrap()
    }

    fn lines(&self, addresses: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, instances) in self.catalog(addresses).services {
            for it in instances {
                let end = if it.is_passing { "" } else { " critical" };
                lines.push(format!("{name} {}:{}{end}", it.address, it.port));
            }
        }
        lines
    }
}

fn labels(pairs: &[(&str, &str)]) -> Labels {
    let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(pair).collect()
}

fn service(id: u128, name: &str) -> Service {
    Service::new(Id::new(id), ServiceSpec::new(name.parse().unwrap(), &[]))
}

fn node(number: u8) -> Node {
    let mut node = Node::new(Id::new(number.into()), NodeSpec::default(), Time::default());
    node.description.hostname = format!("n{number}");
    node.status.state = NodeState::Ready;
    node.status.address = [192, 0, 2, number].into();
    node
}

fn task(number: u8) -> Task {
    Task {
        id: Id::new(20 + u128::from(number)),
        meta: Meta::default(),
        service: WEB,
        slot: Slot::Number(number.into()),
        spec: Arc::default(),
        endpoint: Arc::default(),
        generation: 1,
        iteration: 0,
        update: None,
        node: Some(Id::new(2 - u128::from(number % 2))),
        attachments: vec![Attachment {
            network: BACK,
            addresses: vec!["fd00::1".parse().unwrap(), [10, 0, 1, number].into()],
        }],
        network_of: None,
        desired: TaskState::Running,
        status: TaskStatus {
            state: TaskState::Running,
            ..TaskStatus::default()
        },
    }
}
