//! A leader whose log commits at once, and its nodes.

use std::time::Duration;

use control::ca::{CaKey, KeyId, Signer, Signing, Trust};
use control::command::{self, CommandError};
use control::{Assignment, Description, Draft, Leader, Node, Origin, State, Time, Transaction};
use formats::Format;
use model::spec::{ClusterSpec, Role};
use model::{HostNetworks, Id};
use simulation::operators::{NODES, Start};
use tempfile::TempDir;

use crate::machine::Machine;

const STEP: Duration = Duration::from_millis(250);

pub(crate) struct Cluster {
    pub(crate) state: State,
    pub(crate) machines: Vec<Machine>,
    pub(crate) starts: Vec<Start>,
    pub(crate) directory: TempDir,
    pub(crate) chance: gossip::Rng,
    leader: Leader,
    time: Time,
    index: u64,
}

impl Cluster {
    pub(crate) fn new(seed: u64) -> Self {
        // In memory: each marker is written to disk.
        let directory = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut cluster = Self {
            machines: (0..NODES)
                .map(|it| Machine::new(directory.path(), it))
                .collect(),
            starts: Vec::new(),
            directory,
            chance: gossip::Rng::new(seed),
            leader: Leader::new(&State::default()),
            state: State::default(),
            time: Time(1_000_000),
            index: 0,
        };
        let authority = Signer {
            certificate: Vec::new(),
            signing: Signing::Key(CaKey(Vec::new())),
            id: KeyId::default(),
            cross_signed: None,
        };
        cluster
            .command(|draft| {
                draft.put(control::Cluster::new(
                    Id::new(1),
                    ClusterSpec::default(),
                    Trust::new(authority, [1, 2]),
                ));
                Ok(())
            })
            .unwrap();
        (0..NODES).for_each(|it| cluster.join(it));
        assert_eq!(cluster.state.format(), Format::NEWEST);
        cluster
    }

    pub(crate) fn command<T>(
        &mut self,
        command: impl FnOnce(&mut Draft) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        self.index += 1;
        let mut draft = Draft::new(&self.state, self.time, u128::from(self.index) << 64);
        let answer = command(&mut draft)?;
        draft.finish().into_iter().for_each(|it| self.commit(it));
        self.decide();
        Ok(answer)
    }

    fn commit(&mut self, transaction: Transaction) {
        self.index += 1;
        let events = self.state.apply(transaction, self.index).unwrap();
        self.leader.handle_events(&events);
    }

    fn decide(&mut self) {
        for _ in 0..200 {
            let random = u128::from(self.index) << 64 | 1 << 32;
            match self.leader.decide(&self.state, self.time, random) {
                Some(transaction) => self.commit(transaction),
                None => return,
            }
        }
        panic!("the leader goes round in circles");
    }

    /// Makes a machine a new node.
    pub(crate) fn join(&mut self, place: usize) {
        let joined = self.command(|draft| {
            let id = draft.new_id();
            command::add_node(draft, id, Role::Worker).map(|()| id)
        });
        self.machines[place].node = Some(joined.unwrap());
        self.connect(place);
    }

    fn connect(&mut self, place: usize) {
        let description = Description {
            hostname: format!("n{}", place + 1),
            nano_cpus: 4_000_000_000,
            memory_bytes: 8 << 30,
            ..Description::default()
        };
        let origin = Origin {
            address: [192, 0, 2, u8::try_from(place).unwrap()].into(),
            authority: KeyId::default(),
        };
        let description = description.reporting(&HostNetworks::default(), "");
        let node = self.machines[place].node.unwrap();
        self.leader
            .handle_session(node, description, origin, self.time);
        self.decide();
    }

    /// Its tasks end without a report.
    pub(crate) fn leave(&mut self, place: usize) {
        self.leader.handle_leave(self.machines[place].leave());
    }

    /// Has another leader take over, which knows only this state.
    pub(crate) fn lead(&mut self, state: State) {
        (self.leader, self.state) = (Leader::new(&state), state);
        for place in 0..NODES {
            if self.machines[place].node.is_some() {
                self.connect(place);
            }
        }
    }

    pub(crate) fn place_of(&self, node: Id) -> Option<usize> {
        self.machines.iter().position(|it| it.node == Some(node))
    }

    /// The nodes that no machine is any more.
    pub(crate) fn former_nodes(&self) -> Vec<Id> {
        let all = self.state.all::<Node>().map(|it| it.id);
        all.filter(|it| self.place_of(*it).is_none()).collect()
    }

    pub(crate) fn step(&mut self) {
        self.time = self.time.after(STEP);
        for place in 0..NODES {
            let Some(node) = self.machines[place].node else {
                continue;
            };
            self.leader.handle_heartbeat(node, self.time);
            let assignment = Assignment::of(&self.state, node);
            let reports = self.machines[place].keep(&assignment, &self.machines);
            let others = self
                .machines
                .iter()
                .flat_map(|it| it.running.values().cloned());
            let others: Vec<_> = others.collect();
            for (task, status) in self.machines[place].work(&assignment, &others, &mut self.starts)
            {
                self.leader.handle_status(node, task, status);
            }
            for report in reports {
                let reported = self.command(|draft| {
                    command::report_volume(draft, node, &report);
                    Ok(())
                });
                reported.unwrap();
            }
        }
        self.decide();
    }
}
