//! The fewest moves after which tasks are spread as the scheduler would spread new ones.
//!
//! A node's load is a list: the service's tasks for each of its spread labels, those on the node, and all tasks on the node.
//! A task moves if, not counting it, another node has a lower load than its own. Each move lowers the sums of squares, so they end.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Id;

use super::fit::misfit;
use super::node_info::{NodeInfo, NodeSet};
use crate::constraint::label;
use crate::object::{DiskState, Node, Service, Task, TaskMove};
use crate::state::State;

/// Most moves of one service in one plan.
const MAX_MOVES: usize = 1000;

/// The moves by service. Each service is spread first, since that may even out the nodes, too.
pub(crate) fn plan_moves(
    state: &State,
    services: &[Arc<Service>],
    is_target: impl Fn(Id) -> bool,
) -> BTreeMap<Id, Vec<TaskMove>> {
    let mut hosts = NodeSet::of(state);
    let mut plan = BTreeMap::<Id, Vec<TaskMove>>::new();
    for by_total in [false, true] {
        for service in services {
            let moves = plan.entry(service.id).or_default();
            let mut movable = BTreeMap::<_, Vec<_>>::new();
            hosts.all_mut().iter_mut().for_each(|it| it.of_service = 0);
            for task in state.tasks_of(service.id).filter(|it| it.is_wanted()) {
                let target = moves.iter().find(|it| it.task == task.id).map(|it| it.to);
                let Some(host) = target.or(task.node).and_then(|it| hosts.get_mut(it)) else {
                    continue;
                };
                host.of_service += 1;
                if target.is_none() && host.is_open {
                    movable.entry(host.node.id).or_default().push(task);
                }
            }
            let Some(&any) = movable.values().flatten().next() else {
                continue;
            };
            let successor = Task {
                spec: Arc::new(service.spec.task.clone()),
                ..Task::clone(any)
            };
            let hosts = hosts.all_mut();
            while moves.len() < MAX_MOVES
                && let Some((from, to)) = next_move(
                    hosts,
                    &successor,
                    |it| movable.get(&it).is_some_and(|it| !it.is_empty()),
                    &is_target,
                    by_total,
                )
                && let Some(task) = movable.get_mut(&hosts[from].node.id).and_then(Vec::pop)
            {
                hosts[from].count_out();
                hosts[to].take(&successor);
                moves.push(TaskMove {
                    task: task.id,
                    to: hosts[to].node.id,
                    successor: None,
                });
            }
        }
    }
    plan.retain(|_, it| !it.is_empty());
    plan
}

/// The indexes of the nodes of the best move.
fn next_move(
    hosts: &[NodeInfo],
    task: &Task,
    is_source: impl Fn(Id) -> bool,
    is_target: impl Fn(Id) -> bool,
    by_total: bool,
) -> Option<(usize, usize)> {
    let mut buckets = BTreeMap::<_, Vec<_>>::new();
    for (index, host) in hosts.iter().enumerate() {
        buckets
            .entry(spread_values(&host.node, task))
            .or_default()
            .push(index);
    }
    let mut counts = BTreeMap::<_, u64>::new();
    let (mut sources, mut targets) = (Vec::new(), Vec::new());
    for (values, members) in &buckets {
        let members = || members.iter().copied();
        for level in 1..=values.len() {
            *counts.entry(&values[..level]).or_default() +=
                members().map(|it| hosts[it].of_service).sum::<u64>();
        }
        let rank = |it: &usize| hosts[*it].rank();
        let fits = |it: &usize| {
            is_target(hosts[*it].node.id)
                && hosts[*it].avoided == DiskState::Good
                && misfit(task, &hosts[*it]).is_none()
        };
        sources.extend(
            members()
                .filter(|it| is_source(hosts[*it].node.id))
                .max_by_key(rank)
                .map(|it| (values, it)),
        );
        targets.extend(
            members()
                .filter(fits)
                .min_by_key(rank)
                .map(|it| (values, it)),
        );
    }
    // That of a node without one task of the source.
    let load = |(values, index): (&Vec<&str>, usize), source: (&Vec<&str>, usize)| {
        let levels = (1..=values.len())
            .map(|it| counts[&values[..it]] - u64::from(values[..it] == source.0[..it]));
        let (_, own, all) = hosts[index].rank();
        Vec::from_iter(levels.chain([own, all].map(|it| it - u64::from(index == source.1))))
    };
    sources.sort_by_cached_key(|it| load(*it, *it));
    sources.into_iter().rev().find_map(|source| {
        let (lowest, to) = targets.iter().map(|it| (load(*it, source), it.1)).min()?;
        let levels = lowest.len() - usize::from(!by_total);
        (lowest[..levels] < load(source, source)[..levels]).then_some((source.1, to))
    })
}

fn spread_values<'a>(node: &'a Node, task: &Task) -> Vec<&'a str> {
    task.spec
        .placement
        .spread
        .iter()
        .filter_map(|key| label(node, key))
        .collect()
}
