//! A task stops only for a successor that can run, and that starts only when it has ended.

use super::*;
use crate::UpdateState;
use crate::testing::{with_directory, with_stated_tie};

fn tied(mut spec: ServiceSpec, node: &str) -> ServiceSpec {
    spec.task.placement.constraints = vec![format!("node.hostname=={node}").parse().unwrap()];
    spec
}

#[test]
fn a_writer_waits_for_that_of_another_service_which_is_scaled_away() {
    let mut lab = lab();
    let (blue, green) = (
        lab.start(database("blue", &["data"])),
        lab.start(with_volumes("green", 0, &["data"])),
    );
    lab.edit(blue, |it| it.mode = Mode::Replicated { replicas: 0 });
    lab.edit(green, |it| it.mode = Mode::Replicated { replicas: 1 });
    lab.decide();
    let task = lab.state.tasks_of(green).next().unwrap().id;
    assert!(!lab.volume("data").users[&task].may_start);
    lab.pass(SECOND);
    assert_eq!(lab.nodes(green), [N1]);
}

#[test]
fn the_constraints_of_a_service_without_tasks_move_no_volume() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.start(tied(with_volumes("restore", 0, &["data"]), "n1"));
    lab.set(N1, Availability::Drain);
    lab.finish_moves();
    lab.pass(10 * SECOND);
    assert!(lab.volume("data").moving.is_none() && lab.nodes(db) == [N2]);
}

#[test]
fn an_empty_copy_does_not_part_the_volumes_of_a_task() {
    let mut lab = lab();
    lab.start(database("db", &["data"]));
    lab.adopt(
        database("db", &["data", "log"]),
        "log",
        vec![found(N2, true)],
    )
    .unwrap();
    lab.pass(2 * SECOND);
    assert_eq!(lab.volume("log").owner, Some(N1));
}

#[test]
fn a_task_stops_only_if_its_successor_fits_in_its_place() {
    let reserving = |mut spec: ServiceSpec, gib: u64| {
        spec.task.resources.reserve_memory_bytes = gib << 30;
        spec
    };
    let mut lab = lab();
    let db = lab.start(reserving(database("db", &["data"]), 1));
    let other = lab.start(reserving(tied(spec("other", 1), "n1"), 1));
    let reserved = |lab: &Lab| lab.running(db)[0].spec.resources.reserve_memory_bytes >> 30;
    for gib in [3, 4] {
        lab.edit(db, |it| *it = reserving(it.clone(), gib));
        lab.pass(5 * SECOND);
        assert_eq!(reserved(&lab), 3);
    }
    lab.command(|it| command::remove_service(it, other).unwrap());
    lab.pass(2 * SECOND);
    assert_eq!(reserved(&lab), 4);
}

#[test]
fn a_task_runs_where_it_was_after_a_move_by_constraints_has_failed_late() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.edit(db, |it| *it = tied(it.clone(), "n2"));
    lab.pass(SECOND);
    lab.transfer();
    lab.pass(SECOND);
    assert_eq!(lab.nodes(db), []);
    lab.report("data", VolumeEvent::Failed("disk full".to_owned()));
    lab.pass(SECOND);
    assert_eq!(lab.nodes(db), [N1]);
}

#[test]
fn a_task_with_an_unnamed_volume_runs_where_it_was_if_no_node_meets_its_constraints() {
    let (mut lab, mut spec) = (lab(), with_volumes("db", 1, &[]));
    let label = |lab: &mut Lab, value: &str| {
        lab.command(|draft| {
            draft.change(N1, |node: &mut Node| {
                node.spec.labels.insert("db".into(), value.into());
            });
        });
        lab.pass(5 * SECOND);
    };
    label(&mut lab, "yes");
    spec.task.placement.constraints = vec!["node.labels.db==yes".parse().unwrap()];
    let db = lab.start(spec);
    lab.command(|draft| crate::volumes::unnamed::note(draft, db, &["/data".to_owned()]));
    lab.pass(SECOND);
    label(&mut lab, "no");
    let first = lab.running(db)[0].id;
    crash(&mut lab, db);
    lab.pass(10 * SECOND);
    assert_eq!(lab.nodes(db), [N1]);
    assert_ne!(lab.running(db)[0].id, first);
}

#[test]
fn a_move_ends_when_its_target_is_drained() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    lab.set(N2, Availability::Drain);
    lab.finish_moves();
    assert_eq!(lab.nodes(db), [N1]);
}

#[test]
fn a_move_does_not_fail_the_update_whose_task_it_stops() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.edit(db, |it| {
        (it.task.force, it.update.monitor) = (1, 5 * SECOND)
    });
    lab.pass(SECOND);
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    lab.finish_moves();
    lab.pass(10 * SECOND);
    let update = lab.state.get::<Service>(db).unwrap().update.clone();
    assert_eq!(update.unwrap().state, UpdateState::Completed);
}

#[test]
fn a_scale_does_not_resume_a_paused_update() {
    let mut lab = lab();
    let web = lab.start(with_volumes("web", 2, &[]));
    lab.edit(web, |it| it.task.force = 1);
    lab.decide();
    let new = lab
        .state
        .tasks_of(web)
        .find(|it| it.spec.force == 1)
        .unwrap()
        .clone();
    let status = TaskStatus {
        state: TaskState::Failed,
        ..TaskStatus::default()
    };
    lab.leader.handle_status(new.node.unwrap(), new.id, status);
    lab.decide();
    lab.pass(5 * SECOND);
    lab.edit(web, |it| it.mode = Mode::Replicated { replicas: 3 });
    lab.pass(10 * SECOND);
    assert!(lab.running(web).iter().any(|it| it.spec.force == 0));
    lab.command(|it| {
        command::admit(
            it,
            Verb::Rollback {
                id: web,
                version: None,
            },
        )
        .unwrap()
    });
    lab.pass(20 * SECOND);
    assert_eq!(
        Vec::from_iter(lab.running(web).iter().map(|it| it.spec.force)),
        [0; 3]
    );
}

#[test]
fn a_successor_waits_for_a_long_grace_period() {
    let (mut lab, mut slow) = (lab(), spec("slow", 1));
    slow.task.process.stop_grace = 300 * SECOND;
    let slow = lab.start(slow);
    let first = lab.running(slow)[0].id;
    lab.edit(slow, |it| it.task.force = 1);
    lab.decide();
    // Its node is up, and reports no end.
    for _ in 0..200 {
        lab.time = lab.time.after(SECOND);
        lab.agents.keys().for_each(|it| {
            lab.leader.handle_heartbeat(*it, lab.time);
        });
        lab.decide();
    }
    let next = lab.state.tasks_of(slow).find(|it| it.id != first).unwrap();
    assert_eq!(next.desired, TaskState::Ready);
}

#[test]
fn a_constraint_that_ends_all_tasks_of_a_global_service_is_an_obstacle() {
    let (mut lab, mut proxy) = (lab(), spec("proxy", 0));
    proxy.mode = Mode::Global;
    lab.start(proxy.clone());
    assert!(command::obstacles(&lab.state, &tied(proxy, "n9"))[0].starts_with("no node meets"));
}

#[test]
fn an_update_of_replicas_warns_of_their_unnamed_volumes() {
    let (mut lab, mut spec) = (lab(), with_volumes("db", 2, &[]));
    let db = lab.start(spec.clone());
    lab.command(|it| crate::volumes::unnamed::note(it, db, &["/data".to_owned()]));
    spec.task.force = 1;
    assert!(lab.findings(&spec).contains("empty volumes at /data"));
}

#[test]
fn an_import_gives_the_volume_of_a_reader_its_owner() {
    let (mut lab, mut spec) = (lab(), database("site", &["data"]));
    spec.task.process.container.as_mut().unwrap().mounts[0].is_read_only = true;
    let site = lab.start(spec);
    lab.command(|it| command::own_imported(it, "data", N2, false));
    lab.pass(2 * SECOND);
    assert_eq!(lab.nodes(site), [N2]);
}

#[test]
fn two_services_swap_the_nodes_that_they_fill() {
    let mut lab = lab();
    let [one, other] = [("one", "n1"), ("other", "n2")].map(|(name, node)| {
        let mut spec = tied(with_volumes(name, 1, &[]), node);
        spec.task.resources.reserve_memory_bytes = 3 << 30;
        lab.start(spec)
    });
    for (service, node) in [(one, "n2"), (other, "n1")] {
        lab.edit(service, |it| *it = tied(it.clone(), node));
        lab.pass(3 * SECOND);
    }
    assert_eq!([lab.nodes(one), lab.nodes(other)], [[N2], [N1]]);
}

#[test]
fn a_bad_release_that_comes_with_a_move_is_rolled_back() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.edit(db, |it| {
        *it = tied(it.clone(), "n2");
        (it.task.force, it.update.monitor) = (1, 5 * SECOND);
        it.update.failure_action = model::spec::FailureAction::Rollback;
    });
    lab.pass(SECOND);
    lab.finish_moves();
    let new = lab.running(db)[0].clone();
    assert_eq!((new.node, new.spec.force), (Some(N2), 1));
    let status = TaskStatus {
        state: TaskState::Failed,
        ..TaskStatus::default()
    };
    lab.leader.handle_status(N2, new.id, status);
    lab.decide();
    lab.finish_moves();
    lab.pass(10 * SECOND);
    assert_eq!(lab.running(db)[0].spec.force, 0);
}

#[test]
fn a_service_keeps_its_directory_and_its_task_when_its_node_is_renamed() {
    let mut lab = lab();
    lab.command(|draft| draft.raise(formats::Format::NEWEST));
    let db = lab.start(with_stated_tie(with_directory("db", "/srv/data"), "n1"));
    let task = lab.running(db)[0].id;
    lab.command(|draft| {
        draft.change(N1, |node: &mut Node| {
            "store".clone_into(&mut node.description.hostname)
        });
        crate::volumes::ties::follow_rename(draft, "n1", "store");
    });
    lab.pass(2 * SECOND);
    assert_eq!(lab.running(db)[0].id, task);
    lab.edit(db, |spec| spec.task.force = 1);
    lab.pass(2 * SECOND);
    assert!(lab.nodes(db) == [N1] && lab.running(db)[0].id != task);
}

#[test]
fn a_copy_that_a_recovery_has_replaced_is_no_contender() {
    let mut lab = lab();
    lab.start(database("db", &["data"]));
    let old = lab.volume("data").copy;
    lab.silence(N1);
    lab.pass(20 * SECOND);
    lab.command(|it| command::recover_volume(it, "data", Some(N2)).unwrap());
    let assignment = Assignment::of(&lab.state, N1);
    assert!(assignment.all::<Volume>().any(|it| it.has_superseded(old)));
    lab.silence(N2);
    lab.leader.handle_leave(N2);
    lab.pass(20 * SECOND);
    let rejoined = Id::new(3);
    for (node, copy) in [(N1, old), (rejoined, lab.volume("data").copy)] {
        let report = VolumeReport {
            volume: copy,
            copy,
            event: VolumeEvent::Found("data".to_owned()),
        };
        lab.command(|it| command::report_volume(it, node, &report));
    }
    assert_eq!(lab.volume("data").owner, Some(rejoined));
}

#[test]
fn names_that_hide_a_second_writer_or_an_empty_copy_are_warned_of() {
    let on_device = |name, volume| {
        let mut spec = database(name, &[volume]);
        let mounts = &mut spec.task.process.container.as_mut().unwrap().mounts;
        if let Source::Volume { options, .. } = &mut mounts[0].source {
            options.insert("device".to_owned(), ":/export".to_owned());
        }
        with(spec, ("type", "nfs"))
    };
    let mut lab = lab();
    lab.start(on_device("db", "data"));
    let warning = |spec| lab.findings(&spec);
    assert!(warning(on_device("pg", "files")).contains("both write volume on device :/export"));
    assert!(warning(database("pg", &["data-{{.Node.Hostname}}"])).contains("has no owner"));
}

#[test]
fn a_directory_to_which_a_service_is_tied_is_updated_stop_first() {
    let (mut lab, mut spec) = (
        lab(),
        with_stated_tie(with_directory("db", "/srv/db"), "n1"),
    );
    spec.update.order = UpdateOrder::StartFirst;
    let db = lab.start(spec);
    lab.edit(db, |it| it.task.force += 1);
    for _ in 0..30 {
        lab.step();
        let has_started =
            |it: &&Arc<Task>| matches!(it.status.state, TaskState::Starting | TaskState::Running);
        assert!(lab.state.tasks_of(db).filter(has_started).count() <= 1);
    }
    assert_eq!(lab.running(db)[0].spec.force, 1);
}

#[test]
fn a_local_device_that_any_node_may_get_is_warned_of() {
    let (lab, mut spec) = (lab(), database("db", &["data"]));
    if let Source::Volume { options, .. } =
        &mut spec.task.process.container.as_mut().unwrap().mounts[0].source
    {
        options.insert("device".to_owned(), "/srv/db".to_owned());
    }
    assert!(
        lab.findings(&spec)
            .contains("/srv/db of the node that gets the first task")
    );
    spec.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    assert_eq!(lab.findings(&spec), "");
}

#[test]
fn one_of_several_replicas_stays_with_the_data() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.fork(db);
    let mut neighbours = spec("web", 3);
    neighbours.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    lab.start(neighbours);
    lab.edit(db, |it| it.task.force += 1);
    lab.pass(10 * SECOND);
    assert!(lab.running(db).iter().all(|it| it.spec.force == 1));
    assert_eq!(lab.nodes(db).iter().filter(|it| **it == N1).count(), 1);
}

#[test]
fn an_unnamed_volume_that_a_backup_does_not_know_gets_its_task() {
    let mut lab = lab();
    let db = lab.start(with_volumes("db", 0, &[]));
    let (copy, event) = (
        Id::new(77),
        VolumeEvent::Found(crate::unnamed_volume("db", db, "/data")),
    );
    lab.command(|it| {
        command::report_volume(
            it,
            N2,
            &VolumeReport {
                volume: copy,
                copy,
                event,
            },
        )
    });
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 1 });
    lab.pass(SECOND);
    lab.command(|it| crate::volumes::unnamed::note(it, db, &["/data".to_owned()]));
    lab.pass(2 * SECOND);
    assert_eq!(lab.nodes(db), [N2]);
}

#[test]
fn another_valid_copy_is_noted_until_a_recovery_sets_it_aside() {
    let mut lab = lab();
    lab.start(database("db", &["data"]));
    let (copy, event) = (Id::new(77), VolumeEvent::Found("data".to_owned()));
    lab.command(|it| {
        command::report_volume(
            it,
            N2,
            &VolumeReport {
                volume: copy,
                copy,
                event,
            },
        )
    });
    assert_eq!(lab.volume("data").contender.unwrap().node, N2);
    lab.command(|it| command::recover_volume(it, "data", Some(N1)).unwrap());
    assert!(lab.volume("data").contender.is_none() && lab.volume("data").has_superseded(copy));
}

#[test]
fn a_restore_doubts_that_a_volume_is_unused_until_a_service_has_had_it() {
    let mut lab = lab();
    let old = lab.start(database("old", &["left"]));
    lab.start(database("db", &["data"]));
    lab.command(|it| command::remove_service(it, old).unwrap());
    lab.pass(SECOND);
    lab.command(|it| command::reset_other_nodes(it, N2));
    assert!(lab.volume("left").is_restored && !lab.volume("data").is_restored);
    lab.start(database("new", &["left"]));
    assert!(!lab.volume("left").is_restored);
}

#[test]
fn a_stopped_service_names_its_caches_and_the_volumes_of_its_replicas() {
    let mut lab = lab();
    let db = lab.start(with(database("db", &["own"]), ("netd.scope", "node")));
    let of_task = crate::unnamed_volume("db", Id::new(77), "/data");
    assert_eq!(crate::VolumeUsers::of(&lab.state).naming(&of_task), [""; 0]);
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 0 });
    let users = crate::VolumeUsers::of(&lab.state);
    assert_eq!(
        [users.naming("own"), users.naming(&of_task)],
        [["db"], ["db"]]
    );
}

#[test]
fn the_volume_of_a_task_that_finds_no_node_is_awaited() {
    let (mut lab, mut spec) = (lab(), database("db", &["data"]));
    spec.task.placement.constraints = vec!["node.hostname==far".parse().unwrap()];
    let db = lab.start(spec);
    assert_eq!(command::awaited_volumes(&lab.state), ["data"]);
    lab.edit(db, |it| it.task.placement.constraints.clear());
    lab.pass(SECOND);
    assert_eq!(command::awaited_volumes(&lab.state), [""; 0]);
}

#[test]
fn a_reader_that_excludes_the_only_copy_is_refused() {
    let (mut lab, mut reader) = (lab(), database("web", &["data"]));
    reader.task.process.container.as_mut().unwrap().mounts[0].is_read_only = true;
    reader.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    let refusal = lab
        .adopt(reader, "data", vec![found(N2, false)])
        .unwrap_err();
    assert!(
        refusal
            .to_string()
            .contains("n2: 3 bytes, excluded by the constraints")
    );
}
