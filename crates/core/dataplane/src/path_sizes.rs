//! Measures the path to each other node, and keeps the map `paths`.
//!
//! The host's routes and ICMP errors give an upper bound. Probes find what really passes, since ICMP is often filtered. The map is
//! soft state, outside of the planner: while this task does not run, the last sizes hold.

mod search;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use abi::{Path, SizeProbe};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::search::{Progress, Search};
use crate::kernel::bpf::{RoutingMaps, TableError};
use crate::kernel::size_probe::ProbeSocket;
use crate::lower::Underlay;
use crate::lower::encryption::OverlayMtu;

/// Time between two rounds. A path is due in each round while it carries large packets or is narrower than the underlay.
const INTERVAL: Duration = Duration::from_secs(2);
/// The longest time between two measurements of any path.
const IDLE: Duration = Duration::from_secs(300);
/// The most paths in one round.
const BATCH: usize = 64;
/// The pauses between the looks for the answers to a burst.
const PAUSES_MS: [u64; 7] = [2, 8, 30, 60, 150, 250, 500];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Input {
    pub(crate) underlay: Underlay,
    /// The UDP port of VXLAN.
    pub(crate) port: u16,
    /// The other nodes, by number.
    pub(crate) nodes: BTreeMap<u32, IpAddr>,
}

/// Handle of the task, which ends with it.
#[derive(Debug)]
pub(crate) struct PathSizes(watch::Sender<Option<Input>>);

impl PathSizes {
    pub(crate) fn start(maps: Arc<RoutingMaps>) -> Self {
        let (input, inputs) = watch::channel(None);
        let prober = Prober {
            maps,
            turns: BTreeMap::new(),
            underlay: None,
            round: 0,
        };
        tokio::spawn(prober.run(inputs));
        Self(input)
    }

    pub(crate) fn update(&self, next: Input) {
        if self.0.borrow().as_ref() != Some(&next) {
            self.0.send_replace(Some(next));
        }
    }
}

struct Prober {
    maps: Arc<RoutingMaps>,
    turns: BTreeMap<(u32, IpAddr), Turn>,
    /// The underlay for which `turns` hold.
    underlay: Option<Underlay>,
    /// The number of the last burst, never 0.
    round: u16,
}

/// The last measurement of a path, and the pause after it if the path is idle. The pause doubles while the node is silent.
#[derive(Clone, Copy)]
struct Turn {
    time: Instant,
    pause: Duration,
}

type Failure = Box<dyn Error + Send + Sync>;

impl Prober {
    async fn run(mut self, mut inputs: watch::Receiver<Option<Input>>) {
        let mut has_failed = false;
        while inputs.has_changed().is_ok() {
            let input = inputs.borrow_and_update().clone();
            let mut pause = Duration::MAX;
            if let Some(input) = input {
                let result = self.measure(&input).await;
                if let (Err(error), false) = (&result, has_failed) {
                    let error = model::chain(&**error);
                    tracing::warn!(error, "cannot measure the paths to other nodes");
                }
                has_failed = result.is_err();
                if !input.nodes.is_empty() {
                    pause = INTERVAL;
                }
            }
            // The loop's condition sees the end.
            let _ = timeout(pause, inputs.changed()).await;
        }
    }

    async fn measure(&mut self, input: &Input) -> Result<(), Failure> {
        let own = self.note_nodes(input)?;
        let mut searches = BTreeMap::new();
        for (number, node) in self.due(own)? {
            let Some(most) = ProbeSocket::route_mtu(input.underlay.address, node) else {
                continue;
            };
            self.edit(number, |path| (path.answered, path.is_used) = (0, 0))?;
            searches.insert((number, node), Search::new(node, most.min(own)));
        }
        if searches.is_empty() {
            return Ok(());
        }
        let socket = ProbeSocket::open(input.underlay.address, input.port)?;
        while !searches.is_empty() {
            let answers = self.exchange(&socket, &searches).await?;
            for (key, mut search) in std::mem::take(&mut searches) {
                let answered = answers.get(&key.0);
                match answered.map_or(Progress::Inconclusive, |it| search.advance(*it)) {
                    Progress::Unfinished => drop(searches.insert(key, search)),
                    Progress::Found(size) => self.conclude(&socket, key, own, Some(size))?,
                    Progress::Inconclusive => self.conclude(&socket, key, own, None)?,
                }
            }
        }
        Ok(())
    }

    /// Gives each new node the size of its route. Returns the MTU of the underlay.
    fn note_nodes(&mut self, input: &Input) -> Result<u16, TableError> {
        let own = u16::try_from(input.underlay.mtu).unwrap_or(u16::MAX);
        if self.underlay.as_ref() != Some(&input.underlay) {
            self.edit(0, |path| path.mtu = own)?;
            self.turns.clear();
            self.underlay = Some(input.underlay.clone());
        }
        let turns = &mut self.turns;
        turns.retain(|(number, node), _| input.nodes.get(number) == Some(node));
        for (&number, &node) in &input.nodes {
            if self.turns.contains_key(&(number, node)) {
                continue;
            }
            let most = ProbeSocket::route_mtu(input.underlay.address, node);
            self.edit(number, |path| {
                // The size that an earlier process has measured stays.
                if path.address != node.into() {
                    *path = Path::default();
                    (path.address, path.mtu) = (node.into(), own);
                }
                set_size(path, path.mtu.min(most.unwrap_or(own)).min(own));
            })?;
            let (time, pause) = (Instant::now(), Duration::ZERO);
            self.turns.insert((number, node), Turn { time, pause });
        }
        Ok(own)
    }

    /// The paths to measure now: those that have waited longest.
    fn due(&self, own: u16) -> Result<Vec<(u32, IpAddr)>, TableError> {
        let end = self.turns.keys().last().map_or(0, |(number, _)| number + 1);
        let paths = self.maps.paths.range(0..end)?;
        let mut due = Vec::from_iter(self.turns.iter().filter(|((number, _), turn)| {
            let path = paths[*number as usize];
            let is_watched = path.is_used != 0 || path.mtu < own;
            turn.time.elapsed() >= turn.pause.min(if is_watched { INTERVAL } else { IDLE })
        }));
        due.sort_by_key(|(_, turn)| turn.time);
        Ok(due.into_iter().take(BATCH).map(|(key, _)| *key).collect())
    }

    /// Sends a burst to each node. Returns the largest answered size for each node that has answered the end of its burst.
    async fn exchange(
        &mut self,
        socket: &ProbeSocket,
        searches: &BTreeMap<(u32, IpAddr), Search>,
    ) -> Result<BTreeMap<u32, u16>, TableError> {
        self.round = self.round % u16::MAX + 1;
        for (&(number, node), search) in searches {
            self.edit(number, |path| path.round = 0)?;
            let probes = search.burst().into_iter().map(|size| (size, 0));
            for (size, round) in probes.chain([(1, self.round)]) {
                let mtu = 0;
                socket.send(node, SizeProbe { size, round, mtu }).await;
            }
        }
        let mut answers = BTreeMap::new();
        for pause in PAUSES_MS {
            sleep(Duration::from_millis(pause)).await;
            for (number, _) in searches.keys() {
                let path = self.maps.paths.get(number)?.unwrap_or_default();
                answers.extend((path.round == self.round).then_some((*number, path.answered)));
            }
            if answers.len() == searches.len() {
                break;
            }
        }
        Ok(answers)
    }

    /// Stores the size of a path. Probes without an answer may still have drawn ICMP errors.
    fn conclude(
        &mut self,
        socket: &ProbeSocket,
        (number, node): (u32, IpAddr),
        own: u16,
        probed: Option<u16>,
    ) -> Result<(), TableError> {
        let most = ProbeSocket::route_mtu(socket.address(), node).map_or(own, |it| it.min(own));
        if let Some(size) = probed.filter(|size| *size < most)
            && let Err(error) = socket.tell_kernel(node, size)
        {
            tracing::debug!(%node, %error, "the kernel is not told the size of a path");
        }
        if let Some(turn) = self.turns.get_mut(&(number, node)) {
            turn.time = Instant::now();
            turn.pause = probed.map_or((turn.pause * 2).clamp(INTERVAL / 2, IDLE), |_| IDLE);
        }
        self.edit(number, |path| {
            let has_ever_answered = path.far_mtu != 0;
            let size = probed.or(has_ever_answered.then_some(path.mtu));
            let size = size.map_or(most, |it| it.min(most));
            if size != path.mtu {
                tracing::info!(%node, size, "the path to a node has another size");
            }
            set_size(path, size);
        })
    }

    fn edit(&self, number: u32, change: impl FnOnce(&mut Path)) -> Result<(), TableError> {
        let mut path = self.maps.paths.get(&number)?.unwrap_or_default();
        change(&mut path);
        self.maps.paths.put(&number, &path)
    }
}

fn set_size(path: &mut Path, mtu: u16) {
    let inner = OverlayMtu::within(mtu.into(), path.address.into());
    let size = |inner: u32| u16::try_from(inner).unwrap_or(mtu);
    (path.mtu, path.plain, path.encrypted) = (mtu, size(inner.plain), size(inner.encrypted));
}
