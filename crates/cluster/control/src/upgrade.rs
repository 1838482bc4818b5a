//! Raises the cluster's format.
//!
//! Data below [`Format::FLOOR`] is raised to that format before anything else is decided, so no rule needs to know
//! older formats. The next format follows when no node needs the present one. Until then each node can return to the
//! release before, and every node can be a manager.

use std::sync::Arc;

use formats::Format;

use crate::draft::Draft;
use crate::format9;
use crate::object::Node;
use crate::restrictions::firewall;
use crate::state::{State, Transaction};
use crate::time::Time;

/// The transaction that raises older data. Node records do not hold it back: a node with an older release gets no
/// session, so its record would never change.
///
/// The same transaction migrates the data, so that no command sees the floor's format with older records. `random` is a
/// random number that is used for nothing else.
#[must_use]
pub fn raise_to_floor(state: &State, now: Time, random: u128) -> Option<Transaction> {
    if state.format() >= Format::FLOOR {
        return None;
    }
    let mut draft = Draft::new(state, now, random);
    draft.raise(Format::FLOOR);
    migrate(&mut draft);
    draft.finish()
}

/// Makes the records that [`Format::FLOOR`] has. Tasks stay as they are, and a repetition changes nothing.
pub(crate) fn migrate(draft: &mut Draft) {
    format9::migrate(draft);
    firewall::begin(draft);
}

pub(crate) fn decide(draft: &mut Draft) {
    if draft.format() >= Format::NEWEST || draft.cluster().is_none() {
        return;
    }
    let nodes = draft.all::<Node>();
    let known = nodes.map(|node| node.description.newest_format()).min();
    if let Some(format) = known {
        draft.raise(format.min(Format::NEWEST));
    }
}

/// Nodes that keep the cluster from this release's newest format: they do not know it, or have not reported that they
/// do.
pub fn held_back_by(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    let is_raised = state.format() >= Format::NEWEST;
    let is_behind =
        move |node: &&Arc<Node>| !is_raised && node.description.newest_format() < Format::NEWEST;
    state.all::<Node>().filter(is_behind)
}

#[cfg(test)]
mod tests {
    use model::{HostNetworks, Id};

    use super::*;
    use crate::Leader;
    use crate::object::Task;
    use crate::testing::{World, cluster, node, service};

    #[test]
    fn older_data_is_raised_before_any_other_decision_whatever_its_nodes_have_reported() {
        for format in Format::known().filter(|format| *format < Format::FLOOR) {
            let mut draft = Draft::new(&State::default(), Time::default(), 1);
            draft.raise(format);
            draft.put(cluster());
            draft.put(service(10, "web", 1));
            let mut old = node(1);
            old.description
                .labels
                .insert("netd.format".to_owned(), format.to_string());
            draft.put(old);
            let mut state = State::default();
            state.apply(draft.finish().unwrap(), 1).unwrap();
            assert_eq!(state.format(), format);

            let mut leader = Leader::new(&state);
            let first = leader.decide(&state, Time::default(), 2).unwrap();
            assert_eq!(first.format, Some(Format::FLOOR));
            state.apply(first, 2).unwrap();
            assert_eq!(state.all::<Task>().count(), 0);
            assert!(crate::bypasses(&state).is_some(), "format {format}");
            let second = leader.decide(&state, Time::default(), 3).unwrap();
            state.apply(second, 3).unwrap();
            assert_eq!(state.all::<Task>().count(), 1, "format {format}");
            assert_eq!(state.format(), Format::FLOOR);
            assert_eq!(held_back_by(&state).count(), 1);
        }
    }

    #[test]
    fn the_format_is_raised_when_the_last_node_knows_the_next() {
        let mut world = World::with_nodes(2);
        let upgrade = |world: &mut World, number: u128| {
            let mut node = node(number);
            node.meta = world.state.get::<Node>(Id::new(number)).unwrap().meta;
            let description = node.description;
            node.description = description.reporting(&HostNetworks::default(), "");
            world.put(node);
            world.decide(decide);
        };
        upgrade(&mut world, 1);
        assert_eq!(world.state.format(), Format::FLOOR);
        let behind: Vec<_> = held_back_by(&world.state).map(|node| node.id).collect();
        assert_eq!(behind, [Id::new(2)]);
        upgrade(&mut world, 2);
        assert_eq!(world.state.format(), Format::NEWEST);
        world.put(node(3));
        assert_eq!(held_back_by(&world.state).count(), 0);
    }
}
