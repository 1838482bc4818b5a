//! The replicated state of a cluster, and all decisions about it.
//!
//! All managers have the same [`State`]. The leader makes its decisions in a [`Draft`], in which each one sees those
//! before it, and proposes them as one [`Transaction`]. All managers apply committed transactions in the same way.
//!
//! ```text
//! users, agents ─► Draft: allocator → orchestrators → updater → scheduler → … ─► Transaction ─► the log
//!        State ◄─ apply, on every manager ◄────────────────────────────────────────────────────────┘
//! ```
//!
//! The caller provides time and random numbers: there are no sockets and no clocks here.
#![forbid(unsafe_code)]

pub mod alerts;
mod allocator;
mod api_socket;
mod assignment;
pub mod backups;
pub mod ca;
mod ca_rotation;
mod canary;
pub mod certificates;
mod change;
pub mod command;
mod command_line;
mod constraint;
mod draft;
mod encoded;
mod encryption;
mod endings;
mod enforcer;
mod format9;
mod hosts;
mod keys;
mod leader;
pub mod lost;
mod new_tasks;
mod nodes;
mod object;
mod orchestrator;
mod ownership;
mod parts;
pub mod problems;
mod quotas;
mod reaper;
mod rebalancer;
mod releases;
mod replacement;
mod reports;
mod restart;
mod restrictions;
mod rewind;
mod roles;
mod routes;
mod run_timeout;
mod runs;
mod saved_specs;
mod schedule;
mod scheduler;
mod settled;
mod shared_network;
mod state;
mod takeover;
mod template;
#[cfg(test)]
mod testing;
mod time;
mod timers;
mod updater;
mod upgrade;
mod volumes;

pub use api_socket::{API_LABEL, has_api_socket};
pub use assignment::{Assignment, Difference};
pub use constraint::meets;
pub use draft::Draft;
pub use encryption::automatic::{JoinObstacle, JoiningEnd, prepare_join};
pub use encryption::keys::{EncryptionSnapshot, EncryptionTracker, KeyDifference};
pub use encryption::{EncryptingNode, Encryption};
pub use format9::left_ties_of_format_9;
pub use keys::{GossipKey, GossipKeyRing};
pub use leader::Leader;
pub use model::spec::unnamed_volume;
pub use new_tasks::takes_task;
pub use nodes::{Faults, GossipState, HeartbeatPeriod, Silence};
pub use object::{
    AcmeAccount, AcmeOrder, AcmeSettings, Alert, AlertFormat, AlertMessages, AlertPurpose,
    Announcement, ApiToken, Arrival, Attachment, BackupRecord, BackupSettings, Backups,
    BadGenericResource, Canary, CanarySettings, CanaryState, Certificate, Cluster, Config,
    Delivery, Description, Disk, DiskState, Edge, EndedRun, EndingSeries, Endpoint,
    FloatingAddress, GenericResources, GoodBackup, IssuedCertificate, Kind, LeftTies, LoadState,
    Manager, Meta, Move, MoveFailure, MoveProgress, MoveState, Network, Node, NodeContainers,
    NodeCopy, NodeData, NodeState, NodeStatus, NodeVolumes, Object, OrderFailure, Origin, Outcome,
    PortRule, ProblemRecord, Proxy, Published, Reachability, Rebalance, Release, RemovedService,
    Renewal, Revision, Runs, STACK_LABEL, SavedRevision, Secret, Service, Slot, StackHistory,
    StackHold, StandaloneContainer, StandalonePort, Stored, Table, Takeover, Task, TaskEndings,
    TaskMove, TaskState, TaskStatus, Tie, TokenRole, TunnelEnd, Uncovered, UnnamedVolumes, Update,
    UpdateState, Vip, Volume, VolumeEvent, VolumeFiles, VolumeReport, VolumeUser, stack_of,
};
pub use rebalancer::{RebalancePlan, Unmovable};
pub use releases::verdict::has_job_failed;
pub use replacement::{awaits_move, is_outdated, restarts_process};
pub use restrictions::firewall::bypasses;
pub use restrictions::ports::{Limits, Number, port_rules};
pub use roles::{Step, next_step};
pub use schedule::{BadSchedule, Schedule};
pub use settled::is_settled;
pub use state::{Change, Event, FindError, Key, Refusal, State, Sum, Transaction};
pub use template::{BadTemplate, Facts, Files};
pub use time::Time;
pub use upgrade::{held_back_by, raise_to_floor};
pub use volumes::claim::{ScopeLabel, device_of, is_shared_device};
pub use volumes::unnamed::{keeps_unnamed, may_have, passes_on};
pub use volumes::usage::VolumeUsers;
