//! Publishes the tasks of simulated workers in gossip.
//!
//! Those of one host share one member, since a hundred members with all records would take both CPUs.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use control::{Assignment, TaskState};
use integration::lab::Lab;
use swim::{Change, Cluster, Discovery, Key, KeyRing, Settings};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;
use topology::Place;
use topology::record::{OwnRecords, RecordMap};

use super::workers::{Received, Workers};
use super::{NODES, TIMEOUT, progress};

/// Pause between two publications, in which assignments collect: the processors are for the real nodes.
const PAUSE: Duration = Duration::from_secs(1);

/// A namespace with simulated nodes. They end with this value.
pub(super) struct Host {
    member: Member,
    workers: Workers,
}

#[derive(Clone)]
struct Member {
    place: Place,
    cluster: Cluster,
    /// The number of tasks that it has published.
    tasks: watch::Sender<u64>,
}

impl Host {
    /// Starts the nodes in the namespace of the lab's node `number`.
    pub(super) fn start(lab: &Lab, number: u8, manager: &str, token: &str) -> Result<Self> {
        let node = format!("n{number}");
        let place = Place {
            address: lab.vtep(&node)?,
            node: node.parse()?,
        };
        let workers = Workers::new(lab, &node)?;
        workers.grow(NODES, manager, token)?;
        let joining = join(place, manager.to_owned(), workers.received.subscribe());
        let member = workers.runtime.block_on(workers.runtime.spawn(joining))??;
        Ok(Self { member, workers })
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
                .write_and_wait(std::mem::take(&mut changes), swim::Confirmers::All);
            let known = self.workers.runtime.block_on(written)?;
            if known.missing.is_empty() && known.members > usize::from(super::HOSTS) {
                return Ok(());
            }
            ensure!(begin.elapsed() < TIMEOUT, "not acknowledged: {known:?}");
        }
    }
}

/// Starts the member of gossip of a host.
async fn join(
    place: Place,
    manager: String,
    mut received: watch::Receiver<Received>,
) -> Result<Member> {
    let gossip = received
        .wait_for(|it| it.gossip.is_some())
        .await?
        .gossip
        .clone();
    let (keys, data_path_port) = gossip.context("no keys")?;
    let (mut tasks, name) = (JoinSet::new(), received.borrow().cluster.clone());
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
    tasks.spawn(publish(member.clone(), received));
    tokio::spawn(async move {
        while let Some(ended) = tasks.join_next().await {
            progress(&format!("a simulated node has failed: {ended:?}"));
        }
    });
    Ok(member)
}

async fn acknowledge(cluster: Cluster) -> Result<()> {
    let mut snapshots = cluster.snapshots();
    loop {
        cluster.applied(snapshots.borrow_and_update().mark);
        snapshots.changed().await?;
    }
}

/// Publishes the tasks of all nodes of a host, as one node with all their assignments would.
async fn publish(member: Member, mut received: watch::Receiver<Received>) -> Result<()> {
    let (mut published, mut own) = (RecordMap::new(), OwnRecords::default());
    loop {
        sleep(PAUSE).await;
        received.changed().await?;
        let (all, place) = (
            received.borrow_and_update().assignments.clone(),
            member.place.clone(),
        );
        let records;
        (own, records) = spawn_blocking(move || encode(&own, &all, &place)).await??;
        let is_new = |(key, body): &(&Arc<str>, &Arc<[u8]>)| published.get(*key) != Some(*body);
        let new = records.iter().filter(is_new);
        let new = new.map(|(key, body)| (key.to_string(), Some(body.clone())));
        member.cluster.write(new.collect()).await?;
        let tasks = records.keys().filter(|key| key.starts_with("endpoint/"));
        member.tasks.send_replace(tasks.count() as u64);
        published = records;
    }
}

/// Tasks keep the gateway addresses that they have in the `last` records.
fn encode(
    last: &OwnRecords,
    assignments: &[Assignment],
    place: &Place,
) -> Result<(OwnRecords, RecordMap)> {
    let mut all = Assignment::default();
    for difference in assignments
        .iter()
        .filter_map(|it| Assignment::default().difference_to(it))
    {
        all.apply(difference);
    }
    let part = workloads::worker::part(&all, |_| TaskState::Running, "simulated");

    let IpAddr::V4(address) = place.address else {
        anyhow::bail!("the underlay is not IPv4");
    };
    let block = format!("100.{}.0.0/16", 64 + address.octets()[3] % 64);
    let completed = last.assigned(&part, &[block.parse()?], place);
    let (own, _) = completed.map_err(|problems| anyhow::anyhow!("{problems:?}"))?;
    let records = own.encode(&own.endpoints().map(|it| it.name).collect(), |_, _| false);
    Ok((own, records))
}
