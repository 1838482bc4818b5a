//! The steps of the demo, in order.

mod alerts;
mod encryption;
mod failures;
mod https;
mod policy;
mod stack;
mod under_load;

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use integration::lab::Family;
use integration::{binaries, command, image};

use super::console::Console;
use super::session::Session;

/// Published for HTTP, on every node.
pub(super) const HTTP_PORT: u16 = 8080;
/// What the services run.
pub(super) const IMAGE: &str = "shop:1";
/// Published for datagrams, on every node.
const UDP_PORT: u16 = 8081;

/// Introduction.
pub(super) fn introduction(console: &mut Console) -> Result<()> {
    console.section("A cluster of four nodes")?;
    console.say(
        "\
netd turns Linux machines into one cluster. Managers keep the desired state in a Raft log, schedule
tasks and replace lost ones. Tasks share overlay networks, each service has a DNS name and a virtual
IP, and every node answers published ports. The data plane is eBPF: it needs no proxy, bridge or
iptables rule, and preserves the client's address.

In this demo the machines are network namespaces: four nodes, each with its own netd, and an
external client.

      client ──┬──── underlay ────┬──────────────────┬──────────────────┐
               │                  │                  │                  │
          ┌────┴────┐        ┌────┴────┐        ┌────┴────┐        ┌────┴────┐
          │   n1    │        │   n2    │        │   n3    │        │   n4    │
          │ manager │        │ manager │        │ manager │        │ worker  │
          └─────────┘        └─────────┘        └─────────┘        └─────────┘",
    )
}

/// All steps after the introduction.
pub(super) fn run_all(session: &mut Session) -> Result<()> {
    form(session)?;
    load_image(session, "n4")?;
    serve(session)?;
    containers(session)?;
    names(session)?;
    encryption::show(session)?;
    outside(session)?;
    refusals(session)?;
    under_load::scale(session)?;
    under_load::update(session)?;

    under_load::drain(session)?;
    failures::fail_leader(session)?;
    failures::fail_node(session)?;
    alerts::show(session)?;
    inspect(session)?;
    https::show(session)?;
    let file = stack::deploy(session)?;
    policy::show(session, &file)?;
    stack::drain(session)?;
    stack::back_up(session)?;
    stack::recover(session)
}

/// The steps that leave a cluster with services and the stack `shop`.
pub(super) fn populate(session: &mut Session) -> Result<()> {
    form(session)?;
    // On a manager, so that the image keeps its name when the worker is lost.
    load_image(session, "n1")?;
    serve(session)?;
    stack::deploy(session)?;
    stack::back_up(session)
}

fn form(session: &mut Session) -> Result<()> {
    session.console.section("Create the cluster")?;
    session.console.say(
        "One node initialises the cluster. The others join with a manager or a worker token:",
    )?;
    session.netctl("n1", &["cluster", "init"])?;
    let token = |role| {
        let text = session
            .lab
            .netctl("n1", &["cluster", "token", role, "-q"])?;
        Ok::<_, anyhow::Error>(text.trim().to_owned())
    };
    let (manager, worker) = (token("manager")?, token("worker")?);
    let first = session.address("n1", Family::V4)?.to_string();
    for (node, token) in [("n2", &manager), ("n3", &manager), ("n4", &worker)] {
        let typed = format!("cluster join --token {}… {first}", &token[..16]);
        session.netctl_as(node, &["cluster", "join", "--token", token, &first], &typed)?;
    }
    let formed = session.lab.wait_managers(3);
    session.netctl("n4", &["member", "ls"])?;
    session.netctl("n2", &["node", "ls"])?;
    session
        .console
        .check("three managers and a worker are ready", || formed)
}

fn serve(session: &mut Session) -> Result<()> {
    session.console.section("Deploy a service")?;
    session.console.say(
        "Any manager accepts commands. `web` is an HTTP and UDP server on an overlay network, and `probe` is\n\
         a client on the same network. Each command returns when the tasks are running.",
    )?;
    session.netctl("n2", &["network", "create", "--ipv6", "shop"])?;
    let (http, udp) = (format!("{HTTP_PORT}:8080"), format!("{UDP_PORT}:8080/udp"));
    let create = ["service", "create", "--name", "web", "--network", "shop"];
    let options = [
        "--replicas",
        "3",
        "--publish",
        &http,
        "--publish",
        &udp,
        "--env",
        "TASK={{.Service.Name}}.{{.Task.Slot}}",
        "--env",
        "NODE={{.Node.Hostname}}",
    ];
    let command = ["--image", IMAGE, "netd-lab", "serve"];
    session.netctl("n3", &[&create[..], &options, &command].concat())?;
    let create = ["service", "create", "--name", "probe", "--network", "shop"];
    let command = ["--image", IMAGE, "sh", "-c", "echo ready; exec sleep 1d"];
    session.netctl("n1", &[&create[..], &command].concat())?;
    session.netctl("n1", &["service", "ls"])?;
    session.netctl("n1", &["service", "ps", "web"])?;
    let lab = &session.lab;
    session
        .console
        .check("three tasks of `web` are running", || {
            lab.wait_tasks("web", 3)
        })
}

/// Builds an image, and gives it to one node.
fn load_image(session: &mut Session, node: &str) -> Result<()> {
    session
        .console
        .section("Load an image without a registry")?;
    session.console.say(
        "Load a `docker save` archive on any node, and the other nodes copy the image from there.\n\
         This image contains a test server and busybox.",
    )?;
    let archive = session.lab.file("shop.tar");
    image::write_server(IMAGE, &archive)?;
    let load = ["image", "load", &archive.to_string_lossy()];
    session.netctl_as(node, &load, "image load shop.tar")?;
    session.netctl(node, &["image", "ls"])?;
    Ok(())
}

/// What a container writes, and a further command in it.
fn containers(session: &mut Session) -> Result<()> {
    session.console.section("Logs, exec and run")?;
    session.console.say(
        "`service logs` collects logs from all nodes, `exec` runs a command in a task on its node, and\n\
         `run` starts a standalone container:",
    )?;
    let logs = session.netctl("n2", &["service", "logs", "probe"])?;
    let tasks = session.lab.ask_managers("tasks")?;
    let mut running = tasks.iter();
    let probe = running.find(|it| it["Service"] == "probe" && it["State"] == "running");
    let (node, task) = probe
        .and_then(|it| Some((it["Node"].as_str()?, it["ID"].as_str()?)))
        .context("the task of probe")?;
    let processes = session.netctl(node, &["exec", task, "ps"])?;
    let run = ["run", "--rm", IMAGE, "echo", "hello"];
    let said = session.netctl("n4", &run)?;
    session.console.check(
        "the output is as expected, and the container sees only its own processes",
        || {
            ensure!(logs.contains("ready") && said == "hello\n", "{logs}{said}");
            ensure!(processes.lines().count() == 3, "{processes}");
            Ok(())
        },
    )
}

fn names(session: &mut Session) -> Result<()> {
    session
        .console
        .section("Service discovery and load balancing")?;
    session.console.say(
        "Tasks use netd's DNS server at 127.0.0.11. A service's name resolves to its virtual IP (VIP), and\n\
         `tasks.NAME` to its tasks. From the task of `probe`:",
    )?;
    let (probe, own) = session.task("probe")?;
    let vips = session.lab.ask_managers("services")?;
    let web = vips.iter().find(|it| it["Name"] == "web").context("web")?;
    let vip = web["Vips"].as_array();
    let vip = vip.and_then(|it| it.first()).context("web has a VIP")?;
    let vip = vip["Address"].as_str().context("an address")?.to_owned();
    let text = session.ask_name(&probe, "web")?;
    session
        .console
        .check("`web` resolves to the service's VIP", || {
            ensure!(text.contains(&vip), "not {vip}");
            Ok(())
        })?;
    let text = session.ask_name(&probe, "tasks.web")?;
    session
        .console
        .check("`tasks.web` resolves to its tasks", || {
            let count = text.lines().filter(|it| it.contains("STREAM")).count();
            ensure!(
                count == 6,
                "{count} addresses, expected IPv4 and IPv6 for each of three tasks"
            );
            Ok(())
        })?;
    session.console.say(
        "The kernel selects a backend for each connection. The backend sees the address of `probe`:",
    )?;
    session.ask_several(&probe, "http://web:8080/", &own, 3)
}

fn outside(session: &mut Session) -> Result<()> {
    session
        .console
        .section("Published ports answer on every node")?;
    session.console.say(
        "The external client connects to port 8080 of any node, whether or not a task runs there.\n\
         The tasks see the client's address, not a node's.",
    )?;
    let client = session.lab.document().client.clone();
    for node in ["n1", "n4"] {
        for family in Family::BOTH {
            let target = SocketAddr::new(session.address(node, family)?, HTTP_PORT);
            session.console.say(&format!("  through {node}:"))?;
            let url = format!("http://{target}/");
            session.ask_several(&client.namespace, &url, &client.addresses, 3)?;
        }
    }
    session.console.say("  over UDP:")?;
    let target = SocketAddr::new(session.address("n2", Family::V6)?, UDP_PORT).to_string();
    session
        .console
        .command(&format!("netd-lab ask udp {target}"))?;
    let program = binaries::find("netd-lab")?.display().to_string();
    let text = command::run_inside(&client.namespace, &program, &["ask", "udp", &target]);
    let own = Family::V6.of(&client.addresses).context("an address")?;
    session
        .console
        .check("the task answers, and sees the client's address", || {
            let text = text?;
            ensure!(text.contains(&own.to_string()), "{text}");
            Ok(())
        })
}

fn refusals(session: &mut Session) -> Result<()> {
    session
        .console
        .section("Closed ports are refused immediately")?;
    session
        .console
        .say("The service does not listen on port 81, and port 8999 is not published. Both answer with a TCP reset.")?;
    let (probe, _) = session.task("probe")?;
    session.check_refused(&probe, "http://web:81/")?;
    let target = SocketAddr::new(session.address("n2", Family::V6)?, 8999);
    let client = session.lab.namespace("client");
    session.check_refused(&client, &format!("http://{target}/"))
}

fn inspect(session: &mut Session) -> Result<()> {
    session.console.section("Inspect the cluster")?;
    session
        .console
        .say("Task history, backends of the VIP, and dropped packets by reason:")?;
    session.netctl("n2", &["service", "ps", "web"])?;
    session.netctl("n2", &["vip", "inspect", "web"])?;
    session.netctl("n2", &["drop", "ls"])?;
    Ok(())
}
