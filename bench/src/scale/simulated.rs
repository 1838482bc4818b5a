//! Workers without a kernel and without processes: their tasks run at once.
//!
//! Each joins by a token and has a session of its own with the manager. Those of one host share one
//! member of gossip, since a hundred members with all records would take both CPUs.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use control::{Assignment, Description, TaskState};
use gossip::record;
use integration::lab::Lab;
use integration::netns;
use members::{Change, Cluster, Discovery, Key, KeyRing, Settings};
use model::spec::Availability;
use model::{HostNetworks, Place, raw};
use rpc::{FromManager, FromNode, GossipKeys, Tls};
use simulation::Agent;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{interval, sleep};

use super::{NODES, TIMEOUT, progress};

const HEARTBEAT: Duration = Duration::from_millis(500);
/// Pause between two publications, in which assignments collect: the processors are for the real nodes.
const PAUSE: Duration = Duration::from_secs(1);

/// A namespace with simulated nodes. They end with this value.
pub(super) struct Host {
    member: Member,
    runtime: Handle,
    end: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

#[derive(Clone)]
struct Member {
    place: Place,
    cluster: Cluster,
    /// The number of tasks that it has published.
    tasks: watch::Sender<u64>,
}

/// The assignments of a host's nodes.
type Assignments = watch::Sender<Vec<Assignment>>;

impl Host {
    /// Starts the nodes in the namespace of the lab's node `number`.
    pub(super) fn start(lab: &Lab, number: u8, manager: &str, token: &str) -> Result<Self> {
        let node = format!("n{number}");
        let place = Place {
            address: lab.vtep(&node)?,
            node: node.parse()?,
        };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (handle, namespace) = (runtime.handle().clone(), lab.namespace(&node));
        let (end, ended) = oneshot::channel();
        let thread = thread::spawn(move || match netns::enter(&namespace) {
            Ok(()) => runtime.block_on(async { drop(ended.await) }),
            Err(error) => progress(&format!("{error:#}")),
        });
        let joining = join(place, manager.to_owned(), token.to_owned());
        let member = handle.block_on(handle.spawn(joining))??;
        Ok(Self {
            member,
            runtime: handle,
            end: Some((end, thread)),
        })
    }

    pub(super) fn tasks(&self) -> u64 {
        *self.member.tasks.borrow()
    }

    /// Keys of so many endpoints.
    pub(super) fn endpoints(&self, count: usize) -> Vec<String> {
        let snapshot = self.member.cluster.snapshots().borrow().clone();
        let table = snapshot.tables.get(&self.member.place.node);
        let keys = table.into_iter().flat_map(|it| it.entries()).map(|it| it.0);
        let keys = keys.filter(|key| key.starts_with("endpoint/"));
        keys.take(count).map(str::to_owned).collect()
    }

    /// Writes records, and waits until all nodes have acknowledged that their kernels have them, and all earlier ones.
    pub(super) fn write(&self, mut changes: Vec<Change>) -> Result<()> {
        let begin = Instant::now();
        loop {
            let written = self
                .member
                .cluster
                .write_and_wait(std::mem::take(&mut changes));
            let known = self.runtime.block_on(written)?;
            if known.missing.is_empty() && known.members > usize::from(super::HOSTS) {
                return Ok(());
            }
            ensure!(begin.elapsed() < TIMEOUT, "not acknowledged: {known:?}");
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.end.take() {
            drop(end);
            let _ = thread.join();
        }
    }
}

/// Joins the nodes of a host, and starts their member of gossip.
async fn join(place: Place, manager: String, token: String) -> Result<Member> {
    let assignments = watch::Sender::new(vec![Assignment::default(); NODES]);
    let (keys, mut received) = mpsc::unbounded_channel();
    let (mut tasks, mut name) = (JoinSet::new(), String::new());
    for index in 0..NODES {
        let credentials = rpc::join(&manager, &token.parse()?, Availability::Active).await?;
        let tls = Tls::new(&credentials)?;
        name = tls.identity().cluster.to_string();
        let mut session = rpc::session(&manager, &tls).await?;
        let description = Description {
            hostname: format!("{}-{index}", place.node),
            ..Description::default()
        };
        let description = description.reporting(&HostNetworks::default(), "");
        session
            .sender
            .send(&FromNode::Description(description))
            .await?;
        tasks.spawn(work(session, index, assignments.clone(), keys.clone()));
    }
    let (GossipKeys(keys), data_path_port) = received.recv().await.context("no keys")?;
    let key = keys.lines().find_map(Key::from_base64).context("no key")?;
    let address = |ip: IpAddr| SocketAddr::new(ip, 7946);
    let seed = address(manager.parse::<SocketAddr>()?.ip());
    let settings = Settings {
        seeds: Discovery::Static(vec![seed.into()]),
        data_path_port,
        ..Settings::new(
            place.node.clone(),
            name,
            address(place.address),
            KeyRing::in_memory(key),
        )
    };
    let member = Member {
        place,
        cluster: Cluster::start(settings).await?,
        tasks: watch::Sender::default(),
    };
    tasks.spawn(acknowledge(member.cluster.clone()));
    tasks.spawn(publish(member.clone(), assignments.subscribe()));
    tokio::spawn(async move {
        while let Some(ended) = tasks.join_next().await {
            progress(&format!("a simulated node has failed: {ended:?}"));
        }
    });
    Ok(member)
}

/// The session of one node.
async fn work(
    mut session: rpc::Session<FromNode, FromManager>,
    index: usize,
    assignments: Assignments,
    gossip: mpsc::UnboundedSender<(GossipKeys, u16)>,
) -> Result<()> {
    let (mut agent, mut heartbeat) = (Agent::default(), interval(HEARTBEAT));
    loop {
        let message = tokio::select! {
            _ = heartbeat.tick() => {
                session.sender.send(&FromNode::Heartbeat).await?;
                continue;
            }
            message = session.receiver.next() => message?,
        };
        if let FromManager::Gossip {
            keys,
            data_path_port,
            ..
        } = message
        {
            // The member needs only the first.
            let _ = gossip.send((keys, data_path_port));
            continue;
        } else if let FromManager::Assignment(assignment) = message {
            assignments.send_modify(|all| all[index] = assignment);
        } else if let FromManager::Difference(difference) = message {
            assignments.send_modify(|all| all[index].apply(difference));
        } else {
            continue;
        }
        agent.follow(&assignments.borrow()[index]);
        let steps = std::iter::repeat_with(|| agent.step(|| true));
        let last: BTreeMap<_, _> = steps.take_while(|it| !it.is_empty()).flatten().collect();
        for (task, status) in last {
            session.sender.send(&FromNode::Status(task, status)).await?;
        }
    }
}

async fn acknowledge(cluster: Cluster) -> Result<()> {
    let mut snapshots = cluster.snapshots();
    loop {
        cluster.applied(snapshots.borrow_and_update().mark);
        snapshots.changed().await?;
    }
}

/// Publishes the tasks of all nodes of a host, as one node with all their assignments would.
async fn publish(member: Member, mut assignments: watch::Receiver<Vec<Assignment>>) -> Result<()> {
    let mut published = BTreeMap::new();
    loop {
        sleep(PAUSE).await;
        assignments.changed().await?;
        let (all, place) = (
            assignments.borrow_and_update().clone(),
            member.place.clone(),
        );
        let records = spawn_blocking(move || records(&all, &place)).await??;
        let is_new = |(key, body): &(&String, &Arc<[u8]>)| published.get(*key) != Some(*body);
        let new = records.iter().filter(is_new);
        let new = new.map(|(key, body)| (key.clone(), Some(body.clone())));
        member.cluster.write(new.collect()).await?;
        let tasks = records.keys().filter(|key| key.starts_with("endpoint/"));
        member.tasks.send_replace(tasks.count() as u64);
        published = records;
    }
}

fn records(assignments: &[Assignment], place: &Place) -> Result<BTreeMap<String, Arc<[u8]>>> {
    let mut all = Assignment::default();
    for difference in assignments
        .iter()
        .filter_map(|it| Assignment::default().difference_to(it))
    {
        all.apply(difference);
    }
    let mut part = node::worker::part(&all, |_| TaskState::Running, "simulated");
    part.nodes.truncate(1);
    let IpAddr::V4(address) = place.address else {
        anyhow::bail!("the underlay is not IPv4");
    };
    let block = format!("100.{}.0.0/16", 64 + address.octets()[3] % 64);
    node::gateway::put(&mut part, &[block.parse()?]);
    let completed = node::agent::complete(part, &raw::Topology::default(), place);
    let (part, _) = completed.map_err(|problems| anyhow::anyhow!("{problems:?}"))?;
    Ok(record::cut(part))
}
