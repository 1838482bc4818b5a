//! [`NodeApi`] for this node: each operation is the function that is imported here under its name.

use api::operations::*;

use crate::ThisNode;
use crate::audit::Request;
use crate::build::{build as build_image, prune as prune_builds};
use crate::discovery::feed::{catalog, catalog_changes};
use crate::dns::{counts as dns_counts, show as dns};
use crate::doctor::list as doctor;
use crate::drops::{audits as node_audits, denials as node_denials, list as drops};
use crate::endpoint::{list as list_endpoints, named as endpoint};
use crate::events::{history as node_history, stream as events};
use crate::firewall::change as change_port_firewall;
use crate::flow::list as flows;
use crate::host::show as host;
use crate::http_counters::list as http_counters;
use crate::image::{
    check_login, digest as image_digest, find as image, import as import_image, list as images,
    load as load_images, prune as prune_images, pull as pull_image, push as push_image,
    remove as remove_image, save as save_images, tag as tag_image,
};
use crate::local::alter::{
    changes as container_changes, commit as commit_container, connect as connect_container,
    disconnect as disconnect_container, export as export_container, rename as rename_container,
    set_restart_policy, size as container_size, update as update_container,
};
use crate::local::backup::serve as node_backup;
use crate::local::files::{
    read as read_files, stat as stat_file, write as write_files, write_own as write_own_files,
};
use crate::local::top::process_table;
use crate::local::{
    attach as attach_container, create as create_container, list as list_containers,
    pause as pause_container, remove as remove_container, restart as restart_container,
    resume as resume_container, show as container, signal as signal_container,
    start as start_container, stop as stop_container, wait as wait_for_container,
};
use crate::managed::action::plan as plan_action;
use crate::managed::address::{
    create as create_address, list as addresses, move_to as move_address, remove as remove_address,
    update as update_address,
};
use crate::managed::alerts::{
    create as create_alert, list as alerts, remove as remove_alert, test as test_alert,
};
use crate::managed::backup::restore::volumes as restore_volumes;
use crate::managed::backup::state::restore as restore_cluster;
use crate::managed::backup::status::show as backup_status;
use crate::managed::backup::{
    check as check_backups, disable as disable_backups, enable as enable_backups,
    list as list_backups, start as start_backups,
};
use crate::managed::block::{add as add_blocks, list as blocks, remove as remove_block};
use crate::managed::canary::{
    abort as abort_canary, list as canaries, promote as promote_canary, start as start_canary,
    update as update_canary,
};
use crate::managed::changes::wait as await_change;
use crate::managed::cluster::await_tunnel_probe;
use crate::managed::cluster::{
    back_up, force_leave as force_leave_cluster, found, join, join_tokens, leave as leave_cluster,
    replace_authority, restore, rotate as rotate_token, rotate_unlock_key, show as membership,
    show_authority as authority, show_unlock_key as unlock_key, unlock, update as update_cluster,
};
use crate::managed::data::{
    create as create_data, list as list_data, show as data, update as update_data,
};
use crate::managed::history::show as history;
use crate::managed::http_routes::list as http_routes;
use crate::managed::http_traffic::show as http_traffic;
use crate::managed::logs::{of_service as service_logs, of_task as task_logs};
use crate::managed::migration::{
    forget_takeover, step as migration_step, takeover, write_takeover,
};
use crate::managed::network::{attach, create as create_network, update as update_network};
use crate::managed::node::{
    force_remove as force_remove_node, list as nodes, show as node, update as update_node,
};
use crate::managed::overview::{node_work, show as overview};
use crate::managed::policy::{denials, rules as policy_rules};
use crate::managed::port_rule::change as change_port_rule;
use crate::managed::problems::list as problems;
use crate::managed::proxy::certificate::{
    add as add_certificate, list as certificates, remove as remove_certificate,
    renew as renew_certificate,
};
use crate::managed::proxy::{
    create as create_proxy, remove as remove_proxy, show as proxy, update as update_proxy,
};
use crate::managed::service::{
    create as create_service, list as list_services, plan as plan_service,
    restart as restart_service, roll_back, scale, show as service, update as update_service,
};
use crate::managed::stack::{
    apply as apply_stack, history as stack_history, hold as hold_stack, list as list_stacks,
    plan as plan_stack, remove as remove_stack, roll_back as roll_back_stack,
};
use crate::managed::suggestion::suggest as suggest_policy;
use crate::managed::swarm_claims::unmoved_volumes;
use crate::managed::task::{list as list_tasks, show as task};
use crate::managed::token::{
    check as check_token, create as create_token, list as tokens, remove as remove_token,
};
use crate::managed::traffic::map as traffic;
use crate::managed::upkeep::{rebalance, run_job};
use crate::managed::volume::{
    claims as volume_claims, export as export_volume_on, import as import_volume_on,
    list as list_cluster_volumes, move_to as move_volume, owner as volume_owner,
    recover as recover_volume, remove as remove_volume_on,
};
use crate::managed::{references as list_references, remove};
use crate::measurements::{node as node_metrics, tasks as task_usage};
use crate::member::{convergence, drain, leave, list as members, ready, rotate as rotate_key};
use crate::network::{list as list_networks, show as network};
use crate::node_logs::logs as container_logs;
use crate::port::list as ports;
use crate::probe::{collect, send, watch};
use crate::remote::{
    container as task_container, exec, node_usage, processes, service_usage,
    trace as cluster_trace, usage,
};
use crate::status::show as status;
use crate::trace::show as trace;
use crate::traffic::list as node_traffic;
use crate::vip::{list as list_vips, show as vip};
use crate::volume::{
    check as check_volume, create as create_volume, export as export_volume,
    import as import_volume, list as volumes, remove as remove_volume, show as volume,
    size as volume_size,
};

/// The name of the object of an operation, from its arguments.
macro_rules! object {
    (create_service json $spec:ident) => {
        Some(&*$spec.name)
    };
    (add_certificate json $spec:ident) => {
        Some(&*$spec.name)
    };
    (create_alert json $spec:ident) => {
        Some(&*$spec.name)
    };
    (create_data json $spec:ident) => {
        Some(&*$spec.name)
    };
    (create_network json $spec:ident) => {
        Some(&*$spec.name)
    };
    (create_token json $spec:ident) => {
        Some(&*$spec.name)
    };
    (create_volume json $spec:ident) => {
        $spec.name.as_deref()
    };
    (create_container json $spec:ident) => {
        $spec.name.as_deref()
    };
    (restore_volumes json $request:ident) => {
        $request.volumes.first().map(String::as_str)
    };
    (remove_block text $prefix:ident) => {
        Some($prefix)
    };
    ($operation:ident path $name:ident $($rest:tt)*) => {
        Some($name)
    };
    ($($any:tt)*) => {
        None
    };
}

/// The services of a stack that an operation changes; none for all.
macro_rules! services {
    (apply_stack path $name:ident large_json $step:ident) => {
        &$step.services
    };
    ($($any:tt)*) => {
        &[]
    };
}

macro_rules! answer {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        impl NodeApi for ThisNode {$(
            fn $name<'a>(&'a self, $($case: $of,)? $($argument: $type),*) -> Pending<'a, $output> {
                // By its full path: an argument may have its name.
                let handler = self::$name;
                let request = Request {
                    operation: stringify!($name),
                    method: stringify!($method),
                    route: $route,
                    case: None $(.or(Some($case.as_str())))?,
                    object: object!($name $($place $argument)*),
                    services: services!($name $($place $argument)*),
                };
                let answer = async move { Ok(handler(self, $($case,)? $($argument),*).await?) };
                recorded(self, &request, Box::pin(answer))
            }
        )*}
    };
}

api::operations!(answer);

/// Has the success of a change recorded in the history.
fn recorded<'a, T: Send + 'a>(
    node: &'a ThisNode,
    request: &Request<'_>,
    answer: Pending<'a, T>,
) -> Pending<'a, T> {
    let Some(event) = request.event(node) else {
        return answer;
    };
    Box::pin(async move {
        let answer = answer.await?;
        let time = std::time::SystemTime::now().into();
        node.containers.events().publish(Event { time, ..event });
        Ok(answer)
    })
}
