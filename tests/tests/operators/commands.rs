//! An operator's commands, as the API makes them of those of `control`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use control::command::{
    self, CommandError, DeployStep, FoundCopy, Observed, Removal, Request, Verb,
};
use control::{
    Draft, Node, Revision, STACK_LABEL, Service, State, Task, Volume, VolumeUsers, unnamed_volume,
};
use model::Id;
use model::spec::{Availability, Container, Labels, Mode, Mount, ServiceSpec, Source};
use simulation::operators::{
    Answer, Client, Database, Kind, NODES, NodeStep, Rows, Site, Start, Step,
};

use crate::cluster::Cluster;
use crate::machine::{DATA, SIDECAR};

/// Steps that a command may take to have its effect.
const PATIENCE: u32 = 160;

/// The warnings of a command, or the reason for its refusal.
type Outcome = Result<Vec<String>, String>;

impl Cluster {
    fn spec(&self, database: &Database, name: &str) -> ServiceSpec {
        let device = self.directory.path().join(database.stack());
        let (device, scope) = match database.kind {
            Kind::LocalDevice => (Some(device.join("{{.Node.Hostname}}")), None),
            Kind::SharedDevice => (Some(device), Some("shared")),
            Kind::Named | Kind::PerSlot | Kind::Unnamed | Kind::Covered => (None, None),
        };
        let mount = |name| Mount {
            target: DATA.to_owned(),
            is_read_only: false,
            source: Source::Volume {
                name: Some(name),
                options: device
                    .iter()
                    .map(|it| ("device".to_owned(), it.display().to_string()))
                    .collect(),
                labels: scope
                    .iter()
                    .map(|it| ("netd.scope".to_owned(), (*it).to_owned()))
                    .collect(),
                is_empty: false,
            },
            subpath: None,
            recursion: None,
            tmpfs_options: Vec::new(),
            creates_source: false,
        };
        let mut spec = ServiceSpec::new(name.parse().unwrap(), &["serve"]);
        spec.mode = Mode::Replicated {
            replicas: database.replicas,
        };
        spec.labels = Labels::from([(STACK_LABEL.to_owned(), database.stack())]);
        spec.task.restart.delay = Duration::ZERO;
        spec.task.process.hostname = Some(database.release.to_string());
        spec.task.process.container = Some(Box::new(Container {
            image: "db".to_owned(),
            mounts: database
                .volume("{{.Task.Slot}}")
                .map(mount)
                .into_iter()
                .collect(),
            ..Container::default()
        }));
        spec
    }

    /// A second service of the stack. It mounts the same volume for another program, and writes no rows.
    fn sidecar(&self, database: &Database) -> ServiceSpec {
        let mut spec = self.spec(database, &sidecar_name(database));
        spec.mode = Mode::Replicated { replicas: 1 };
        spec.task.process.command = vec![SIDECAR.to_owned()];
        spec
    }

    fn observe(&self) -> Observed {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for machine in &self.machines {
            for volume in machine
                .store
                .list()
                .unwrap()
                .into_iter()
                .filter(|it| it.settings.options.is_empty())
            {
                all.entry(volume.name.clone()).or_default().push(FoundCopy {
                    node: machine.node.unwrap(),
                    is_empty: machine.rows(&volume.name).is_some_and(|it| it.is_empty()),
                    details: String::new(),
                });
            }
        }
        Observed {
            copies: all,
            ..Observed::default()
        }
    }

    fn ask(
        &mut self,
        command: impl FnOnce(&mut Draft) -> Result<Vec<String>, CommandError>,
    ) -> Outcome {
        self.command(command).map_err(|it| it.to_string())
    }

    fn admit(&mut self, verb: Verb<'_>) -> Outcome {
        let observed = &self.observe();
        let request = Request {
            origin: command::Origin::Operator,
            verb,
            forces_data: false,
            observed,
        };
        self.ask(|draft| {
            Ok(command::admit(draft, request)?
                .notes
                .iter()
                .map(ToString::to_string)
                .collect())
        })
    }

    /// Creates or updates a single service.
    fn put(&mut self, spec: ServiceSpec) -> Outcome {
        match self.state.named::<Service>(spec.name.as_str()) {
            Some(present) => self.admit(Verb::Update {
                id: present.id,
                version: present.meta.version,
                spec,
            }),
            None => self.admit(Verb::Create(spec)),
        }
    }

    fn id(&self, service: &str) -> Id {
        self.state.named::<Service>(service).unwrap().id
    }

    fn remove(&mut self, name: &str) -> Outcome {
        self.ask(|draft| {
            command::remove_service(draft, draft.find::<Service>(name)?.id).map(|()| Vec::new())
        })
    }

    /// Sends the services in a random order: one by one for Docker's client, and as steps for netctl.
    fn deploy(&mut self, database: &Database, client: Client, prune: bool) -> Outcome {
        let mut services = vec![
            self.spec(database, &database.service()),
            self.sidecar(database),
        ];
        services.swap(0, self.chance.below(2));
        let (stack, mut notes) = (database.stack(), Vec::new());
        if client == Client::Docker {
            for other in command::stack_members::<Service>(&self.state, &stack) {
                if prune && services.iter().all(|spec| spec.name != other.spec.name) {
                    self.remove(other.spec.name.as_str())?;
                }
            }
            for spec in services {
                notes.extend(self.put(ServiceSpec {
                    docker: "{}".to_owned(),
                    ..spec
                })?);
            }
            return Ok(notes);
        }
        let wanted = Revision {
            services,
            ..Revision::default()
        };
        for (index, spec) in wanted.services.iter().enumerate() {
            let step = DeployStep {
                services: [spec.name.to_string()].into(),
                prune,
                finish: index == 1,
                observed: self.observe(),
                ..DeployStep::default()
            };
            notes.extend(self.ask(|draft| command::deploy_stack(draft, &stack, &wanted, &step))?);
        }
        Ok(notes)
    }

    /// The first slot's volume.
    fn volume(&self, database: &Database) -> String {
        database.volume("1").unwrap_or_else(|| {
            let service = self.state.named::<Service>(&database.service());
            unnamed_volume(
                &database.service(),
                service.map_or(Id::new(0), |it| it.id),
                DATA,
            )
        })
    }

    fn owner(&self, volume: &str) -> Option<usize> {
        self.place_of(self.state.named::<Volume>(volume)?.owner?)
    }

    /// Returns whether a condition has come to hold.
    fn until(&mut self, holds: impl Fn(&Self) -> bool) -> bool {
        (0..PATIENCE).any(|_| {
            self.step();
            holds(self)
        })
    }

    fn move_volume(&mut self, volume: &str, place: usize) -> Outcome {
        let node = self.machines[place].node.unwrap();
        self.ask(|draft| command::move_volume(draft, volume, node).map(|_| Vec::new()))?;
        self.until(|it| is_at_rest(&it.state));
        succeed_if(self.owner(volume) == Some(place))
    }

    fn set(&mut self, place: usize, availability: Availability) -> Outcome {
        let node = self
            .state
            .get::<Node>(self.machines[place].node.unwrap())
            .unwrap()
            .clone();
        let mut spec = node.spec.clone();
        spec.availability = availability;
        self.ask(|draft| {
            command::update_node(draft, node.id, node.meta.version, spec).map(|()| Vec::new())
        })
    }

    fn forget_former_nodes(&mut self) -> Outcome {
        for node in self.former_nodes() {
            self.ask(|draft| {
                command::remove_node(draft, node, Removal::Forced).map(|_| Vec::new())
            })?;
        }
        self.step();
        Ok(Vec::new())
    }
}

impl Site for Cluster {
    fn run(&mut self, database: &Database, step: Step) -> Answer {
        let (service, volume) = (database.service(), self.volume(database));
        let mut rows = None;
        let outcome = match step {
            Step::Deploy(client) => self.deploy(database, client, false),
            Step::Rename { client, prunes } => self.deploy(database, client, prunes),
            Step::Update(_) => self.put(self.spec(database, &service)),
            Step::Scale(replicas) => self.admit(Verb::Scale {
                id: self.id(&service),
                replicas,
                keeps_previous: false,
            }),
            Step::Rollback => self.admit(Verb::Rollback {
                id: self.id(&service),
                version: None,
            }),
            Step::Rival(_) => {
                let mut spec = self.spec(database, &database.rival());
                (spec.mode, spec.labels) = (Mode::Replicated { replicas: 1 }, Labels::new());
                self.put(spec)
            }
            Step::RemoveRival => self.remove(&database.rival()),
            Step::Remove => self.remove(&service),
            Step::RemoveVolume => {
                // It may be gone already.
                drop(self.remove(&sidecar_name(database)));
                self.until(|cluster| {
                    cluster
                        .state
                        .all::<Task>()
                        .all(|task| cluster.state.get::<Service>(task.service).is_some())
                });
                succeed_if(self.machines.iter().filter(|it| it.remove(&volume)).count() > 0)
            }
            Step::Move(place) => self.move_volume(&volume, place),
            // Nodes send these to the owner; real ones show that they do.
            Step::Read(_) | Step::Export(_) => {
                rows = self
                    .owner(&volume)
                    .and_then(|it| self.machines[it].rows(&volume));
                succeed_if(rows.is_some())
            }
            Step::Import | Step::Restore | Step::KillTask => {
                let tasks = self
                    .state
                    .tasks_of(self.state.named::<Service>(&service).unwrap().id);
                let ids: Vec<_> = tasks.map(|it| it.id).collect();
                for machine in &mut self.machines {
                    let volumes: Vec<_> = ids
                        .iter()
                        .filter_map(|it| machine.running.get(it).cloned())
                        .collect();
                    volumes.iter().for_each(|it| machine.kill(it));
                }
                Ok(Vec::new())
            }
        };
        Answer {
            rows,
            ..answer(outcome)
        }
    }

    fn run_on(&mut self, place: usize, step: NodeStep) -> Answer {
        // Nodes mark their new volumes.
        self.step();
        answer(match step {
            NodeStep::Prune(_) => {
                for machine in &self.machines {
                    let all = machine.store.list().unwrap().into_iter().map(|it| it.name);
                    for name in all.filter(|it| VolumeUsers::of(&self.state).naming(it).is_empty())
                    {
                        machine.remove(&name);
                    }
                }
                Ok(Vec::new())
            }
            NodeStep::Drain => self.set(place, Availability::Drain).and_then(|_| {
                let node = self.machines[place].node;
                let is_left = |it: &Task| it.node == node && !it.status.state.has_ended();
                succeed_if(self.until(|it| {
                    is_at_rest(&it.state) && !it.state.all::<Task>().any(|it| is_left(it))
                }))
            }),
            NodeStep::Activate => self.set(place, Availability::Active),
            NodeStep::Rejoin => {
                self.leave(place);
                self.join(place);
                self.forget_former_nodes()
            }
            NodeStep::Restore => {
                let backup = self.state.clone();
                (0..NODES).for_each(|it| self.leave(it));
                self.lead(backup);
                let reset = self.ask(|draft| {
                    command::reset_other_nodes(draft, Id::new(0));
                    Ok(Vec::new())
                });
                (0..NODES).for_each(|it| self.join(it));
                reset.and_then(|_| self.forget_former_nodes())
            }
            NodeStep::Restart => {
                self.lead(self.state.clone());
                Ok(Vec::new())
            }
        })
    }

    fn wait(&mut self, attempt: u32) -> bool {
        self.step();
        attempt < PATIENCE
    }

    fn starts(&self) -> Vec<Start> {
        self.starts.clone()
    }

    fn running(&self) -> Rows {
        let all = self.machines.iter().flat_map(|it| it.running.keys());
        all.map(ToString::to_string).collect()
    }

    fn stored(&self) -> Rows {
        rows_below(self.directory.path())
    }
}

fn sidecar_name(database: &Database) -> String {
    format!("{}_sidecar", database.stack())
}

fn is_at_rest(state: &State) -> bool {
    state
        .all::<Volume>()
        .all(|it| it.moving.is_none() && it.arrival.is_none())
}

fn succeed_if(holds: bool) -> Outcome {
    holds.then(Vec::new).ok_or_else(String::new)
}

fn answer(outcome: Outcome) -> Answer {
    Answer {
        is_ok: outcome.is_ok(),
        has_warned: outcome.as_ref().is_ok_and(|it| !it.is_empty()),
        text: outcome.map_or_else(|reason| reason, |it| it.join("; ")),
        rows: None,
    }
}

fn rows_below(path: &Path) -> Rows {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|it| rows_below(&it.unwrap().path()))
            .collect(),
        Err(_) => fs::read_to_string(path)
            .unwrap()
            .lines()
            .map(str::to_owned)
            .collect(),
    }
}
