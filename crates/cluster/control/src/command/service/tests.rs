use model::spec::{Labels, Mode, NetworkSpec, NetworkUse, PublishSpec};

use super::*;
use crate::command::{
    CommandErrorKind, Verb, admit, create_network, create_service, update_service,
};
use crate::object::Published;
use crate::testing::{World, port, service};

const INVALID: CommandErrorKind = CommandErrorKind::InvalidArgument;

fn spec(name: &str) -> ServiceSpec {
    service(0, name, 1).spec
}

fn publishing(name: &str, ports: &[PublishSpec]) -> ServiceSpec {
    let mut spec = spec(name);
    spec.endpoint.ports = ports.to_vec();
    spec
}

fn host(number: i64) -> PublishSpec {
    PublishSpec {
        mode: PublishMode::Host,
        ..port(number)
    }
}

fn file(id: Id, name: &str) -> DataFile {
    DataFile {
        id,
        name: name.to_owned(),
        target: name.to_owned(),
        owner: (0, 0),
        mode: 0o444,
    }
}

/// A world with an ingress network.
fn world() -> (World, Id) {
    let mut world = World::default();
    let spec = NetworkSpec {
        name: "ingress".parse().unwrap(),
        labels: Labels::new(),
        subnets: Vec::new(),
        ipv6: false,
        internal: false,
        attachable: false,
        ingress: true,
        mtu: None,
        vni: None,
        driver_options: Labels::new(),
    };
    let ingress = world.ask(|draft| create_network(draft, spec)).unwrap();
    (world, ingress)
}

fn create(world: &mut World, spec: ServiceSpec) -> Id {
    world.ask(|draft| create_service(draft, spec)).unwrap()
}

fn create_refused(world: &mut World, spec: ServiceSpec) -> (CommandErrorKind, String) {
    world.refusal(|draft| create_service(draft, spec))
}

/// An update based on the present version of the service.
fn update(
    world: &World,
    id: Id,
    spec: ServiceSpec,
) -> impl FnOnce(&mut Draft) -> Result<(), CommandError> + use<> {
    let version = world.state.get::<Service>(id).unwrap().meta.version;
    move |draft| update_service(draft, id, version, spec)
}

fn change(world: &mut World, id: Id, change: impl FnOnce(&mut ServiceSpec)) {
    let mut spec = world.state.get::<Service>(id).unwrap().spec.clone();
    change(&mut spec);
    let command = update(world, id, spec);
    world.ask(command).unwrap();
}

#[test]
fn a_service_has_a_name_of_its_own() {
    let (mut world, _) = world();
    let id = create(&mut world, spec("web"));
    assert_eq!(world.state.named::<Service>("web").unwrap().id, id);
    let text = "service Web already exists".to_owned();
    let expected = (CommandErrorKind::AlreadyExists, text);
    assert_eq!(create_refused(&mut world, spec("Web")), expected);
    let refusal = create_refused(&mut world, spec("a.b"));
    let text = "name must be valid as a DNS name component".to_owned();
    assert_eq!(refusal, (INVALID, text));
}

#[test]
fn an_update_raises_the_generation_and_keeps_one_spec() {
    let (mut world, _) = world();
    let id = create(&mut world, spec("web"));
    for replicas in [2, 3] {
        change(&mut world, id, |spec| {
            spec.mode = Mode::Replicated { replicas }
        });
    }
    change(&mut world, id, |_| {});
    let service = world.state.get::<Service>(id).unwrap();
    let previous = service.previous.as_ref().unwrap();
    assert_eq!(service.generation, 3);
    assert_eq!(previous.mode, Mode::Replicated { replicas: 2 });
    assert_eq!((service.iteration, &service.update), (0, &None));
}

#[test]
fn a_rollback_leads_back_and_forth() {
    let (mut world, _) = world();
    let id = create(&mut world, spec("web"));
    let command = |draft: &mut Draft| admit(draft, Verb::Rollback { id, version: None });
    let text = format!("service {id} does not have a previous spec");
    let expected = (CommandErrorKind::FailedPrecondition, text);
    assert_eq!(world.refusal(command), expected);
    change(&mut world, id, |spec| spec.task.force = 7);
    for force in [0, 7] {
        world.ask(command).unwrap();
        let service = world.state.get::<Service>(id).unwrap();
        let state = service.update.as_ref().unwrap().state;
        assert_eq!(
            (service.spec.task.force, state),
            (force, UpdateState::RollbackStarted)
        );
    }
    assert_eq!(world.state.get::<Service>(id).unwrap().generation, 4);
}

#[test]
fn every_update_of_a_job_runs_it_again() {
    let (mut world, _) = world();
    let mut job = spec("job");
    job.mode = Mode::GlobalJob;
    let id = create(&mut world, job);
    change(&mut world, id, |spec| spec.task.force += 1);
    change(&mut world, id, |spec| {
        spec.labels.insert("a".to_owned(), "b".to_owned());
    });
    change(&mut world, id, |_| {});
    assert_eq!(world.state.get::<Service>(id).unwrap().iteration, 3);
}

#[test]
fn mode_and_name_of_a_service_stay() {
    let (mut world, _) = world();
    let id = create(&mut world, spec("web"));
    let mut global = spec("web");
    global.mode = Mode::Global;
    let command = update(&world, id, global);
    let text = "service mode change is not allowed".to_owned();
    let expected = (CommandErrorKind::Unimplemented, text);
    assert_eq!(world.refusal(command), expected);
    let command = update(&world, id, spec("db"));
    let text = "renaming services is not supported".to_owned();
    let expected = (CommandErrorKind::Unimplemented, text);
    assert_eq!(world.refusal(command), expected);
}

#[test]
fn who_has_seen_an_older_service_is_refused() {
    let (mut world, _) = world();
    let id = create(&mut world, spec("web"));
    let late = update(&world, id, spec("web"));
    change(&mut world, id, |spec| spec.task.force = 1);
    let text = "update out of sequence".to_owned();
    let expected = (CommandErrorKind::OutOfSequence, text);
    assert_eq!(world.refusal(late), expected);
}

#[test]
fn a_service_that_is_gone_is_not_found() {
    let (mut world, _) = world();
    let id = create(&mut world, spec("web"));
    let late = update(&world, id, spec("web"));
    world.ask(|draft| remove_service(draft, id)).unwrap();
    let expected = (
        CommandErrorKind::NotFound,
        format!("service {id} not found"),
    );
    assert_eq!(world.refusal(late), expected);
    let refusal = world.refusal(|draft| remove_service(draft, id));
    assert_eq!(refusal, expected);
}

#[test]
fn a_port_of_the_mesh_is_one_services() {
    let (mut world, _) = world();
    let id = create(&mut world, publishing("web", &[port(80)]));
    let text = format!("port '80' is already in use by service 'web' ({id}) as an ingress port");
    let expected = (INVALID, text);
    for ours in [port(80), host(80)] {
        let refusal = create_refused(&mut world, publishing("db", &[ours]));
        assert_eq!(refusal, expected);
    }
    let udp = PublishSpec {
        protocol: Protocol::Udp,
        ..port(80)
    };
    create(&mut world, publishing("dns", &[udp]));
    change(&mut world, id, |spec| spec.endpoint.ports.push(port(81)));
}

#[test]
fn a_port_that_a_user_chose_is_taken_as_well() {
    let (mut world, _) = world();
    let any = PublishSpec {
        published: None,
        ..port(80)
    };
    let id = create(&mut world, publishing("web", std::slice::from_ref(&any)));
    let port = port(30_000);
    let decided = Published {
        spec: any,
        port: port.published.unwrap(),
    };
    world.decide(|draft| {
        draft.change(id, |service: &mut Service| {
            service.endpoint.ports.push(decided)
        });
    });
    let refusal = create_refused(&mut world, publishing("db", &[port]));
    assert!(refusal.1.starts_with("port '30000' is already in use"));
}

#[test]
fn ports_of_nodes_are_shared_but_not_with_the_mesh() {
    let (mut world, _) = world();
    let id = create(&mut world, publishing("web", &[host(80)]));
    create(&mut world, publishing("db", &[host(80)]));
    let text = "as a host-published port";
    let text = format!("port '80' is already in use by service 'web' ({id}) {text}");
    let refusal = create_refused(&mut world, publishing("api", &[port(80)]));
    assert_eq!(refusal, (INVALID, text));
}

#[test]
fn published_ports_need_the_ingress_network() {
    let mut world = World::default();
    let refusal = create_refused(&mut world, publishing("web", &[port(80)]));
    let text = "service needs ingress network, but no ingress network is present";
    let expected = (CommandErrorKind::FailedPrecondition, text.to_owned());
    assert_eq!(refusal, expected);
}

/// A port for these clients only.
fn filtered(from: &str) -> PublishSpec {
    PublishSpec {
        from: from.parse().unwrap(),
        ..port(80)
    }
}

#[test]
fn a_port_that_no_client_could_reach_is_refused() {
    let (mut world, ingress) = world();
    world.decide(|draft| {
        draft.change(ingress, |network: &mut Network| {
            network.subnets = vec!["10.0.0.0/24".parse().unwrap()];
        });
    });
    let refusal = create_refused(&mut world, publishing("web", &[filtered("2001:db8::/32")]));
    assert_eq!(refusal.0, INVALID);
    assert!(
        refusal.1.contains("`from` has no IPv4 prefix"),
        "{refusal:?}"
    );
    let both = filtered("2001:db8::/32,192.0.2.0/24");
    create(&mut world, publishing("web", &[both]));
}

#[test]
fn a_service_is_on_networks_that_are_there_but_not_on_ingress() {
    let (mut world, ingress) = world();
    let on = |network| {
        let (mut spec, aliases) = (spec("web"), Vec::new());
        spec.task.networks = vec![NetworkUse { network, aliases }];
        spec
    };
    let missing = Id::new(1);
    let text = format!("network {missing} not found");
    let refusal = create_refused(&mut world, on(missing));
    assert_eq!(refusal, (CommandErrorKind::NotFound, text));
    let text = "Service cannot be explicitly attached to the ingress network \"ingress\"";
    let refusal = create_refused(&mut world, on(ingress));
    assert_eq!(refusal, (INVALID, text.to_owned()));
}

#[test]
fn secrets_and_configs_of_a_service_are_there() {
    let (mut world, _) = world();
    let mut web = spec("web");
    let missing = Id::new(1);
    web.task.process.configs = vec![file(missing, "site")];
    let text = "config not found: site".to_owned();
    let refusal = create_refused(&mut world, web.clone());
    assert_eq!(refusal, (INVALID, text));
    web.task.process.secrets = vec![file(missing, "a"), file(missing, "b")];
    let text = "secrets not found: a, b".to_owned();
    assert_eq!(create_refused(&mut world, web), (INVALID, text));
}

#[test]
fn a_network_is_named_once() {
    let (mut world, ingress) = world();
    let app = NetworkSpec {
        name: "app".parse().unwrap(),
        ingress: false,
        ..world.state.get::<Network>(ingress).unwrap().spec.clone()
    };
    let network = world.ask(|draft| create_network(draft, app)).unwrap();
    let aliases = Vec::new();
    let mut twice = spec("web");
    twice.task.networks = vec![NetworkUse { network, aliases }; 2];
    let text = r#"network "app" is specified multiple times"#.to_owned();
    assert_eq!(create_refused(&mut world, twice), (INVALID, text));
}

#[test]
fn templates_are_checked_before_there_is_a_task() {
    let (mut world, _) = world();
    let mut wanted = spec("web");
    wanted.task.process.environment = vec!["A={{.Task.Slot}}{{.Service.Labels.b}}".to_owned()];
    wanted.task.process.hostname = Some("{{.Nope}}".to_owned());
    let text = r#"template "{{.Nope}}": no field `Nope`"#.to_owned();
    assert_eq!(create_refused(&mut world, wanted.clone()), (INVALID, text));
    wanted.task.process.hostname = None;
    create(&mut world, wanted);
}
