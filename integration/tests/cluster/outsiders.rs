//! Load balancers outside the cluster: DNS, `netctl watch` and health URLs. HAProxy gets the
//! configurations of `docs/network/load-balancers.md`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::load::{self, Plan, Running};
use integration::process::Process;
use integration::{binaries, can_make_labs, command, netns, wait};

use super::{PORT, alone};

const MANUAL: &str = include_str!("../../../docs/network/load-balancers.md");
const LIMIT: Duration = Duration::from_secs(30);
const ALL: [&str; 3] = ["n1", "n2", "n3"];
/// The name of each HAProxy's files, and its port.
const BALANCERS: [(&str, u16); 2] = [("dns", 81), ("web", 82)];

#[test]
fn haproxy_follows_a_service_by_dns_and_by_a_template() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = start()?;
    create_web(&lab)?;
    let token = lab.netctl("n1", &["token", "create", "lb", "--role", "discover"])?;
    let token = token.trim();
    let watch = start_balancers(&lab)?;
    servers_become(&lab, &["n2"])?;
    dns_answers_its_clients_and_zones_only(&lab)?;
    health_urls_need_a_token(&lab, token)?;

    let clients = BALANCERS.map(|(_, port)| busy(&lab, port));
    let clients = clients.into_iter().collect::<Result<Vec<_>>>()?;
    let progress = || clients.iter().try_for_each(|it| it.wait_for_more(30));
    let anywhere = ["--constraint-rm", "node.hostname==n2", "--replicas", "3"];
    update_web(&lab, &anywhere)?;
    servers_become(&lab, &ALL)?;
    progress()?;
    let old = lab.running_tasks("web")?;
    update_web(&lab, &["--env-add", "RELEASE=2"])?;
    servers_become(&lab, &ALL)?;
    progress()?;
    health_becomes(&lab, "n3", token, "200")?;
    lab.netctl("n1", &["node", "update", "--availability", "drain", "n3"])?;
    health_becomes(&lab, "n3", token, "503")?;
    servers_become(&lab, &["n1", "n2"])?;
    lab.wait_on_manager("tasks", "n3 is empty", |tasks| {
        let mut running = tasks.iter().filter(|it| it["State"] == "running");
        running.all(|it| it["Node"] != "n3")
    })?;
    progress()?;
    for clients in clients {
        let report = clients.stop()?;
        ensure!(report.errors == 0, "{report:?}");
        ensure!(report.tasks.len() > old.len(), "no new task: {report:?}");
    }

    outputs_outlive_netd(&mut lab)?;
    a_delayed_task_serves_but_is_not_live(&lab, token)?;
    health_becomes(&lab, "n2", token, "200")?;
    lab.kill("n1")?;
    ensure!(health(&lab, "n2", &format!("8080?token={token}"), &[])? == "200");
    ensure!(watch.terminate(wait::scaled(LIMIT)), "SIGTERM is ignored");
    a_taken_port_stops_the_start(&mut lab)?;
    lab.down()
}

/// One manager and two workers. Only the client's IPv4 address may query DNS.
fn start() -> Result<Lab> {
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("lb"), 3)
    };
    let args = [
        "--dns-address=[::]:8600".to_owned(),
        format!("--dns-clients={}", spec.underlay().client()[0]),
        "--health-address=0.0.0.0:8501".to_owned(),
    ];
    spec.node_args = ALL.map(|node| (node.to_owned(), args.to_vec())).into();
    Lab::started(spec)
}

/// The mesh would hide a stale list of servers from clients, so the lists are checked, too.
fn create_web(lab: &Lab) -> Result<()> {
    let server = binaries::find("netd-lab")?.display().to_string();
    let create = |name: &str, more: &[&str]| {
        let start = ["service", "create", "--on-host", "--name", name];
        lab.netctl("n1", &[&start, more, &[&server, "serve"]].concat())
    };
    let refused = create("clash", &["--publish=8600:53/udp"]).err();
    let refused = format!("{refused:?}");
    ensure!(refused.contains("for dns_address"), "{refused}");
    let options = [
        "--publish=8080:8080",
        "--constraint=node.hostname==n2",
        "--label=netd.tags=blue",
        "--env=TASK={{.Task.ID}}",
        "--env=NODE={{.Node.Hostname}}",
        "--health-cmd=bash -c ': </dev/tcp/127.0.0.1/8080'",
        "--health-start-period=1m",
        "--health-start-interval=200ms",
        "--health-interval=1h",
    ];
    create("web", &options).map(drop)
}

fn update_web(lab: &Lab, options: &[&str]) -> Result<()> {
    let args = [&["service", "update"], options, &["web"]].concat();
    lab.netctl("n1", &args).map(drop)
}

/// Starts both HAProxies in the client's namespace; returns `netctl watch`, which asks a worker.
fn start_balancers(lab: &Lab) -> Result<Process> {
    let path = |name: &str| lab.file(name).display().to_string();
    let (n1, n2) = (lab.vtep("n1")?.to_string(), lab.vtep("n2")?.to_string());
    let example = |marker: &str, port: u16, name: &str| -> Result<()> {
        let mut blocks = MANUAL.split("```").skip(1).step_by(2);
        let block = blocks.find(|it| it.contains(marker));
        let (_, text) = block
            .and_then(|it| it.split_once('\n'))
            .context("example")?;
        // A block in a numbered list is indented, as is its closing fence.
        let indent = text.rsplit('\n').next().unwrap_or_default();
        let lines = text.split('\n');
        let lines = lines.map(|line| line.strip_prefix(indent).unwrap_or(line));
        let text = Vec::from_iter(lines)
            .join("\n")
            .replace("/run/haproxy/", &path(""))
            .replace("/etc/haproxy/", &path(""))
            .replace("192.0.2.1", &n1)
            .replace("192.0.2.2", &n2)
            .replace("bind :80", &format!("bind :{port}"));
        Ok(fs::write(lab.file(name), text)?)
    };
    example("server-template", BALANCERS[0].1, "dns.cfg")?;
    example("{{- range", BALANCERS[1].1, "web.tmpl")?;
    example("-sf $old", BALANCERS[1].1, "reload.sh")?;
    let spawn = |program: &Path, args: &[String], log: &str| {
        let client = lab.namespace("client");
        Process::spawn_inside(&client, program, args, &lab.file(log), lab.name())
    };
    let args = ["-f".to_owned(), path("dns.cfg")];
    spawn(Path::new("haproxy"), &args, "dns.log")?;
    let args = [
        "watch".to_owned(),
        format!("--socket={}", lab.socket("n3").display()),
        format!("--template={}", path("web.tmpl")),
        format!("--output={}", path("web.cfg")),
        format!("--exec=sh {}", path("reload.sh")),
    ];
    spawn(&binaries::find("netctl")?, &args, "web.log")
}

fn busy(lab: &Lab, port: u16) -> Result<Running> {
    let target = SocketAddr::from(([127, 0, 0, 1], port));
    let plan = Plan::background(load::Mode::Crr, target);
    let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    running.wait_for_more(30)?;
    Ok(running)
}

/// Waits until both HAProxies have exactly these nodes in service.
fn servers_become(lab: &Lab, nodes: &[&str]) -> Result<()> {
    let expected = nodes.iter().map(|it| lab.vtep(it));
    let expected = expected.collect::<Result<BTreeSet<_>>>()?;
    for (name, _) in BALANCERS {
        let servers = || servers(&lab.file(&format!("{name}.sock")));
        let is_so = || servers().is_ok_and(|it| it == expected);
        let log = || fs::read_to_string(lab.file(&format!("{name}.log")));
        wait::until(LIMIT, &format!("{name} has {nodes:?}"), is_so)
            .with_context(|| format!("{:?}\n{:?}", servers(), log()))?;
    }
    Ok(())
}

fn servers(socket: &Path) -> Result<BTreeSet<IpAddr>> {
    let (mut stream, mut table) = (UnixStream::connect(socket)?, String::new());
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(b"show servers state\n")?;
    stream.read_to_string(&mut table)?;
    let in_service = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        // The operational state is 2 while a server is running, and 0 in maintenance.
        [_, _, _, _, address, "2", ..] => address.parse().ok(),
        _ => None,
    };
    Ok(table.lines().filter_map(in_service).collect())
}

fn dns_answers_its_clients_and_zones_only(lab: &Lab) -> Result<()> {
    let [v4, v6] = lab.underlay().node(2);
    let dig = |server: IpAddr, question: &str| {
        let line = format!("@{server} -p 8600 {question}");
        let args: Vec<_> = line.split(' ').collect();
        command::run_inside(&lab.namespace("client"), "dig", &args)
    };
    let address = format!("A\t{}\n", lab.vtep("n2")?);
    let target = format!("1 1 {PORT} n2.node.dc1.consul.");
    for (server, question, expected) in [
        (v4, "WEB.netd.internal", address.as_str()),
        (v4, "+tcp blue.web.service.consul", &address),
        (v4, "web.service.dc1.consul SRV", &target),
        (v4, "_web._tcp.netd.internal SRV", &address),
        (v4, "netd.internal SOA", "n3.node.netd.internal."),
        (v4, "db.netd.internal", "status: NXDOMAIN"),
        (v4, "example.com", "status: REFUSED"),
        (v4, "netd.internal AXFR", "Transfer failed"),
        (v6, "web.netd.internal", "status: REFUSED"),
    ] {
        let answers = || dig(server, question).is_ok_and(|it| it.contains(expected));
        wait::until(LIMIT, question, answers)
            .with_context(|| format!("{:?}", dig(server, question)))?;
    }
    let denied = dig(v6, "+tcp +tries=1 web.netd.internal");
    ensure!(denied.is_err(), "{denied:?}");
    Ok(())
}

fn health_urls_need_a_token(lab: &Lab, token: &str) -> Result<()> {
    health_becomes(lab, "n2", token, "200")?;
    health_becomes(lab, "n3", token, "503")?;
    let bearer = format!("Authorization: Bearer {token}");
    for (path, options, expected) in [
        ("8080", &[][..], "401"),
        ("8080?token=wrong", &[], "401"),
        ("9999", &[], "401"),
        ("8080/tcp", &["--header", &bearer, "--head"], "200"),
        ("8080/udp", &["--header", &bearer], "404"),
        ("9999", &["--header", &bearer], "404"),
        ("8080", &["--header", &bearer, "--request", "POST"], "405"),
    ] {
        let status = health(lab, "n2", path, options)?;
        ensure!(status == expected, "{path} {options:?}: {status}");
    }
    Ok(())
}

fn health_becomes(lab: &Lab, node: &str, token: &str, expected: &str) -> Result<()> {
    let status = || health(lab, node, &format!("{PORT}?token={token}"), &[]);
    let is_so = || status().is_ok_and(|it| it == expected);
    wait::until(LIMIT, &format!("{node} answers {expected}"), is_so)
        .with_context(|| format!("{:?}", status()))
}

/// The status of a health URL.
fn health(lab: &Lab, node: &str, path: &str, options: &[&str]) -> Result<String> {
    let url = format!("http://{}:8501/ports/{path}", lab.vtep(node)?);
    let args = ["-sS", "-m30", "-o/dev/null", "-w%{http_code}", &url];
    command::run_inside(&lab.namespace("client"), "curl", &[&args, options].concat())
}

/// `netctl watch` keeps its output while its netd is down, and follows again after that.
fn outputs_outlive_netd(lab: &mut Lab) -> Result<()> {
    let (output, log) = (lab.file("web.cfg"), lab.file("web.log"));
    let before = fs::read_to_string(&output)?;
    lab.kill("n3")?;
    wait::until(LIMIT, "netctl reports the loss", || {
        fs::read_to_string(&log).is_ok_and(|it| it.contains("waiting for netd"))
    })?;
    ensure!(fs::read_to_string(&output)? == before);
    lab.start("n3")?;
    let options = ["--constraint-add", "node.hostname==n2", "--replicas", "1"];
    update_web(lab, &options)?;
    servers_become(lab, &["n2"])?;

    let template = lab.file("web.tmpl").display().to_string();
    let once = lab.netctl("n1", &["watch", "--once", "--template", &template])?;
    ensure!(once == fs::read_to_string(&output)?, "{once}");
    Ok(())
}

/// A second service, whose delay outlasts the test.
fn a_delayed_task_serves_but_is_not_live(lab: &Lab, token: &str) -> Result<()> {
    let server = binaries::find("netd-lab")?.display().to_string();
    let line = "service create --on-host --name slow --publish published=8081,target=8080,mode=host \
        --constraint node.hostname==n2 --label netd.deregister-delay=45s --env TASK=slow --env NODE=n2";
    let args: Vec<_> = line.split(' ').chain([server.as_str(), "serve"]).collect();
    lab.netctl("n1", &args)?;
    let path = format!("8081?token={token}");
    let answers = |status: &str| health(lab, "n2", &path, &[]).is_ok_and(|it| it == status);
    wait::until(LIMIT, "slow is live", || answers("200"))?;
    lab.netctl("n1", &["service", "update", "--force", "--detach", "slow"])?;
    wait::until(LIMIT, "slow is not live", || answers("503"))?;
    let url = format!("http://{}:8081/", lab.vtep("n2")?);
    let serves = || command::run_inside(&lab.namespace("client"), "curl", &["-fsm5", &url]).is_ok();
    wait::until(LIMIT, "slow serves", serves)?;
    ensure!(answers("503"), "a new task has answered");
    Ok(())
}

fn a_taken_port_stops_the_start(lab: &mut Lab) -> Result<()> {
    let _taken = netns::inside(&lab.namespace("n1"), || TcpListener::bind("0.0.0.0:8501"))??;
    lab.spawn("n1")?;
    let message = "listen on 0.0.0.0:8501 (health_address)";
    wait::until(LIMIT, message, || {
        let log = fs::read_to_string(lab.log("n1")).unwrap_or_default();
        log.contains(message) && !lab.is_running("n1")
    })
}
