//! The problems of nodes, and the loss of the quorum.

use model::Id;
use model::spec::Availability;

use super::{Code, Isolation, Problem, netctl};
use crate::command::{Removal, remove_node};
use crate::draft::Draft;
use crate::object::{DiskState, Network, Node, NodeState, Reachability, is_placed};
use crate::state::State;

impl Node {
    /// The reason for its state, and its faults. Each is a sentence for the operator.
    #[must_use]
    pub fn notes(&self, state: &State) -> Vec<String> {
        let encrypts = || state.all::<Network>().any(|any| state.encrypts(any));
        let tunnel = self.description.tunnel_problem().filter(|_| encrypts());
        let mut notes = vec![
            self.advice(state),
            self.status.message.clone(),
            self.description.rejections().to_owned(),
            self.description.faults().to_owned(),
        ];
        notes.extend(tunnel.map(|reason| format!("cannot encrypt: {reason}")));
        notes.retain(|note| !note.is_empty());
        notes
    }
}

/// The key of the problem that a node has while it is down.
pub(super) fn down_key(node: Id) -> String {
    Code::NodeDown.key(node)
}

pub(super) fn of(state: &State, node: &Node) -> Vec<Problem> {
    let is_in_maintenance = node.spec.availability == Availability::Drain
        && node.manager.is_none()
        && node.status.state != NodeState::Ready
        && !state
            .tasks_on(node.id)
            .any(|task| task.slot.has_service() && is_placed(task));
    if is_in_maintenance {
        return Vec::new();
    }
    let mut all = Vec::from_iter(of_state(state, node));
    let on_node = |code, cause: &str, next| local(state, node, code, cause, next);
    let notes = node.notes(state).join("; ");
    if node.status.state == NodeState::Ready && !notes.is_empty() {
        all.push(on_node(Code::NodeFault, &notes, &["doctor"]));
    }
    let disk = node.description.disk();
    if let Some(disk) = disk.filter(|disk| disk.state() != DiskState::Good) {
        let is_avoided = disk.state() >= DiskState::NearlyFull;
        let effect = if is_avoided {
            "; new tasks avoid the node"
        } else {
            ""
        };
        let cause = disk.describe() + effect;
        let is_down = node.status.state == NodeState::Down;
        let mut problem = on_node(Code::DiskFull, &cause, &["image", "prune", "--all"]);
        problem.is_critical = is_avoided;
        if is_down {
            problem.effect_of = Some(down_key(node.id));
            (problem.next, problem.next_on) = (inspect(state, node), None);
        }
        all.push(problem);
    }
    all
}

fn of_state(state: &State, node: &Node) -> Option<Problem> {
    let (name, status) = (reference(state, node), &node.status);
    let since_change = |problem| Problem {
        since: status.since,
        ..problem
    };
    let remote = |code, cause: &str, next| since_change(problem(state, node, code, cause, next));
    let is_behind = |manager: &crate::Manager| manager.reachability == Reachability::Unreachable;
    Some(match status.state {
        NodeState::Down if node.has_left() => {
            let mut draft = Draft::new(state, state.time(), 0);
            match remove_node(&mut draft, node.id, Removal::Down) {
                Ok(()) => remote(
                    Code::NodeLeft,
                    "the node is still in the list",
                    netctl(&["node", "rm", &name]),
                ),
                Err(refusal) => remote(Code::NodeLeft, &refusal.to_string(), inspect(state, node)),
            }
        }
        NodeState::Down => {
            let cause = if node.is_silent() {
                "the node does not answer: check that the machine is on, and that netd runs"
            } else {
                &status.message
            };
            let host = &node.description.hostname;
            remote(Code::NodeDown, cause, netctl(&["events", "--node", host]))
        }
        NodeState::Unknown if status.message.is_empty() => remote(
            Code::NodeNotReady,
            "the node has joined, and has not connected since",
            inspect(state, node),
        ),
        NodeState::Unknown => since_change(local(
            state,
            node,
            Code::NodeNotReady,
            &status.message,
            &["status"],
        )),
        NodeState::Ready if node.manager.as_ref().is_some_and(is_behind) => local(
            state,
            node,
            Code::ManagerUnreachable,
            "the manager does not count for the quorum: it may be locked, cut off, or have a full disk",
            &["cluster", "inspect"],
        ),
        NodeState::Ready => return None,
    })
}

/// Nodes of the same name may follow each other, so the key has the identifier.
fn problem(state: &State, node: &Node, code: Code, cause: &str, next: String) -> Problem {
    let name = Some(state.node_name(node.id)).filter(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| node.id.to_string());
    Problem {
        key: code.key(node.id),
        ..Problem::new(code, &name, cause, node.meta.updated, next)
    }
}

/// A problem whose next command runs on the node itself.
fn local(state: &State, node: &Node, code: Code, cause: &str, next: &[&str]) -> Problem {
    Problem {
        next_on: Some(node.description.hostname.clone()),
        ..problem(state, node, code, cause, netctl(next))
    }
}

fn inspect(state: &State, node: &Node) -> String {
    netctl(&["node", "inspect", &reference(state, node)])
}

/// The name of a node in commands, or its identifier if the name is ambiguous.
fn reference(state: &State, node: &Node) -> String {
    let name = &node.description.hostname;
    if name.is_empty() || state.nodes_named(name).nth(1).is_some() {
        return node.id.to_string();
    }
    name.clone()
}

/// The state in which the nodes are down that do not answer an isolated manager.
pub(super) fn as_seen(state: &State, isolation: &Isolation) -> State {
    let mut draft = Draft::new(state, state.time(), 0);
    for (id, since) in &isolation.silent {
        if !state.is_down(*id) {
            draft.change(*id, |node: &mut Node| node.set_silent(*since));
        }
    }
    State::clone(&draft)
}

/// Adds the loss of the quorum, with the missing managers as its effects. The other problems get commands that need no quorum.
pub(super) fn add_lost_quorum(state: &State, isolation: &Isolation, all: &mut Vec<Problem>) {
    let managers = || state.manager_nodes().filter(|node| node.manager.is_some());
    let lost = Vec::from_iter(managers().filter(|node| state.is_down(node.id)));
    let mut names = Vec::from_iter(lost.iter().map(|node| state.node_name(node.id)));
    names.sort();
    let remedy = match names.as_slice() {
        [] => "check `netctl cluster inspect` on each manager".to_owned(),
        [one] => format!("{one} does not answer: start that manager, or repair the network"),
        names => format!(
            "{} do not answer: start these managers, or repair the network",
            names.join(", ")
        ),
    };
    let count = managers().count();
    let cause = format!(
        "tasks keep running, but nothing can change without {} of the {count} managers; {remedy}",
        count / 2 + 1
    );
    let next = netctl(&["--stale", "node", "ls"]);
    let quorum = Problem::new(
        Code::NoQuorum,
        &isolation.manager,
        &cause,
        isolation.since,
        next,
    );
    for problem in all.iter_mut() {
        if lost.iter().any(|node| problem.key == down_key(node.id)) {
            problem.effect_of = Some(quorum.key.clone());
        }
        if problem.next_on.is_none() && problem.code != Code::NodeDown {
            problem.next = match problem.code.topic() {
                "service" => netctl(&["--stale", "service", "ps", "--no-trunc", &problem.object]),
                _ => quorum.next.clone(),
            };
        }
    }
    all.push(quorum);
}
