//! Objects of the replicated state.

mod alert;
mod backup;
mod canary;
mod disk;
mod edge;
mod generic;
mod network;
mod node;
mod port_rule;
mod proxy;
mod release;
mod report;
mod service;
mod stack;
mod standalone;
mod takeover;
mod task;
mod tie;
mod token;
mod volume;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::OrdMap;
use model::Id;
use model::spec::{ClusterSpec, ConfigSpec, SecretSpec};
use serde::{Deserialize, Serialize};

pub use alert::{
    Alert, AlertFormat, AlertMessages, AlertPurpose, Announcement, Delivery, ProblemRecord,
};
pub use backup::{
    BackupRecord, BackupSettings, Backups, GoodBackup, LoadState, NodeData, Uncovered,
};
pub use canary::{Canary, CanarySettings, CanaryState};
pub use disk::{Disk, DiskState};
pub use edge::{Edge, FloatingAddress};
pub use generic::{BadGenericResource, GenericResources};
pub use network::Network;
pub use node::{Description, Manager, Node, NodeState, NodeStatus, Origin, Reachability};
pub use port_rule::PortRule;
pub use proxy::{
    AcmeAccount, AcmeOrder, AcmeSettings, Certificate, IssuedCertificate, OrderFailure, Proxy,
    Renewal,
};
pub use release::{Outcome, Release, Revision, SavedRevision, UnnamedVolumes};
pub use report::TunnelEnd;
pub use service::{
    EndedRun, Endpoint, Published, Rebalance, Runs, Service, TaskMove, Update, UpdateState, Vip,
};
pub use stack::{STACK_LABEL, StackHistory, StackHold, stack_of};
pub use standalone::{NodeContainers, StandaloneContainer, StandalonePort};
pub use takeover::Takeover;
pub use task::{Attachment, EndingSeries, Slot, Task, TaskEndings, TaskState, TaskStatus};
pub(crate) use task::{is_placed, is_wanted};
pub use tie::{LeftTies, Tie};
pub use token::{ApiToken, TokenRole};
pub use volume::{
    Arrival, Move, MoveFailure, MoveProgress, MoveState, NodeCopy, NodeVolumes, RemovedService,
    Volume, VolumeEvent, VolumeFiles, VolumeReport, VolumeUser,
};

use crate::Time;
use crate::ca::Trust;
use crate::keys::GossipKeyRing;

/// Common fields of all objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// Log index of the last change; 0 before the object is committed.
    pub version: u64,
    pub created: Time,
    pub updated: Time,
    /// The version since which the spec is the same, if a later change has left the spec alone; otherwise 0. Only services,
    /// nodes and the cluster have it: the leader records addresses, ports and status in them while clients edit their specs.
    #[serde(default)]
    pub same_spec_since: u64,
}

impl Meta {
    /// The versions that have the present spec. A client that has read one of them has missed no other client's update.
    #[must_use]
    pub const fn versions_of_spec(&self) -> RangeInclusive<u64> {
        match self.same_spec_since {
            0 => self.version..=self.version,
            first => first..=self.version,
        }
    }
}

pub type Table<T> = OrdMap<Id, Arc<T>>;

/// An object with a table of its own in [`crate::State`].
pub trait Stored: Clone + fmt::Debug {
    const KIND: Kind;

    fn id(&self) -> Id;
    fn meta(&self) -> &Meta;
    fn meta_mut(&mut self) -> &mut Meta;
    /// The name, if it is unique among objects of the kind.
    fn name(&self) -> Option<&str>;
    fn table(tables: &ObjectTables) -> &Table<Self>;
    fn wrap(this: Arc<Self>) -> Object;
    /// The object, if it is of this kind.
    fn unwrap(object: &Object) -> Option<&Arc<Self>>;
}

macro_rules! objects {
    ($($(#[$doc:meta])* $kind:ident $table:ident $text:literal $name:expr;)*) => {
        /// The objects of all kinds.
        #[derive(Clone, Debug, Default)]
        pub struct ObjectTables {
            $(pub(crate) $table: Table<$kind>,)*
        }

        impl ObjectTables {
            pub(crate) fn get(&self, kind: Kind, id: Id) -> Option<Object> {
                match kind {
                    $(Kind::$kind => self.$table.get(&id).cloned().map(Object::$kind),)*
                }
            }

            /// All objects, by kind and identifier.
            pub(crate) fn all(&self) -> impl Iterator<Item = Object> {
                std::iter::empty()$(.chain(self.$table.values().cloned().map(Object::$kind)))*
            }

            pub(crate) fn insert(&mut self, object: &Object) {
                match object {
                    $(Object::$kind(new) => drop(self.$table.insert(new.id, new.clone())),)*
                }
            }

            pub(crate) fn remove(&mut self, object: &Object) {
                match object {
                    $(Object::$kind(old) => drop(self.$table.remove(&old.id)),)*
                }
            }
        }

        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum Object {
            $($(#[$doc])* $kind(Arc<$kind>),)*
        }

        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            /// The name of the kind in messages.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $text,)*
                }
            }
        }

        impl Object {
            #[must_use]
            pub const fn kind(&self) -> Kind {
                match self {
                    $(Self::$kind(_) => Kind::$kind,)*
                }
            }

            #[must_use]
            pub fn id(&self) -> Id {
                match self {
                    $(Self::$kind(it) => it.id,)*
                }
            }

            #[must_use]
            pub fn key(&self) -> (Kind, Id) {
                (self.kind(), self.id())
            }

            #[must_use]
            pub fn meta(&self) -> &Meta {
                match self {
                    $(Self::$kind(it) => &it.meta,)*
                }
            }

            /// The name, if it is unique among objects of the kind.
            #[must_use]
            pub fn name(&self) -> Option<&str> {
                match self {
                    $(Self::$kind(it) => it.name(),)*
                }
            }

            pub(crate) fn set_meta(&mut self, meta: Meta) {
                match self {
                    $(Self::$kind(it) => Arc::make_mut(it).meta = meta,)*
                }
            }
        }

        $(impl Stored for $kind {
            const KIND: Kind = Kind::$kind;

            fn id(&self) -> Id {
                self.id
            }

            fn meta(&self) -> &Meta {
                &self.meta
            }

            fn meta_mut(&mut self) -> &mut Meta {
                &mut self.meta
            }

            fn name(&self) -> Option<&str> {
                let name: fn(&Self) -> Option<&str> = $name;
                name(self)
            }

            fn table(tables: &ObjectTables) -> &Table<Self> {
                &tables.$table
            }

            fn wrap(this: Arc<Self>) -> Object {
                Object::$kind(this)
            }

            fn unwrap(object: &Object) -> Option<&Arc<Self>> {
                if let Object::$kind(it) = object {
                    Some(it)
                } else {
                    None
                }
            }
        })*
    };
}

objects! {
    /// Settings of the whole cluster; there is one.
    Cluster clusters "cluster" |_| None;
    /// A machine.
    Node nodes "node" |_| None;
    /// A network.
    Network networks "network" |it| Some(it.spec.name.as_str());
    /// A service.
    Service services "service" |it| Some(it.spec.name.as_str());
    /// One scheduled unit of a service.
    Task tasks "task" |_| None;
    /// A secret.
    Secret secrets "secret" |it| Some(&it.spec.name);
    /// A config.
    Config configs "config" |it| Some(&it.spec.name);
    /// A volume with one writer.
    Volume volumes "volume" |it| Some(&it.name);
    /// A token of API clients.
    ApiToken tokens "token" |it| Some(&it.name);
    /// The releases of a stack.
    StackHistory stacks "stack" |it| Some(&it.name);
    /// The standalone containers of a node.
    NodeContainers containers "list of containers" |_| None;
    /// Floating addresses and blocked clients; there is at most one.
    Edge edges "list of addresses and blocks" |_| None;
    /// The names of a node's volumes.
    NodeVolumes inventories "list of volumes" |_| None;
    /// The failures and restarts of a service's tasks.
    TaskEndings endings "list of endings" |_| None;
    /// The contents of a release.
    SavedRevision revisions "revision" |_| None;
    /// The restrictions of a number that no service publishes.
    PortRule port_rules "rule of port" |rule| Some(&rule.name);
    /// The directories of a removed service.
    LeftTies left_ties "list of ties" |left| Some(&left.service);
    /// A tied directory or a volume without an owner, and its backups.
    NodeData node_data "data" |data| Some(&data.name);
    /// The record of `netctl migrate`.
    Takeover takeovers "takeover" |_| None;
    /// A receiver of alerts.
    Alert alerts "alert" |alert| Some(&alert.name);
    /// The beginning of a problem, and the alerts about it.
    ProblemRecord problems "problem" |_| None;
    /// The settings of the proxy; there is at most one.
    Proxy proxies "proxy" |_| None;
    /// The account with the proxy's CA; there is at most one.
    AcmeAccount accounts "ACME account" |_| None;
    /// A certificate of the proxy. Only added ones have unique names.
    Certificate certificates "certificate" |certificate| certificate.is_added.then_some(certificate.name.as_str());
}

impl Object {
    /// Whether both are versions of a service, a node or the cluster, and have the same spec.
    pub(crate) fn has_spec_of(&self, other: &Self) -> bool {
        match (self, other) {
            // `docker service update JOB` starts a job without a schedule again, even with the same spec. A repeated request must not.
            (Self::Service(one), Self::Service(other)) => {
                one.spec == other.spec && (one.runs.is_some() || one.iteration == other.iteration)
            }
            (Self::Node(one), Self::Node(other)) => one.spec == other.spec,
            (Self::Cluster(one), Self::Cluster(other)) => one.spec == other.spec,
            _ => false,
        }
    }
}

/// Settings of the whole cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: Id,
    pub meta: Meta,
    pub spec: ClusterSpec,
    /// CA, join tokens and unlock key.
    pub trust: Trust,
    #[serde(default)]
    pub gossip: GossipKeyRing,
    #[serde(default)]
    pub backups: Option<Box<Backups>>,
    /// After a restore, the names of the old cluster's nodes that have yet to report their volumes.
    #[serde(default)]
    pub unreturned: std::collections::BTreeSet<String>,
}

impl Cluster {
    /// A cluster that is not committed yet.
    #[must_use]
    pub fn new(id: Id, spec: ClusterSpec, trust: Trust) -> Self {
        let meta = Meta::default();
        Self {
            id,
            meta,
            spec,
            trust,
            gossip: GossipKeyRing::default(),
            backups: None,
            unreturned: [].into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Secret {
    pub id: Id,
    pub meta: Meta,
    pub spec: SecretSpec,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    pub id: Id,
    pub meta: Meta,
    pub spec: ConfigSpec,
}
