//! Ranking of nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use model::Id;

use super::fit::misfit;
use super::node_info::{NodeInfo, Rank};
use crate::constraint::label;
use crate::object::{DiskState, Task};

/// The order of nodes, the best one first, and the index of a node.
type Place = (DiskState, Rank, usize);

/// Yields the best node for each of several equal tasks. A node comes as often as it has room.
#[derive(Debug)]
pub(super) struct Ranking<'a> {
    hosts: &'a mut [NodeInfo],
    task: &'a Task,
    buckets: Vec<Bucket>,
}

/// Nodes with the same values of the labels over which tasks are spread.
#[derive(Debug)]
struct Bucket {
    values: Vec<String>,
    /// Tasks of the service on all nodes that share the first value, the first two, and so on. Each value gets equally
    /// many tasks, whatever the number of its nodes.
    tasks: Vec<u64>,
    /// Nodes with room, the best one on top.
    nodes: BinaryHeap<Reverse<Place>>,
}

impl<'a> Ranking<'a> {
    pub(super) fn new(hosts: &'a mut [NodeInfo], task: &'a Task) -> Self {
        let mut buckets: BTreeMap<Vec<&str>, (u64, Vec<_>)> = BTreeMap::new();
        for (index, host) in hosts.iter().enumerate() {
            let keys = task.spec.placement.spread.iter();
            let values = keys.filter_map(|key| label(&host.node, key)).collect();
            let (tasks, nodes) = buckets.entry(values).or_default();
            *tasks += host.lasting();
            if misfit(task, host).is_none() {
                nodes.push(Reverse(place(host, index)));
            }
        }
        let bucket = |(values, (tasks, nodes)): (Vec<&str>, (u64, Vec<_>))| Bucket {
            tasks: vec![tasks; values.len()],
            values: values.into_iter().map(str::to_owned).collect(),
            nodes: nodes.into(),
        };
        let mut buckets: Vec<_> = buckets.into_iter().map(bucket).collect();
        add_up(&mut buckets);
        buckets.retain(|bucket| !bucket.nodes.is_empty());
        Self {
            hosts,
            task,
            buckets,
        }
    }
}

/// A node on which the service keeps failing is worse than any node that may have room.
fn place(host: &NodeInfo, index: usize) -> Place {
    let rank @ (failures, ..) = host.rank();
    let avoided = if failures > 0 {
        DiskState::Full
    } else {
        host.avoided
    };
    (avoided, rank, index)
}

/// Sums up `tasks` from its last element. Buckets are sorted by their values, so those that share the first few are
/// adjacent.
fn add_up(buckets: &mut [Bucket]) {
    let levels = buckets.first().map_or(0, |bucket| bucket.values.len());
    for level in 1..levels {
        for branch in buckets.chunk_by_mut(|a, b| a.values[..level] == b.values[..level]) {
            let sum = branch.iter().filter_map(|bucket| bucket.tasks.last()).sum();
            for bucket in branch {
                bucket.tasks[level - 1] = sum;
            }
        }
    }
}

impl Iterator for Ranking<'_> {
    type Item = Id;

    fn next(&mut self) -> Option<Id> {
        let buckets = self.buckets.iter().enumerate();
        let (best, _) = buckets.min_by(|(_, a), (_, b)| a.order().cmp(&b.order()))?;
        let Reverse((.., index)) = self.buckets[best].nodes.pop()?;
        let host = &mut self.hosts[index];
        let node = host.node.id;
        host.take(self.task);
        if misfit(self.task, host).is_none() {
            self.buckets[best].nodes.push(Reverse(place(host, index)));
        }
        self.count(best);
        self.buckets.retain(|bucket| !bucket.nodes.is_empty());
        Some(node)
    }
}

impl Ranking<'_> {
    /// Counts a new task in a bucket and all that share some of its values.
    fn count(&mut self, index: usize) {
        let values = self.buckets[index].values.clone();
        for bucket in &mut self.buckets {
            let pairs = bucket.values.iter().zip(&values);
            let shared = pairs.take_while(|(a, b)| a == b).count();
            bucket.tasks[..shared].iter_mut().for_each(|it| *it += 1);
        }
    }
}

impl Bucket {
    fn order(&self) -> (Option<DiskState>, &[u64], Option<&Place>) {
        let best = self.nodes.peek().map(|Reverse(place)| place);
        (best.map(|(avoided, ..)| *avoided), &self.tasks, best)
    }
}
