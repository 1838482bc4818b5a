//! Workers without a kernel and without processes: their tasks run at once.
//!
//! Each joins by a token and has a session of its own with the manager, on which it reports as a real worker does.

use std::thread::{self, JoinHandle};

use anyhow::Result;
use control::{Assignment, Description, HeartbeatPeriod, TaskState};
use integration::lab::Lab;
use integration::netns;
use model::HostNetworks;
use rpc::{FromManager, FromNode, GossipKeys, Tls};
use simulation::Agent;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};
use tokio::time::{interval, sleep};

use crate::progress;

/// The workers in one namespace. They end with this value.
pub(super) struct Workers {
    node: String,
    pub(super) runtime: Handle,
    pub(super) received: watch::Sender<Received>,
    end: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

/// The manager's messages to the workers of a namespace.
#[derive(Default)]
pub(super) struct Received {
    pub(super) cluster: String,
    /// The keys of gossip, and the port of VXLAN.
    pub(super) gossip: Option<(String, u16)>,
    pub(super) assignments: Vec<Assignment>,
    /// Number of tasks that have started.
    pub(super) started: usize,
    /// Number of sessions that have ended.
    pub(super) failures: usize,
}

impl Workers {
    /// Starts a thread for workers in the namespace of a lab's node.
    pub(super) fn new(lab: &Lab, node: &str) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (handle, namespace) = (runtime.handle().clone(), lab.namespace(node));
        let (end, ended) = oneshot::channel();
        let thread = thread::spawn(move || match netns::enter(&namespace) {
            Ok(()) => runtime.block_on(async { drop(ended.await) }),
            Err(error) => progress(&format!("{error:#}")),
        });
        Ok(Self {
            node: node.to_owned(),
            runtime: handle,
            received: watch::Sender::default(),
            end: Some((end, thread)),
        })
    }

    /// Adds workers until there are `count`.
    pub(super) fn grow(&self, count: usize, manager: &str, token: &str) -> Result<()> {
        let present = self.received.borrow().assignments.len();
        for index in present..count {
            // Managers take a member of gossip without a node for a removed one.
            let name = if index == 0 {
                self.node.clone()
            } else {
                format!("{}-{index}", self.node)
            };
            let joining = join(
                name,
                manager.to_owned(),
                token.to_owned(),
                self.received.clone(),
            );
            self.runtime.block_on(self.runtime.spawn(joining))??;
        }
        Ok(())
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.end.take() {
            drop(end);
            let _ = thread.join();
        }
    }
}

async fn join(
    hostname: String,
    manager: String,
    token: String,
    received: watch::Sender<Received>,
) -> Result<()> {
    let credentials = rpc::join(&manager, &token.parse()?, rpc::Candidate::default()).await?;
    let tls = Tls::new(&credentials)?;

    let description = Description {
        hostname,
        ..Description::default()
    };
    let description = description.reporting(&HostNetworks::default(), "");

    let index = received.borrow().assignments.len();
    received.send_modify(|it| {
        it.cluster = tls.identity().cluster.to_string();
        it.assignments.push(Assignment::default());
    });
    tokio::spawn(async move {
        let mut agent = Agent::default();
        loop {
            let ended = async {
                let mut session = rpc::session(&manager, &tls).await?;
                session
                    .sender
                    .send(&FromNode::Description(description.clone()))
                    .await?;
                work(session, &mut agent, index, &received).await
            };
            if let Err(error) = ended.await
                && received.borrow().failures == 0
            {
                progress(&format!(
                    "  a simulated node has lost its session: {error:#}"
                ));
            }
            received.send_modify(|it| it.failures += 1);
            sleep(HeartbeatPeriod::SHORTEST.get()).await;
        }
    });
    Ok(())
}

/// The session of one worker.
async fn work(
    mut session: rpc::Session<FromNode, FromManager>,
    agent: &mut Agent,
    index: usize,
    received: &watch::Sender<Received>,
) -> Result<()> {
    let (mut heartbeat, mut repeat) = (
        rpc::heartbeats(HeartbeatPeriod::SHORTEST),
        interval(workloads::worker::REPEAT),
    );
    loop {
        let statuses = tokio::select! {
            _ = heartbeat.tick() => {
                session.sender.send(&FromNode::Heartbeat).await?;
                continue;
            }
            _ = repeat.tick() => Vec::from_iter(agent.all()),
            message = session.receiver.next() => {
                let message = message?;
                if let FromManager::Period(period) = message {
                    heartbeat = session.receiver.set_period(period);
                }
                if !received.send_if_modified(|it| it.handle(index, message)) {
                    continue;
                }
                agent.follow(&received.borrow().assignments[index]);
                let steps = std::iter::repeat_with(|| agent.step(|| true));
                let steps = Vec::from_iter(steps.take_while(|it| !it.is_empty()).flatten());
                let started = steps.iter().filter(|(_, it)| it.state == TaskState::Running);
                received.send_modify(|it| it.started += started.count());
                steps
            }
        };
        session.sender.send_statuses(statuses).await?;
    }
}

impl Received {
    /// Returns whether a message to one worker has changed anything.
    fn handle(&mut self, index: usize, message: FromManager) -> bool {
        if let FromManager::Gossip {
            keys: GossipKeys(keys),
            data_path_port,
            ..
        } = message
        {
            self.gossip = Some((keys, data_path_port));
        } else if let FromManager::Assignment(assignment) = message {
            self.assignments[index] = assignment;
        } else if let FromManager::Difference(difference) = message {
            self.assignments[index].apply(difference);
        } else {
            return false;
        }
        true
    }
}
