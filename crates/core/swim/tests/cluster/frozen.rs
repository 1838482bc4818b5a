//! A process that is stopped and goes on: the node of a virtual machine that was paused.

use std::os::unix::process::parent_id;
use std::process::{Child, Command};
use std::time::Duration;

use swim::{Cluster, Key, KeyRing, Presence};

use crate::site::{Site, alive, presence, until};

const NETWORK: u8 = 17;
const KEY: &str = "NETD_MEMBERS_TEST_KEY";

/// Node 3 of the test below, in a process of its own.
async fn node_to_freeze(key: &str) {
    let mut settings = Site::of(parent_id(), NETWORK).settings(3);
    settings.keys = KeyRing::in_memory(Key::from_base64(key).unwrap());
    let node = Cluster::start(settings).await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    drop(node);
}

#[tokio::test]
async fn a_frozen_node_is_ready_again_when_it_goes_on() {
    if let Ok(key) = std::env::var(KEY) {
        return node_to_freeze(&key).await;
    }
    let site = Site::new(NETWORK);
    let nodes = [site.start(1).await, site.start(2).await];
    let program = std::env::current_exe().unwrap();
    let mut command = Command::new(program);
    command.args([
        "--exact",
        "frozen::a_frozen_node_is_ready_again_when_it_goes_on",
    ]);
    let frozen = Frozen(command.env(KEY, site.key.to_base64()).spawn().unwrap());
    until("all", || alive(&nodes[0]) == 3).await;

    frozen.signal("STOP");
    for node in &nodes {
        until("dead", || presence(node, "n3") == Some(Presence::Dead)).await;
    }
    frozen.signal("CONT");
    for node in &nodes {
        until("back", || alive(node) == 3).await;
    }
}

/// Killed with the test, also after a panic.
struct Frozen(Child);

impl Frozen {
    fn signal(&self, signal: &str) {
        let mut kill = Command::new("kill");
        kill.args(["-s", signal, &self.0.id().to_string()]);
        assert!(kill.status().unwrap().success());
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
