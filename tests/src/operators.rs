//! An operator who draws everyday commands from a seed, and checks after each that no data is lost or forked.
//!
//! There is a database for each [`Kind`] of volume. Each task reads the rows in its volume, adds its ID as a row, and
//! acknowledges that with a [`Start`]. The cluster is a [`Site`]: simulated managers, or real nodes.

mod steps;

use std::collections::{BTreeMap, BTreeSet};

use gossip::Rng;

pub use steps::{Client, Database, Kind, NODES, NodeStep, Prune, Step};

/// IDs of tasks.
pub type Rows = BTreeSet<String>;

/// A task that has started, and written its row.
#[derive(Clone, Debug)]
pub struct Start {
    pub task: String,
    pub service: String,
    pub slot: u64,
    pub node: usize,
    pub release: u32,
    /// The rows that it has found.
    pub seen: Rows,
    /// Whether another task of its database and slot was running.
    pub is_second: bool,
}

/// The result of a command.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    pub is_ok: bool,
    pub has_warned: bool,
    /// For the story.
    pub text: String,
    /// The rows that it has read, if it reads any.
    pub rows: Option<Rows>,
}

/// A cluster of [`NODES`] nodes, of which the first is its manager.
pub trait Site {
    /// Runs a command for a database, which has the state that it is to get.
    fn run(&mut self, database: &Database, step: Step) -> Answer;
    /// Runs a command for a node.
    fn run_on(&mut self, node: usize, step: NodeStep) -> Answer;
    /// Lets some time pass; false once the attempt with this number exceeds all patience.
    fn wait(&mut self, attempt: u32) -> bool;
    /// All starts so far, in order.
    fn starts(&self) -> Vec<Start>;
    /// The tasks that run now.
    fn running(&self) -> Rows;
    /// The rows in all files of all nodes.
    fn stored(&self) -> Rows;
}

/// A database, with the rows that it must keep.
#[derive(Debug)]
struct Account {
    database: Database,
    /// Those that the next task has to find, by [`Database::shard`].
    expected: BTreeMap<u64, Rows>,
    /// Those in unnamed volumes of its former services.
    retired: Rows,
    /// Whether a command has warned of other copies and writers.
    is_warned: bool,
    faults: Vec<String>,
}

/// Runs commands, and collects what has gone wrong.
#[derive(Debug)]
pub struct Operator<S> {
    pub site: S,
    /// A line for each command and fault.
    pub story: Vec<String>,
    pub faults: Vec<String>,
    chance: Rng,
    accounts: Vec<Account>,
    /// Number of the starts that are accounted for.
    known: usize,
}

impl<S: Site> Operator<S> {
    /// Deploys the databases.
    pub fn new(site: S, seed: u64) -> Self {
        let mut operator = Self {
            site,
            story: Vec::new(),
            faults: Vec::new(),
            chance: Rng::new(seed),
            accounts: Kind::ALL.map(|it| Account::new(it, 0)).into(),
            known: 0,
        };
        for index in 0..Kind::ALL.len() {
            operator.change(index, Step::Deploy(Client::Docker), |it| it.exists = true);
        }
        operator.conclude("the first deploy");
        operator
    }

    /// Takes one step with each database, and one with a node.
    pub fn round(&mut self) {
        for index in 0..self.accounts.len() {
            let step = Step::draw(&mut self.chance, &self.accounts[index].database);
            self.take(index, step);
            self.conclude(&format!("{step:?}"));
        }
        let (node, step) = NodeStep::draw(&mut self.chance);
        self.take_on(node, step);
        self.conclude(&format!("{step:?}"));
    }

    /// The commands of one step, and the checks that are its own.
    fn take(&mut self, index: usize, step: Step) {
        let before = self.accounts[index].database.clone();
        let next_release = |it: &mut Database| (it.exists, it.release) = (true, it.release + 1);
        match step {
            Step::Deploy(_) | Step::Update(_) => drop(self.change(index, step, next_release)),
            Step::Rollback => {
                if self
                    .change(index, Step::Update(Client::Netctl), next_release)
                    .is_ok
                {
                    self.settle();
                    self.change(index, step, |it| it.release -= 1);
                }
            }
            Step::Scale(replicas) if replicas > 1 && before.kind != Kind::PerSlot => {
                if !self.doubt(index, step, |it| it.replicas = replicas) {
                    return;
                }
                self.change(index, Step::Scale(1), |it| it.replicas = 1);
                // The replica that stays may have a volume of its own, as the command has warned.
                if before.kind == Kind::Unnamed {
                    self.settle();
                    self.change(index, Step::Update(Client::Netctl), next_release);
                }
            }
            Step::Scale(replicas) => drop(self.change(index, step, |it| it.replicas = replicas)),
            Step::Rival(_) => {
                if self.doubt(index, step, |it| it.has_rival = true) {
                    self.change(index, Step::RemoveRival, |it| it.has_rival = false);
                }
            }
            Step::Rename { prunes, .. } => {
                if self.change(index, step, |it| it.name += 1).is_ok {
                    self.accounts[index].retire();
                    if !prunes {
                        self.site.run(&before, Step::Remove);
                    }
                }
            }
            Step::Remove => drop(self.change(index, step, |it| it.exists = false)),
            Step::RemoveRival
            | Step::RemoveVolume
            | Step::Move(_)
            | Step::Read(_)
            | Step::Export(_)
            | Step::Import
            | Step::Restore
            | Step::KillTask => self.take_with_volume(index, step),
        }
    }

    fn take_with_volume(&mut self, index: usize, step: Step) {
        let before = self.tasks(index);
        let answer = self.change(index, step, |_| ());
        let account = &mut self.accounts[index];
        let shard = account.database.shard(1);
        let expected = account.expected.entry(shard).or_default();
        if answer.rows.is_some_and(|it| !it.is_superset(expected))
            && answer.is_ok
            && !answer.has_warned
        {
            account
                .faults
                .push("it has read an empty or older copy".to_owned());
        }
        let is_first = |it: &Start| account.database.shard(it.slot) == shard;
        let before: Vec<_> = before.into_iter().filter(is_first).collect();
        if !answer.is_ok {
            return;
        }
        if step == Step::RemoveVolume {
            account.expected.remove(&shard);
        } else if let Step::Move(node) = step {
            let is_there =
                |it: &Start| it.node == node || before.iter().all(|old| old.slot != it.slot);
            self.expect(index, "the task has not moved", |all| {
                all.iter().all(is_there)
            });
        } else if matches!(step, Step::Import | Step::Restore | Step::KillTask) {
            let is_new = |it: &Start| before.iter().all(|old| old.task != it.task);
            self.expect(index, "the task is not replaced", |all| {
                all.iter().all(is_new)
            });
        }
    }

    fn take_on(&mut self, node: usize, step: NodeStep) {
        let answer = self.site.run_on(node, step);
        self.story
            .push(format!("n{}: {step:?}: {answer:?}", node + 1));
        match step {
            NodeStep::Drain => {
                for index in (0..self.accounts.len()).filter(|_| answer.is_ok) {
                    if self.tasks(index).iter().any(|it| it.node == node) {
                        self.accounts[index]
                            .faults
                            .push("its task is still on the node".to_owned());
                    }
                }
                self.site.run_on(node, NodeStep::Activate);
            }
            NodeStep::Prune(_) => {
                for account in &mut self.accounts {
                    account.retired.clear();
                    account.expected.retain(|_, _| account.database.exists);
                }
            }
            _ if !answer.is_ok => self
                .faults
                .push(format!("{step:?} has failed: {}", answer.text)),
            NodeStep::Activate | NodeStep::Rejoin | NodeStep::Restore | NodeStep::Restart => {}
        }
    }

    /// Runs a command that gives a database another state, if it succeeds.
    fn change(&mut self, index: usize, step: Step, change: impl FnOnce(&mut Database)) -> Answer {
        let mut wanted = self.accounts[index].database.clone();
        change(&mut wanted);
        let answer = self.site.run(&wanted, step);
        self.story
            .push(format!("{}: {step:?}: {answer:?}", wanted.service()));
        if answer.is_ok {
            self.accounts[index].database = wanted;
        } else if step.is_judged(wanted.kind) {
            if self.site.run(&wanted, step).is_ok {
                let faults = &mut self.accounts[index].faults;
                faults.push("a refused command has passed when it was repeated".to_owned());
            }
        } else if !step.may_be_refused() {
            self.accounts[index]
                .faults
                .push(format!("it is refused: {}", answer.text));
        }
        answer
    }

    /// Runs a command that brings a second copy or writer, and returns whether it has passed. It has to be refused for an owned
    /// volume, and otherwise needs a warning.
    fn doubt(&mut self, index: usize, step: Step, change: impl FnOnce(&mut Database)) -> bool {
        let Answer {
            is_ok, has_warned, ..
        } = self.change(index, step, change);
        let account = &mut self.accounts[index];
        let has_rows = !account.expected.values().all(Rows::is_empty);
        if is_ok && has_rows && step.is_judged(account.database.kind) {
            account.faults.push("it is not refused".to_owned());
        }
        account.is_warned = has_warned || account.database.kind == Kind::Unnamed && !has_rows;
        self.settle();
        is_ok
    }

    /// The running tasks of a database.
    fn tasks(&self, index: usize) -> Vec<Start> {
        let (running, mut all) = (self.site.running(), self.site.starts());
        all.retain(|it| running.contains(&it.task) && self.accounts[index].database.has(it));
        all
    }

    /// Waits until a database has all its tasks, and they meet a condition.
    fn expect(&mut self, index: usize, fault: &str, holds: impl Fn(&[Start]) -> bool) {
        for attempt in 0.. {
            let (tasks, account) = (self.tasks(index), &mut self.accounts[index]);
            if account.database.is_run_by(&tasks) && holds(&tasks) || !account.faults.is_empty() {
                return;
            }
            if !self.site.wait(attempt) {
                return account.faults.push(format!("{fault}: {tasks:?}"));
            }
        }
    }

    /// Waits until all commands have had their effect, and checks what the new tasks have found.
    fn settle(&mut self) {
        for index in 0..self.accounts.len() {
            self.expect(index, "other tasks run than were asked for", |_| true);
        }
        let starts = self.site.starts().split_off(self.known);
        self.known += starts.len();
        for start in starts {
            self.story.push(format!("  {start:?}"));
            let mut accounts = self.accounts.iter_mut();
            if let Some(account) = accounts.find(|it| it.database.has(&start)) {
                account.enter(start);
            }
        }
    }

    /// Ends a step. A database with a fault makes room for a new one, so that one run finds several.
    fn conclude(&mut self, step: &str) {
        self.settle();
        let stored = self.site.stored();
        for account in &mut self.accounts {
            let mut rows = account.expected.values().flatten().chain(&account.retired);
            if rows.any(|it| !stored.contains(it)) {
                account
                    .faults
                    .push("an acknowledged row is gone".to_owned());
            }
            account.is_warned = false;
            if let Some(fault) = account.faults.first() {
                let fault = format!("{:?} after {step}: {fault}", account.database.kind);
                self.story.push(format!("FAULT: {fault}"));
                self.faults.push(fault);
                self.site.run(&account.database, Step::RemoveRival);
                self.site.run(&account.database, Step::Remove);
                *account = Account::new(account.database.kind, account.database.stack + 1);
            }
        }
    }
}

impl Account {
    fn new(kind: Kind, stack: u32) -> Self {
        Self {
            database: Database::new(kind, stack),
            expected: BTreeMap::new(),
            retired: Rows::new(),
            is_warned: false,
            faults: Vec::new(),
        }
    }

    /// The unnamed volume of a renamed service stays, and the new name does not get it.
    fn retire(&mut self) {
        if self.database.kind == Kind::Unnamed {
            self.retired
                .extend(std::mem::take(&mut self.expected).into_values().flatten());
        }
    }

    fn enter(&mut self, start: Start) {
        let expected = self
            .expected
            .entry(self.database.shard(start.slot))
            .or_default();
        let is_complete = start.seen.is_superset(expected);
        // Of two replicas, only one is on the copy that lasts.
        if self.is_warned && self.database.replicas > 1 {
            return;
        }
        if !is_complete {
            self.faults
                .push("a task has found an empty or older copy".to_owned());
        } else if start.is_second && !self.is_warned {
            self.faults
                .push("a second writer has come without a warning".to_owned());
        }
        expected.insert(start.task);
    }
}
