//! Objects that are large, or fail on a node, affect no others; connections to lost tasks end.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::Result;
use integration::lab::{Family, Lab, Mode, Spec};
use integration::{binaries, can_make_labs, command, netns, wait};

use super::{REPLACED, all_answer, alone, target};

/// A manager and a worker, with the service `web` on the worker.
fn two(prefix: &str, options: &[&str]) -> Result<Lab> {
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 2)
    })?;
    lab.serve_web(1, &[&["--constraint=node.hostname==n2"], options].concat())?;
    Ok(lab)
}

/// Time limit for a node to count as lost, also without gossip's verdict.
const LOST: Duration = Duration::from_secs(40);

fn connect(lab: &Lab, address: SocketAddr) -> Result<TcpStream> {
    let connect = || TcpStream::connect_timeout(&address, wait::scaled(Duration::from_secs(1)));
    Ok(netns::inside(&lab.namespace("client"), connect)??)
}

#[test]
fn a_port_range_beyond_one_record_answers_on_other_nodes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = two("range", &["--publish=10000-13000:5080-8080"])?;
    all_answer(&lab)?;
    let node = target(&lab, "n1", Family::V4)?.ip();
    let answers = || connect(&lab, (node, 13_000).into()).is_ok();
    wait::until(REPLACED, "the last port answers", answers)?;
    lab.down()
}

#[test]
fn connections_to_a_lost_task_are_reset_once_another_runs() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = two("reset", &[])?;
    all_answer(&lab)?;
    lab.netctl("n1", &["node", "update", "--label-add=agent=yes", "n2"])?;
    let server = binaries::find("netd-lab")?.display().to_string();
    let create = "service create --on-host --name=agent --mode=global --constraint=node.labels.agent==yes --publish=8081:8080 \
                  --env=TASK=agent --env=NODE=any";
    lab.netctl(
        "n1",
        &Vec::from_iter(create.split(' ').chain([&server, "serve"])),
    )?;
    let replicated = target(&lab, "n1", Family::V4)?;
    let global = SocketAddr::new(replicated.ip(), 8081);
    let streams = [
        connect(&lab, replicated)?,
        wait::some(REPLACED, "the global task answers", || {
            connect(&lab, global).ok()
        })?,
        // Translated at connect(2), and so without a flow.
        netns::inside(&lab.namespace("n1"), || TcpStream::connect(global))??,
    ];
    lab.kill("n2")?;
    lab.unplug("n2")?;
    let moved = [
        "service",
        "update",
        "--detach",
        "--constraint-rm=node.hostname==n2",
        "web",
    ];
    lab.netctl("n1", &moved)?;
    lab.netctl("n1", &["node", "update", "--label-add=agent=yes", "n1"])?;
    // Retransmissions back off: the one after the node counts as lost may come much later.
    for mut stream in &streams {
        stream.set_read_timeout(Some(Duration::from_millis(200)))?;
        stream.write_all(b"GET / HTTP/1.1\r\n")?;
    }
    for mut stream in &streams {
        wait::until(
            Duration::from_secs(40),
            &format!("{stream:?} is reset"),
            || {
                let read = stream.read(&mut [0]).map_err(|error| error.kind());
                matches!(
                    read,
                    Err(ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted)
                )
            },
        )?;
    }
    all_answer(&lab)?;
    lab.down()
}

#[test]
fn old_tasks_keep_their_connections_and_vips_while_an_update_changes_the_networks() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = two("rehome", &[])?;
    let netctl = |line: &str| lab.netctl("n1", &Vec::from_iter(line.split(' ')));
    let is_on = |network| netctl("vip ls").is_ok_and(|it| it.contains(network));
    for network in ["former", "kept", "next"] {
        netctl(&format!("network create {network}"))?;
    }
    netctl("service update --network-add=former --network-add=kept web")?;
    all_answer(&lab)?;
    let mut stream = connect(&lab, target(&lab, "n1", Family::V4)?)?;
    stream.set_read_timeout(Some(wait::scaled(REPLACED)))?;
    stream.write_all(b"GET / HTTP/1.1\r\n")?;
    // The new task never becomes healthy.
    netctl(
        "service update --detach --network-rm=former --network-add=next --update-order=start-first --health-cmd=true --health-interval=1h web",
    )?;
    wait::until(REPLACED, "the service is on both networks", || {
        is_on("next") && is_on("former")
    })?;
    all_answer(&lab)?;
    stream.write_all(b"\r\n")?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    assert_eq!(&status, b"HTTP/1.1 200");
    drop(stream);
    netctl("service update --health-interval=1s web")?;
    wait::until(REPLACED, "it has left the former network", || {
        is_on("next") && !is_on("former")
    })?;
    assert_eq!(
        lab.ask_managers("services")?[0]["Vips"]
            .as_array()
            .map(Vec::len),
        Some(2)
    );
    lab.down()
}

#[test]
fn a_node_that_gossips_without_a_session_yields_the_port_of_a_removed_service() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = two("cutoff", &[])?;
    let create = |options: &str| {
        lab.netctl(
            "n1",
            &Vec::from_iter(format!("service create --on-host {options} sleep 600").split(' ')),
        )
    };
    create("--name=pinned --constraint=node.hostname==n2 --publish=8081:8080")?;
    let rules = "add table inet cut; add chain inet cut out { type filter hook output priority 0; }; \
                 add rule inet cut out tcp dport 2377 drop";
    command::run_inside(&lab.namespace("n2"), "nft", &[rules])?;
    lab.netctl("n1", &["service", "rm", "web"])?;
    create("--detach --name=next --constraint=node.hostname==n1 --publish=8080:8080")?;
    wait::until(
        Duration::from_secs(40),
        "the new service has the port",
        || {
            lab.netctl("n1", &["port", "ls"])
                .is_ok_and(|it| it.contains("next") && !it.contains("web"))
        },
    )?;
    assert!(
        lab.netctl("n1", &["port", "ls"])?.contains("pinned"),
        "it has no successor"
    );
    // The manager forgets the tombstones that it has published, but not those that it has applied.
    lab.stop("n1")?;
    lab.start("n1")?;
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(4) {
        let ports = lab.netctl("n1", &["port", "ls"]).unwrap_or_default();
        assert!(!ports.contains("web"), "{ports}");
    }
    lab.kill("n2")?;
    lab.netctl("n1", &["node", "rm", "--force", "n2"])?;
    wait::until(
        REPLACED,
        "the tasks of the removed node are forgotten",
        || {
            lab.netctl("n1", &["endpoint", "ls"])
                .is_ok_and(|it| !it.contains("pinned"))
        },
    )?;
    lab.down()
}

#[test]
fn a_restriction_outlasts_the_last_task_on_a_ready_node() -> Result<()> {
    restrict_and_drain("reverted", |_| Ok(()))
}

#[test]
fn a_restriction_outlasts_that_task_if_the_lost_node_is_known_from_saved_records() -> Result<()> {
    restrict_and_drain("resaved", |lab| {
        lab.stop("n1")?;
        lab.start("n1")?;
        lab.wait_managers(1)?;
        Ok(())
    })
}

fn restrict_and_drain(name: &str, after_loss: fn(&mut Lab) -> Result<()>) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(name), 2)
    })?;
    let run = |lab: &Lab, line: &str| super::run_script(lab, "n1", &format!("netctl {line} 2>&1"));
    run(
        &lab,
        "service create --on-host --name=db --mode=global --publish=8080:8080 sleep 600",
    )?;
    let has = |lab: &Lab, list, text| run(lab, list).is_ok_and(|it| it.contains(text));
    wait::until(REPLACED, "n1 knows both tasks", || {
        has(&lab, "endpoint ls", "n2")
    })?;
    lab.kill("n2")?;
    after_loss(&mut lab)?;
    wait::until(LOST, "n2 is down", || has(&lab, "node ls", "down"))?;
    let update = "service update --detach --allow-from-add=none --publish-rm=8080 --publish-add=published=8081,target=8080,from=any db";
    let warnings = run(&lab, update)?;
    assert!(warnings.contains("keep their network policy"), "{warnings}");
    wait::until(REPLACED, "the port has changed", || {
        has(&lab, "port ls", "8081")
    })?;
    run(&lab, "node update --availability=drain n1")?;
    wait::until(LOST, "the task on n1 has ended", || {
        run(&lab, "endpoint ls").is_ok_and(|it| !it.contains(" n1 "))
    })?;
    assert!(has(&lab, "port ls", "8081") && !has(&lab, "port ls", "8080/"));
    lab.down()
}

#[test]
fn saved_records_from_before_a_restriction_do_not_keep_the_port_open() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("outdated"), 3)
    })?;
    lab.serve_web(1, &["--constraint=node.hostname==n2"])?;
    let is_open = |lab: &Lab, node| {
        target(lab, node, Family::V4)
            .and_then(|it| connect(lab, it))
            .is_ok()
    };
    wait::until(REPLACED, "n3 has the port", || is_open(&lab, "n3"))?;
    lab.stop("n3")?;
    let update = "service update --detach --publish-rm=8080 --publish-add=published=8080,target=8080,from=192.0.2.0/24 web";
    lab.netctl("n1", &Vec::from_iter(update.split(' ')))?;
    wait::until(REPLACED, "n1 has the restriction", || !is_open(&lab, "n1"))?;
    lab.stop("n1")?;
    lab.kill("n2")?;
    lab.start("n1")?;
    assert!(is_open(&lab, "n3"));
    lab.start("n3")?;
    wait::until(LOST, "n3 refuses the client", || !is_open(&lab, "n3"))?;
    lab.down()
}

#[test]
fn a_rolling_update_needs_no_full_pass() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = two("edits", &[])?;
    all_answer(&lab)?;
    let passes = |node| anyhow::Ok(lab.ask(node, "status")?["Audit"]["FullPasses"].clone());
    let before = [passes("n1")?, passes("n2")?];
    assert!(before[1]["change"].is_u64(), "{before:?}");
    lab.netctl(
        "n1",
        &[
            "service",
            "update",
            "--force",
            "--replicas=3",
            "--publish-add=9000:8080",
            "--constraint-rm=node.hostname==n2",
            "web",
        ],
    )?;
    all_answer(&lab)?;
    assert_eq!([passes("n1")?, passes("n2")?], before);
    lab.down()
}

#[test]
fn tasks_of_a_node_that_misses_the_restart_of_all_serve_until_they_are_removed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("unheard"), 3)
    })?;
    lab.serve_web(1, &["--constraint=node.hostname==n2"])?;
    let create = "service create --on-host --name=old --mode=global --constraint=node.hostname==n2 --publish=8081:8080 sleep 600";
    lab.netctl("n1", &Vec::from_iter(create.split(' ')))?;
    let create = "service create --on-host --name=near --constraint=node.hostname==n1 --publish=8082:8080 sleep 600";
    lab.netctl("n1", &Vec::from_iter(create.split(' ')))?;
    for _ in 0..3 {
        lab.netctl(
            "n1",
            &[
                "service",
                "update",
                "--force",
                "--update-monitor=1ms",
                "near",
            ],
        )?;
    }
    // Nodes save the records of others once a second.
    std::thread::sleep(wait::scaled(Duration::from_secs(3)));
    for node in ["n3", "n1", "n2"] {
        lab.kill(node)?;
    }
    lab.start("n1")?;
    lab.start("n3")?;
    let lacks = |name: &str| {
        lab.netctl("n3", &["port", "ls"])
            .is_ok_and(|it| !it.contains(name))
    };
    let lacks_task = |name: &str| {
        lab.netctl("n3", &["endpoint", "ls"])
            .is_ok_and(|it| !it.contains(name))
    };
    lab.wait_managers(1)?;
    assert!(!lacks_task("old"));
    // Saved records do not outlast their owner's, whose versions have begun anew.
    lab.netctl("n1", &["service", "rm", "near"])?;
    wait::until(REPLACED, "the removed service is forgotten", || {
        lacks("near")
    })?;
    lab.netctl(
        "n1",
        &[
            "service",
            "update",
            "--detach",
            "--constraint-add=node.labels.no==1",
            "old",
        ],
    )?;
    wait::until(
        Duration::from_secs(60),
        "the removed task is forgotten",
        || lacks_task("old"),
    )?;
    connect(&lab, target(&lab, "n3", Family::V4)?)?;
    let warnings = super::run_script(
        &lab,
        "n1",
        "netctl network create other; netctl service update -d --network-add other web 2>&1",
    )?;
    assert!(warnings.contains("nodes that are down"), "{warnings}");
    lab.netctl("n1", &["node", "rm", "--force", "n2"])?;
    wait::until(REPLACED, "the removed node is forgotten", || {
        lacks_task("web")
    })?;
    lab.down()
}
