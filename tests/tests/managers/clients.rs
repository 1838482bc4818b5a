//! Those who ask managers for something, and remember what they were told.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use control::command::{self, CommandError};
use control::{Config, Draft, Service, State};
use gossip::Rng;
use model::spec::{ConfigSpec, Labels, Mode, PublishSpec, ServiceSpec};
use model::{Affinity, Algorithm, Balancing, Protocol, PublishMode, Returns};
use raft::{Manager, NotDone};
use tokio::time::{Instant, sleep};

use crate::linear::{Operation, Value};
use crate::world::{MANAGERS, World};

/// Configs that stand for registers: a label has their value.
pub(crate) const REGISTERS: usize = 4;
const LABEL: &str = "value";

/// What was done with each register. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct History(Arc<Mutex<[Vec<Operation>; REGISTERS]>>);

impl History {
    /// Notes that something was begun; returns its place.
    fn begin(&self, register: usize, put: Option<Value>) -> usize {
        let operations = &mut self.0.lock().unwrap()[register];
        operations.push(Operation {
            put,
            found: None,
            begin: Instant::now(),
            end: None,
        });
        operations.len() - 1
    }

    /// Notes what was found.
    fn end(&self, (register, place): (usize, usize), found: Value) {
        let operation = &mut self.0.lock().unwrap()[register][place];
        (operation.found, operation.end) = (Some(found), Some(Instant::now()));
    }

    /// What there is to tell of a register. What nobody has seen and nobody was told of need not have happened.
    pub(crate) fn of(&self, register: usize) -> Vec<Operation> {
        let all = self.0.lock().unwrap()[register].clone();
        let seen: Vec<_> = all.iter().filter_map(|it| it.found).collect();
        let counts =
            |it: &Operation| it.end.is_some() || it.put.is_some_and(|put| seen.contains(&put));
        all.into_iter().filter(counts).collect()
    }
}

fn name(register: usize) -> String {
    format!("register{register}")
}

/// Makes the registers.
pub(crate) fn create_registers(draft: &mut Draft) -> Result<(), CommandError> {
    for register in 0..REGISTERS {
        let spec = ConfigSpec {
            name: name(register),
            labels: Labels::new(),
            data: vec![1],
            is_template: false,
        };
        command::create_config(draft, spec)?;
    }
    Ok(())
}

fn value(state: &State, register: usize) -> Value {
    let config = state.named::<Config>(&name(register));
    let value = config.and_then(|it| it.spec.labels.get(LABEL));
    value.map_or(0, |text| text.parse().unwrap())
}

/// Reads a register, or puts something there and finds what was there before.
pub(crate) async fn use_register(
    world: &World,
    history: &History,
    (manager, register): (&Manager, usize),
    put: Option<Value>,
) {
    let place = history.begin(register, put);
    let found = match put {
        None => manager
            .latest()
            .await
            .ok()
            .map(|state| value(&state, register)),
        Some(put) => {
            let swapped = manager.command(|draft| {
                let found = value(draft, register);
                let config = draft.find::<Config>(&name(register))?;
                let mut spec = config.spec.clone();
                spec.labels.insert(LABEL.to_owned(), put.to_string());
                command::update_config(draft, config.id, config.meta.version, spec)?;
                Ok(found)
            });
            match swapped.await {
                Ok(found) => Some(found),
                Err(NotDone::Unavailable(_)) => None,
                // Others were quicker, each time.
                Err(NotDone::Refused(_)) => return,
            }
        }
    };
    let what = format_args!("register {register}: found {found:?}, put {put:?}");
    world.story().tell(what);
    if let Some(found) = found {
        history.end((register, place), found);
    }
}

/// Uses registers for as long as the world lasts.
pub(crate) async fn use_registers(world: World, history: History, client: u64) {
    let mut chance = Rng::new(world.chance().number());
    for count in 1.. {
        sleep(Duration::from_millis(chance.below(800) as u64)).await;
        let (place, register) = (chance.below(MANAGERS), chance.below(REGISTERS));
        let put = chance.once_in(2).then_some(client * 1_000_000 + count);
        if let Some(process) = world.process(place) {
            use_register(&world, &history, (&process.manager, register), put).await;
        }
    }
}

/// Makes services, changes them, and removes them again.
pub(crate) async fn operate(world: World) {
    let mut chance = Rng::new(world.chance().number());
    loop {
        sleep(Duration::from_millis(500 + chance.below(3_000) as u64)).await;
        let Some(process) = world.process(chance.below(MANAGERS)) else {
            continue;
        };
        let (name, what) = (format!("web{}", chance.below(3)), chance.below(8));
        let replicas = chance.below(8) as u64;
        let ordered = process
            .manager
            .command(|draft| order(draft, &name, what, replicas));
        let outcome = ordered.await.map_err(|error| error.to_string());
        world
            .story()
            .tell(format_args!("order {what} for {name}: {outcome:?}"));
    }
}

fn order(draft: &mut Draft, name: &str, what: usize, replicas: u64) -> Result<(), CommandError> {
    let Some(service) = draft.named::<Service>(name).cloned() else {
        let mut spec = ServiceSpec::new(name.parse().unwrap(), &["serve"]);
        spec.mode = Mode::Replicated { replicas };
        let clients = if what < 4 { "" } else { "192.0.2.0/24" };
        spec.endpoint.ports = vec![port(clients)];
        return command::create_service(draft, spec).map(drop);
    };
    let (id, version, mut spec) = (service.id, service.meta.version, service.spec.clone());
    match what {
        0 => return command::remove_service(draft, id),
        1..4 => spec.mode = Mode::Replicated { replicas },
        _ => spec.task.force += 1,
    }
    command::update_service(draft, id, version, spec)
}

fn port(clients: &str) -> PublishSpec {
    PublishSpec {
        rate: None,
        published: None,
        target: 80.try_into().unwrap(),
        protocol: Protocol::Tcp,
        mode: PublishMode::Ingress,
        balancing: Balancing {
            algorithm: Algorithm::DEFAULT_PUBLISHED,
            affinity: Affinity::default(),
        },
        returns: Returns::Via,
        from: clients.parse().unwrap(),
        is_within_labels: false,
        firewall: None,
        addresses: [].into(),
    }
}
