//! How a node becomes a member.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use model::HostNetworks;
use swim::{Cluster, Discovery, KeyRing, Seed, own_address};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use topology::cluster::{Mesh, Store};
use topology::loads::Loads;
use topology::record::{self, RecordMap};
use topology::{NodePart, Place};
use tracing::info;

use super::{Drains, Feed, Memory, Peers};
use crate::Gossip;
use crate::gateway;
use crate::settings::Settings;
use crate::topology_file::Own;

impl Peers {
    /// The address by which the others reach this node.
    pub(crate) const fn address(&self) -> IpAddr {
        self.place.address
    }

    /// Takes part in gossip from here on. A node whose seeds do not answer goes on trying.
    ///
    /// # Errors
    /// When it cannot listen, has no keys or no address, or may not join.
    pub(crate) async fn start(settings: &Settings, gossip: &Gossip) -> Result<Self> {
        Self::resume(settings, gossip, None).await
    }

    /// Starts gossip on a node that may know its assignment. If the node has published records
    /// before, it publishes the assignment at once instead of the saved ones, which may be stale:
    /// other nodes would take its new tasks out of service.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub(crate) async fn resume(
        settings: &Settings,
        gossip: &Gossip,
        assigned: Option<(&NodePart, &HostNetworks)>,
    ) -> Result<Self> {
        let address = match gossip.address {
            Some(address) => address,
            None => own_address(&gossip.seeds).await?,
        };
        let mut memory = Memory::load(&settings.state_dir, &settings.node);
        memory.has_managers = settings.source.is_managed();
        let saved = memory.records(&settings.node);
        let place = Place {
            node: settings.node.clone(),
            address,
        };
        let drains = Drains::load(&settings.state_dir);
        let mut own = Own::remembered(&settings.topology, &saved, &place);
        let mut saved = RecordMap::from_iter(saved);
        if !saved.is_empty()
            && let Some((part, host)) = assigned
        {
            let blocks = gateway::choose(
                &own.records.gateway(),
                part.outbound().len(),
                address,
                &gateway::Taken::default(),
                host,
            );
            if let Ok(assigned) = own.assigned(part, &blocks, &place) {
                own = assigned;
                (saved, _) = own.present(|_, endpoint| drains.names().contains(endpoint));

                super::take_oversized(&mut saved, &place.node);
            }
        }
        if settings.mesh == Mesh::NotServed {
            saved.insert(record::NO_MESH.into(), Arc::default());
        }
        let listen = SocketAddr::new(address, gossip.port.get());
        let keys = keys(&gossip.key_file, &gossip.seeds)?;
        let swim_settings = swim::Settings {
            bind: SocketAddr::new(settings.private_address.unwrap_or(address), listen.port()),
            data_path_port: gossip.data_path_port.get(),
            records: saved
                .iter()
                .map(|(key, body)| (key.to_string(), Some(body.clone())))
                .collect(),
            seeds: gossip.seeds.clone(),
            former_members: former_members(&gossip.seeds, &memory),
            ..swim::Settings::new(
                settings.node.clone(),
                gossip.cluster.to_string(),
                listen,
                keys,
            )
        };
        let thread = GossipThread::start()?;
        let started = thread.runtime.spawn(Cluster::start(swim_settings)).await;
        let cluster = started.context("start gossip")??;
        info!(%address, cluster = %gossip.cluster, "this node takes part in gossip");
        Ok(Self {
            snapshots: cluster.snapshots(),
            cluster,
            wanted: own.clone(),
            own,
            place,
            feed: Feed::new(
                settings.node.clone(),
                std::mem::take(&mut memory.tombstones),
            ),
            // Without managers, only the join of all files finds their conflicts.
            store: if memory.has_managers {
                Store::of_node(gossip.data_path_port, settings.node.clone(), settings.mesh)
            } else {
                Store::new(gossip.data_path_port)
            },
            applied_store: None,
            taken: gateway::Taken::default(),
            mistakes: Vec::new(),
            assigned: None,
            host: Arc::default(),
            drains,
            memory,
            loads: Loads::new(settings.node.clone()),
            pending_drains: super::PendingDrains::default(),
            departs: false,
            unattached: BTreeSet::new(),
            asking: Vec::new(),
            telling: JoinSet::new(),
            joined: None,
            is_in_force: false,
            _thread: thread,
        })
    }
}

/// A dedicated gossip thread, which ends with this value: the node stays responsive while the agent
/// waits seconds for the kernel.
#[derive(Debug)]
pub(super) struct GossipThread {
    runtime: Handle,
    _end: oneshot::Sender<()>,
}

impl GossipThread {
    fn start() -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("start the runtime of gossip")?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel::<()>();
        std::thread::Builder::new()
            .name("gossip".to_owned())
            // Whichever way the sender goes, it is over.
            .spawn(move || runtime.block_on(async { drop(ended.await) }))
            .context("start the thread of gossip")?;
        Ok(Self {
            runtime: handle,
            _end: end,
        })
    }
}

/// Former members as further seeds: the configured ones may be gone, or the store.
fn former_members(discovery: &Discovery, memory: &Memory) -> Vec<Seed> {
    let mut seeds = Vec::new();
    if matches!(discovery, Discovery::File(_) | Discovery::Dns(_)) {
        return seeds;
    }
    for node in memory.nodes() {
        let addresses = memory
            .records(node)
            .get(record::NODE)
            .and_then(|it| record::node_addresses(it));
        seeds.extend(addresses.and_then(|(address, _)| address.to_string().parse().ok()));
    }
    seeds
}

/// Loads the keys; a node without seeds creates them if there are none.
fn keys(file: &Path, seeds: &Discovery) -> Result<KeyRing> {
    let is_first = matches!(seeds, Discovery::Static(seeds) if seeds.is_empty());
    if file.exists() {
        return Ok(KeyRing::load(file)?);
    }
    if !is_first {
        bail!(
            "there is no {}: copy it from another node of the cluster",
            file.display()
        );
    }
    if let Some(directory) = file.parent() {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("create {}", directory.display()))?;
    }
    let keys = KeyRing::create(file)?;
    info!(file = %file.display(), "new keys: nodes that join need a copy of the file");
    Ok(keys)
}
