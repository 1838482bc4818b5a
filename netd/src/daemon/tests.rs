//! The daemon on a host where the data plane cannot be opened.

use std::fs;
use std::path::Path;
use std::time::Duration;

use api::NodeApi as _;
use tempfile::TempDir;

use super::run;
use crate::config::{Command, Config, command_line};

const TOPOLOGY: &str = r#"
[[node]]
name = "n1"
address = "192.0.2.11"
"#;

#[tokio::test]
async fn the_daemon_answers_and_follows_the_file() {
    let dir = TempDir::new().unwrap();
    let config = config(dir.path());
    let client = api::Client::new(config.socket.clone());
    let ask = async {
        let status = answered(&client, |_| true).await;
        assert_eq!(status.state, api::NodeState::Degraded);
        assert!(!status.problems.is_empty());
        edit(&dir, "nonsense");
        let status = answered(&client, |status| !status.topology.errors.is_empty()).await;
        assert_eq!(status.topology.errors[0].line, Some(1));
        edit(&dir, TOPOLOGY);
        answered(&client, |status| status.topology.errors.is_empty()).await;
    };
    tokio::select! {
        ended = run(config) => panic!("the daemon has ended: {ended:?}"),
        () = ask => {}
    }
}

/// Asks until the status is as awaited.
async fn answered(client: &api::Client, awaited: impl Fn(&api::Status) -> bool) -> api::Status {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    loop {
        match client.status().await {
            Ok(status) if awaited(&status) => return status,
            outcome => assert!(tokio::time::Instant::now() < deadline, "{outcome:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A node whose BPF file system cannot be, so that opening fails before anything is touched.
fn config(dir: &Path) -> Config {
    fs::write(dir.join("t.toml"), TOPOLOGY).unwrap();
    let place = |name: &str| dir.join(name).display().to_string();
    let words = [
        "netd".to_owned(),
        format!("--static={}", place("t.toml")),
        format!("--socket={}", place("netd.sock")),
        format!("--state-dir={}", place("state")),
        format!("--config={}", place("netd.toml")),
        "--node=n1".to_owned(),
        "--bpffs=/dev/null/bpf".to_owned(),
    ];
    fs::write(dir.join("netd.toml"), "log = 'off'").unwrap();
    let command = Command::read(&command_line().get_matches_from(words)).unwrap();
    let Command::Run(given) = command else {
        panic!("no subcommand was given")
    };
    given.config().unwrap()
}

fn edit(dir: &TempDir, text: &str) {
    fs::write(dir.path().join("t.toml"), text).unwrap();
}
