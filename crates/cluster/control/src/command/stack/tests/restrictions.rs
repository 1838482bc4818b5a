//! Restrictions that commands have added to the services of a stack.

use model::spec::policy::{FROM, MODE, TO};

use super::others::revision;
use super::*;
use crate::command::update_service;

#[test]
fn a_rule_of_another_service_that_loses_its_client_is_named() {
    let (mut world, mut db) = (world(), spec("db"));
    db.labels = [(FROM.to_owned(), "web".to_owned())].into();
    world
        .ask(|it| crate::command::create_service(it, db))
        .unwrap();
    let count = |gone| crate::command::policy::orphaned_rules(&world.state, &spec(gone), &[]).len();
    assert_eq!(["web", "other"].map(count), [1, 0]);
}

#[test]
fn a_rollback_undoes_a_release_and_no_switch_of_ports() {
    let (handover, release) = ("netd.handover", "release");
    let mut world = world();
    let id = world
        .ask(|it| crate::command::create_service(it, spec("web")))
        .unwrap();
    // The labels that a rollback would restore after an update to these.
    let mut restored = |labels: &[(&str, &str)]| {
        let mut next = spec("web");
        next.labels = labels.iter().map(|it| (it.0.into(), it.1.into())).collect();
        let version = world.state.get::<Service>(id).unwrap().meta.version;
        world
            .ask(|it| update_service(it, id, version, next.clone()))
            .unwrap();
        let service = world.state.get::<Service>(id).unwrap();
        assert_eq!(service.spec, next);
        Vec::from_iter(service.previous.clone().unwrap().labels.into_values())
    };
    restored(&[]);
    restored(&[(release, "1")]);
    assert_eq!(
        restored(&[(handover, "standby"), (release, "1")]),
        ["standby"]
    );
    restored(&[(handover, "standby"), (release, "2")]);
    assert_eq!(restored(&[(release, "2")]), ["1"]);
}

#[test]
fn the_lists_of_a_network_and_of_its_members_change_together() {
    let (mut world, mut wanted) = (world(), shop("a"));
    wanted.services.push(ServiceSpec {
        name: "api".parse().unwrap(),
        ..wanted.services[0].clone()
    });
    deploy(&mut world, &wanted);
    wanted.networks[0]
        .spec
        .driver_options
        .insert(FROM.to_owned(), "none".to_owned());
    wanted.services[0]
        .labels
        .insert(FROM.to_owned(), "api".to_owned());
    wanted.services[0]
        .labels
        .insert(MODE.to_owned(), "audit".to_owned());
    step(&mut world, &wanted, &only("api"));
    assert_eq!(web(&world).spec.any_label(MODE), Some("audit"));
    assert_eq!(web(&world).spec.any_label(FROM), Some("api"));
}

#[test]
fn a_deploy_names_the_rules_that_it_drops() {
    let warnings = deploy(&mut confined("203.0.113.7"), &with_list("none"));
    assert!(warnings[0].contains("rules that allow: 203.0.113.7"));
}

fn with_list(list: &str) -> Revision {
    let mut web = spec("web");
    web.labels.insert(TO.to_owned(), list.to_owned());
    revision(vec![web])
}

fn confined(list: &str) -> World {
    let mut world = world();
    deploy(&mut world, &with_list(list));
    world
}

#[test]
fn a_rollback_keeps_the_list_that_a_command_has_given_a_network() {
    let mut world = world();
    for release in ["a", "b"] {
        deploy(&mut world, &shop(release));
    }
    let id = web(&world).spec.task.networks[0].network;
    world
        .ask(|it| crate::command::change_network_clients(it, id, |_| Some("none".to_owned())))
        .unwrap();
    roll_back(&mut world);
    assert_eq!(web(&world).spec.task.process.secrets[0].name, "password");
    assert_eq!(
        world.state.get::<Network>(id).unwrap().spec.driver_options[FROM],
        "none"
    );
}

#[test]
fn a_deploy_drops_the_list_of_a_network_only_by_the_value_any() {
    let with_list = |list: Option<&str>| {
        let mut wanted = shop("a");
        let options = &mut wanted.networks[0].spec.driver_options;
        options.extend(list.map(|list| (FROM.to_owned(), list.to_owned())));
        wanted
    };
    let (mut world, open) = (world(), with_list(None));
    deploy(&mut world, &with_list(Some("none")));
    let (_, text) = world.refusal(|draft| deploy_stack(draft, SHOP, &open, &whole(&open)));
    assert!(text.ends_with("[dropped-restriction]"), "{text}");
    deploy(&mut world, &with_list(Some("any")));
    assert!(
        world
            .state
            .named::<Network>("back")
            .unwrap()
            .spec
            .driver_options
            .is_empty()
    );
}

#[test]
fn the_rollback_of_a_member_fits_the_new_list_of_its_network() {
    let (mut world, mut wanted) = (world(), shop("b"));
    deploy(&mut world, &shop("a"));
    wanted.networks[0]
        .spec
        .driver_options
        .insert(FROM.to_owned(), "none".to_owned());
    wanted.services[0]
        .labels
        .insert(FROM.to_owned(), "api".to_owned());
    step(&mut world, &wanted, &only("web"));
    let id = web(&world).id;
    world
        .ask(|draft| admit(draft, Verb::Rollback { id, version: None }))
        .unwrap();
    assert_eq!(web(&world).spec.any_label(FROM), Some("api"));
}

#[test]
fn a_number_that_changes_its_service_stays_restricted() {
    let with = |name, clients: Option<&str>| {
        let mut spec = spec(name);
        spec.labels.extend(
            clients.map(|clients| (ServiceSpec::PORTS_FROM.to_owned(), clients.to_owned())),
        );
        spec.endpoint.ports.push(model::spec::PublishSpec {
            mode: model::PublishMode::Host,
            ..port(80)
        });
        revision(vec![spec])
    };
    let pruning = |wanted: &Revision| DeployStep {
        prune: true,
        ..whole(wanted)
    };
    let (mut world, restricted) = (world(), with("admin", Some("192.0.2.0/24")));
    deploy(&mut world, &with("web", None));
    step(&mut world, &restricted, &pruning(&restricted));
    for (clients, is_refused) in [(None, true), (Some("any"), false)] {
        let (next, mut draft) = (
            with("site", clients),
            Draft::new(&world.state, world.time, 7),
        );
        assert_eq!(
            deploy_stack(&mut draft, SHOP, &next, &pruning(&next)).is_err(),
            is_refused
        );
    }
    roll_back(&mut world);
    assert_eq!(
        web(&world).spec.endpoint.ports[0].from.to_string(),
        "192.0.2.0/24"
    );
}
