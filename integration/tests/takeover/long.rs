//! The scenarios that run only with `cargo xtask test --long`.

use anyhow::{Result, ensure};
use integration::can_make_labs;
use integration::registry::Registry;
use integration::shop::apples;

use super::{run, run_after, shop};

#[test]
fn a_shop_on_three_nodes_moves_again_after_its_return_and_outlasts_the_swarm() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = shop::start(3)?;
    let steps = [shop::STEPS_OF_PREPARATION, shop::STEPS_OF_SWITCH].concat();
    shop::migrate(&lab, "move", &steps)?;
    shop::migrate(&lab, "back", shop::STEPS_OF_RETURN)?;
    shop::migrate(&lab, "move", &[])?;
    let stock = apples(&lab)?;
    shop::interrupt(&lab, "finish --yes", "has left")?;
    lab.migrate("finish --yes --force --ignore socket")?;
    ensure!(lab.dockerd("n1", &["node", "ls"]).is_err());
    ensure!(apples(&lab)? == stock);
    lab.down()
}

#[test]
fn an_image_that_netd_cannot_pull_keeps_its_name() -> Result<()> {
    run_after("long/pulled", 1, |lab| {
        let registry = Registry::start(lab, "n1", ([127, 0, 0, 1], 5000).into())?;
        let pulled = registry.push(&lab.file("web.tar"), "pulled:1")?;
        lab.dockerd("n1", &["pull", &pulled])?;
        registry.stop()
    })
}

#[test]
fn node_add_keeps_off_the_ports_of_the_swarm() -> Result<()> {
    run("long/node-add", 2)
}

#[test]
fn settings_of_hosts_block_a_move() -> Result<()> {
    run("long/host-obstacles", 2)
}

#[test]
fn unclear_data_blocks_a_move() -> Result<()> {
    run("long/data-obstacles", 2)
}

#[test]
fn servers_senders_and_connections_that_would_be_cut_off_block_a_move() -> Result<()> {
    run("long/network-obstacles", 1)
}

#[test]
fn containers_of_dockerd_reach_moved_tasks_only_by_published_ports() -> Result<()> {
    run("long/standalone", 1)
}

#[test]
fn a_changed_service_returns_with_consent_and_without_a_failed_request() -> Result<()> {
    run("long/return-obstacles", 1)
}

#[test]
fn netd_refuses_the_names_ports_and_volumes_of_the_swarm() -> Result<()> {
    run("long/claims", 2)
}

#[test]
fn a_moved_service_keeps_its_constraints_and_dockerd_its_guards() -> Result<()> {
    run("long/guards", 2)
}

#[test]
fn old_copies_can_be_neither_mounted_nor_pruned_until_the_return() -> Result<()> {
    run("long/old-copies", 2)
}

#[test]
fn a_volume_on_a_device_keeps_its_files() -> Result<()> {
    run("long/devices", 2)
}

#[test]
fn an_undo_waits_for_the_node_with_the_data() -> Result<()> {
    run("long/undo-waits", 2)
}

#[test]
fn a_single_task_does_not_follow_the_copies_of_a_global_service() -> Result<()> {
    run("long/global-copies", 2)
}

#[test]
fn of_two_copies_the_swarm_gets_that_of_the_last_task() -> Result<()> {
    run("long/last-copy", 2)
}

#[test]
fn replicas_return_to_their_own_copy() -> Result<()> {
    run("long/own-copy", 2)
}

#[test]
fn a_task_with_data_keeps_its_room() -> Result<()> {
    run("long/room", 2)
}

#[test]
fn a_service_with_data_stops_last() -> Result<()> {
    run("long/spool", 1)
}

#[test]
fn the_returned_volume_of_a_job_outlives_a_prune() -> Result<()> {
    run("long/job", 1)
}

#[test]
fn a_return_cuts_off_no_sender() -> Result<()> {
    run("long/senders", 1)
}

#[test]
fn a_move_waits_for_servers_on_the_addresses_that_ports_lead_to() -> Result<()> {
    run("long/listeners", 1)
}

#[test]
fn a_host_port_ties_a_task_to_its_node_only_for_the_switch() -> Result<()> {
    run("long/host-port", 2)
}

#[test]
fn netd_keeps_a_service_that_the_swarm_cannot_start() -> Result<()> {
    run("long/stalled-return", 2)
}

#[test]
fn a_change_in_the_swarm_during_a_move_undoes_it() -> Result<()> {
    run("long/changed-meanwhile", 1)
}

#[test]
fn an_interrupted_move_takes_no_change_that_it_would_lose() -> Result<()> {
    run("long/half-moved", 1)
}

#[test]
fn a_deploy_of_the_unchanged_file_replaces_no_task() -> Result<()> {
    run("long/same-file", 2)
}

#[test]
fn a_return_remembers_the_nodes_of_the_tasks_that_it_has_removed() -> Result<()> {
    run("long/lost-writer", 2)
}

#[test]
fn the_fault_of_an_uninvolved_node_keeps_no_returning_service_down() -> Result<()> {
    run("long/uninvolved-node", 2)
}

#[test]
fn the_loss_of_a_node_keeps_only_its_own_services_down() -> Result<()> {
    run("long/lost-node", 2)
}

#[test]
fn a_global_service_returns_to_a_swarm_with_fewer_nodes() -> Result<()> {
    run("long/outsiders", 2)
}

#[test]
fn a_moved_service_follows_netd_until_it_is_forgotten() -> Result<()> {
    run("long/forget", 1)
}

#[test]
fn unnamed_volumes_of_replicas_and_empty_ones_get_no_name() -> Result<()> {
    run("long/replicas", 1)
}

#[test]
fn a_deploy_keeps_the_unnamed_volume_of_a_moved_service() -> Result<()> {
    run("long/stated-mount", 1)
}

#[test]
fn readers_and_writers_of_old_paths_are_noticed() -> Result<()> {
    run("long/old-paths", 1)
}

#[test]
fn a_copy_of_a_template_has_to_be_a_template() -> Result<()> {
    run("long/templates", 1)
}

#[test]
fn at_a_terminal_a_move_asks_about_its_obstacles() -> Result<()> {
    run("long/terminal", 1)
}

#[test]
fn a_stated_stop_order_holds_for_the_return_too() -> Result<()> {
    run("long/stop-order", 1)
}

#[test]
fn a_fault_of_dockerd_ends_a_return_before_the_task_stops() -> Result<()> {
    run("long/dockerd-fault", 1)
}

#[test]
fn an_undo_does_not_wait_for_a_container_that_holds_a_volume() -> Result<()> {
    run("long/held-volume", 1)
}

#[test]
fn a_return_drops_no_update_and_outlasts_a_passing_fault() -> Result<()> {
    run("long/returning", 1)
}

#[test]
fn a_return_drops_no_restriction_of_a_network() -> Result<()> {
    run("long/restrictions", 1)
}

#[test]
fn a_backup_from_before_a_return_starts_no_twins_without_data() -> Result<()> {
    run("long/restore", 1)
}
