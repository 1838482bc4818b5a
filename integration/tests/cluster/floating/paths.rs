//! Floating addresses on nodes that do not reach all backends.

use anyhow::Result;
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, command};

use super::{run_in, started, wait_holders};

/// Drops VXLAN packets between the nodes, as a security group does.
fn filter_tunnel(lab: &Lab, selector: &str) -> Result<()> {
    let rule = format!("{selector} udp dport 4789 drop");
    let table = format!(
        "table bridge cloud {{ chain fw {{ type filter hook forward priority 0; {rule}; }}; }}"
    );
    command::run_inside(&lab.namespace("wire"), "nft", &[&table]).map(drop)
}

#[test]
fn an_address_leaves_a_broken_path_unless_all_have_it() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = started(Spec::new(&Spec::unique_name("served"), 3))?;
    let address = [lab.underlay().host(50)[0]];
    let run = |script: &str| run_in(&lab, &format!("V4={}; {script}", address[0]));
    run("netctl address create $V4 --constraint node.hostname!=n3; netctl address move $V4 n1")?;
    filter_tunnel(&lab, &format!("ip daddr {}", lab.vtep("n3")?))?;
    run(&format!(
        r#"stays() {{ ip -n {} address show to $V4 | grep -q inet || exit 1; }}
        has_noticed() {{ stays; netctl address ls --no-trunc | grep 'n1: .*through the tunnel.*n2: '; }}
        soon has_noticed; for _ in $(seq 30); do stays; sleep 0.2; done"#,
        lab.namespace("n1")
    ))?;
    command::run_inside(
        &lab.namespace("wire"),
        "nft",
        &["delete table bridge cloud"],
    )?;
    filter_tunnel(&lab, &format!("ip daddr {}", lab.vtep("n1")?))?;
    wait_holders(&lab, &address, &["n2"])?;
    lab.down()
}

#[test]
fn an_address_goes_to_the_end_of_a_broken_path_that_has_the_backends() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("cut"), 3)
    })?;
    let address = [lab.underlay().host(50)[0]];
    run_in(
        &lab,
        &format!(
            "V4={}
        netctl service create --on-host --name proxy --mode global --publish published=443,target=80,mode=host sleep 600
        netctl service create --on-host --name app --constraint node.hostname==n2 --publish 8080:80 sleep 600
        netctl address create $V4 --constraint node.hostname!=n3; netctl address move $V4 n1",
            address[0],
        ),
    )?;
    let (from, to) = (lab.vtep("n1")?, lab.vtep("n2")?);
    filter_tunnel(&lab, &format!("ip saddr {from} ip daddr {to}"))?;
    wait_holders(&lab, &address, &["n2"])?;
    lab.down()
}

#[test]
fn a_majority_without_tasks_leaves_an_address_to_the_other_side() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("idle"), 3)
    })?;
    let address = [lab.underlay().host(50)[0]];
    run_in(
        &lab,
        &format!(
            r#"V4={}; nft() {{ ip netns exec {} nft "$@"; }}
        netctl service create --on-host --name app --constraint node.hostname==n2 --publish 8080:80 sleep 600
        netctl address create $V4; netctl address move $V4 n1; netctl address create 203.0.113.50 --mode all
        nft "table ip cut {{ chain in {{ type filter hook input priority 0; ip saddr $NODE icmp type echo-request counter; }}; }}"
        pinged() {{ nft list table ip cut | grep 'packets [1-9]'; }}
        soon pinged; nft add rule ip cut in iifname eth0 drop"#,
            address[0],
            lab.namespace("n2")
        ),
    )?;
    wait_holders(&lab, &address, &["n2"])?;
    let script = r#"has() { ip -n $N3 address show to 203.0.113.50 | grep inet; }; soon has
        ip netns exec $N3 nft 'table ip cut { chain in { type filter hook input priority 0; iifname eth0 drop; }; }'
        soon not has"#;
    run_in(&lab, &format!("N3={}; {script}", lab.namespace("n3")))?;
    lab.down()
}

#[test]
fn a_half_without_tasks_takes_no_address() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("half"), 2)
    })?;
    // The partition drops neighbour discovery, too.
    let address = lab.underlay().host(50)[1];
    let script = format!(
        "netctl service create --on-host --name app --constraint node.hostname==n1 --publish 8080:80 sleep 600
        netctl address create {address}; netctl address move {address} n1"
    );
    run_in(&lab, &script)?;
    lab.partition(Some("n2"), None)?;
    super::wait_finding(&lab, "n2", "it reaches no node with tasks")?;
    let script = format!(
        "for _ in $(seq 60); do ip -n {} address show to {address} | not grep inet; sleep 0.2; done",
        lab.namespace("n2")
    );
    run_in(&lab, &script)?;
    wait_holders(&lab, &[address], &["n1"])?;
    lab.down()
}

#[test]
fn a_majority_without_tasks_draws_no_clients_from_a_holder() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("standin"), 3)
    })?;
    // The partition drops neighbour discovery, too.
    let address = [lab.underlay().host(50)[1]];
    let run = |script: &str| {
        let prelude = format!(
            "V6={}; known() {{ ip -n $CLIENT neighbour show $V6 | cut -d ' ' -f 5; }}",
            address[0]
        );
        run_in(&lab, &format!("{prelude}; {script}"))
    };
    run("netctl service create --on-host --name app --constraint node.hostname==n3 --publish 8080:80 sleep 600
        netctl address create $V6 --constraint node.hostname!=n2; netctl address move $V6 n3
        ip netns exec $CLIENT ping -c 1 -w 10 $V6; known | grep : >holder")?;
    for node in ["n1", "n2"] {
        lab.partition(Some("n3"), Some(node))?;
    }
    wait_holders(&lab, &address, &["n1", "n3"])?;
    run(
        r#"for _ in $(seq 15); do test "$(known)" = "$(cat holder)"; sleep 0.2; done
        netctl service create --on-host --detach --name other --constraint node.hostname==n1 --publish 8081:80 sleep 600
        has_moved() { test "$(known)" != "$(cat holder)"; }; soon has_moved"#,
    )?;
    lab.down()
}

#[test]
fn a_holder_reports_a_second_machine_and_hands_over_before_its_removal() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("vacate"), 2)
    })?;
    let script = format!(
        r#"V4={}; netctl address create $V4; netctl address move $V4 n2
        ip -n $CLIENT address add $V4/32 dev eth0
        is_reported() {{ netctl address ls --no-trunc | grep 'second holder'; }}
        soon is_reported; ip -n $CLIENT address delete $V4/32 dev eth0; soon not is_reported
        netctl node rm --force n2; ip -n {} address show to $V4 | grep inet"#,
        lab.underlay().host(50)[0],
        lab.namespace("n1")
    );
    run_in(&lab, &script)?;
    lab.down()
}

#[test]
fn commands_name_a_holder_that_answers_clients_but_no_manager() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("astray"), 2)
    })?;
    let address = lab.underlay().host(50)[0];
    let run = |script: &str| run_in(&lab, &format!("V4={address}; {script}"));
    run("netctl address create $V4; netctl address move $V4 n2")?;
    let rules = "table inet cut { chain in { type filter hook input priority 0; iifname eth0 meta l4proto { tcp, udp } drop; }; }";
    for node in ["n1", "n2"] {
        command::run_inside(&lab.namespace(node), "nft", &[rules])?;
    }
    run(
        r#"soon sh -c '$netctl node ls | grep "n2 *down" && $netctl address ls --no-trunc | grep "in use by"'
        netctl node rm n2 2>&1 | grep "n2 may still answer for address $V4"
        netctl node rm --force n2 2>&1 | grep 'may still answer'
        soon sh -c "$netctl block add 203.0.113.9 2>&1 | grep 'MAC address .* at $V4'"
        netctl address rm $V4 2>&1 | grep 'may keep the address.*MAC address'"#,
    )?;
    lab.down()
}
