//! Files of earlier releases, which later releases read and continue.

use std::fs;
use std::path::Path;

use control::{Draft, Secret, Service, State, Time, Transaction, command};
use formats::Format;
use model::Id;
use model::spec::ServiceSpec;

use super::*;
use crate::testing::{Cluster, secret};
use crate::{Manager, OpenError};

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

#[tokio::test]
async fn files_of_the_first_release_are_continued_in_their_format() {
    let cluster = recorded();
    cluster.open(1).await.unwrap();
    let log = cluster.leader().await;
    let state = log.state().borrow().state.clone();
    assert_eq!(secrets(&log), ["later", "password"]);
    assert_eq!(state.format(), Format::FIRST);
    let web = state.named::<Service>("web").unwrap();
    assert_eq!(web.spec.endpoint.ports[0].returns, model::Returns::Direct);
    log.propose(secret(&state, 7)).await.unwrap();

    let manager = Manager::start(log.clone());
    let create = |draft: &mut Draft| command::create_service(draft, limited(draft));
    let error = manager.command(create).await.unwrap_err().to_string();
    assert!(
        error.contains("`from` needs every node of the cluster to run a newer release"),
        "{error}"
    );
    drop((manager, log));
    cluster.close(1).await;
    let written = fs::read(cluster.directory(1).join("log")).unwrap();
    assert!(written.len() > FIRST[0].1.len());
    assert!(!written.windows(7).any(|it| it == b"netdfmt"));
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
        let kept = format!("{}/src/log/recorded/{format}", env!("CARGO_MANIFEST_DIR"));
        let kept = Path::new(&kept);
        if format == Format::NEWEST && std::env::var_os("NETD_RECORD_FORMATS").is_some() {
            record(format, kept).await;
        }
        let cluster = Cluster::new();
        copy(kept, &cluster.directory(1));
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
