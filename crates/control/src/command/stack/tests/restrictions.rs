//! Restrictions that commands have added to the services of a stack.

use model::spec::policy::{FROM, MODE, TO};

use super::others::revision;
use super::*;
use crate::command::{Rollback, update_service};
use crate::object::Update;
use crate::testing::port;

#[test]
fn a_service_that_returns_without_its_list_is_warned_of_or_refused_once() {
    let removed = || {
        let mut world = confined("none");
        world.decide(|it| drop(remove_stack_services(it, SHOP)));
        world
    };
    let warnings = deploy(&mut removed(), &revision(vec![spec("web")]));
    assert!(warnings[0].contains("loses the restriction netd.allow.to"));
    assert!(deploy(&mut removed(), &with_list("none")).is_empty());

    let (mut world, mut open) = (removed(), spec("web"));
    open.docker = "{}".into();
    for (hours, is_refused) in [(0, true), (2, true), (0, false)] {
        world.time = world.time.after(Duration::from_secs(hours * 3600));
        world.decide(|it| assert_eq!(refuse_once(it, &open, None).is_some(), is_refused));
    }
}

#[test]
fn a_rename_in_two_steps_names_the_list_that_it_loses() {
    let (mut world, mut renamed) = (confined("none"), spec("front"));
    renamed.docker = "{}".into();
    renamed.task.process.environment.push("A=1".to_owned());
    world.time = world.time.after(Duration::from_secs(3600));
    world.decide(|it| assert!(refuse_once(it, &renamed, None).is_some()));
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    assert!(deploy(&mut world, &revision(vec![spec("front")]))[0].contains("the earlier web"));
}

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
fn the_rename_of_an_open_service_passes_beside_a_restricted_one() {
    let (mut world, mut renamed) = (confined("none"), spec("site"));
    renamed.docker = "{}".into();
    let id = world
        .ask(|it| crate::command::create_service(it, spec("front")))
        .unwrap();
    world.time = world.time.after(Duration::from_secs(3600));
    world
        .ask(|it| crate::command::remove_service(it, id))
        .unwrap();
    world.decide(|it| assert!(refuse_once(it, &renamed, None).is_none()));
}

#[test]
fn the_constraint_of_a_takeover_outlives_a_removal_of_its_stack() {
    let (mut world, mut moved, mut again) = (world(), spec("web"), spec("web"));
    let pin = "node.hostname!=n9";
    moved
        .labels
        .insert(ServiceSpec::ADDED_CONSTRAINTS.to_owned(), pin.to_owned());
    moved.task.placement.constraints.push(pin.parse().unwrap());
    deploy(&mut world, &revision(vec![moved.clone()]));
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    world.decide(|it| drop(remove_stack_resources(it, SHOP)));
    assert!(inherit_ports(&world.state, &mut again)[0].contains("from its takeover"));
    assert_eq!(again, moved);

    // A second move states its own nodes.
    let mut step = spec("web");
    step.labels
        .insert(model::spec::MOVED_LABEL.to_owned(), "false".to_owned());
    inherit_ports(&world.state, &mut step);
    assert!(step.task.placement.constraints.is_empty());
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
            .ask(|it| update_service(it, id, version, next.clone(), Rollback::None))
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
fn a_refused_rename_undoes_its_prune_whatever_the_new_program_is() {
    let (mut world, mut front) = (confined("none"), spec("front"));
    front.docker = "{}".into();
    front.task = crate::testing::with_volumes("front", 1, &[]).task;
    let pruned = stack_members::<Service>(&world.state, SHOP);
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    world.decide(|it| {
        let reasons = refuse_once(it, &front, None).unwrap();
        assert!(
            undo_prune(it, &front, reasons, &pruned, None)
                .to_string()
                .contains("removal of web is undone")
        );
    });
    assert_eq!(web(&world).spec, pruned[0].spec);
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    world.decide(|it| assert_eq!(refuse_once(it, &front, None), None));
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
fn another_program_on_a_guarded_port_is_refused_once_and_inherits_no_label() {
    let (mut world, mut admin, mut site) = (world(), spec("admin"), spec("site"));
    admin.labels.insert(
        ServiceSpec::PORTS_FROM.to_owned(),
        "192.0.2.0/24".to_owned(),
    );
    admin.endpoint.ports.push(model::spec::PublishSpec {
        mode: model::PublishMode::Host,
        ..port(8000)
    });
    site.endpoint = admin.endpoint.clone();
    site.task = crate::testing::with_volumes("site", 1, &[]).task;
    site.docker = "{}".into();
    deploy(&mut world, &revision(vec![admin]));
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    inherit_ports(&world.state, &mut site);
    assert!(site.endpoint.ports[0].from.is_empty());
    for is_refused in [true, false] {
        world.decide(|it| assert_eq!(refuse_once(it, &site, None).is_some(), is_refused));
    }
}

#[test]
fn a_renamed_client_is_told_of_the_lists_that_lack_it() {
    let (mut world, mut db, mut front) = (world(), spec("db"), spec("front"));
    db.labels = [(FROM.to_owned(), "web".to_owned())].into();
    front.docker = "{}".into();
    world
        .ask(|it| crate::command::create_service(it, db))
        .unwrap();
    deploy(&mut world, &revision(vec![spec("web")]));
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    world.decide(|it| {
        let refusal = refuse_once(it, &front, None).unwrap();
        assert!(refusal.contains("of db admits the earlier web, and not front"));
    });
}

#[test]
fn a_list_under_another_prefix_is_refused_once() {
    let mut web = spec("web");
    web.docker = "{}".into();
    web.labels.insert(format!("com.{TO}"), "none".to_owned());
    world().decide(|it| assert!(refuse_once(it, &web, None).is_some()));
}

#[test]
fn a_deploy_names_the_rules_that_it_drops() {
    let warnings = deploy(&mut confined("203.0.113.7"), &with_list("none"));
    assert!(warnings[0].contains("rules that allow: 203.0.113.7"));
}

#[test]
fn a_port_that_is_closed_during_a_release_stays_closed_in_its_rollback() {
    [UpdateState::Updating, UpdateState::Paused]
        .into_iter()
        .for_each(close_a_port_in);
}

fn close_a_port_in(state: UpdateState) {
    let (mut world, mut good) = (world(), spec("web"));
    good.update.failure_action = model::spec::FailureAction::Rollback;
    good.endpoint.ports.push(model::spec::PublishSpec {
        mode: model::PublishMode::Host,
        ..port(80)
    });
    let mut bad = good.clone();
    bad.task.process.environment.push("RELEASE=bad".to_owned());
    for release in [&good, &bad] {
        deploy(&mut world, &revision(vec![release.clone()]));
    }
    let (id, started) = (web(&world).id, world.time);
    let update = Update {
        state,
        started,
        ended: None,
        message: String::new(),
    };
    world.decide(|it| it.change(id, |it: &mut Service| it.update = Some(update)));
    for release in [&mut good, &mut bad] {
        release.endpoint.ports.clear();
        release.labels.insert("ticket".to_owned(), "42".to_owned());
    }
    let version = web(&world).meta.version;
    world
        .ask(|it| update_service(it, id, version, bad, Rollback::None))
        .unwrap();
    assert_eq!(web(&world).previous.as_deref(), Some(&good));
    assert_eq!(web(&world).update.as_ref().map(|it| it.state), Some(state));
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
fn the_constraint_of_a_takeover_follows_its_directory_through_a_rename() {
    let (mut world, pin) = (world(), "node.hostname==n9");
    let [mut moved, mut renamed] = ["db", "pg"].map(|name| {
        let source = Source::Bind {
            path: "/srv/db".to_owned(),
            propagation: None,
        };
        let mut it = spec(name);
        it.task = crate::testing::with_volumes(name, 1, &["data"]).task;
        it.task.process.container.as_mut().unwrap().mounts[0].source = source;
        it
    });
    moved
        .labels
        .insert(ServiceSpec::ADDED_CONSTRAINTS.to_owned(), pin.to_owned());
    moved.task.placement.constraints.push(pin.parse().unwrap());
    world
        .ask(|it| crate::command::create_service(it, moved.clone()))
        .unwrap();
    inherit_ports(&world.state, &mut renamed);
    assert_eq!(renamed.pin(), moved.pin());
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    let history = world.state.named::<StackHistory>(SHOP).unwrap();
    assert_eq!(history.ties().next(), moved.pin().map(|it| ("/srv/db", it)));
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
    let saved = &world.state.named::<StackHistory>(SHOP).unwrap().previous;
    assert_eq!(
        saved.as_ref().unwrap().networks[0].spec.driver_options[FROM],
        "none"
    );

    // It does not keep one off.
    world
        .ask(|it| crate::command::change_network_clients(it, id, |_| Some(String::new())))
        .unwrap();
    let history = world.state.named::<StackHistory>(SHOP).unwrap();
    let saved = &history.previous.as_ref().unwrap().networks[0].spec;
    assert_eq!(saved.driver_options[FROM], "none");
    assert_eq!(history.changed_by_others, [saved.name.as_str()]);
}

#[test]
fn a_list_that_another_label_hides_is_refused_once() {
    let mut web = spec("web");
    web.docker = "{}".into();
    web.labels.insert(FROM.to_owned(), "*".to_owned());
    web.task
        .process
        .labels
        .insert(FROM.to_owned(), "none".to_owned());
    world().decide(|it| assert!(refuse_once(it, &web, None).is_some()));
}

#[test]
fn a_list_that_its_network_undoes_is_refused_once() {
    let (mut world, mut wanted) = (world(), shop("a"));
    wanted.networks[0]
        .spec
        .driver_options
        .insert(FROM.to_owned(), "*".to_owned());
    deploy(&mut world, &wanted);
    let mut db = spec("db");
    (db.docker, db.task.networks) = ("{}".into(), web(&world).spec.task.networks.clone());
    db.labels.insert(FROM.to_owned(), "web".to_owned());
    world.decide(|it| {
        assert!(
            refuse_once(it, &db, None)
                .unwrap()
                .contains("also admits *")
        )
    });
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
    assert_eq!(
        web(&world).previous.as_ref().unwrap().any_label(FROM),
        Some("api")
    );
}
