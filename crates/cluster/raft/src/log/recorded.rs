//! Files of earlier releases, which later releases read and continue.

use std::fs;
use std::path::{Path, PathBuf};

use control::{Draft, Secret, Service, State, Time, Transaction, command};
use formats::Format;
use model::Id;
use model::spec::{Mode, ServiceSpec};

use super::*;
use crate::testing::{Cluster, member, secret};
use crate::{Manager, NotDone, OpenError};

/// Files of a manager of commit 616c3d2: a snapshot, and a log with later entries.
const FIRST: [(&str, &[u8]); 2] = [
    ("log", include_bytes!("recorded/log")),
    ("snapshot", include_bytes!("recorded/snapshot")),
];

fn recorded() -> Cluster {
    let cluster = Cluster::new();
    let directory = cluster.directory(1);
    fs::create_dir(&directory).unwrap();
    for (name, content) in FIRST {
        fs::write(directory.join(name), content).unwrap();
    }
    cluster
}

fn secrets(log: &Log) -> Vec<String> {
    let state = log.state().borrow().state.clone();
    let secrets = state.all::<Secret>();
    let mut names: Vec<_> = secrets.map(|it| it.spec.name.clone()).collect();
    names.sort();
    names
}

/// The service `web` with a port for clients of one network: the first release has no such restriction.
fn limited(state: &State) -> ServiceSpec {
    let mut spec = state.named::<Service>("web").unwrap().spec.clone();
    spec.name = "limited".parse().unwrap();
    spec.endpoint.ports[0].published = None;
    spec.endpoint.ports[0].from = "192.0.2.0/24".parse().unwrap();
    spec
}

/// The formats that a leader raises before anything else.
fn older_formats() -> impl Iterator<Item = Format> {
    Format::known().filter(|format| *format < Format::FLOOR)
}

/// A cluster whose first manager has the recorded files of a format.
fn recorded_in(format: Format) -> Cluster {
    if format == Format::FIRST {
        return recorded();
    }
    let cluster = Cluster::new();
    copy(&directory_of(format), &cluster.directory(1));
    cluster
}

fn directory_of(format: Format) -> PathBuf {
    format!("{}/src/log/recorded/{format}", env!("CARGO_MANIFEST_DIR")).into()
}

/// Three closed managers whose logs have this format; also returns their last leader.
async fn three_closed_managers(format: Format) -> (Cluster, u64) {
    let cluster = recorded_in(format);
    cluster.open(1).await.unwrap();
    let leader = cluster.leader().await;
    for id in [2, 3] {
        cluster.open(id).await.unwrap();
        leader.add(member(id)).await.unwrap();
        leader.promote(id).await.unwrap();
    }
    assert_eq!(leader.state().borrow().state.format(), format);
    for id in [2, 3, 1] {
        cluster.close(id).await;
    }
    (cluster, leader.id())
}

/// Creates a service with a label that older formats cannot record.
fn create_scheduled(draft: &mut Draft) -> Result<Id, command::CommandError> {
    assert!(draft.format() >= Format::FLOOR);
    let mut spec = ServiceSpec::new("nightly".parse().unwrap(), &["true"]);
    spec.mode = Mode::GlobalJob;
    spec.labels
        .insert(ServiceSpec::SCHEDULE.to_owned(), "manual".to_owned());
    command::create_service(draft, spec)
}

#[tokio::test]
async fn older_data_is_raised_before_the_first_command() {
    for format in older_formats() {
        let cluster = recorded_in(format);
        let manager = Manager::start(cluster.open(1).await.unwrap());
        let id = manager.command(create_scheduled).await.unwrap();
        cluster.close(1).await;

        let log = cluster.open(1).await.unwrap();
        log.barrier().await.unwrap();
        let state = log.state().borrow().state.clone();
        assert!(state.get::<Service>(id).unwrap().runs.is_some(), "{format}");
        assert_eq!(secrets(&log)[..2], ["later", "password"]);
    }
}

#[tokio::test]
async fn managers_with_older_data_that_are_upgraded_together_elect_a_leader() {
    for format in [Format::FIRST, Format::new(8)] {
        let (cluster, former) = three_closed_managers(format).await;
        let mut managers = Vec::new();
        for id in (1..=3).filter(|id| *id != former) {
            managers.push(Manager::start(cluster.open(id).await.unwrap()));
        }
        cluster.leader().await;
        let id = managers[0].command(create_scheduled).await.unwrap();
        managers.push(Manager::start(cluster.open(former).await.unwrap()));
        for manager in managers {
            let state = manager.latest().await.unwrap();
            assert_eq!(state.format(), Format::FLOOR);
            assert!(state.get::<Service>(id).unwrap().runs.is_some());
            assert!(state.named::<Secret>("password").is_some());
        }
    }
}

#[tokio::test]
async fn a_manager_whose_peers_do_not_answer_leaves_older_data_in_its_format() {
    let format = Format::new(8);
    let (cluster, _) = three_closed_managers(format).await;
    let alone = async |id| {
        cluster.cut(id);
        let log = cluster.open(id).await.unwrap();
        let refusal = Manager::start(log.clone()).command(create_scheduled).await;
        assert!(
            matches!(refusal, Err(NotDone::Unavailable(_))),
            "{refusal:?}"
        );
        assert_eq!(log.write_format.format(), format, "manager {id}");
    };
    // The former leader, and a follower.
    tokio::join!(alone(1), alone(2));
}

#[tokio::test]
async fn older_data_is_raised_before_a_restore_or_a_forced_new_cluster_changes_it() {
    let change = |state: &State| {
        let mut draft = Draft::new(state, Time::default(), 9);
        create_scheduled(&mut draft).unwrap();
        draft.finish()
    };
    for format in older_formats() {
        let cluster = recorded_in(format);
        let log = cluster.open(1).await.unwrap();
        log.barrier().await.unwrap();
        let backup = log.state().borrow().clone();
        assert_eq!(backup.state.format(), format);
        cluster.close(1).await;
        crate::restore(&cluster.settings(4), &member(4), backup, change).unwrap();
        crate::force_new_cluster(&cluster.settings(1), &member(1), change).unwrap();
        for id in [1, 4] {
            let log = cluster.open(id).await.unwrap();
            let state = log.state().borrow().state.clone();
            assert_eq!(state.format(), Format::FLOOR);
            assert!(state.named::<Service>("nightly").unwrap().runs.is_some());
            assert_eq!(secrets(&log)[..2], ["later", "password"]);
        }
    }
}

#[tokio::test]
async fn a_log_goes_on_in_the_format_that_the_cluster_is_raised_to() {
    let cluster = recorded();
    cluster.open(1).await.unwrap();
    let log = cluster.leader().await;
    let raise = Transaction {
        id: Id::new(1),
        time: Time::default(),
        changes: Vec::new(),
        format: Some(Format::NEWEST),
    };
    log.propose(raise).await.unwrap();
    let manager = Manager::start(log.clone());
    let create = |draft: &mut Draft| command::create_service(draft, limited(draft));
    let id = manager.command(create).await.unwrap();
    drop((manager, log));
    cluster.close(1).await;

    cluster.open(1).await.unwrap();
    let log = cluster.leader().await;
    let state = log.state().borrow().state.clone();
    assert_eq!(state.format(), Format::NEWEST);
    assert_eq!(secrets(&log), ["later", "password"]);
    let ports = &state.get::<Service>(id).unwrap().spec.endpoint.ports;
    assert_eq!(ports[0].from.to_string(), "192.0.2.0/24");
}

#[tokio::test]
async fn files_of_a_newer_release_are_named_and_left_as_they_are() {
    for (name, content) in FIRST {
        let cluster = recorded();
        let file = cluster.directory(1).join(name);
        let newer = formats::label(Format::new(900), content.to_vec());
        let newer = if name == "log" {
            crate::frame::encode(&newer)
        } else {
            newer
        };
        fs::write(&file, &newer).unwrap();
        let OpenError::Disk(error) = cluster.open(1).await.unwrap_err() else {
            panic!("the error names a file");
        };
        let text = error.to_string();
        assert!(text.contains("has format 900, and this release"), "{text}");
        assert_eq!(fs::read(&file).unwrap(), newer);
    }
}

/// `recorded/N` has a snapshot and a log in format N. `NETD_RECORD_FORMATS=1` writes those of the newest format again,
/// which each addition to its schema needs.
#[tokio::test]
async fn files_of_every_later_format_open() {
    for format in Format::known().filter(|it| *it > Format::FIRST) {
        if format == Format::NEWEST && std::env::var_os("NETD_RECORD_FORMATS").is_some() {
            record(format, &directory_of(format)).await;
        }
        let cluster = recorded_in(format);
        cluster.open(1).await.unwrap();
        let log = cluster.leader().await;
        let state = log.state().borrow().state.clone();
        assert_eq!(state.format(), format);
        assert_eq!(secrets(&log), ["later", "password", "secret 7"]);
        assert_eq!(
            state.named::<Service>("limited").unwrap().spec,
            limited(&state)
        );
    }
}

async fn record(format: Format, to: &Path) {
    let cluster = recorded();
    cluster.open(1).await.unwrap();
    let log = cluster.leader().await;
    let raise = Transaction {
        format: Some(format),
        ..secret(&State::default(), 7)
    };
    log.propose(raise).await.unwrap();
    let Committed { index, state } = log.state().borrow().clone();
    log.raft.trigger().snapshot().await.unwrap();
    let mut metrics = log.raft.metrics();
    metrics
        .wait_for(|now| now.snapshot.is_some_and(|it| it.index >= index))
        .await
        .unwrap();
    let mut draft = Draft::new(&state, Time::default(), 77);
    command::create_service(&mut draft, limited(&state)).unwrap();
    log.propose(draft.finish().unwrap()).await.unwrap();
    cluster.close(1).await;
    copy(&cluster.directory(1), to);
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for (name, _) in FIRST {
        fs::copy(from.join(name), to.join(name)).unwrap();
    }
}
