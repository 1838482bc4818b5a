//! The least role for each operation. An operation that is missing here does not compile.

use api::AccessRole;

macro_rules! declare {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        pub(super) struct Rules {
            $(pub(super) $name: AccessRole,)*
        }
    };
}

api::operations!(declare);

macro_rules! rules {
    ($($role:ident: $($name:ident)*;)*) => {
        Rules { $($($name: AccessRole::$role,)*)* }
    };
}

pub(super) const RULES: Rules = rules! {
    Discover:
        status host events list_endpoints endpoint list_vips vip ports membership authority list_references catalog catalog_changes
        nodes node list_services service list_tasks task list_stacks list_networks network
        list_containers container images image volumes volume;
    Read:
        doctor flows drops node_audits node_denials denials policy_rules suggest_policy dns dns_counts trace members convergence
        node_traffic traffic addresses blocks cluster_trace
        history node_history node_metrics task_usage service_usage overview node_work task_container node_usage backup_status list_backups
        service_logs task_logs list_data data volume_size list_cluster_volumes volume_owner volume_claims unmoved_volumes check_volume stack_history
        container_logs container_size wait_for_container processes usage await_change problems proxy certificates alerts;
    Read: canaries http_routes http_counters http_traffic;
    Operate: abort_canary;
    // These three decide which tasks get the traffic, as an update of the image does.
    Admin: start_canary update_canary promote_canary;
    // `updates` limits the last three.
    Operate:
        plan_action run_job rebalance scale restart_service roll_back hold_stack roll_back_stack restart_container drain ready apply_stack update_service update_node;
    // `process_table` runs ps(1) as root, and a plan shows the data of configs.
    Admin:
        watch send collect rotate_key await_tunnel_probe leave
        found join restore unlock leave_cluster force_leave_cluster update_cluster back_up
        unlock_key rotate_unlock_key replace_authority join_tokens rotate_token
        remove force_remove_node create_service create_data update_data attach create_network update_network
        migration_step takeover write_takeover forget_takeover plan_service plan_stack remove_stack tokens create_token remove_token check_token
        create_alert test_alert remove_alert
        create_proxy update_proxy remove_proxy add_certificate renew_certificate remove_certificate
        create_address move_address update_address remove_address add_blocks remove_block change_port_rule change_port_firewall
        pull_image push_image image_digest check_login save_images load_images import_image
        build_image prune_builds tag_image remove_image prune_images
        enable_backups disable_backups start_backups check_backups restore_volumes restore_cluster node_backup
        create_volume remove_volume export_volume import_volume
        move_volume recover_volume remove_volume_on export_volume_on import_volume_on
        create_container start_container stop_container signal_container pause_container resume_container
        remove_container rename_container set_restart_policy update_container
        connect_container disconnect_container container_changes export_container commit_container
        stat_file read_files write_files write_own_files attach_container exec process_table;
};

/// The operations that every node of the cluster may ask of a manager.
pub(super) const OF_NODES: [&str; 5] = [
    "catalog",
    "catalog_changes",
    "check_token",
    "volume_claims",
    "unmoved_volumes",
];
