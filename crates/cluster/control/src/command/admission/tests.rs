//! A small cluster in which requests are admitted.

mod codes;
mod firewall;
mod ports;
mod reference;
mod ties;

use formats::Format;
use model::spec::{NetworkSpec, PublishSpec, Source};

use super::*;
use crate::command::{Code, create_network, remove_service};
use crate::object::{Task, TaskState};
use crate::testing::{World, port, put, service, with_directory, with_stated_tie, with_volumes};

const OFFICE: &str = "192.0.2.0/24";

/// The nodes n1 and n2, with an ingress network.
fn cluster() -> World {
    let mut world = World::with_nodes(2);
    world.decide(|draft| draft.raise(Format::NEWEST));
    let ingress = NetworkSpec {
        ingress: true,
        ..NetworkSpec::named("ingress".parse().unwrap())
    };
    world.ask(|draft| create_network(draft, ingress)).unwrap();
    world
}

fn plain(name: &str) -> ServiceSpec {
    service(0, name, 1).spec
}

fn labelled(mut spec: ServiceSpec, name: &str, value: &str) -> ServiceSpec {
    spec.labels.insert(name.to_owned(), value.to_owned());
    spec
}

fn in_stack(spec: ServiceSpec) -> ServiceSpec {
    labelled(spec, crate::STACK_LABEL, "shop")
}

fn by_docker(spec: ServiceSpec) -> ServiceSpec {
    ServiceSpec {
        docker: "{}".to_owned(),
        ..in_stack(spec)
    }
}

fn replicas(replicas: u64, spec: ServiceSpec) -> ServiceSpec {
    ServiceSpec {
        mode: Mode::Replicated { replicas },
        ..spec
    }
}

fn on(node: &str, mut spec: ServiceSpec) -> ServiceSpec {
    spec.task.placement.constraints = vec![format!("node.hostname=={node}").parse().unwrap()];
    spec
}

/// Publishes a number for the target 80. An empty `from` states no clients.
fn publishing(mut spec: ServiceSpec, number: i64, from: &str) -> ServiceSpec {
    spec.endpoint.ports.push(PublishSpec {
        published: port(number).published,
        from: from.parse().unwrap_or_default(),
        ..port(80)
    });
    spec
}

impl World {
    /// Creates or updates a service. Its tasks start, and their nodes report each bind as a directory.
    fn run(&mut self, spec: ServiceSpec) -> Id {
        let verb = put(&self.state, spec);
        self.admit(verb).id
    }

    fn admit<'a, R: Into<Request<'a>>>(&mut self, request: R) -> Admitted {
        let admitted = self.ask(|draft| admit(draft, request)).unwrap();
        self.settle();
        admitted
    }

    fn settle(&mut self) {
        for _ in 0..8 {
            self.wait(std::time::Duration::from_secs(2));
            self.lead();
            self.decide(|draft| {
                let placed = draft
                    .all::<Task>()
                    .filter(|task| task.node.is_some() && !task.status.state.has_ended());
                for task in Vec::from_iter(placed.cloned()) {
                    let (state, now) = (task.desired.min(TaskState::Shutdown), draft.time());
                    if state == TaskState::Running && task.status.state != state {
                        crate::volumes::ties::note(draft, &task, &["/data".to_owned()]);
                    }
                    draft.change(task.id, |task: &mut Task| {
                        task.status.state = state;
                        task.status.running = task.status.running.or(Some(now));
                    });
                }
            });
        }
    }

    fn remove(&mut self, id: Id) {
        self.ask(|draft| remove_service(draft, id)).unwrap();
        self.settle();
    }

    fn service(&self, id: Id) -> &Service {
        self.state.get::<Service>(id).unwrap()
    }

    /// The codes with which a request would be answered. A refusal has to leave the draft alone, and to be repeated.
    fn codes<'a, R: Into<Request<'a>>>(&self, request: R) -> Vec<Code> {
        let (request, mut draft) = (request.into(), Draft::new(&self.state, self.time, 7));
        let findings = match admit(&mut draft, request.clone()) {
            Ok(admitted) => admitted.notes,
            Err(CommandError::NotAdmitted(refusals)) => {
                assert_eq!(
                    admit(&mut draft, request),
                    Err(CommandError::NotAdmitted(refusals.clone()))
                );
                assert!(draft.finish().is_none());
                refusals
            }
            Err(error) => panic!("{error}"),
        };
        findings.iter().map(|finding| finding.code).collect()
    }

    fn codes_of(&self, spec: ServiceSpec) -> Vec<Code> {
        self.codes(put(&self.state, spec))
    }
}

fn forced(verb: Verb<'_>) -> Request<'_> {
    Request {
        origin: Origin::Operator,
        forces_data: true,
        ..verb.into()
    }
}
