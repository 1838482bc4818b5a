//! Commands and replacements while the node with the data is down.

use super::*;
use crate::{NodeVolumes, VolumeUsers};

#[test]
fn a_new_service_waits_for_the_node_that_has_reported_its_volume() {
    let mut lab = lab();
    lab.command(|it| command::report_volume_names(it, N2, ["data".to_owned()].into()));
    lab.silence(N2);
    lab.pass(20 * SECOND);
    assert_eq!(command::FoundCopy::reported(&lab.state, N2, "other"), None);
    let copy = command::FoundCopy::reported(&lab.state, N2, "data").unwrap();
    let db = lab
        .adopt(
            database("db", &["data"]),
            "data",
            vec![found(N1, true), copy],
        )
        .unwrap();
    lab.pass(SECOND);
    assert!(lab.reason(db).starts_with("volume data is on n2"));
    lab.command(|it| command::remove_node(it, N2, Removal::Forced).unwrap());
    assert_eq!(lab.state.get::<NodeVolumes>(N2), None);
}

#[test]
fn the_replica_on_the_owner_waits_for_it_until_a_drain() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.fork(db);
    lab.pass(SECOND);
    lab.silence(N1);
    lab.pass(60 * SECOND);
    assert!(lab.reason(db).starts_with("volume data is on n1"));
    lab.set(N1, Availability::Drain);
    lab.pass(10 * SECOND);
    let nodes = VolumeUsers::replica_nodes(&lab.state, "data");
    assert_eq!(nodes, [N2, Id::new(3)].into());
}

#[test]
fn a_migration_of_a_removed_stack_may_still_run() {
    let (mut lab, mut job) = (lab(), spec("migrate", 1));
    job.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 1,
    };
    job.task
        .process
        .labels
        .insert(crate::STACK_LABEL.to_owned(), "shop".to_owned());
    let first = lab.start(job.clone());
    lab.silence(N1);
    lab.pass(30 * SECOND);
    lab.command(|it| command::remove_service(it, first).unwrap());
    let second = lab.start(job);
    assert!(lab.reason(second).starts_with("the job may still run"));
    lab.command(|it| command::remove_node(it, N1, Removal::Down).unwrap());
    lab.pass(SECOND);
    assert_eq!(lab.running(second).len(), 1);
}

#[test]
fn a_global_task_waits_for_the_last_writer_of_its_unnamed_volume() {
    let mut lab = lab();
    let db = lab.start(ServiceSpec {
        mode: Mode::Global,
        ..database("db", &[])
    });
    lab.command(|it| crate::volumes::unnamed::note(it, db, &["/data".to_owned()]));
    lab.set(N1, Availability::Drain);
    lab.set(N1, Availability::Active);
    let next = lab.state.tasks_on(N1).find(|it| it.is_wanted()).unwrap();
    assert!(next.status.error.contains("still writes its volumes"));
    lab.pass(SECOND);
    assert_eq!(lab.running(db).len(), 3);
}
