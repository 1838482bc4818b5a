//! Scheduled jobs, rebalancing, backups, and the examples for HTTPS. The scripts have the steps.

use std::os::unix::fs::symlink;

use anyhow::Result;
use integration::lab::{Lab, Spec};
use integration::{can_make_labs, clients, image, report_skip};

use crate::clients::run_in_lab;
use crate::docker::nodes;

/// A manager and two workers, with the image `web:1`.
fn cluster(prefix: &str) -> Result<Lab> {
    let lab = Lab::started(Spec::new(&Spec::unique_name(prefix), 3).with_managers(1))?;
    let archive = lab.file("web.tar");
    image::write("web:1", &archive)?;
    lab.netctl("n1", &["image", "load", &archive.to_string_lossy()])?;
    Ok(lab)
}

#[test]
fn jobs_run_on_schedule_and_tasks_are_rebalanced() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("schedules")?, "schedules")
}

#[test]
fn backups_restore_files_with_their_owners_and_wait_for_jobs() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("restores")?, "backups/restores")
}

#[test]
fn no_failure_counts_as_a_backup() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("failures")?, "backups/failures")
}

#[test]
fn only_a_complete_dump_counts_and_is_loaded() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("dumps")?, "backups/dumps")
}

#[test]
fn the_recipes_of_the_manual_restore_whole_database_servers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(crate::cluster::node_with("recipe", &[])?, "backups/recipe")
}

#[test]
fn backups_have_directories_and_copies_and_a_lost_node_is_recovered() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("everything")?, "backups/everything")
}

#[test]
fn a_destroyed_server_returns_with_its_directory_and_its_built_image() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let store = tempfile::tempdir_in("/var/tmp")?;
    let run = |lab: Lab| {
        symlink(&store, lab.file("store"))?;
        run_in_lab(lab, "backups/first-server")
    };
    run(crate::cluster::node_with("first", &[])?)?;
    run(nodes("second", 1)?)
}

#[test]
fn a_destroyed_cluster_returns_on_new_nodes_from_s3() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let Some(weed) = clients::from_conda("weed") else {
        report_skip("needs SeaweedFS, which setup takes from conda-forge by micromamba");
        return Ok(());
    };
    let store = tempfile::tempdir()?;
    let run = |lab: Lab| {
        symlink(&weed, lab.file("weed"))?;
        symlink(&store, lab.file("store"))?;
        run_in_lab(lab, "disaster")
    };
    run(cluster("doomed")?)?;
    run(nodes("rebuilt", 3)?)
}

#[test]
fn the_tutorial_leads_from_empty_machines_to_https_and_backups() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let Some(weed) = clients::from_conda("weed") else {
        report_skip("needs SeaweedFS, which setup takes from conda-forge by micromamba");
        return Ok(());
    };
    let lab = nodes("tutorial", 3)?;
    symlink(&weed, lab.file("weed"))?;
    run_in_lab(lab, "tutorial")
}

mod long {
    use super::{Result, can_make_labs, clients, cluster, image, report_skip, run_in_lab};

    #[test]
    fn the_example_with_traefik_keeps_its_certificates_through_a_drain() -> Result<()> {
        if !can_make_labs() {
            return Ok(());
        }
        let Some(traefik) = clients::from_conda("traefik") else {
            report_skip("needs Traefik, which setup takes from conda-forge by micromamba");
            return Ok(());
        };
        let lab = cluster("ownproxy")?;
        image::write_program("traefik:v3", &lab.file("traefik.tar"), &traefik)?;
        run_in_lab(lab, "traefik")
    }
}
