//! Libraries and tools for Docker at their daily work, on a cluster of three nodes. Each has a script here, which prints
//! `SKIPPED:` if `integration/clients.sh` has not unpacked its program.

mod guides;

use std::io::Write as _;

use anyhow::Result;
use integration::lab::Lab;
use integration::{can_make_labs, script};

use crate::docker::nodes;

fn run(name: &str) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    // The name of a lab has no dashes.
    let lab = name.rsplit(['/', '-']).next().unwrap_or(name);
    run_in_lab(nodes(lab, 3)?, name)
}

/// Runs a script of this directory, and removes the lab.
pub(crate) fn run_in_lab(lab: Lab, name: &str) -> Result<()> {
    std::io::stdout().write_all(script::run(&lab, name)?.as_bytes())?;
    lab.down()
}

#[test]
fn published_ports_meet_the_hosts_firewall_as_a_process_does() -> Result<()> {
    run("firewall/rules")
}

#[test]
fn a_bypass_of_the_hosts_firewall_belongs_to_one_name() -> Result<()> {
    run("firewall/bypasses")
}

mod long {
    #[test]
    fn published_ports_obey_firewalld_and_fail2ban() -> anyhow::Result<()> {
        super::run("firewall/daemons")
    }
}

#[test]
fn the_next_command_of_each_problem_works() -> Result<()> {
    run("problems/kinds")
}

#[test]
fn the_next_command_works_for_two_copies_and_for_an_overdue_backup() -> Result<()> {
    run("problems/data")
}

#[test]
fn certificates_are_ordered_through_a_change_of_the_leader() -> Result<()> {
    run("proxy/certificates")
}

#[test]
fn alerts_outlast_a_failing_receiver_the_leader_and_the_quorum() -> Result<()> {
    run("problems/alerts")
}

#[test]
fn routes_answer_on_every_node_and_keep_restrictions() -> Result<()> {
    run("proxy/routes")
}

#[test]
fn no_routed_request_fails_in_an_update_a_drain_or_a_restart_of_netd() -> Result<()> {
    run("proxy/releases")
}

#[test]
fn a_canary_gets_its_share_and_ends_by_promotion_or_failure() -> Result<()> {
    run("proxy/canaries")
}

#[test]
fn python_library_works() -> Result<()> {
    run("python")
}

#[test]
fn ansible_changes_nothing_the_second_time() -> Result<()> {
    run("ansible")
}

#[test]
fn dockerode_works() -> Result<()> {
    run("dockerode")
}

#[test]
fn the_first_task_of_a_network_on_its_node_finds_its_names() -> Result<()> {
    run("names")
}

#[test]
fn prometheus_discovers_tasks_services_and_nodes() -> Result<()> {
    run("prometheus")
}

#[test]
fn debians_command_line_works() -> Result<()> {
    run("debian")
}

#[test]
fn docker_command_line_runs_the_swarm_tutorial_and_scenarios() -> Result<()> {
    run("swarm")
}

#[test]
fn context_over_ssh_works() -> Result<()> {
    run("ssh")
}

#[test]
fn machines_are_added_and_upgraded_over_ssh() -> Result<()> {
    run("machines")
}

#[test]
fn names_exist_without_tasks_and_before_health() -> Result<()> {
    run("network/names")
}

#[test]
fn ports_and_networks_can_have_one_address() -> Result<()> {
    run("network/addresses")
}

#[test]
fn a_service_shares_the_network_of_another_and_moves_with_it() -> Result<()> {
    run("network/shared")
}

#[test]
fn multicast_and_broadcast_stay_within_a_network() -> Result<()> {
    run("network/multicast")
}

#[test]
fn paths_of_any_size_carry_streams_and_datagrams() -> Result<()> {
    run("network/sizes")
}
