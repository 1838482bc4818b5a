use std::sync::Arc;

use control::{Attachment, Difference, Kind, Published, Stored as _, Vip};
use model::spec::{NetworkUse, ServiceSpec};

use super::*;
use crate::worker::part::part;
use crate::worker::part::tests::{APP, INGRESS, net, published};
use crate::worker::tests::{World, service, task};

const OTHER: Id = Id::new(42);

/// A change of one of a few objects that refer to each other.
fn change(random: &mut fastrand::Rng, assignment: &Assignment) -> (Kind, Id, Option<Object>) {
    let networks = [vec![], vec![APP], vec![OTHER, APP]][random.usize(..3)].clone();
    let uses = Vec::from_iter(networks.iter().map(|network| NetworkUse {
        network: *network,
        aliases: Vec::new(),
    }));
    let mut port: Published = published();
    port.spec.mode = [PublishMode::Host, PublishMode::Ingress][random.usize(..2)];
    let ports = Vec::from_iter(random.bool().then_some(port));
    let (owner, address) = (Id::new(random.u128(10..13)), |last| [10, 0, 1, last].into());
    let object = match random.u8(..10) {
        0 => {
            let (id, name) =
                [(INGRESS, "ingress"), (APP, "app"), (OTHER, "other")][random.usize(..3)];
            Network::wrap(Arc::new(net(
                id,
                &format!("{name}{}", random.u8(..2)),
                "10.0.1.0/24",
            )))
        }
        1 => {
            let mut node = Node::clone(assignment.all::<Node>().next().unwrap());
            node.description.hostname = format!("n{}", random.u8(..2));
            return (Kind::Node, node.id, Some(Node::wrap(Arc::new(node))));
        }
        2..5 => {
            let mut service = Service {
                id: owner,
                ..service()
            };
            service.spec.name = format!("s{}", random.u8(..3)).parse().unwrap();
            service.spec.labels.extend(
                random
                    .bool()
                    .then(|| (ServiceSpec::PREFER.to_owned(), "zone".to_owned())),
            );
            service.endpoint.vips = Vec::from_iter(networks.iter().map(|network| Vip {
                network: *network,
                address: address(2),
            }));
            (service.spec.task.networks, service.endpoint.ports) = (uses, ports);
            Service::wrap(Arc::new(service))
        }
        _ => {
            let mut task = task(random.u128(20..25), "");
            (task.service, task.desired) = (
                owner,
                [TaskState::Running, TaskState::Shutdown][random.usize(..2)],
            );
            task.attachments = Vec::from_iter(networks.iter().map(|network| Attachment {
                network: *network,
                addresses: vec![address(9)],
            }));
            let spec = Arc::make_mut(&mut task.spec);
            (spec.networks, spec.process.hostname) = (uses, Some("{{.Node.Hostname}}".to_owned()));
            Arc::make_mut(&mut task.endpoint).ports = ports;
            Task::wrap(Arc::new(task))
        }
    };
    (
        object.kind(),
        object.id(),
        (random.u8(..6) > 0).then_some(object),
    )
}

#[test]
fn updates_give_the_part_that_is_built_anew() {
    let (mut random, mut assignment) = (fastrand::Rng::with_seed(88), World::new().assignment());
    let (mut builder, mut kept, mut states) =
        (Builder::default(), NodePart::default(), BTreeMap::new());
    for step in 0..tier::quick_or_full(500, 3000) {
        if random.u8(..4) == 0 {
            let state = [
                TaskState::Preparing,
                TaskState::Running,
                TaskState::Running,
                TaskState::Failed,
            ][random.usize(..4)];
            states.insert(Id::new(random.u128(20..25)), state);
        } else {
            let (kind, id, object) = change(&mut random, &assignment);
            assignment.apply(Difference {
                put: object.into_iter().collect(),
                gone: vec![(kind, id)],
            });
        }
        let (before, state) = (kept.clone(), |id| {
            states.get(&id).copied().unwrap_or(TaskState::New)
        });
        let is_changed = builder.update(&mut kept, &assignment, state, "n1");
        assert_eq!(kept, part(&assignment, state, "n1"), "step {step}");
        assert_eq!(is_changed, kept != before, "step {step}");
    }
}

#[test]
fn the_change_of_a_task_outdates_only_that_task_and_its_service() {
    let (mut assignment, mut builder) = (World::new().assignment(), Builder::default());
    for number in 0..5 {
        let service = Service {
            id: Id::new(10 + number),
            ..service()
        };
        let task = Task {
            service: service.id,
            ..task(20 + number, "")
        };
        let put = vec![Service::wrap(service.into()), Task::wrap(task.into())];
        assignment.apply(Difference {
            put,
            gone: Vec::new(),
        });
    }
    builder.update(
        &mut NodePart::default(),
        &assignment,
        |_| TaskState::Running,
        "n1",
    );
    let mut states = builder.states.clone();
    states.insert(Id::new(22), TaskState::Failed);
    let Outdated {
        services, tasks, ..
    } = builder.outdated(&assignment, &states);
    assert_eq!(
        (services, tasks),
        ([Id::new(12)].into(), [Id::new(22)].into())
    );
}
