//! Refusals of commands about volumes.

/// The reason why a command about a volume was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VolumeRefusal {
    /// No task has claimed it, or it is on a device.
    #[error(
        "no volume {0} has an owner: see `netctl volume ls`; only those of single tasks have one"
    )]
    NoOwner(String),
    #[error("volume {name} is moving to {to}: wait, or cancel by a move to its owner")]
    Moving { name: String, to: String },
    #[error(
        "volume data is on {owner} ({name}), which is down: see `netctl volume recover --help`"
    )]
    OwnerDown { name: String, owner: String },
    #[error("the tasks of volume {name} cannot run on {node}: {reason}")]
    Unfit {
        name: String,
        node: String,
        reason: String,
    },
    /// Its tasks are known to run.
    #[error("volume {name} is in use on {node}, which is up: see `netctl volume move`")]
    InUse { name: String, node: String },
    #[error("volume {0} has an owner: name the node whose copy is to be used")]
    NoNode(String),
    #[error("volume {0} is on a device and has no owner: leave the node out")]
    OnDevice(String),
    /// The removal of a node would lose data, or allow a second writer.
    #[error(
        "node {node} has the data of volumes, or may still write them ({}): move them, or turn the node off and use --force",
        names.join(", ")
    )]
    NodeHas { node: String, names: Vec<String> },
    #[error("services have their directories on {node}, and cannot leave ({}): scale them to 0 first, or use --availability pause", services.join(", "))]
    Tied { node: String, services: Vec<String> },
    #[error(
        "service {service} would have no node, since its takeover keeps it on {pin} until `netctl migrate finish`: scale it to 0 first, or change its constraints with netctl's --force-data"
    )]
    Stranded { service: String, pin: String },
    #[error("the volume label netd.scope can only be `node` or `shared`, not `{0}`")]
    Scope(String),
    /// Only a person knows which one is right.
    #[error(
        "it is not clear which copy of volume {name} to use ({}): pick one with `netctl volume recover {name} NODE`, or label it netd.scope=node if any will do",
        copies.join("; ")
    )]
    Copies { name: String, copies: Vec<String> },
}
