use control::{Meta, Vip};
use model::spec::{Labels, NetworkSpec, NetworkUse, PublishSpec};
use model::{Protocol, PublishMode, Returns, Vni};
use topology::{Place, Topology};

use super::*;
use crate::worker::tests::{World, balancing, service, task};

pub(super) const INGRESS: Id = Id::new(40);
pub(super) const APP: Id = Id::new(41);

pub(super) fn net(id: Id, name: &str, subnet: &str) -> Network {
    let vni = i64::try_from(id.get()).unwrap() + 4056;
    Network {
        id,
        meta: Meta::default(),
        spec: NetworkSpec {
            name: name.parse().unwrap(),
            labels: Labels::new(),
            subnets: Vec::new(),
            ipv6: false,
            internal: false,
            attachable: false,
            ingress: id == INGRESS,
            mtu: None,
            vni: None,
            driver_options: Labels::new(),
        },
        vni: Some(Vni::try_from(vni).unwrap()),
        subnets: vec![subnet.parse().unwrap()],
    }
}

pub(super) fn published() -> Published {
    Published {
        spec: PublishSpec {
            published: None,
            target: 80.try_into().unwrap(),
            protocol: Protocol::Tcp,
            mode: PublishMode::Ingress,
            balancing: balancing(),
            returns: Returns::Via,
            from: "192.0.2.0/24".parse().unwrap(),
            rate: None,
            is_within_labels: false,
            firewall: None,
            addresses: [].into(),
        },
        port: 8080.try_into().unwrap(),
    }
}

/// Two tasks behind a VIP and a published port; the second is to end.
fn world() -> World {
    let uses = vec![NetworkUse {
        network: APP,
        aliases: vec!["www".parse().unwrap()],
    }];
    let mut web = service();
    web.spec.task.networks.clone_from(&uses);
    web.endpoint = Endpoint {
        vips: vec![Vip {
            network: APP,
            address: [10, 0, 1, 2].into(),
        }],
        ports: vec![published()],
    };
    let mut world = World::new();
    world.change(|draft| {
        draft.put(net(INGRESS, "ingress", "10.0.0.0/24"));
        draft.put(net(APP, "app", "10.0.1.0/24"));
        draft.put(web);
        for (number, desired) in [(20, TaskState::Running), (21, TaskState::Shutdown)] {
            let mut task = task(number.into(), "");
            task.desired = desired;
            Arc::make_mut(&mut task.spec).networks.clone_from(&uses);
            let attachment = |network, third| Attachment {
                network,
                addresses: vec![[10, 0, third, number].into()],
            };
            task.attachments = vec![attachment(APP, 1), attachment(INGRESS, 0)];
            draft.put(task);
        }
    });
    world
}

fn topology(world: &World, state: TaskState) -> Topology {
    let part = part(&world.assignment(), |_| state, "n1");
    let place = Place {
        node: "n1".parse().unwrap(),
        address: [192, 0, 2, 11].into(),
    };
    let (own, _) = topology::record::OwnRecords::default()
        .assigned(&part, &["172.30.11.0/24".parse().unwrap()], &place)
        .unwrap();
    own.alone().unwrap()
}

#[test]
fn an_assignment_is_a_part_of_a_topology_with_the_addresses_that_managers_gave() {
    let topology = topology(&world(), TaskState::Running);
    let service = &topology.services[&"web".parse::<model::ServiceName>().unwrap()];
    assert_eq!(service.vips.v4, Some([10, 0, 1, 2].into()));
    let states: Vec<_> = service.endpoints.iter().map(|it| it.state).collect();
    assert_eq!(states, [BackendState::Ready, BackendState::Draining]);
    let name: model::EndpointName = format!("web.1.{}", Id::new(20)).parse().unwrap();
    assert_eq!(service.published[0].scope.from.to_string(), "192.0.2.0/24");
    let endpoint = &topology.endpoints[&name];
    assert_eq!(endpoint.addresses.v4, Some([10, 0, 1, 20].into()));
    let task = topology.task_of(endpoint);
    assert_eq!(task.ingress.v4, Some([10, 0, 0, 20].into()));
    let node = &topology.nodes[&"n1".parse::<model::NodeName>().unwrap()];
    assert_eq!(node.ingress.v4, Some([10, 0, 0, 2].into()));
}

#[test]
fn a_service_that_has_just_become_dnsrr_has_no_vip() {
    let mut world = world();
    world.change(|draft| {
        draft.change(service().id, |it: &mut Service| {
            it.spec.endpoint.mode = EndpointMode::RoundRobin
        });
    });
    let topology = topology(&world, TaskState::Running);
    let service = &topology.services[&"web".parse::<model::ServiceName>().unwrap()];
    assert_eq!(service.vips.v4, None);
}

#[test]
fn tasks_on_a_former_network_back_the_published_port_and_no_vip() {
    let (mut world, next) = (world(), Id::new(42));
    world.change(|draft| {
        draft.put(net(next, "next", "10.0.2.0/24"));
        draft.change(service().id, |web: &mut Service| {
            web.spec.task.networks[0].network = next;
            web.endpoint.vips = vec![Vip {
                network: next,
                address: [10, 0, 2, 2].into(),
            }];
        });
    });
    let backends = topology(&world, TaskState::Running).backends;
    assert_eq!(
        Vec::from_iter(backends.values().map(|it| it.kind)),
        [topology::BackendKind::Published; 2]
    );
    world.change(|draft| draft.change(service().id, |web: &mut Service| web.endpoint.vips.clear()));
    assert_eq!(
        topology(&world, TaskState::Running).backends.len(),
        2,
        "before it has a VIP"
    );
}

#[test]
fn a_service_that_leaves_a_network_keeps_its_names_there_and_the_numbers_of_its_published_backends()
{
    let mut world = world();
    let published = |it: &Topology| {
        Vec::from_iter(
            it.backends
                .iter()
                .filter(|(_, it)| it.kind == topology::BackendKind::Published)
                .map(|(id, _)| *id),
        )
    };
    let before = topology(&world, TaskState::Running);
    world.change(|draft| {
        draft.change(service().id, |web: &mut Service| {
            web.spec.task.networks.clear()
        })
    });
    let after = topology(&world, TaskState::Running);
    assert_eq!(
        (published(&after), after.backends.len()),
        (published(&before), 4)
    );
    let former = &after.services[&"web.app".parse::<model::ServiceName>().unwrap()];
    assert_eq!(former.vips.v4, Some([10, 0, 1, 2].into()));
    assert_eq!(
        Vec::from_iter(former.aliases.iter().map(Alias::as_str)),
        ["web", "www"]
    );
    world.change(|draft| draft.change(service().id, |web: &mut Service| web.endpoint.vips.clear()));
    let services = topology(&world, TaskState::Running).services;
    assert_eq!(
        services[&"web.app".parse::<model::ServiceName>().unwrap()].endpoint_mode,
        EndpointMode::RoundRobin
    );
}

#[test]
fn each_host_port_leads_to_the_task_that_has_it() {
    let mut world = world();
    let ports = |number: i64| {
        let mut it = published();
        (it.spec.mode, it.port) = (PublishMode::Host, number.try_into().unwrap());
        it.spec.published = 30_000.try_into().ok().filter(|port| *port != it.port);
        vec![it]
    };
    world.change(|draft| {
        draft.change(service().id, |it: &mut Service| {
            it.endpoint.ports = ports(30_000)
        });
        draft.change(Id::new(21), |it: &mut Task| {
            Arc::make_mut(&mut it.endpoint).ports = ports(30_001)
        });
    });
    let (topology, mut found) = (topology(&world, TaskState::Running), Vec::new());
    for (name, service) in &topology.services {
        assert!(!service.published[0].scope.from.is_empty());
        let frontend = service.frontends.last().unwrap();
        for id in topology.nearest(name, frontend, &"n1".parse().unwrap()) {
            found.push(format!(
                "{} {}",
                frontend.port.unwrap().0,
                topology.backends[&id].address
            ));
        }
    }
    assert_eq!(found, ["30000 10.0.0.20", "30001 10.0.0.21"]);
}

#[test]
fn a_task_goes_by_its_host_name() {
    let mut world = world();
    world.change(|draft| {
        draft.change(Id::new(20), |task: &mut Task| {
            let template = "peer{{.Task.Slot}}".to_owned();
            Arc::make_mut(&mut task.spec).process.hostname = Some(template);
        });
    });
    let topology = topology(&world, TaskState::Running);
    let name: model::EndpointName = format!("web.1.{}", Id::new(20)).parse().unwrap();
    let aliases = &topology.endpoints[&name].aliases;
    assert!(aliases.contains(&"peer1".parse().unwrap()) && aliases.len() == 2);
}

#[test]
fn whoever_is_on_no_network_has_a_way_out_and_published_ports() {
    let mut world = world();
    world.change(|draft| {
        draft.change(service().id, |web: &mut Service| {
            web.spec.task.networks.clear();
            web.endpoint.vips.clear();
        });
        for number in [20_u128, 21] {
            draft.change(Id::new(number), |task: &mut Task| {
                Arc::make_mut(&mut task.spec).networks.clear();
                task.attachments.remove(0);
            });
        }
    });
    let topology = topology(&world, TaskState::Running);
    let service = &topology.services[&"web".parse::<model::ServiceName>().unwrap()];
    assert_eq!((&service.network, service.endpoints.len()), (&None, 2));
    assert_eq!(service.frontends.len(), 1);
    let task = topology.tasks.values().next().unwrap();
    assert_eq!(task.gateway_interface.as_deref(), Some("eth0"));
    assert!(task.ingress.v4.is_some() && task.gateway.v4.is_some());
}

#[test]
fn on_a_second_network_a_service_goes_by_its_name_too() {
    let other = Id::new(42);
    let mut world = world();
    world.change(|draft| {
        draft.put(net(other, "back", "10.0.2.0/24"));
        let uses = NetworkUse {
            network: other,
            aliases: Vec::new(),
        };
        draft.change(service().id, |web: &mut Service| {
            web.spec.task.networks.push(uses.clone());
            web.endpoint.vips.push(Vip {
                network: other,
                address: [10, 0, 2, 2].into(),
            });
        });
        draft.change(Id::new(20), |task: &mut Task| {
            Arc::make_mut(&mut task.spec).networks.push(uses);
            task.attachments.push(Attachment {
                network: other,
                addresses: vec![[10, 0, 2, 20].into()],
            });
        });
    });
    let topology = topology(&world, TaskState::Running);
    let service = &topology.services[&"web.back".parse::<model::ServiceName>().unwrap()];
    assert_eq!(service.vips.v4, Some([10, 0, 2, 2].into()));
    assert!(service.aliases.contains(&"web".parse().unwrap()));
    assert_eq!((service.endpoints.len(), service.published.len()), (1, 0));
    let name: model::EndpointName = format!("web.1.{}.back", Id::new(20)).parse().unwrap();
    assert_eq!(topology.endpoints[&name].interface, "eth1");
}

#[test]
fn a_host_port_stays_with_the_service_whose_task_has_it() {
    let mut port = published();
    port.spec.mode = PublishMode::Host;
    let mut world = world();
    world.change(|draft| {
        let mut holder = service();
        holder.id = Id::new(99);
        holder.spec.name = "holder".parse().unwrap();
        holder.endpoint.ports = vec![port.clone()];
        let mut task = task(22, "");
        task.service = holder.id;
        task.endpoint = Arc::new(holder.endpoint.clone());
        task.attachments = vec![Attachment {
            network: INGRESS,
            addresses: vec![[10, 0, 0, 22].into()],
        }];
        draft.put(holder);
        draft.put(task);
        draft.change(service().id, |web: &mut Service| {
            web.endpoint.ports = vec![port.clone()];
        });
    });
    let topology = topology(&world, TaskState::Running);
    let counts = |name: &str| {
        let service = &topology.services[&name.parse::<model::ServiceName>().unwrap()];
        (service.published.len(), service.endpoints.len())
    };
    assert_eq!([counts("holder"), counts("web")], [(1, 1), (1, 0)]);
}

#[test]
fn a_task_has_a_place_before_it_works_and_none_after() {
    let world = world();
    let ready = topology(&world, TaskState::Ready);
    assert_eq!(ready.endpoints.len(), 2);
    assert!(ready.services.values().all(|it| it.endpoints.is_empty()));
    assert_eq!(topology(&world, TaskState::Shutdown).endpoints.len(), 0);
}
