//! `netd hold-addresses`: the process that looks after the leases of a holder whose netd has ended.
//!
//! An address stays for as long as no standby runs netd, since the kernel still serves it, and no longer: its backends get old.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use dataplane::floating::{Choice, Host, owner};
use gossip::floating::{Peer, Stance};
use model::NodeName;
use serde::{Deserialize, Serialize};
use swim::Cluster;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::address::{LONG_LEASE, SHORT_LEASE};

/// Time after netd's end in which a standby takes over. A short lease has at least 6 s left.
const TAKEOVER: Duration = Duration::from_secs(4);
/// Time for which a standby has to run before it is left an address: that of its start, and of a restart here.
const RETURN: Duration = Duration::from_secs(5);
/// Interval of the releases of an address that no standby takes.
const OFFER: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The other nodes that could take the addresses of this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standbys {
    /// Those that run netd.
    alive: BTreeSet<NodeName>,
    /// For each address, those and the lost ones.
    of_addresses: BTreeMap<IpAddr, BTreeSet<NodeName>>,
}

impl Standbys {
    /// Adds those of an address. The earlier ones that are `absent` now may have no claim any more.
    pub(super) fn add(&mut self, address: IpAddr, peers: &[Peer<'_>], absent: BTreeSet<NodeName>) {
        let mut all = absent;
        for peer in peers {
            if peer.claim.is_holder() || peer.claim.stance == Stance::Standby {
                all.insert(peer.name.clone());
                self.alive.extend(peer.is_alive.then(|| peer.name.clone()));
            } else {
                all.remove(peer.name);
            }
        }
        self.of_addresses
            .extend((!all.is_empty()).then_some((address, all)));
    }
}

/// The input of the process, as JSON.
#[derive(Serialize, Deserialize)]
struct Orders {
    node: NodeName,
    standbys: Standbys,
    /// The addresses of gossip.
    places: BTreeMap<NodeName, SocketAddr>,
    /// Where a cloud routes addresses, the link answers for all.
    is_routed: bool,
}

/// The daemon's end of that process.
pub(super) struct Keeper {
    instance: String,
    has_hook: bool,
    standbys: Standbys,
    process: Option<Child>,
}

impl Keeper {
    pub(super) fn new(instance: String, has_hook: bool) -> Self {
        Self {
            instance,
            has_hook,
            standbys: Standbys::default(),
            process: None,
        }
    }

    pub(super) fn standbys(&self, address: IpAddr) -> impl Iterator<Item = &NodeName> {
        self.standbys
            .of_addresses
            .get(&address)
            .into_iter()
            .flatten()
    }

    /// Keeps a process for as long as other nodes can take an address of this one.
    pub(super) async fn follow(&mut self, node: &NodeName, standbys: Standbys, gossip: &Cluster) {
        if standbys == self.standbys {
            return;
        }
        self.end().await;
        self.standbys = standbys;
        if self.standbys.of_addresses.is_empty() {
            return;
        }
        let members = gossip.members().await.into_iter();
        let orders = Orders {
            node: node.clone(),
            standbys: self.standbys.clone(),
            places: members.map(|it| (it.name, it.address)).collect(),
            is_routed: self.has_hook,
        };
        if let Err(error) = self.start(&orders).await {
            warn!(%error, "cannot start `netd hold-addresses`");
        }
    }

    async fn start(&mut self, orders: &Orders) -> io::Result<()> {
        let process = Command::new("/proc/self/exe")
            .arg0("netd")
            .args(["hold-addresses", &self.instance])
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let input = self.process.insert(process).stdin.as_mut();
        let input = input.ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all(&serde_json::to_vec(orders)?).await
    }

    pub(super) async fn end(&mut self) {
        self.standbys = Standbys::default();
        if let Some(mut process) = self.process.take() {
            drop(process.kill().await);
        }
    }
}

/// Waits for the end of standard input, which is that of netd. Ends with the last lease, or when netd is back.
///
/// # Errors
/// When the kernel refuses.
pub(crate) fn run(instance: &str) -> Result<()> {
    let input = io::read_to_string(io::stdin()).context("wait for netd")?;
    let orders: Orders = serde_json::from_str(&input).context("read netd's orders")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.context("start the runtime")?.block_on(async {
        sleep(TAKEOVER).await;
        let mut host = Host::open(instance)?;
        orders.settle(&mut host).await?;
        orders.hand_over(&mut host).await
    })
}

/// Leases an address again until `end` if no standby has taken it, as one that was drained meanwhile. Returns whether it did.
async fn resume(host: &mut Host, address: IpAddr, end: Instant) -> Result<bool> {
    let seconds = u32::try_from(end.duration_since(Instant::now()).as_secs())?;
    if seconds == 0 || !matches!(owner(address).await, Ok(None)) {
        return Ok(false);
    }
    let interface = host.interface(Choice::Subnet(address)).await?;
    host.lease(&interface, address, seconds).await?;
    Ok(true)
}

impl Orders {
    /// Watches the short leases. One whose address a standby has taken ends now, or the keeper there would count on it.
    /// One is prolonged if netd has ended on all its standbys, too: each daemon has counted on another.
    async fn settle(&self, host: &mut Host) -> Result<()> {
        let alive = &self.standbys.alive;
        let heirs = |address: &IpAddr| {
            let all = self.standbys.of_addresses.get(address).into_iter();
            all.flatten().filter(|it| alive.contains(*it))
        };
        let is_routed = self.is_routed;
        let probe =
            move |it| async move { (it, !is_routed && matches!(owner(it).await, Ok(Some(_)))) };
        let nodes = alive.iter().chain([&self.node]).cloned().collect();
        let end = Instant::now() + Duration::from_secs(SHORT_LEASE.into());
        let mut prolonged = Vec::new();
        while Instant::now() < end {
            let answers = self.ask(&nodes).await;
            host.observe().await?;
            let mut short = host.leased();
            short.retain(|it| heirs(it).next().is_some() && !prolonged.contains(it));
            if short.is_empty() || answers.get(&self.node) == Some(&true) {
                break;
            }
            let probes = JoinSet::from_iter(short.into_iter().map(probe));
            for (address, is_taken) in probes.join_all().await {
                // Silence proves nothing: this node may be the one that is cut off.
                let is_left = heirs(&address).all(|it| answers.get(it) == Some(&false));
                if is_taken {
                    // It may just have run out.
                    drop(host.release(address).await);
                } else if is_left {
                    host.prolong(&[address], LONG_LEASE).await?;
                    prolonged.push(address);
                }
            }
            sleep(PROBE_INTERVAL).await;
        }
        Ok(())
    }

    /// Releases each address when one of its standbys runs again. The data plane serves its clients until that has announced it.
    async fn hand_over(&self, host: &mut Host) -> Result<()> {
        let end = Instant::now() + Duration::from_secs(LONG_LEASE.into());
        let (mut held, mut before) = (self.standbys.of_addresses.clone(), BTreeMap::new());
        let (mut released, mut offered) = (Vec::new(), BTreeMap::<_, Instant>::new());
        loop {
            host.observe().await?;
            let leased = host.leased();
            held.retain(|it, _| leased.contains(it) || released.contains(it));
            let nodes = held.values().flatten().chain([&self.node]);
            let now = self.ask(&nodes.cloned().collect()).await;
            if held.is_empty() || now.get(&self.node) == Some(&true) {
                return Ok(());
            }
            for address in std::mem::take(&mut released) {
                if self.is_routed || !resume(host, address, end).await? {
                    held.remove(&address);
                }
            }
            let is_back =
                |node: &NodeName| [&before, &now].iter().all(|it| it.get(node) == Some(&true));
            for (address, standbys) in &held {
                let is_due = match offered.get(address) {
                    Some(it) if Instant::now() < *it + OFFER => {
                        matches!(owner(*address).await, Ok(Some(_)))
                    }
                    _ => standbys.iter().any(is_back),
                };
                if is_due {
                    host.release(*address).await?;
                    released.push(*address);
                    offered.insert(*address, Instant::now());
                }
            }
            before = now;
            sleep(RETURN).await;
        }
    }

    /// Whether each of these nodes runs netd, if its kernel answers.
    async fn ask(&self, nodes: &BTreeSet<NodeName>) -> BTreeMap<NodeName, bool> {
        let ask = |(node, place): (NodeName, SocketAddr)| async move {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(place))
                .await
                .ok()?
            {
                Ok(_) => Some((node, true)),
                Err(it) => (it.kind() == io::ErrorKind::ConnectionRefused).then_some((node, false)),
            }
        };
        let places = nodes
            .iter()
            .filter_map(|it| Some((it.clone(), *self.places.get(it)?)));
        let answers = JoinSet::from_iter(places.map(ask)).join_all().await;
        answers.into_iter().flatten().collect()
    }
}
