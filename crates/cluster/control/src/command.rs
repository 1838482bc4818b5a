//! Commands of users.
//!
//! Each command validates its request against the draft and changes it. A refused command leaves the draft as it was,
//! and returns Swarm's text. Addresses, tasks and other consequences are decisions of the leader. A `version` is that
//! of the object which the user has seen.

mod access;
mod admission;
mod alert;
mod canary;
mod certificate;
mod cluster;
mod data;
mod disruptions;
mod edge;
mod error;
mod finding;
mod firewall;
mod keys;
mod labels;
mod network;
mod node;
mod policy;
mod policy_paths;
mod port_rule;
mod proxy;
mod service;
mod stack;
mod standalone;
mod steering;
mod takeover;
mod token;
mod upkeep;
mod versions;
mod volume;

pub use access::changes_access;
pub use admission::{
    Admitted, Observed, Origin, Request, Verb, admit, create_service, update_service,
};
pub use alert::{create_alert, suspend_alerts};
pub use canary::{abort_canary, judge_canary, promote_canary, start_canary, update_canary};
pub use certificate::{add_certificate, remove_certificate, renew_certificate};
pub(crate) use cluster::existing;
pub use cluster::{create_cluster, replace_ca, rotate_secret, rotate_unlock_key, update_cluster};
pub use data::{
    create_config, create_secret, remove_config, remove_secret, update_config, update_secret,
};
pub use disruptions::unready_warnings;
pub use edge::holders::{
    AddressLoss, AddressReport, address_losses, kept_ports, left_servers, local_servers,
};
pub use edge::ports::{Exposure, set_forwards};
pub use edge::{block, create_address, end_move, move_address, remove_address, unblock};
pub use error::{
    AlertRefusal, BadAddress, BadEdge, CanaryRefusal, CommandError, CommandErrorKind, ProxyRefusal,
    StackRefusal, UpkeepRefusal, VolumeRefusal,
};
pub use finding::{Code, Finding, Severity};
pub use firewall::set_firewall;
pub(crate) use keys::revoke_keys;
pub use keys::{adopt_keys, advance_keys, rotate_keys};
pub use network::{
    ContainerAttachment, attach, attach_container, create_network, detach, encrypt_network,
    order_networks, remove_network, renumber_network,
};
pub use node::{
    Removal, add_node, register_manager, remove_node, remove_other_managers, reset_other_nodes,
    set_node_role, update_node,
};
pub use policy::{change_network_clients, network_warnings, orphaned_rules};
pub use policy_paths::path_warnings;
pub use port_rule::change_port_rule;
pub use proxy::{ProxyChange, create_proxy, proxy_spec, remove_proxy, update_proxy};
pub use service::{remove_service, run_job};
pub(crate) use stack::finish_rollback;
pub use stack::{
    DeployStep, HoldRequest, StackMember, StackRemarks, StackRollback, VERSION_LABEL, check_hold,
    deploy_stack, hold_stack, is_changing_access, read_releases, release_stack,
    remove_stack_resources, remove_stack_services, renew_hold, roll_back_stack, stack_members,
};
pub use standalone::report_containers;
pub use takeover::{forget_returned, forget_takeover, may_add_claims, write_takeover};
pub use token::{MAX_TOKENS, NewToken, create_token, remove_all_tokens, remove_token};
pub use upkeep::{disable_backups, enable_backups, rebalance, request_backups};
pub use versions::check_version;
pub use volume::{
    FoundCopy, awaited_volumes, forget_contender, forget_volume, has_many_writers, move_volume,
    obstacles, own_imported, recover_volume, report_volume, report_volume_names, unknown_volumes,
};
