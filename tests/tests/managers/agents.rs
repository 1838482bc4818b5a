//! Nodes that run tasks, and say so to the manager that leads.

use std::time::Duration;

use control::ca::KeyId;
use control::command::report_volume;
use control::{Description, Origin};
use gossip::Rng;
use model::HostNetworks;
use raft::NodeReport;
use simulation::Agent;
use tokio::time::{Instant, sleep};

use crate::volumes;
use crate::world::{MANAGERS, World, node};

/// Between two steps.
const STEP: Duration = Duration::from_millis(100);
/// After how long everything is said again.
const REPEAT: Duration = Duration::from_secs(5);

/// How many steps a node takes on average before it is upgraded.
const UPGRADE: usize = 50;

struct Node {
    world: World,
    place: usize,
    agent: Agent,
    /// The manager that it talks to, and the session.
    manager: usize,
    session: Option<u64>,
    unsaid: Vec<(model::Id, control::TaskStatus)>,
    repeated: Instant,
    /// Whether it runs this release, and not the one before.
    is_upgraded: bool,
}

/// Lives on a machine whenever that is on.
pub(crate) async fn live(world: World, place: usize) {
    let mut chance = Rng::new(world.chance().number());
    let begin = |is_upgraded| Node {
        world: world.clone(),
        place,
        agent: Agent::default(),
        manager: place % MANAGERS,
        session: None,
        unsaid: Vec::new(),
        repeated: Instant::now(),
        is_upgraded,
    };
    let mut node = begin(false);
    loop {
        sleep(STEP).await;
        if !world.is_on(place) {
            node = begin(node.is_upgraded);
            continue;
        }
        if !node.is_upgraded && chance.once_in(UPGRADE) {
            node = begin(true);
        }
        let news = node.agent.step(|| chance.once_in(2));
        node.unsaid.extend(news);
        if chance.once_in(1000) {
            node.unsaid.extend(node.agent.fail());
        }
        if !node.talk().await {
            node.session = None;
            node.manager = (node.manager + 1) % MANAGERS;
        }
    }
}

impl Node {
    /// Says what there is to say to a manager, and hears what to run; returns whether it leads.
    async fn talk(&mut self) -> bool {
        let (world, id) = (&self.world, node(self.place));
        if !world.travel(self.place, self.manager).await {
            return false;
        }
        let Some(process) = world.process(self.manager) else {
            return false;
        };
        if !process.manager.leads() {
            return false;
        }
        if self.session != Some(process.run) || self.repeated.elapsed() > REPEAT {
            let mut what = Description {
                hostname: format!("n{}", self.place),
                nano_cpus: 4_000_000_000,
                memory_bytes: 8 << 30,
                ..Description::default()
            };
            what = what.reporting(&HostNetworks::default(), "");
            if !self.is_upgraded {
                what.labels
                    .insert("netd.format".to_owned(), formats::Format::FLOOR.to_string());
            }
            let origin = Origin {
                address: [192, 0, 2, u8::try_from(self.place).unwrap()].into(),
                authority: KeyId::default(),
            };
            if self.session != Some(process.run) {
                process
                    .manager
                    .report(NodeReport::Description(id, what, origin))
                    .await;
            }
            self.session = Some(process.run);
            self.unsaid = self.agent.all().collect();
            self.repeated = Instant::now();
        }
        process.manager.report(NodeReport::Heartbeat(id)).await;
        world.promises().hear(self.manager, id);
        for (task, status) in self.unsaid.drain(..) {
            process
                .manager
                .report(NodeReport::Status(id, task, status))
                .await;
        }
        let assignment = process.manager.assignment(id);
        if !world.travel(self.manager, self.place).await || !world.runs(self.manager, process.run) {
            return false;
        }
        self.agent.follow(&assignment);
        for report in assignment
            .all::<control::Volume>()
            .filter_map(|it| volumes::report(it, id))
        {
            let manager = process.manager.clone();
            // Heartbeats go on meanwhile, and the next step repeats it.
            tokio::spawn(async move {
                let reporting = manager.command(|draft| {
                    report_volume(draft, id, &report);
                    Ok(())
                });
                drop(reporting.await);
            });
        }
        true
    }
}
