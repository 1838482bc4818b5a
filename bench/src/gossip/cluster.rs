//! A whole cluster in one process, over real sockets.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use model::NodeName;
use swim::{
    Cluster, Discovery, Key, KeyRing, NetworkFaults, Presence, Settings, Snapshot, StartError,
};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::processor::Processor;

/// Time between two starts: each is news for everybody, which two processors have to tell.
const PACE: Duration = Duration::from_millis(10);
/// How long anything may take that is waited for.
const LIMIT: Duration = Duration::from_secs(60);

/// What is to be measured.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// How many members there are, 3 to 60,000. They use 127.78.x.y.
    pub(super) members: u16,
    /// The share of datagrams that is lost.
    pub(super) loss_per_mille: u32,
    /// How many changes are written, one after the other.
    pub(super) changes: usize,
    /// How many members die, one after the other.
    pub(super) deaths: usize,
    /// How long the members are left alone, for traffic and false alarms.
    pub(super) quiet: Duration,
    /// The share of a processor that each member has on average, once all know each other; `None` for no limit.
    pub(super) processor: Option<f64>,
}

/// What was measured. A duration that reached a minute stands for "not within a minute".
#[derive(Clone, Debug)]
pub(super) struct Report {
    /// For each change, the time until all members knew it.
    pub(super) changes: Vec<Duration>,
    /// For each death, the time until all others had confirmed it.
    pub(super) deaths: Vec<Duration>,
    /// How often a member took another for dead that lived.
    pub(super) false_alarms: usize,
    /// Bytes that one member sent per second while it was left alone, without the headers of IP.
    pub(super) bytes_per_second: f64,
    /// Share of a processor that one member used while it was left alone.
    pub(super) processor: f64,
}

/// Starts the members, does what is planned, and stops them.
pub(super) async fn measure(plan: &Plan) -> Result<Report, StartError> {
    let shared = Arc::new(Processor::default());
    let mut members = start_all(plan, &shared).await?;
    let count = members.len();
    let alive = |snapshot: &Snapshot| {
        let liveness = snapshot.liveness.values();
        liveness
            .filter(|one| one.presence == Presence::Alive)
            .count()
    };
    all(&members, move |snapshot| alive(snapshot) == count).await;
    // News of the last members are still being repeated.
    tokio::time::sleep(Duration::from_secs(2)).await;

    shared.limit(plan.processor.map(|each| each * f64::from(plan.members)));
    let settled = Instant::now();
    let (bytes, processor) = (sent(&members), processor_time());
    tokio::time::sleep(plan.quiet).await;
    let share = |total: f64| total / settled.elapsed().as_secs_f64() / f64::from(plan.members);
    let bytes_per_second = share(sent(&members) - bytes);
    let processor = share((processor_time() - processor).as_secs_f64());

    let mut changes = Vec::new();
    for number in 0..plan.changes {
        changes.push(change(&members, number).await);
    }
    let mut deaths = Vec::new();
    for _ in 0..plan.deaths {
        deaths.extend(death(&mut members).await);
    }
    let false_alarms = members
        .iter()
        .map(|one| false_alarms(one, &members, settled))
        .sum();
    shared.limit(None);
    let mut ending = JoinSet::new();
    for member in members {
        ending.spawn(async move { member.cluster.stop().await });
    }
    while ending.join_next().await.is_some() {}
    Ok(Report {
        changes,
        deaths,
        false_alarms,
        bytes_per_second,
        processor,
    })
}

#[derive(Clone, Debug)]
struct One {
    name: NodeName,
    cluster: Cluster,
}

async fn start_all(plan: &Plan, processor: &Arc<Processor>) -> Result<Vec<One>, StartError> {
    let key = Key::random();
    let mut members = Vec::new();
    let mut starting = JoinSet::new();
    for number in 0..plan.members {
        tokio::time::sleep(PACE).await;
        let settings = settings(number, &key);
        let faults = Arc::new(NetworkFaults::default());
        faults.lose(plan.loss_per_mille);
        starting.spawn(start(settings, faults, processor.clone()));
    }
    while let Some(started) = starting.join_next().await {
        members.push(started.expect("a start does not panic")?);
    }
    Ok(members)
}

/// Starts a member in a thread of its own.
///
/// As tasks of one runtime, hundreds of members would wait for each other at every step, and take
/// that for silence. Members are processes of their own; threads come close to that.
async fn start(
    settings: Settings,
    faults: Arc<NetworkFaults>,
    processor: Arc<Processor>,
) -> Result<One, StartError> {
    let name = settings.node.clone();
    let (started, start) = oneshot::channel();
    thread::spawn(move || {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .on_thread_park(move || processor.charge())
            .build();
        let runtime = runtime.expect("a process has room for a few hundred small runtimes");
        runtime.block_on(async {
            let cluster = Cluster::start_with_faults(settings, faults).await;
            let end = cluster.as_ref().ok().map(Cluster::snapshots);
            let _ = started.send(cluster);
            if let Some(mut snapshots) = end {
                while snapshots.changed().await.is_ok() {}
            }
        });
    });
    let cluster = start.await.expect("the thread says how it went")?;
    Ok(One { name, cluster })
}

fn settings(number: u16, key: &Key) -> Settings {
    let address = |number: u16| {
        let [high, low] = (number / 250 * 256 + number % 250 + 1).to_be_bytes();
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 78, high, low)), 7946)
    };
    let name = format!("n{number}").parse().expect("a letter and digits");
    let keys = KeyRing::in_memory(key.clone());
    Settings {
        seeds: Discovery::Static(vec![address(0).into(), address(1).into()]),
        ..Settings::new(name, "measured".to_owned(), address(number), keys)
    }
}

/// Writes a record at some member; returns the time until all have it.
async fn change(members: &[One], number: usize) -> Duration {
    let writer = &members[number * 7 % members.len()];
    let key = format!("change-{number}");
    let start = Instant::now();
    let body = Some([0; 200].as_slice().into());
    let written = writer.cluster.write(vec![(key.clone(), body)]).await;
    if written.is_err() {
        return LIMIT;
    }
    let owner = writer.name.clone();
    all(members, move |snapshot| {
        let table = snapshot.tables.get(&owner);
        table.is_some_and(|table| table.get(&key).is_some())
    })
    .await;
    start.elapsed()
}

/// Stops the last member; returns the time until all others know.
async fn death(members: &mut Vec<One>) -> Option<Duration> {
    let dead = members.pop()?;
    let start = Instant::now();
    dead.cluster.stop().await;
    let name = dead.name;
    all(members, move |snapshot| {
        let liveness = snapshot.liveness.get(&name);
        liveness.is_some_and(|liveness| liveness.presence == Presence::Dead)
    })
    .await;
    Some(start.elapsed())
}

/// Waits until the condition holds for what each member knows, for a minute at most.
async fn all(members: &[One], holds: impl Fn(&Snapshot) -> bool + Clone + Send + Sync + 'static) {
    let mut waiting = JoinSet::new();
    for member in members {
        let mut snapshots = member.cluster.snapshots();
        let holds = holds.clone();
        waiting.spawn(async move {
            let seen = snapshots.wait_for(|snapshot| holds(snapshot));
            tokio::time::timeout(LIMIT, seen).await.is_ok()
        });
    }
    while waiting.join_next().await.is_some() {}
}

/// How many live members this one takes, or has taken since `settled`, for dead.
fn false_alarms(one: &One, members: &[One], settled: Instant) -> usize {
    let snapshot = one.cluster.snapshots().borrow().clone();
    let wronged = members.iter().filter(|other| {
        let liveness = snapshot.liveness.get(&other.name);
        liveness
            .is_none_or(|liveness| liveness.presence != Presence::Alive || liveness.since > settled)
    });
    wronged.count()
}

#[expect(clippy::cast_precision_loss, reason = "a rate needs no 53 bits")]
fn sent(members: &[One]) -> f64 {
    let sent = members.iter().map(|one| one.cluster.traffic().sent);
    sent.sum::<u64>() as f64
}

/// Processor time of this process.
fn processor_time() -> Duration {
    /// Linux has told times in hundredths of a second for ever, whatever the kernel counts in.
    const TICK: Duration = Duration::from_millis(10);
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The second field, the program's name, may contain anything.
    let fields = stat.rsplit(") ").next().unwrap_or_default();
    let times = fields.split(' ').skip(11).take(2);
    let ticks: u32 = times.filter_map(|time| time.parse::<u32>().ok()).sum();
    TICK * ticks
}
