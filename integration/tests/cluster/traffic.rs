//! Where connections go and who may open them: the traffic map, near backends, rates, blocks, rules by DNS name.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::load::{self, Plan, Report};
use integration::{can_make_labs, command, netns, resolver, wait};
use serde_json::Value;

use super::{PORT, run_in, target};

const TIMEOUT: Duration = Duration::from_secs(30);

fn cluster(spec: Spec) -> Result<Lab> {
    let mode = Mode::Cluster { managers: 1 };
    Lab::started(Spec { mode, ..spec })
}

/// Makes at least 40 connections, one after the other.
fn connections(namespace: &str, target: SocketAddr) -> Result<Report> {
    let plan = Plan::new(load::Mode::Crr, target);
    let running = netns::inside(namespace, || load::start(&plan))?;
    running.wait_for_more(40)?;
    running.stop()
}

fn rows(lab: &Lab, node: &str, args: &[&str]) -> Result<Vec<Value>> {
    let text = lab.netctl(node, &[args, &["--format", "json"]].concat())?;
    Ok(text
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?)
}

#[test]
fn the_map_has_what_clients_have_sent_and_they_get_the_nearest_backends() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = cluster(Spec::new(&Spec::unique_name("traffic"), 3))?;
    let script = "netctl network create --attachable app
        for node in n1 n2; do netctl node update --label-add zone=a $node; done";
    run_in(&lab, script)?;
    lab.serve_web(3, &["--network", "app", "--replicas-max-per-node", "1"])?;
    let probe = lab.attach("n2", "app", "probe")?;
    let vip = |node| lab.ask(node, "vips/web");
    let wait_shares = |expected: [bool; 3]| {
        wait::until(TIMEOUT, "the backends of n2", || {
            let backends = vip("n2").unwrap_or_default()["Backends"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let has_share = |node| {
                backends
                    .iter()
                    .any(|it| it["Node"] == node && it["Share"].as_f64() > Some(0.0))
            };
            ["n1", "n2", "n3"].map(has_share) == expected
        })
    };
    wait_shares([true; 3])?;
    let address: IpAddr = serde_json::from_value(vip("n2")?["Addresses"][0].clone())?;
    let (web, published) = (
        SocketAddr::new(address, PORT),
        target(&lab, "n1", Family::V6)?,
    );
    let inside = connections(&probe.namespace, web)?;
    let outside = connections(&lab.namespace("client"), published)?;
    ensure!(
        inside.tasks.len() == 3 && inside.errors + outside.errors == 0,
        "{inside:?} {outside:?}"
    );
    for (client, report) in [("container:probe", inside), ("(outside)", outside)] {
        let is_right = |it: &Value| {
            it["Client"] == client
                && it["Server"] == "web"
                && it["Port"] == PORT
                && it["Connections"] == report.operations
                && it["ReceivedBytes"].as_u64() >= Some(report.bytes)
        };
        let map = || rows(&lab, "n1", &["traffic"]);
        wait::until(TIMEOUT, client, || {
            map().is_ok_and(|it| it.iter().any(is_right))
        })
        .with_context(|| format!("{report:?} {:?}", map()))?;
    }
    let graph = lab.netctl("n1", &["traffic", "--format", "dot"])?;
    ensure!(graph.contains(r#""container:probe" -> "web""#), "{graph}");

    for (command, shares) in [
        (
            "service update -d --label-add netd.prefer=zone web",
            [true, true, false],
        ),
        (
            "service update -d --label-add netd.prefer=node,zone web",
            [false, true, false],
        ),
        (
            "service update -d --constraint-add node.hostname!=n2 --replicas 3 web",
            [true, false, false],
        ),
        ("node update --label-rm zone n1", [true, false, true]),
    ] {
        lab.netctl("n1", &command.split(' ').collect::<Vec<_>>())?;
        wait_shares(shares).context(command)?;
        let report = connections(&probe.namespace, web)?;
        let count = shares.iter().filter(|it| **it).count();
        ensure!(report.tasks.len() == count, "{command}: {report:?}");
    }
    run_in(
        &lab,
        "not netctl service update -d --label-add netd.prefer=rack web",
    )?;
    lab.down()
}

/// Answers every question for an IPv4 address with `address`.
fn resolve_all(socket: &UdpSocket, address: [u8; 4]) {
    let mut buffer = [0; 512];
    while let Ok((length, client)) = socket.recv_from(&mut buffer) {
        let query = &buffer[..length];
        let end = 12 + query[12..].iter().take_while(|it| **it != 0).count() + 5;
        let mut reply = query[..end].to_vec();
        reply[2..12].copy_from_slice(&[0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0]);
        if query[end - 4..end - 2] == resolver::A.to_be_bytes() {
            reply[7] = 1;
            reply.extend([&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4][..], &address].concat());
        }
        let _ = socket.send_to(&reply, client);
    }
}

const PRELUDE: &str = r#"
    gets() { ip netns exec $CLIENT curl -s --max-time ${2:-5} http://$1:8080/ >/dev/null; }
    drops() { netctl drop ls | grep -Eq "^$1 +[1-9]"; }
    "#;

const BLOCKS: &str = r#"
    soon netctl node ls; soon gets $NODE; soon gets "[$NODE6]"
    netctl block add $OWN; netctl block ls | grep "$OWN/32 *never"
    soon not gets $NODE 0.5; drops blocked; gets "[$NODE6]"
    netctl block add $OWN --for 1s; soon gets $NODE; test -z "$(netctl block ls -q)"
    not netctl block rm $OWN; not netctl block add 0.0.0.0/0; not netctl block add 192.0.2.1/24
    "#;

const RATES: &str = r#"
    not netctl service update -d --publish-add published=8080,target=8080,rate=fast web
    netctl service update -d --publish-add published=8080,target=8080,rate=2/m web
    soon sh -c '$netctl port ls | grep 2/m'
    soon not gets $NODE 0.5; soon drops rate-limited
    soon gets "[$NODE6]"
    netctl block add 203.0.113.0/24
    explains() { netctl trace $1 n1:8080 >trace || true; cat trace >&2; grep -q "$2" trace; }
    soon explains 203.0.113.9 'is blocked'; explains 198.51.100.9 'may connect at 2/m'; grep -q '=> deliver' trace
    "#;

#[test]
fn clients_are_blocked_and_limited_and_a_task_reaches_the_names_of_its_rules() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec::new(&Spec::unique_name("guards"), 1);
    let [IpAddr::V4(client), _] = spec.underlay().client() else {
        bail!("the first address is IPv4");
    };
    spec.node_args.insert(
        "n1".to_owned(),
        vec!["--dns".to_owned(), client.to_string()],
    );
    let mut lab = cluster(spec)?;
    let socket = netns::inside(&lab.namespace("client"), || UdpSocket::bind((client, 53)))??;
    std::thread::spawn(move || resolve_all(&socket, client.octets()));
    lab.serve_in("client", "outside", "client")?;
    lab.serve_web(1, &["--allow-to", "*.example.com:8080"])?;
    let task = lab.running_tasks("web")?.pop().context("a task")?;
    let task = format!(
        "{}-{}",
        lab.namespace("n1"),
        task["ID"].as_str().context("an ID")?
    );
    let gets = |host: &str| {
        let args = ["-sS", "--max-time", "10", &format!("http://{host}:8080/")];
        command::run_as_task(&task, "curl", &args).map_err(|it| format!("{it:#}"))
    };
    for host in [&client.to_string(), "api.example.org"] {
        let answer = gets(host);
        ensure!(
            answer
                .as_ref()
                .is_err_and(|it| it.contains("exit status: 7")),
            "{host}: {answer:?}"
        );
    }
    gets("api.example.com").map_err(anyhow::Error::msg)?;
    lab.kill("n1")?;
    lab.start("n1")?;
    lab.wait_managers(1)?;

    let node6 = lab.underlay().node(0)[1];
    let run = |script| {
        run_in(
            &lab,
            &format!("OWN={client} NODE6={node6}{PRELUDE}{script}"),
        )
    };
    run(BLOCKS)?;
    // The restarted netd has applied several states by now.
    gets(&client.to_string()).map_err(anyhow::Error::msg)?;
    run(RATES)?;
    lab.down()
}
