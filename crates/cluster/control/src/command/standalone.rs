//! Reports of nodes about their standalone containers.

use std::collections::BTreeSet;

use model::Id;
use model::spec::ServiceSpec;

use crate::draft::Draft;
use crate::object::{Node, NodeContainers, StandaloneContainer};
use crate::state::State;

/// Replaces the containers of a node, as far as they fit.
pub fn report_containers(draft: &mut Draft, node: Id, mut containers: Vec<StandaloneContainer>) {
    NodeContainers::limit(&mut containers);
    if containers.is_empty() || draft.get::<Node>(node).is_none() {
        return draft.remove::<NodeContainers>(node);
    }
    let known = draft.get::<NodeContainers>(node);
    let meta = known.map(|it| it.meta).unwrap_or_default();
    draft.put(NodeContainers {
        id: node,
        meta,
        containers,
    });
}

/// A warning for each container that would lose a published port to a service.
pub(super) fn warnings(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let containers = state
        .all::<NodeContainers>()
        .flat_map(|node| node.containers.iter().map(|it| (node.id, it)));
    let ports = spec.endpoint.ports.iter();
    let ports =
        BTreeSet::from_iter(ports.filter_map(|it| Some((it.published?.get(), it.protocol))));
    let warnings = containers.filter_map(|(node, container)| {
        let taken = container
            .ports
            .iter()
            .find(|it| ports.contains(&(it.port, it.protocol)))?;
        let node = &state.get::<Node>(node)?.description.hostname;
        Some(format!(
            "container {} on {node} publishes port {}, and loses it while {} publishes the same port on that node; give the container or the service another port",
            container.name, taken.port, spec.name
        ))
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reaper::Reaper;
    use crate::testing::{World, port, service};

    const NODE: Id = Id::new(1);

    #[test]
    fn a_report_is_bounded_written_once_and_removed_with_its_node() {
        let mut world = World::with_nodes(1);
        let all = vec![container(40 << 10), container(30 << 10), container(1)];
        world.decide(|draft| report_containers(draft, NODE, all.clone()));
        let stored = world.state.get::<NodeContainers>(NODE).unwrap();
        assert_eq!(stored.containers, [all[0].clone(), all[2].clone()]);

        let mut draft = Draft::new(&world.state, world.time, 1);
        report_containers(&mut draft, NODE, all);
        assert_eq!(draft.finish(), None);

        world.decide(|draft| {
            draft.remove::<Node>(NODE);
            Reaper::default().decide(draft);
        });
        assert_eq!(world.state.get::<NodeContainers>(NODE), None);
    }

    #[test]
    fn a_service_that_takes_the_port_of_a_container_gets_a_warning() {
        let (mut world, mut container) = (World::with_nodes(1), container(1));
        container.ports.push(crate::StandalonePort {
            address: None,
            port: 80,
            target: 80,
            protocol: model::Protocol::Tcp,
        });
        world.decide(|draft| report_containers(draft, NODE, vec![container]));
        let mut spec = service(1, "web", 1).spec;
        for (number, count) in [(81, 0), (80, 1)] {
            spec.endpoint.ports = vec![port(number)];
            assert_eq!(warnings(&world.state, &spec).len(), count);
        }
    }

    fn container(label_bytes: usize) -> StandaloneContainer {
        StandaloneContainer {
            id: Id::new(label_bytes as u128),
            name: format!("c{label_bytes}"),
            labels: [("netd.tags".to_owned(), "x".repeat(label_bytes))].into(),
            ports: Vec::new(),
            is_healthy: true,
        }
    }
}
