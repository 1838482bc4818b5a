mod failures;
mod outdated;
mod rolling;

use std::sync::Arc;
use std::time::Duration;

use model::spec::UpdateSpec;

use super::*;
use crate::object::{Object, Slot, Stored, TaskState, TaskStatus, Update, UpdateState};
use crate::state::Event;
use crate::testing::{World, service, task};

const WEB: Id = Id::new(100);

/// A service whose tasks reach their desired state at once, if their command allows it. Each decision from the changes
/// alone is compared with that of a new leader, which sees the whole state.
struct Lab {
    world: World,
    updater: Updater,
    changed: BTreeSet<(Kind, Id)>,
    rounds: u64,
}

impl Lab {
    /// `replicas` tasks of `old` run on the first of two nodes.
    fn new(replicas: u64, update: UpdateSpec) -> Self {
        let mut world = World::with_nodes(2);
        let mut web = service(100, "web", replicas);
        web.spec.task.process.command = vec!["old".to_owned()];
        (web.spec.update, web.spec.rollback) = (update, update);
        world.put(web.clone());
        for slot in 1..=replicas {
            let mut task = task(200 + u128::from(slot), &web, slot);
            task.node = Some(Id::new(1));
            task.status.state = TaskState::Running;
            task.status.running = Some(Time::default());
            world.put(task);
        }
        world.wait(Duration::from_secs(1000));
        Self {
            changed: world.state.keys().collect(),
            world,
            updater: Updater::default(),
            rounds: 0,
        }
    }

    fn service(&self) -> &Service {
        self.world.state.get(WEB).unwrap()
    }

    fn update(&self) -> Option<(UpdateState, &str)> {
        let update = self.service().update.as_ref();
        update.map(|update| (update.state, update.message.as_str()))
    }

    /// Changes the service by a command.
    fn change(&mut self, change: impl FnOnce(&mut Service)) {
        self.replace(|service| {
            service.previous = Some(service.spec.clone().into());
            service.update = None;
            change(service);
        });
    }

    fn run(&mut self, command: &str) {
        self.change(|it| it.spec.task.process.command = vec![command.to_owned()]);
    }

    /// Returns the service to its previous spec by a command.
    fn roll_back(&mut self) {
        let update = Update {
            state: UpdateState::RollbackStarted,
            started: self.world.time,
            ended: None,
            message: "manually requested rollback".to_owned(),
        };
        self.replace(|service| {
            std::mem::swap(&mut service.spec, service.previous.as_mut().unwrap());
            service.update = Some(update);
        });
    }

    fn replace(&mut self, change: impl FnOnce(&mut Service)) {
        self.turn(WEB, |service: &mut Service| {
            service.generation += 1;
            change(service);
        });
        self.settle();
    }

    fn settle(&mut self) {
        while self.decide() | self.work() {}
    }

    fn decide(&mut self) -> bool {
        self.rounds += 1;
        let index = 1000 + self.rounds;
        let (state, when) = (&self.world.state, (self.world.time, index.into()));
        let decide = |updater: &mut Updater, changed| {
            let mut draft = Draft::with_changes(state, when, changed);
            updater.decide(&mut draft);
            draft.finish()
        };
        let transaction = decide(&mut self.updater, std::mem::take(&mut self.changed));
        let mut other = Updater::default();
        assert_eq!(decide(&mut other, state.keys().collect()), transaction);
        assert_eq!(other.due(), self.updater.due());
        let Some(transaction) = transaction else {
            return false;
        };
        let events = self.world.state.apply(transaction, index);
        self.hear(&events.unwrap())
    }

    fn hear(&mut self, events: &[Event]) -> bool {
        let objects = events.iter().filter_map(|event| event.after.as_ref());
        self.changed.extend(objects.map(Object::key));
        !events.is_empty()
    }

    /// Changes an object without a decision.
    fn turn<T: Stored>(&mut self, id: Id, change: impl FnOnce(&mut T)) {
        let events = self.world.decide(|draft| draft.change(id, change));
        self.hear(&events);
    }

    fn put(&mut self, task: Task) {
        let events = self.world.decide(|draft| draft.put(task));
        self.hear(&events);
    }

    /// Brings the tasks to their desired states.
    fn work(&mut self) -> bool {
        let now = self.world.time;
        let events = self.world.decide(|draft| {
            let tasks: Vec<_> = draft.tasks_of(WEB).cloned().collect();
            for task in tasks.iter().filter(|task| !task.status.state.has_ended()) {
                draft.change(task.id, |task: &mut Task| work(task, now));
            }
        });
        self.hear(&events)
    }

    fn pass(&mut self, seconds: u64) {
        let end = self.world.time.after(Duration::from_secs(seconds));
        while let Some(due) = self.updater.due().filter(|due| *due <= end) {
            assert!(due > self.world.time, "what is due has been done");
            self.world.time = due;
            self.settle();
        }
        self.world.time = end;
    }

    /// Number of running tasks of each of two commands.
    fn running<const N: usize>(&self, commands: [&str; N]) -> [usize; N] {
        commands.map(|command| {
            let runs = |task: &&Arc<Task>| {
                task.status.state == TaskState::Running && task.spec.process.command == [command]
            };
            self.world.state.tasks_of(WEB).filter(runs).count()
        })
    }
}

/// Changes a task like its node; a task that ends by itself is not replaced.
fn work(task: &mut Task, now: Time) {
    let before = task.status.state;
    task.node.get_or_insert(Id::new(1));
    task.status.state = match (task.spec.process.command[0].as_str(), task.desired) {
        (_, TaskState::Shutdown) => TaskState::Shutdown,
        ("missing", _) => TaskState::Rejected,
        ("stuck", _) => TaskState::Pending,
        ("sick", TaskState::Running) if before == TaskState::Starting => TaskState::Failed,
        ("sick", TaskState::Running) => TaskState::Starting,
        (_, desired) => desired,
    };
    let state = task.status.state;
    if state != before {
        task.status.since = now;
    }
    if state == TaskState::Running {
        task.status.running.get_or_insert(now);
    }
    if state.has_ended() {
        task.desired = TaskState::Shutdown;
    }
}
