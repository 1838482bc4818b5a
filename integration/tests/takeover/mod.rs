//! The takeover of a swarm of Docker's own daemons. Each scenario has a lab of its own, and most are a script in this directory.
//!
//! A scenario waits for its preconditions with commands that only read, and then runs each changing command once.

mod long;
mod shop;

use std::io::{self, Write as _};

use anyhow::Result;
use integration::lab::{Lab, Spec};
use integration::{can_make_labs, clients, image, report_skip, script};

/// Starts both clusters on a number of nodes.
fn clusters(nodes: u8) -> Result<Lab> {
    Lab::with_swarm(Spec::new(&Spec::unique_name("takeover"), nodes))
}

/// Runs a script of this directory on a number of nodes.
fn run(name: &str, nodes: u8) -> Result<()> {
    run_after(name, nodes, |_| Ok(()))
}

/// As [`run`], with a preparation that may use the image in `web.tar`.
fn run_after(name: &str, nodes: u8, prepare: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = clusters(nodes)?;
    image::write("web:1", &lab.file("web.tar"))?;
    prepare(&lab)?;
    io::stdout().write_all(script::run_from(&lab, "takeover", name)?.as_bytes())?;
    lab.down()
}

#[test]
fn a_shop_moves_and_returns_with_every_sale_although_netctl_is_killed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = shop::start(1)?;
    shop::migrate(&lab, "move", shop::STEPS_OF_SWITCH)?;
    shop::migrate(&lab, "back", shop::STEPS_OF_RETURN)?;
    lab.down()
}

#[test]
fn an_ordinary_swarm_of_dockerd_26_with_both_image_stores_moves_without_options() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let Some(root) = clients::unpacked("dockerd-26") else {
        report_skip("needs Debian 13's dockerd, which setup has not unpacked");
        return Ok(());
    };
    let lab = Lab::with_swarm_of(Spec::new(&Spec::unique_name("takeover"), 2), Some(&root))?;
    image::write("web:1", &lab.file("web.tar"))?;
    io::stdout().write_all(script::run_from(&lab, "takeover", "ordinary")?.as_bytes())?;
    lab.down()
}

#[test]
fn ports_switch_in_both_directions_without_a_failed_request() -> Result<()> {
    run("ports", 1)
}

#[test]
fn an_interrupted_switch_leaves_the_ports_where_updates_go() -> Result<()> {
    run("interrupted-switch", 1)
}

#[test]
fn a_task_that_ends_during_the_drain_undoes_the_move() -> Result<()> {
    run("ended-task", 1)
}

#[test]
fn secrets_move_and_the_swarm_refuses_updates_of_a_moved_service() -> Result<()> {
    run("secrets", 1)
}

#[test]
fn volumes_move_and_return_with_all_that_was_written() -> Result<()> {
    run("volumes", 2)
}

#[test]
fn an_unnamed_volume_shows_the_same_files_after_a_move() -> Result<()> {
    run("unnamed", 1)
}

#[test]
fn a_server_outlasts_its_client_in_both_directions() -> Result<()> {
    run("last-write", 1)
}

#[test]
fn a_prune_after_a_killed_move_deletes_no_volume() -> Result<()> {
    run("prune", 1)
}

#[test]
fn a_failed_move_is_undone_with_its_data() -> Result<()> {
    run("undo", 1)
}

#[test]
fn the_undo_of_a_half_stopped_stack_leaves_its_server_alone() -> Result<()> {
    run("half-stopped", 1)
}

#[test]
fn a_killed_finish_can_be_repeated_and_keeps_the_remaining_volumes() -> Result<()> {
    run("finish", 2)
}
