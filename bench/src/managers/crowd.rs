//! Nodes that are not there: they say what nodes say, and do at once what they are to do.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use control::ca::KeyId;
use control::command::add_node;
use control::{Description, Node, NodeState, Origin};
use model::Id;
use model::spec::Role;
use raft::{Manager, NodeReport};
use simulation::Agent;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

use super::PATIENCE;

/// As real nodes do it.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// Nodes; they end with this value.
#[derive(Debug)]
pub(super) struct Crowd {
    _nodes: JoinSet<()>,
}

impl Crowd {
    /// Has so many nodes join; those that `work` run what they are given.
    pub(super) async fn join(leader: &Manager, count: usize, work: bool) -> Result<Self> {
        let ids: Vec<_> = (0..count)
            .map(|number| Id::new(1000 + number as u128))
            .collect();
        let adding = leader.command(|draft| {
            let mut ids = ids.iter();
            ids.try_for_each(|id| add_node(draft, *id, Role::Worker))
        });
        adding.await?;
        let mut nodes = JoinSet::new();
        for (id, number) in ids.into_iter().zip(0..) {
            let (what, origin) = (description(number), origin(number));
            leader
                .report(NodeReport::Description(id, what, origin))
                .await;
            nodes.spawn(live(leader.clone(), id, work));
        }
        let begin = Instant::now();
        loop {
            let state = leader.state();
            let ready = state
                .all::<Node>()
                .filter(|it| it.status.state == NodeState::Ready);
            if ready.count() == count {
                return Ok(Self { _nodes: nodes });
            }
            ensure!(begin.elapsed() < PATIENCE, "not all nodes are ready");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

fn description(number: u32) -> Description {
    Description {
        hostname: format!("node-{number}"),
        nano_cpus: 64_000_000_000,
        memory_bytes: 256 << 30,
        ..Description::default()
    }
}

fn origin(number: u32) -> Origin {
    Origin {
        address: Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 200, 0, 1)) + number).into(),
        authority: KeyId::default(),
    }
}

/// Hears of changes as a node with a session does.
async fn live(manager: Manager, node: Id, works: bool) {
    let mut agent = Agent::default();
    let mut heartbeat = interval(HEARTBEAT);
    let mut index = 0;
    loop {
        tokio::select! {
            _ = heartbeat.tick() => manager.report(NodeReport::Heartbeat(node)).await,
            now = manager.changed(index), if works => {
                index = now;
                agent.follow(&manager.assignment(node));
                loop {
                    let news = agent.step(|| true);
                    if news.is_empty() {
                        break;
                    }
                    for (task, status) in news {
                        manager.report(NodeReport::Status(node, task, status)).await;
                    }
                }
            }
        }
    }
}
