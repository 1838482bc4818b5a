//! `netd hold-addresses`: the process that drives a [`Keeper`] once the netd of a holder has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use dataplane::floating::{Host, owner};
use gossip::floating::{Keeper, KeeperEffect, KeeperInput, Standbys};
use model::NodeName;
use model::edge::InterfaceChoice;
use serde::{Deserialize, Serialize};
use swim::Cluster;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{sleep_until, timeout};
use tracing::warn;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The input of the process, as JSON.
#[derive(Serialize, Deserialize)]
struct Orders {
    node: NodeName,
    standbys: Standbys,
    /// The addresses of gossip.
    places: BTreeMap<NodeName, SocketAddr>,
    has_hook: bool,
}

/// The daemon's end of that process.
pub(super) struct KeeperProcess {
    instance: String,
    has_hook: bool,
    process: Option<Child>,
}

impl KeeperProcess {
    pub(super) const fn new(instance: String, has_hook: bool) -> Self {
        Self {
            instance,
            has_hook,
            process: None,
        }
    }

    /// Ends the process, and starts another if there are standbys.
    pub(super) async fn replace(
        &mut self,
        node: NodeName,
        standbys: Standbys,
        gossip: Option<Cluster>,
    ) {
        if let Some(mut process) = self.process.take() {
            drop(process.kill().await);
        }
        let Some(gossip) = gossip.filter(|_| !standbys.is_empty()) else {
            return;
        };
        let members = gossip.members().await.into_iter();
        let orders = Orders {
            node,
            standbys,
            places: members
                .map(|member| (member.name, member.address))
                .collect(),
            has_hook: self.has_hook,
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
}

/// Waits for the end of standard input, which is that of netd. Ends with the last lease, or when netd is back.
///
/// # Errors
/// When the kernel refuses.
pub fn run(instance: &str) -> Result<()> {
    let input = io::read_to_string(io::stdin()).context("wait for netd")?;
    let orders: Orders = serde_json::from_str(&input).context("read netd's orders")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.context("start the runtime")?.block_on(async {
        let mut host = Host::open(instance)?;
        let mut keeper = Keeper::new(
            orders.node,
            orders.standbys,
            orders.has_hook,
            Instant::now(),
        );
        while let Some(due) = keeper.poll_timeout() {
            sleep_until(due.into()).await;
            keeper.handle(KeeperInput::Timeout, Instant::now());
            while let Some(effect) = keeper.poll_effect() {
                if let Some(answer) = carry_out(effect, &mut host, &orders.places).await? {
                    keeper.handle(answer, Instant::now());
                }
            }
        }
        Ok(())
    })
}

async fn carry_out(
    effect: KeeperEffect,
    host: &mut Host,
    places: &BTreeMap<NodeName, SocketAddr>,
) -> Result<Option<KeeperInput>> {
    match effect {
        KeeperEffect::Survey(nodes) => {
            let known = nodes.into_iter().filter_map(|node| {
                let place = *places.get(&node)?;
                Some(async move { Some((node, runs_netd(place).await?)) })
            });
            let answers = JoinSet::from_iter(known).join_all().await;
            host.observe().await?;
            return Ok(Some(KeeperInput::Surveyed {
                running: answers.into_iter().flatten().collect(),
                leased: host.addresses().leased.into_keys().collect(),
            }));
        }
        KeeperEffect::Probe(addresses) => {
            return Ok(Some(KeeperInput::Probed(are_taken(addresses).await)));
        }
        KeeperEffect::Prolong(address, seconds) => host.prolong(&[address], seconds).await?,
        KeeperEffect::Resume(address, seconds) => {
            let interface = host.interface(&InterfaceChoice::Subnet(address)).await?;
            host.lease(&interface, address, seconds).await?;
        }
        // The lease may just have run out.
        KeeperEffect::Release(address) => drop(host.release(address).await),
    }
    Ok(None)
}

/// Whether a node listens on its port of gossip, if its kernel answers.
async fn runs_netd(place: SocketAddr) -> Option<bool> {
    let connecting = timeout(CONNECT_TIMEOUT, TcpStream::connect(place));
    match connecting.await.ok()? {
        Ok(_) => Some(true),
        Err(error) => (error.kind() == io::ErrorKind::ConnectionRefused).then_some(false),
    }
}

async fn are_taken(addresses: BTreeSet<IpAddr>) -> BTreeMap<IpAddr, bool> {
    let probe = |address| async move { Some((address, owner(address).await.ok()?.is_some())) };
    let answers = JoinSet::from_iter(addresses.into_iter().map(probe));
    answers.join_all().await.into_iter().flatten().collect()
}
