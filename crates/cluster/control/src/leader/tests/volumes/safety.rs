//! Moves that fail or stall, copies in doubt, and second writers.

use model::spec::Constraint;

use super::*;

const N3: Id = Id::new(3);

fn on(node: &str) -> Vec<Constraint> {
    vec![format!("node.hostname=={node}").parse().unwrap()]
}

#[test]
fn a_last_pass_that_stalls_ends_and_the_task_runs_again() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    lab.transfer();
    lab.pass(55 * SECOND);
    assert_eq!(lab.nodes(db), []);
    lab.pass(10 * SECOND);
    assert_eq!(lab.nodes(db), [N1]);
    let reason = lab.volume("data").failure.clone().unwrap().reason;
    assert_eq!(
        reason,
        "not moved to n2: the last pass has not ended within 60 s"
    );
}

#[test]
fn a_volume_returns_when_its_task_does_not_start_on_the_target() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    assert_eq!(
        lab.volume("data").moving.as_ref().unwrap().processes.len(),
        1
    );
    lab.transfer();
    lab.pass(SECOND);
    lab.transfer();
    let reject = |lab: &mut Lab| {
        let task = lab
            .state
            .tasks_of(db)
            .find(|it| it.node == Some(N2) && it.is_wanted());
        let status = TaskStatus {
            state: TaskState::Rejected,
            error: "no such device".to_owned(),
            ..TaskStatus::default()
        };
        lab.leader.handle_status(N2, task.unwrap().id, status);
        lab.decide();
    };
    reject(&mut lab);
    let reason = lab.volume("data").failure.clone().unwrap().reason;
    assert_eq!(reason, "a task has not started on n2: no such device");
    // The first return fails, and the next task on the target does, too.
    lab.report("data", VolumeEvent::Failed("disk full".to_owned()));
    reject(&mut lab);
    lab.finish_moves();
    assert_eq!(lab.nodes(db), [N1]);
}

#[test]
fn a_constraint_that_excludes_the_owner_moves_the_volume_while_its_task_runs() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.edit(db, |it| it.task.placement.constraints = on("n3"));
    lab.pass(5 * SECOND);
    assert_eq!(lab.nodes(db), [N1]);
    lab.finish_moves();
    assert_eq!(lab.nodes(db), [N3]);
}

#[test]
fn slots_with_volumes_end_from_the_highest() {
    let mut lab = lab();
    let db = lab.start(with_volumes("db", 5, &["s{{.Task.Slot}}"]));
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 3 });
    lab.set(N2, Availability::Drain);
    lab.finish_moves();
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 2 });
    lab.pass(SECOND);
    let slots = BTreeSet::from_iter(lab.running(db).iter().map(|it| it.slot.to_string()));
    assert_eq!(Vec::from_iter(slots), ["1", "2"]);
}

#[test]
fn of_several_copies_only_the_one_with_data_is_adopted() {
    let adopt = |copies: Vec<_>| {
        let mut lab = lab();
        let adopted = lab.adopt(database("db", &["data"]), "data", copies);
        adopted.map(|_| lab.volume("data").owner)
    };
    assert_eq!(
        adopt(vec![found(N1, true), found(N2, false)]).unwrap(),
        Some(N2)
    );
    let refusal = adopt(vec![found(N2, false), found(N3, false)]).unwrap_err();
    assert!(refusal.to_string().contains("(n2: 3 bytes; n3: 3 bytes)"));
}

#[test]
fn volumes_that_a_service_joins_get_one_owner() {
    let mut lab = lab();
    lab.start(with_volumes("backup", 0, &["data", "uploads"]));
    lab.start(database("db", &["data"]));
    lab.start(database("files", &["uploads"]));
    assert_eq!(lab.volume("data").owner, lab.volume("uploads").owner);
}

#[test]
fn a_new_run_of_a_job_starts_when_the_old_one_has_ended() {
    let mut lab = lab();
    let mut job = spec("migrate", 1);
    job.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 1,
    };
    let job = lab.start(job);
    lab.edit(job, |it| it.task.process.hostname = Some("next".to_owned()));
    lab.decide();
    assert_eq!(lab.reason(job), "the previous run of the job is ending");
    lab.pass(SECOND);
    assert_eq!(lab.running(job).len(), 1);
    assert_eq!(
        lab.state.tasks_of(job).count(),
        2,
        "the first run keeps its log"
    );
}

#[test]
fn each_change_that_leaves_an_unnamed_volume_behind_is_warned_of() {
    let mut lab = lab();
    let db = lab.start(database("db", &[]));
    lab.command(|it| crate::volumes::unnamed::note(it, db, &["/4".to_owned()]));
    let warnings = |change: fn(&mut ServiceSpec)| {
        let mut spec = database("db", &[]);
        change(&mut spec);
        lab.findings(&spec)
    };
    assert_eq!(warnings(|it| it.task.force += 1), "");
    for text in [
        warnings(|it| drop(it.labels.insert("netd.scope".to_owned(), "node".to_owned()))),
        warnings(|it| it.mode = Mode::Replicated { replicas: 2 }),
        warnings(|it| *it = database("db", &["data"])),
    ] {
        assert!(
            text.starts_with("new tasks of db start without volume db_4_"),
            "{text}"
        );
    }
}

#[test]
fn a_move_is_undone_when_its_task_ends_at_once() {
    [TaskState::Failed, TaskState::Complete]
        .into_iter()
        .for_each(move_is_undone_after);
}

fn move_is_undone_after(state: TaskState) {
    let mut lab = lab();
    let mut spec = database("db", &["data"]);
    spec.update.monitor = 5 * SECOND;
    let db = lab.start(spec);
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    lab.finish_moves();
    let status = TaskStatus {
        state,
        ..TaskStatus::default()
    };
    lab.leader.handle_status(N2, lab.running(db)[0].id, status);
    lab.decide();
    lab.finish_moves();
    assert_eq!(lab.nodes(db), [N1]);
}

#[test]
fn a_node_gets_its_volume_back_unless_it_may_be_a_clone_or_another_has_a_valid_copy() {
    for (has_left, has_contender) in [(true, false), (true, true), (false, false)] {
        let mut lab = lab();
        lab.start(database("db", &["data"]));
        lab.silence(N1);
        if has_left {
            lab.leader.handle_leave(N1);
        }
        lab.pass(20 * SECOND);
        let copy = lab.volume("data").copy;
        let found = [(N3, Id::new(77)), (N2, copy)];
        for (node, copy) in found.into_iter().skip(usize::from(!has_contender)) {
            let report = VolumeReport {
                volume: copy,
                copy,
                event: VolumeEvent::Found("data".to_owned()),
            };
            lab.command(|it| command::report_volume(it, node, &report));
        }
        assert_eq!(
            lab.volume("data").owner,
            Some(if has_left && !has_contender { N2 } else { N1 })
        );
    }
}

#[test]
fn a_service_that_is_scaled_back_has_at_once_the_unnamed_volume_that_it_keeps() {
    for (replicas, is_updated) in [(1, false), (1, true), (2, false)] {
        let mut lab = lab();
        let db = lab.start(with_volumes("db", replicas, &[]));
        lab.command(|it| crate::volumes::unnamed::note(it, db, &["/data".to_owned()]));
        lab.pass(SECOND);
        lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 2 });
        lab.pass(SECOND);
        lab.edit(db, |it| it.task.force += u64::from(is_updated));
        lab.pass(20 * SECOND);
        let before = Vec::from_iter(lab.running(db).iter().map(|it| it.id));
        lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 1 });
        lab.pass(2 * SECOND);
        let last = lab.running(db)[0].clone();
        assert_eq!(before.contains(&last.id), !is_updated);
        let holder = if replicas == 1 { db } else { last.id };
        let volume = lab.volume(&crate::unnamed_volume("db", holder, "/data"));
        assert_eq!(Vec::from_iter(volume.users.keys()), [&last.id]);
        assert_eq!(volume.owner, last.node);
    }
}

#[test]
fn a_gap_in_the_slots_is_warned_of_when_they_get_volumes() {
    let mut lab = lab();
    let db = lab.start(with_volumes("db", 2, &[]));
    let first = lab.state.tasks_of(db).next().unwrap().id;
    lab.command(|it| it.remove::<Task>(first));
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 1 });
    let warnings = lab.findings(&database("db", &["s{{.Task.Slot}}"]));
    assert!(warnings.contains("has a task in slot 2"), "{warnings:?}");
}

#[test]
fn the_volumes_of_a_service_without_tasks_move_together() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data", "log"]));
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 0 });
    lab.pass(SECOND);
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    lab.finish_moves();
    assert_eq!(lab.volume("log").owner, Some(N2));
}

fn reader(replicas: u64) -> ServiceSpec {
    let mut spec = with_volumes("web", replicas, &["data"]);
    spec.task.process.container.as_mut().unwrap().mounts[0].is_read_only = true;
    spec
}

fn at(mut spec: ServiceSpec, targets: &[&str]) -> ServiceSpec {
    let mounts = &mut spec.task.process.container.as_mut().unwrap().mounts;
    for (mount, target) in mounts.iter_mut().zip(targets) {
        mount.target = (*target).to_owned();
    }
    spec
}

#[test]
fn files_that_new_tasks_lack_or_find_covered_are_warned_of() {
    let (db, one) = (
        |names| database("db", names),
        || with_volumes("db", 2, &["data"]),
    );
    let pinned = |node| {
        let mut spec = one();
        spec.task.placement.constraints = on(node);
        spec
    };
    for (before, unnamed, after, expected) in [
        (
            db(&["data"]),
            None,
            at(db(&["data"]), &["/new"]),
            "at /new, and no longer at",
        ),
        (
            db(&["data"]),
            None,
            db(&[]),
            "start without volume data, whose files stay on n1",
        ),
        (
            db(&[]),
            Some("/d"),
            at(db(&["new"]), &["/d/db"]),
            "covers the files that volume db_d_",
        ),
        (
            db(&[]),
            Some("/d/db"),
            at(db(&["new"]), &["/d"]),
            "are no part of volume new",
        ),
        (
            pinned("n1"),
            None,
            pinned("n2"),
            "leave n1, and the files of volume data stay",
        ),
        (
            reader(2),
            None,
            db(&["data"]),
            "web see the files of volume data only on the node of db",
        ),
    ] {
        let mut lab = lab();
        let (id, paths) = (
            lab.start(before.clone()),
            Vec::from_iter(unnamed.map(str::to_owned)),
        );
        lab.command(|it| crate::volumes::unnamed::note(it, id, &paths));
        assert_eq!(lab.findings(&before), "");
        let warnings = lab.findings(&after);
        assert!(warnings.contains(expected), "{warnings}");
    }
}

#[test]
fn a_reader_cannot_exclude_the_owner_of_its_volume() {
    let mut lab = lab();
    lab.start(database("db", &["data"]));
    let mut web = reader(1);
    lab.start(web.clone());
    web.task.placement.constraints = on("n2");
    let refusal = lab.findings(&web);
    assert!(refusal.contains("constraints of web exclude"));
}

#[test]
fn an_early_reader_follows_the_writer() {
    let mut lab = lab();
    let (web, mut db) = (lab.start(reader(1)), database("db", &["data"]));
    db.task.placement.constraints = on("n3");
    lab.start(db);
    lab.pass(SECOND);
    assert_eq!(lab.nodes(web), [N3]);
}

#[test]
fn an_import_gives_the_volume_of_a_waiting_service_its_owner() {
    let mut lab = lab();
    let db = lab.start(with_volumes("db", 0, &["data"]));
    lab.command(|it| command::own_imported(it, "data", N3, false));
    lab.edit(db, |it| it.mode = Mode::Replicated { replicas: 1 });
    lab.pass(SECOND);
    assert_eq!(lab.nodes(db), [N3]);
}

#[test]
fn an_update_that_needs_a_move_stops_no_task_before_that() {
    let mut lab = lab();
    let mut spec = database("db", &["data"]);
    let db = lab.start(spec.clone());
    (spec.task.placement.constraints, spec.task.force) = (on("n3"), 1);
    lab.set(N3, Availability::Pause);
    let refusal = lab.findings(&spec);
    assert!(refusal.contains("paused, drained or down"));
    lab.set(N3, Availability::Active);
    lab.edit(db, |it| *it = spec);
    lab.pass(SECOND);
    lab.report("data", VolumeEvent::Failed("disk full".to_owned()));
    lab.pass(5 * SECOND);
    assert_eq!(lab.nodes(db), [N1]);
    lab.pass(60 * SECOND);
    lab.finish_moves();
    assert_eq!(lab.running(db)[0].spec.force, 1);
    assert_eq!(lab.nodes(db), [N3]);
}

#[test]
fn a_directory_has_one_writer_after_a_scale_to_0_and_back() {
    let (mut lab, mut spec) = (lab(), database("db", &["data"]));
    spec.task.process.container.as_mut().unwrap().mounts[0].source = Source::Bind {
        path: "/srv/db".to_owned(),
        propagation: None,
    };
    let db = lab.start(spec);
    for replicas in [0, 1] {
        lab.edit(db, |it| it.mode = Mode::Replicated { replicas });
        lab.decide();
    }
    assert!(lab.reason(db).contains("still writes its directory"));
    lab.pass(SECOND);
    assert_eq!(lab.running(db).len(), 1);
}

#[test]
fn a_migration_does_not_run_again_while_its_node_is_silent() {
    migration_runs_again_after(|lab| {
        lab.command(|it| command::remove_node(it, N1, Removal::Down).unwrap())
    });
    migration_runs_again_after(|lab| lab.leader.handle_leave(N1));
}

fn migration_runs_again_after(end: fn(&mut Lab)) {
    let (mut lab, mut job) = (lab(), spec("migrate", 1));
    job.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 1,
    };
    job.task
        .process
        .labels
        .insert(crate::STACK_LABEL.to_owned(), "shop".to_owned());
    let job = lab.start(job);
    lab.silence(N1);
    lab.pass(30 * SECOND);
    assert!(lab.reason(job).starts_with("the job may still run"));
    end(&mut lab);
    lab.pass(10 * SECOND);
    assert!(lab.nodes(job).iter().any(|it| *it != N1));
}
