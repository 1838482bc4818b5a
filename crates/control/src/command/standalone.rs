//! Reports of nodes about their standalone containers.

use model::Id;

use crate::draft::Draft;
use crate::object::{Node, NodeContainers, StandaloneContainer};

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reaper::Reaper;
    use crate::testing::World;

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
