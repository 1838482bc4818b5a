//! The agent on a host where the data plane cannot be opened: everything but the kernel.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::State;
use crate::node::NodeAgent;
use crate::settings::{Settings, Source};

const CLUSTER: &str = include_str!("topology_file/tests/cluster.toml");

fn agent(directory: &Path) -> NodeAgent {
    let settings = Settings::without_kernel(directory, Source::File);
    fs::write(&settings.topology, fitting()).unwrap();
    let (reports, followers) = (mpsc::channel(1).0, mpsc::channel(1).0);
    NodeAgent::new(settings, None, Arc::default(), reports, followers)
}

/// A topology whose namespace on n1 exists.
fn fitting() -> String {
    CLUSTER.replace("\"q-web-1\"", "\"/proc/self/ns/net\"")
}

fn edit(dir: &TempDir, text: &str) {
    fs::write(dir.path().join("topology.toml"), text).unwrap();
}

fn messages(state: &State) -> Vec<String> {
    state
        .load
        .errors
        .iter()
        .map(|it| format!("{}: {}", it.object.line, it.cause))
        .collect()
}

#[tokio::test]
async fn without_a_data_plane_the_topology_is_known_and_nothing_is_in_force() {
    let dir = TempDir::new().unwrap();
    let mut agent = agent(dir.path());
    agent.reload().await;
    let state = agent.states().borrow().clone();
    assert!(!state.is_ready());
    assert_eq!((state.load.generation, messages(&state).len()), (0, 0));
    assert!(state.topology.is_some() && state.applied.is_none());
    assert!(!state.problems.is_empty());
}

#[tokio::test]
async fn a_bad_edit_is_told_by_line_and_forgotten_when_it_is_mended() {
    let dir = TempDir::new().unwrap();
    let mut agent = agent(dir.path());
    edit(&dir, &fitting().replace("vni = 4097", "vni = 0"));
    agent.reload().await;
    let state = agent.states().borrow().clone();
    assert_eq!(
        messages(&state),
        ["18: 0: a VNI is a number from 1 to 16777215"]
    );
    assert!(state.topology.is_none());
    edit(&dir, &fitting());
    agent.reload().await;
    assert_eq!(messages(&agent.states().borrow()).len(), 0);
}

#[tokio::test]
async fn a_missing_namespace_is_looked_for_again_soon() {
    let dir = TempDir::new().unwrap();
    let mut agent = agent(dir.path());
    let missing = dir.path().join("ns");
    let path = format!("\"{}\"", missing.display());
    edit(&dir, &CLUSTER.replace("\"q-web-1\"", &path));
    agent.reload().await;
    let told = messages(&agent.states().borrow());
    assert_eq!(
        told,
        [format!(
            "26: namespace {}: does not exist",
            missing.display()
        )]
    );
    let soon = tokio::time::Instant::now() + Duration::from_secs(1);
    assert!(agent.next() <= soon);
    std::os::unix::fs::symlink("/proc/self/ns/net", &missing).unwrap();
    agent.pass().await;
    assert_eq!(messages(&agent.states().borrow()).len(), 0);
}

#[tokio::test]
async fn a_task_whose_names_cannot_be_served_is_told() {
    let dir = TempDir::new().unwrap();
    let mut agent = agent(dir.path());
    // A namespace, but none of the network.
    edit(
        &dir,
        &CLUSTER.replace("\"q-web-1\"", "\"/proc/self/ns/uts\""),
    );
    agent.reload().await;
    let state = agent.states().borrow().clone();
    let told = |it: &dataplane::Problem| {
        it.message
            .contains("names are not served in /proc/self/ns/uts")
    };
    assert!(state.problems.iter().any(told), "{:?}", state.problems);
}
