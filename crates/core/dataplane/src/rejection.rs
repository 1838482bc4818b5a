//! Objects that a pass has left out or applied in part, each with its reason.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use abi::{NetId, protocol};

use crate::problem::{Problem, ProblemCode};
use crate::tables::FrontendKey;

/// Maximum number of rejections in a list of problems.
const LISTED: usize = 20;

/// An object of the desired state that can fail alone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// Another node, by its underlay address.
    Node(IpAddr),
    /// A network.
    Network(NetId),
    /// An endpoint of this node, by its name.
    Endpoint(String),
    /// The gateway attachment of a task on this node, by the task's namespace.
    Task(PathBuf),
    /// A service, by its number.
    Service(u32),
    /// The network policy of a service or container, by its identity.
    Policy(String),
    /// An address on another node.
    Address(NetId, IpAddr),
}

/// The first problem of each object.
pub(crate) type Rejections = BTreeMap<Object, Problem>;

/// The problem of an entry that does not fit into a map.
pub(crate) fn full(map: &str, capacity: u64) -> Problem {
    Problem::new(
        ProblemCode::Desired,
        format!("map {map} is full: it holds {capacity} entries"),
        "fewer or smaller services and networks",
    )
}

/// Prefixes a problem with its consequence.
pub(crate) fn explain(consequence: &str, problem: &Problem) -> Problem {
    let message = format!("{consequence}: {}", problem.message);
    Problem::new(problem.code, message, &problem.needed)
}

/// Names a frontend in messages.
pub(crate) fn frontend_name(key: &FrontendKey) -> String {
    match key {
        FrontendKey::Published(it) => {
            let is_tcp = it.protocol == protocol::TCP;
            format!(
                "published port {}/{}",
                it.port,
                if is_tcp { "tcp" } else { "udp" }
            )
        }
        FrontendKey::Service(it) if it.port == 0 => format!("VIP {}", IpAddr::from(it.address)),
        FrontendKey::Service(it) => format!("VIP {}", SocketAddr::new(it.address.into(), it.port)),
    }
}

/// The first problems, and the number of the others.
pub(crate) fn summary(rejections: &Rejections) -> Vec<Problem> {
    let mut problems: Vec<Problem> = rejections.values().take(LISTED).cloned().collect();
    if rejections.len() > LISTED {
        let message = format!("{} more objects are not applied", rejections.len() - LISTED);
        problems.push(Problem::new(ProblemCode::Desired, message, ""));
    }
    problems
}
