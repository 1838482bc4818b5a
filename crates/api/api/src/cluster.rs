//! What managers keep: nodes, services, their tasks, networks, secrets and configs.
//!
//! Every object has a spec, which is what somebody wants, and beside it what has become of that. What a spec
//! leaves out has a default, which is filled in when the spec is read back. Objects are named by name,
//! identifier or the beginning of one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An enum of which each value is a word on the wire and on the command line.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $value:ident $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$about])* #[serde(rename = $text)] $value,)*
        }

        impl $name {
            /// The word on the wire.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$value => $text,)*
                }
            }
        }

        impl std::str::FromStr for $name {
            type Err = crate::cluster::UnknownWord;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                match text {
                    $($text => Ok(Self::$value),)*
                    _ => Err(crate::cluster::UnknownWord(&[$($text),*])),
                }
            }
        }
    };
}

mod canary;
mod cgroup;
mod container;
mod data;
mod log;
mod membership;
mod mount;
mod network;
mod node;
mod options;
mod security;
mod service;
mod spec;
mod task;

pub use canary::{Canaries, Canary, CanaryOptions, CanaryStart, CanaryState, CanaryTraffic};
pub use cgroup::{BlockLimit, BlockLimitKind, Cgroup};
pub use container::{Container, Device, ExtraHost, RegistryLogin, Ulimit};
pub use data::{Contents, Data, DataSpec, NetworkReference, References};
pub use log::{LogEvent, LogLine, LogQuery};
pub use membership::{
    Authority, Backup, Cluster, ClusterSpec, Entered, Founding, JoinTokens, Joining, Membership,
    NodePlace, OldNode, Restoring, Rotation, Succession, UnlockKey,
};
pub use mount::{BindRecursive, Mount, MountError, MountKind};
pub use network::{Attaching, NetworkChange, NetworkSpec, SubnetSpec};
pub use node::{Availability, Disk, Node, NodeSpec, Role};
pub(crate) use options::without_brackets;
pub use options::{OptionError, is_cdi_name};
pub use security::SecurityOption;
pub use service::{Scale, Service, ServicePort, ServiceVip, UpdateStatus};
pub use spec::{
    DataUse, EndpointMode, FailureAction, Health, Mode, NetworkUse, Placement, Publish, Resources,
    Restart, RestartCondition, ServiceSpec, TaskSpec, UpdateOrder, UpdatePolicy,
};
pub use task::{Task, TaskNetwork};

/// Notes about an object.
pub type Labels = BTreeMap<String, String>;

/// A word that means nothing here; those that do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected one of {}", .0.join(", "))]
pub struct UnknownWord(pub &'static [&'static str]);

/// That an object is there, or goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Reference {
    /// Its identifier: 25 digits of base 36.
    #[serde(rename = "ID")]
    pub id: String,
}

/// Another spec for an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Change<S> {
    /// The version of the object that this was thought of. Any other is refused with "update out of
    /// sequence".
    pub version: u64,
    /// What is wanted.
    pub spec: S,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_reads_back_from_the_wire_and_the_command_line() {
        let text = serde_json::to_string(&Availability::Drain).unwrap();
        assert_eq!(text, r#""drain""#);
        assert_eq!("drain".parse(), Ok(Availability::Drain));
        let refusal = "drained".parse::<Availability>().unwrap_err();
        assert_eq!(refusal.to_string(), "expected one of active, pause, drain");
    }

    #[test]
    fn a_service_needs_no_more_than_a_name_and_a_command() {
        let text =
            r#"{"Name":"web","Task":{"Command":["serve"]},"Mode":{"Replicated":{"Replicas":3}}}"#;
        let spec: ServiceSpec = serde_json::from_str(text).unwrap();
        assert_eq!(spec.mode, Mode::Replicated { replicas: 3 });
        assert_eq!(spec.task.command, ["serve"]);
        let misspelt = r#"{"Name":"web","Labls":{}}"#;
        assert!(serde_json::from_str::<ServiceSpec>(misspelt).is_err());
    }
}
