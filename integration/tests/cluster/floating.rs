//! Floating addresses, as far as they need a kernel. `gossip::floating` simulates the decisions of the election.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::load::{self, Plan, Running};
use integration::process::Process;
use integration::{can_make_labs, command, netns, wait};

use super::{PORT, run_in};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Three nodes, of which only n1 is a manager and only n3 has tasks.
fn started(spec: Spec) -> Result<Lab> {
    let mode = Mode::Cluster { managers: 1 };
    let lab = Lab::started(Spec { mode, ..spec })?;
    lab.serve_web(2, &["--constraint", "node.hostname==n3"])?;
    Ok(lab)
}

/// Opens connections that stay.
fn connect(lab: &Lab, address: IpAddr) -> Result<Running> {
    let plan = Plan {
        connections: 8,
        limit: TIMEOUT,
        pause: Duration::from_millis(50),
        ..Plan::new(load::Mode::Rr, SocketAddr::new(address, PORT))
    };
    let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    running.wait_for_more(24)?;
    Ok(running)
}

/// Waits until `doctor` on a node has this text.
fn wait_finding(lab: &Lab, node: &str, text: &str) -> Result<()> {
    let findings = || format!("{:?}", lab.ask(node, "doctor"));
    wait::until(TIMEOUT, text, || findings().contains(text)).with_context(findings)
}

/// Waits until, of the running nodes, these have the addresses on an interface.
fn wait_holders(lab: &Lab, addresses: &[IpAddr], holders: &[&str]) -> Result<()> {
    let present = |address: &IpAddr| {
        let args = ["address", "show", "to", &address.to_string()];
        let has = |node: &String| {
            command::run_inside(&lab.namespace(node), "ip", &args).is_ok_and(|it| !it.is_empty())
        };
        lab.running_nodes()
            .into_iter()
            .filter(has)
            .collect::<Vec<_>>()
    };
    let what = format!("{holders:?} to hold {addresses:?}");
    wait::until(TIMEOUT, &what, || {
        addresses.iter().all(|it| present(it) == holders)
    })
    .with_context(|| format!("{:?}", lab.netctl("n1", &["address", "ls", "--no-trunc"])))
}

#[test]
fn connections_to_an_address_survive_its_move_a_drain_a_partition_and_the_loss_of_the_only_manager()
-> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let [hook, calls] = ["hook", "calls"].map(|it| directory.path().join(it));
    let program = format!("#!/bin/sh\necho \"$@\" >>{}\n", calls.display());
    fs::write(&hook, program)?;
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755))?;
    let mut spec = Spec::new(&Spec::unique_name("float"), 3);
    let options = vec!["--address-hook".to_owned(), hook.display().to_string()];
    spec.node_args.insert("n2".to_owned(), options);
    let mut lab = started(spec)?;
    let (both, [client, client6]) = (lab.underlay().host(50), lab.underlay().client());
    let prelude = format!(
        r#"BOTH="{} {}"
        fails() {{ text=$1; shift; not "$@" 2>failure; cat failure >&2; grep -q "$text" failure; }}
        listed() {{ netctl address ls --no-trunc | grep -c "$1  *$2" | grep 2; }}
        move() {{ for address in $BOTH; do netctl address move $address $1; done; }}
        "#,
        both[0], both[1]
    );
    let run = |lab: &Lab, script: &str| run_in(lab, &[&prelude, script].concat());
    let script = format!(
        r#"
        for address in {client} {client6}; do fails 'in use by the machine with the MAC' netctl address create $address --constraint node.hostname==n1; done
        fails 'belongs to node n1' netctl address create $NODE
        fails 'is in use by' netctl address create {client} --interface lo
        far=198.19.79.9; ip -n $CLIENT address add $far/32 dev eth0; ip -n ${{CLIENT%client}}n1 route add $far dev eth0
        netctl address create $far --interface lo 2>warned; grep -q 'answers pings' warned; netctl address rm $far
        fails 'with the MAC' netctl address create {client} --constraint node.labels.a==b
        set -- $BOTH; fails 'needs a routed one' netctl address create $1 --mode all; netctl address rm $1
        netctl address create $2 --interface lo; ip netns exec $CLIENT ping -c 1 -w 10 $2; netctl address rm $2
        fails 'constraints' netctl address create 198.19.79.2 --constraint node.labels.a==b
        fails 'has the floating address' netctl network create --subnet 198.19.79.0/24 over; netctl address rm 198.19.79.2
        test -z "$(netctl address ls -q)"
        for address in $BOTH; do netctl address create $address --constraint node.hostname!=n3; done
        netctl address ls --no-trunc | grep 'n3: it does not meet the constraints'; move n1
        "#
    );
    run(&lab, &script)?;
    wait_holders(&lab, &both, &["n1"])?;
    let clients = [connect(&lab, both[0])?, connect(&lab, both[1])?];
    let go_on = |lab: &Lab, holders: &[&str]| {
        wait_holders(lab, &both, holders)?;
        clients.iter().try_for_each(|it| it.wait_for_more(40))
    };
    let last_call = |verb: &str| {
        let is_last = |text: String| {
            text.lines().rfind(|it| it.contains('.')) == Some(&format!("{verb} {}", both[0]))
        };
        wait::until(TIMEOUT, verb, || {
            fs::read_to_string(&calls).is_ok_and(is_last)
        })
    };

    run(
        &lab,
        "soon listed n1 n2; netctl node update --availability drain n1",
    )?;
    go_on(&lab, &["n2"])?;
    last_call("take")?;
    run(
        &lab,
        "netctl node update --availability active n1; soon sh -c '! $netctl address ls --no-trunc | grep drained'",
    )?;
    wait_holders(&lab, &both, &["n2"])?;
    run(&lab, "move n1; soon listed n1 n2")?;
    go_on(&lab, &["n1"])?;
    last_call("release")?;

    lab.unplug("n1")?;
    go_on(&lab, &["n2"])?;
    lab.plug("n1")?;
    run(&lab, "soon listed n2 '-.*n1: its address'; soon move n1")?;
    wait_holders(&lab, &both, &["n1"])?;

    // A standby without tasks leaves the addresses alone, although no holder answers it.
    lab.partition(Some("n2"), None)?;
    wait_finding(&lab, "n2", "it reaches no node with tasks")?;
    go_on(&lab, &["n1"])?;
    last_call("release")?;
    lab.clear_faults()?;
    run(&lab, "soon listed n1 n2")?;
    go_on(&lab, &["n1"])?;
    lab.kill("n1")?;
    lab.unplug("n1")?;
    go_on(&lab, &["n2"])?;
    // It knows the addresses without managers.
    lab.kill("n2")?;
    command::ip_batch(
        Some(&lab.namespace("n2")),
        &format!("address del {}/32 dev eth0\n", both[0]),
    )?;
    lab.start("n2")?;
    go_on(&lab, &["n2"])?;
    clients
        .into_iter()
        .try_for_each(Running::stop_without_errors)?;

    lab.plug("n1")?;
    lab.start("n1")?;
    run(&lab, "soon netctl address rm ${BOTH% *}")?;
    wait_holders(&lab, &both[..1], &[])?;
    lab.down()
}

#[test]
fn connections_through_bird_survive_a_pulled_cable() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = started(Spec::new(&Spec::unique_name("bird"), 3))?;
    let (address, router) = (IpAddr::from([203, 0, 113, 50]), lab.underlay().client()[0]);
    let create = [
        "address",
        "create",
        "203.0.113.50",
        "--mode",
        "all",
        "--constraint",
        "node.hostname!=n3",
    ];
    lab.netctl("n1", &create)?;
    wait_holders(&lab, &[address], &["n1", "n2"])?;

    let shipped =
        include_str!("../../../contrib/bird.conf").replace("192.0.2.1", &router.to_string());
    let nodes = [0, 1].map(|it| lab.underlay().node(it)[0]);
    let session = |node| {
        format!(
            "protocol bgp {{ local as 65000; neighbor {node} as 65001; passive; bfd on; ipv4 {{ import all; export none; }}; }}\n"
        )
    };
    let routing = "protocol device {}\nprotocol kernel { merge paths on; ipv4 { export all; }; }\n\
        protocol bfd { interface \"*\" { interval 1500 ms; multiplier 3; }; }\n";
    let routing = routing.to_owned() + &nodes.map(session).concat();
    let client = lab.namespace("client");
    command::run_inside(&client, "sysctl", &["net.ipv4.fib_multipath_hash_policy=1"])?;
    for (member, text) in [("client", &routing), ("n1", &shipped), ("n2", &shipped)] {
        let file = |ending: &str| lab.file(&format!("bird-{member}.{ending}"));
        fs::write(file("conf"), text)?;
        let [conf, socket] = ["conf", "sock"].map(|it| file(it).display().to_string());
        let args = ["-f", "-c", &conf, "-s", &socket].map(str::to_owned);
        Process::spawn_inside(
            &lab.namespace(member),
            "bird".as_ref(),
            &args,
            &file("log"),
            "bird",
        )?;
    }
    let wait_route = |expected: [bool; 2]| {
        wait::until(TIMEOUT, "the router's next hops", || {
            let route = command::run_inside(&client, "ip", &["route", "show", "203.0.113.50"]);
            route.is_ok_and(|route| {
                nodes.map(|it| route.contains(&format!("via {it} "))) == expected
            })
        })
    };
    wait_route([true, true])?;
    let clients = [connect(&lab, address)?, connect(&lab, address)?];
    let flows = lab.ask("n2", "flows")?;
    ensure!(
        flows.as_array().is_some_and(|it| !it.is_empty()),
        "no connection is through n2"
    );
    lab.unplug("n2")?;
    wait_route([true, false])?;
    for running in clients {
        running.wait_for_more(80)?;
        running.stop_without_errors()?;
    }
    lab.down()
}

#[test]
fn a_client_that_only_listens_outlasts_three_holders() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mode = Mode::Cluster { managers: 1 };
    let lab = Lab::started(Spec {
        mode,
        ..Spec::new(&Spec::unique_name("listen"), 4)
    })?;
    let (both, mut events) = (lab.underlay().host(50), tempfile::NamedTempFile::new()?);
    writeln!(events, "first")?;
    run_in(&lab, &format!(
        "netctl service create --on-host --name feed --constraint node.hostname==n1 --publish {PORT}:{PORT} --stop-grace-period 1s -- \
            busybox nc -ll -p {PORT} -e tail -f {}
        for address in {} {}; do netctl address create $address; netctl address move $address n4; done",
        events.path().display(), both[0], both[1]))?;
    let mut clients = Vec::new();
    for address in both {
        let stream = netns::inside(&lab.namespace("client"), || {
            TcpStream::connect_timeout(&(address, PORT).into(), TIMEOUT)
        })??;
        stream.set_read_timeout(Some(TIMEOUT))?;
        clients.push(BufReader::new(stream).lines());
    }
    let mut receive = |text: &str| {
        clients.iter_mut().try_for_each(|it| {
            ensure!(
                it.next()
                    .transpose()
                    .with_context(|| format!("read `{text}`"))?
                    .as_deref()
                    == Some(text)
            );
            Ok(())
        })
    };
    receive("first")?;
    lab.netctl("n4", &["cluster", "leave"])?;
    writeln!(events, "left")?;
    receive("left")?;
    // To another node, and then to that of the backend.
    for (from, to) in [("n2", "n3"), ("n3", "n1")] {
        for (node, address) in [from, to]
            .into_iter()
            .flat_map(|node| both.map(|it| (node, it)))
        {
            lab.netctl("n1", &["address", "move", &address.to_string(), node])?;
        }
        lab.unplug(from)?;
        writeln!(events, "{to}")?;
        receive(to)?;
    }
    lab.down()
}

#[test]
fn an_address_leaves_a_dead_second_link_and_a_node_that_is_removed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("router"), 2)
    })?;
    // The only witness is a router with a link-local address. The switch's ports have no addresses: a port that is
    // taken out of the switch would answer its node.
    let script = r#"V6=2001:db8:5::50; N1=${CLIENT%client}n1; N2=${CLIENT%client}n2
        shows() { listed=$(netctl address ls --no-trunc); echo "$listed" | grep "$1"; }
        ip -n $CLIENT link add switch up type bridge; ip -n $CLIENT address add fe80::1/64 dev switch nodad
        for number in 1 2; do
            node=${CLIENT%client}n$number
            ip -n $CLIENT link add port$number master switch type veth peer name pub netns $node
            ip -n $CLIENT link set port$number addrgenmode none; ip -n $CLIENT link set port$number up; ip -n $node link set pub up
            ip netns exec $node sysctl -w net.ipv6.conf.pub.accept_dad=1; ip -n $node address add 2001:db8:5::$number/64 dev pub nodad
        done
        netctl address create $V6; netctl address move $V6 n1
        ip -n $N2 address delete 2001:db8:5::2/64 dev pub; ip -n $N2 address add 2001:db8:5::2/64 dev pub
        is_valid() { ip -n $N2 address show dev pub -tentative | grep 2001:db8:5::2; }
        soon is_valid; soon shows 'one  *n1  *n2 '
        ip netns exec $N2 ping -c 1 -w 10 fe80::1%pub; ip -n $CLIENT link set port1 nomaster
        soon shows 'one  *n2  *-  *n1: no machine answers it on pub'
        ip -n $CLIENT link set port1 master switch; soon shows 'one  *n2  *n1 '
        netctl node rm --force n2; ip -n $N1 address show to $V6 | grep inet
        for number in 1 2; do ip -n $CLIENT link delete port$number; done"#;
    run_in(&lab, script)?;
    lab.down()
}

#[test]
fn an_address_outlasts_the_end_of_netd_on_all_its_nodes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("kept"), 2)
    })?;
    let [address, _] = lab.underlay().host(50);
    let second = IpAddr::from([203, 0, 113, 50]);
    for (node, own) in [("n1", "203.0.113.1/24"), ("n2", "203.0.113.2/24")] {
        let add = ["address", "add", own, "dev", "eth0"];
        command::run_inside(&lab.namespace(node), "ip", &add)?;
    }
    let lease = format!(
        "lease() {{ ip -n {} address show to {address} | grep -E \"valid_lft $1sec\"; }}",
        lab.namespace("n1")
    );
    let script = format!(
        "for it in {second} {address}; do netctl address create $it; netctl address move $it n1; done; soon lease '..?'"
    );
    run_in(&lab, &format!("{lease}; {script}"))?;
    lab.kill("n1")?;
    lab.kill("n2")?;
    run_in(&lab, &format!("{lease}; soon lease ..."))?;
    // Only the standby returns, without a subnet for the second address.
    let delete = ["address", "delete", "203.0.113.2/24", "dev", "eth0"];
    command::run_inside(&lab.namespace("n2"), "ip", &delete)?;
    lab.start("n2")?;
    wait_holders(&lab, &[address], &["n2"])?;
    let lease = lease.replace(&address.to_string(), &second.to_string());
    run_in(&lab, &format!("{lease}; soon lease ..."))?;
    lab.down()
}

#[test]
fn a_restored_cluster_takes_only_the_addresses_that_are_free() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("rehearse"), 2)
    })?;
    let [used, free] = [50, 51].map(|it| lab.underlay().host(it)[0]);
    let script = format!(
        r#"netctl cluster init; netctl address create {used} --forward web:443; netctl address create {free}
        netctl address create 203.0.113.50 --mode all
        netctl cluster backup saved; netctl address rm {free}
        $netctl --socket {} cluster restore saved 2>warned; cat warned >&2
        grep '{used} is left out.* with --forward web:443/tcp' warned; grep 'takes address {free}' warned"#,
        lab.socket("n2").display()
    );
    run_in(&lab, &script)?;
    wait_holders(&lab, &[free], &["n2"])?;
    ensure!(lab.netctl("n2", &["address", "ls", "-q"])?.trim() == free.to_string());
    lab.down()
}

#[test]
fn an_address_forwards_ports_in_host_mode() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    crate::clients::run_in_lab(crate::docker::nodes("hostaddr", 3)?, "host-address")
}
