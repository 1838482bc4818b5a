//! `netd hold-addresses`: the process that prolongs short leases if netd ends on the holder and on all standbys at once.
//!
//! Each daemon then counts on another, and clients would lose an address that the kernel still serves.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use dataplane::floating::{Host, owner};
use model::NodeName;
use swim::Cluster;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::address::LONG_LEASE;

/// Time after netd's end in which a standby takes over. A short lease has at least 6 s left.
const TAKEOVER: Duration = Duration::from_secs(4);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The daemon's end of that process.
pub(super) struct Keeper {
    instance: String,
    has_hook: bool,
    heirs: BTreeSet<NodeName>,
    process: Option<Child>,
}

impl Keeper {
    pub(super) const fn new(instance: String, has_hook: bool) -> Self {
        Self {
            instance,
            has_hook,
            heirs: BTreeSet::new(),
            process: None,
        }
    }

    /// Keeps a process for as long as other nodes can take an address of this one.
    pub(super) async fn follow(&mut self, heirs: BTreeSet<NodeName>, gossip: &Cluster) {
        if heirs == self.heirs {
            return;
        }
        self.end().await;
        self.heirs = heirs;
        if self.heirs.is_empty() {
            return;
        }
        let members = gossip.members().await.into_iter();
        let heirs = members.filter(|it| self.heirs.contains(&it.name));
        let started = Command::new("/proc/self/exe")
            .arg0("netd")
            .args(["hold-addresses", &self.instance])
            .args(self.has_hook.then_some("--routed"))
            .args(heirs.map(|it| it.address.to_string()))
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        self.process = started
            .inspect_err(|error| warn!(%error, "cannot start `netd hold-addresses`"))
            .ok();
    }

    pub(super) async fn end(&mut self) {
        self.heirs.clear();
        if let Some(mut process) = self.process.take() {
            drop(process.kill().await);
        }
    }
}

/// Waits for the end of standard input, which is that of netd. `heirs` are addresses of gossip. Where addresses are
/// routed by a cloud, the link answers for all.
///
/// # Errors
/// When the kernel refuses.
pub(crate) fn run(instance: &str, heirs: Vec<SocketAddr>, is_routed: bool) -> Result<()> {
    io::copy(&mut io::stdin(), &mut io::sink()).context("wait for netd")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.context("start the runtime")?.block_on(async {
        sleep(TAKEOVER).await;
        let answers = JoinSet::from_iter(heirs.into_iter().map(lacks_netd))
            .join_all()
            .await;
        if answers.is_empty() || answers.contains(&false) {
            return Ok(());
        }
        let mut host = Host::open(instance)?;
        host.observe().await?;
        let is_free = move |it| async move {
            (is_routed || !matches!(owner(it).await, Ok(Some(_)))).then_some(it)
        };
        let free = JoinSet::from_iter(host.leased().into_iter().map(is_free))
            .join_all()
            .await;
        Ok(host
            .prolong(&Vec::from_iter(free.into_iter().flatten()), LONG_LEASE)
            .await?)
    })
}

/// Silence proves nothing: this node may be the one that is cut off.
async fn lacks_netd(gossip: SocketAddr) -> bool {
    let answer = timeout(CONNECT_TIMEOUT, TcpStream::connect(gossip)).await;
    matches!(answer, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}
