//! Refusals of commands about volumes.

/// The reason why a command about a volume was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VolumeRefusal {
    /// No task has claimed it, or it is on a device.
    #[error(
        "no volume {0} has an owner: only the volume of a service with a single task belongs to a node; check the name with `netctl volume ls`"
    )]
    NoOwner(String),
    #[error(
        "volume {name} is moving to {to}: wait for the move, or cancel it with `netctl volume move {name} OWNER`, where OWNER is the node that the volume leaves"
    )]
    Moving { name: String, to: String },
    #[error(
        "volume data is on {owner} ({name}), which is down; start the node, or if the node is lost, see `netctl volume recover --help`"
    )]
    OwnerDown { name: String, owner: String },
    #[error("the tasks of volume {name} cannot run on {node}: {reason}")]
    Unfit {
        name: String,
        node: String,
        reason: String,
    },
    /// Its tasks are known to run.
    #[error(
        "volume {name} is in use on {node}, which is up: a recovery is only for a lost node or disk; to change the node, run `netctl volume move {name} NODE`"
    )]
    InUse { name: String, node: String },
    #[error(
        "volume {0} has an owner: name the node whose copy is to be used, as in `netctl volume recover {0} NODE`"
    )]
    NoNode(String),
    #[error(
        "volume {0} is on a device and has no owner: a recovery takes no node; run `netctl volume recover {0}`"
    )]
    OnDevice(String),
    /// The removal of a node would lose data, or allow a second writer.
    #[error(
        "node {node} has the data of volumes, or may still write them ({}): the cluster would lose this data; move the volumes with `netctl volume move`, or turn the node off and use --force",
        names.join(", ")
    )]
    NodeHas { node: String, names: Vec<String> },
    #[error("services have their directories on {node}, and cannot leave ({}): a drain does not move directories; scale the services to 0 first, or use --availability pause", services.join(", "))]
    Tied { node: String, services: Vec<String> },
    #[error(
        "service {service} would have no node: its takeover keeps it on {pin} until `netctl migrate finish`; scale the service to 0 first, or change its constraints with netctl's --force-data"
    )]
    Stranded { service: String, pin: String },
    #[error("the volume label netd.scope can only be `node` or `shared`, not `{0}`")]
    Scope(String),
    /// Only a person knows which one is right.
    #[error(
        "it is not clear which copy of volume {name} to use ({}): pick a copy with `netctl volume recover {name} NODE`, or label the volume netd.scope=node if any copy will do",
        copies.join("; ")
    )]
    Copies { name: String, copies: Vec<String> },
}
