//! Commands of users.
//!
//! Each command validates its request against the draft and changes it. A refused command leaves the draft as it was,
//! and returns Swarm's text. Addresses, tasks and other consequences are decisions of the leader. A `version` is that
//! of the object which the user has seen.

mod access;
mod cluster;
mod data;
mod disruptions;
mod edge;
mod error;
mod keys;
mod labels;
mod network;
mod node;
mod policy;
mod policy_paths;
mod service;
mod stack;
mod standalone;
mod steering;
mod takeover;
mod token;
mod upkeep;
mod versions;
mod volume;

pub use access::{changes_access, update_losses};
pub(crate) use cluster::existing;
pub use cluster::{create_cluster, replace_ca, rotate_secret, rotate_unlock_key, update_cluster};
pub use data::{
    create_config, create_secret, remove_config, remove_secret, update_config, update_secret,
};
pub use disruptions::{disruption_warnings, unready_warnings};
pub use edge::holders::{
    AddressLoss, AddressReport, address_losses, left_servers, local_servers, unreached_services,
    withheld_ports,
};
pub use edge::ports::{
    address_warnings, admit_nodes, connect_nodes, new_exposures, set_address_ports,
};
pub use edge::reach::reach_warnings;
pub use edge::{BadEdge, block, create_address, end_move, move_address, remove_address, unblock};
pub use error::{CommandError, CommandErrorKind};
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
pub use service::{
    BadAddress, Rollback, adjust_service, create_service, remove_service, roll_back_service,
    run_job, update_service,
};
pub use stack::{
    DeployStep, HoldRequest, RollbackScope, StackMember, StackRefusal, StackRemarks, VERSION_LABEL,
    check_docker_deploy, check_hold, check_successor, deploy_stack, has_job_failed, hold_stack,
    inherit, inherit_ports, is_changing_access, keep_completed, note_other_client, prune_window,
    refuse_once, release_stack, remove_stack_resources, remove_stack_services, renew_hold,
    roll_back_stack, stack_members, undo_prune,
};
pub use standalone::report_containers;
pub use takeover::{check_swarm_claims, forget_returned, may_add_claims};
pub use token::{MAX_TOKENS, NewToken, create_token, remove_token};
pub use upkeep::{UpkeepRefusal, disable_backups, enable_backups, rebalance, request_backups};
pub use versions::check_version;
pub use volume::{
    FoundCopy, VolumeRefusal, adopt_volumes, awaited_volumes, check_obstacles, forget_contender,
    forget_volume, has_many_writers, move_volume, obstacles, own_imported, recover_volume,
    report_volume, report_volume_names, unknown_volumes, volume_warnings,
};

use model::spec::ServiceSpec;

use crate::state::State;

/// Warnings for the labels of a service that have no effect yet, and for the ports that it takes from containers.
/// The services that are `coming` count as present.
#[must_use]
pub fn service_warnings(state: &State, spec: &ServiceSpec, coming: &[ServiceSpec]) -> Vec<String> {
    [
        policy::warnings(state, spec, coming),
        policy_paths::of_service(state, spec),
        steering::warnings(state, spec),
        edge::ports::warnings(state, spec, coming),
        edge::reach::warnings(state, spec),
        labels::warnings(spec),
        upkeep::warnings(spec),
        service::log::of(spec)
            .map(model::spec::LogSpec::warnings)
            .unwrap_or_default(),
        standalone::warnings(state, spec),
    ]
    .concat()
}
