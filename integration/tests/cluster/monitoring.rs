//! History, tasks on other nodes, metrics and the web UI. The scripts have the steps.

use std::fs;
use std::io::Write as _;

use anyhow::Result;
use integration::lab::{Lab, Mode, Spec};
use integration::{browser, can_make_labs, image, report_skip};

use super::roles::write_certificates;
use crate::clients::run_in_lab;

/// Three nodes that serve metrics, with the image `web:1`. The first one serves the web UI.
fn cluster(prefix: &str, managers: u8) -> Result<Lab> {
    let mut spec = Spec {
        mode: Mode::Cluster { managers },
        ..Spec::new(&Spec::unique_name(prefix), 3)
    };
    for node in spec.node_names() {
        let options = vec!["--metrics-address=0.0.0.0:9323".to_owned()];
        spec.node_args.insert(node, options);
    }
    let directory = integration::lab::directory(&spec.name).join("tls");
    spec.node_args.entry("n1".to_owned()).or_default().extend([
        "--ui-address=0.0.0.0:9443".to_owned(),
        format!("--ui-tls={}", directory.display()),
    ]);
    let mut lab = Lab::up(spec)?;
    fs::create_dir(&directory)?;
    write_certificates(&directory, &[])?;
    lab.start_all()?;
    lab.form(managers)?;
    let archive = lab.file("web.tar");
    image::write("web:1", &archive)?;
    lab.netctl("n1", &["image", "load", &archive.to_string_lossy()])?;
    Ok(lab)
}

#[test]
fn history_says_what_happened_and_managers_reach_every_task() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("history", 1)?, "history")
}

#[test]
fn prometheus_scrapes_all_nodes_and_its_rules_hold() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    run_in_lab(cluster("metrics", 1)?, "metrics")
}

#[test]
fn web_ui_shows_and_changes_the_cluster() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    if !browser::is_installed() {
        report_skip("needs the package chromium");
        return Ok(());
    }
    let lab = cluster("ui", 2)?;
    let report = browser::run(&lab, "test.js", &[&lab.vtep("n1")?.to_string()])?;
    std::io::stdout().write_all(report.as_bytes())?;
    lab.down()
}
