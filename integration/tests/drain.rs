//! Adding and removing backends under load: only the clients of a removed backend are affected, and
//! notified at once.

use std::io::BufReader;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::lab::clients::ClientGroup;
use integration::lab::demo::{self, HTTP_PORT, NETWORK, PROBE};
use integration::lab::topology::{Service, Topology};
use integration::lab::{Family, Lab, Spec};
use integration::load::{Mode, Report};
use integration::serve::Answer;
use integration::{can_make_labs, http, netns, wait};

/// Time limit for closed connections to disappear, and for new backends to be used.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for a notification: a TCP retransmission, which takes 0.2 s, may be needed.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(3);
const LEAVING: &str = "web-2";

/// A lab whose VIPs are translated at the socket or per packet.
fn lab(prefix: &str, socket_lb: bool) -> Result<(Lab, Topology)> {
    let mut lab = demo::up(Spec::new(&Spec::unique_name(prefix), 3))?;
    let mut topology = demo::topology(&lab);
    if !socket_lb {
        topology.network[0].socket_lb = Some(false);
        lab.apply_topology(&topology)?;
    }
    Ok((lab, topology))
}

/// Number of connections to a task on all nodes, for both services.
fn active(lab: &Lab, task: &str) -> Result<u64> {
    Ok(lab.active("web", task)? + lab.active("echo", task)?)
}

fn is_idle(lab: &Lab, task: &str) -> Result<()> {
    wait::until(TIMEOUT, &format!("nothing is active at {task}"), || {
        active(lab, task).is_ok_and(|active| active == 0)
    })
}

/// Waits until the task answers new connections of every kind.
fn wait_until_used(lab: &Lab, topology: &Topology, task: &str) -> Result<()> {
    wait::until(TIMEOUT, &format!("everybody meets {task}"), || {
        kinds_answered_by(lab, topology, task).is_ok_and(|met| met.iter().all(|met| *met))
    })
}

/// For each kind of new connection, whether the task answers some of them.
fn kinds_answered_by(lab: &Lab, topology: &Topology, task: &str) -> Result<Vec<bool>> {
    let reports = ClientGroup::start(lab, topology, &[Mode::Crr])?.stop_without_errors()?;
    let met = reports
        .iter()
        .map(|(_, report)| report.tasks.contains_key(task));
    Ok(met.collect())
}

fn drain_under_load(prefix: &str, socket_lb: bool, inside: &[Mode]) -> Result<()> {
    let (mut lab, mut topology) = lab(prefix, socket_lb)?;
    let mut short_lived = ClientGroup::default();
    short_lived.add(&lab, &topology, "client", &[Mode::Crr, Mode::Udp])?;
    short_lived.add(&lab, &topology, PROBE, inside)?;
    let kept = ClientGroup::start(&lab, &topology, &[Mode::Rr])?;
    short_lived.wait_for_progress()?;
    ensure!(active(&lab, LEAVING)? > 0, "nobody has met {LEAVING}");

    topology.drain(LEAVING);
    lab.apply_topology(&topology)?;
    let met = kinds_answered_by(&lab, &topology, LEAVING)?;
    ensure!(!met.contains(&true), "picked while it drains: {met:?}");
    short_lived.wait_for_progress()?;
    // Existing connections continue until their clients close them.
    let kept = kept.stop_without_errors()?;
    let served = |(_, report): &(String, Report)| report.tasks.contains_key(LEAVING);
    ensure!(kept.iter().any(served), "nobody was kept by {LEAVING}");
    is_idle(&lab, LEAVING)?;

    topology.remove(LEAVING);
    lab.apply_topology(&topology)?;
    short_lived.stop_without_errors()?;
    lab.down()
}

#[test]
fn draining_backend_serves_existing_connections_until_idle() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    drain_under_load("drain", false, &[Mode::Crr, Mode::Udp])
}

#[test]
fn draining_backend_keeps_translated_sockets() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    drain_under_load("drainsock", true, &[Mode::Crr])
}

#[test]
fn connected_udp_sockets_leave_draining_backends() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let (mut lab, mut topology) = lab("drainudp", true)?;
    let mut short_lived = ClientGroup::default();
    let mut led = 0;
    // Both families share one cursor: at worst each has reached the same backend twice.
    for _ in 0..8 {
        short_lived.add(&lab, &topology, PROBE, &[Mode::Udp])?;
        short_lived.wait_for_progress()?;
        led = active(&lab, LEAVING)?;
        if led > 0 {
            break;
        }
    }
    ensure!(led > 0, "nobody has met {LEAVING}");

    topology.drain(LEAVING);
    lab.apply_topology(&topology)?;
    is_idle(&lab, LEAVING)?;
    short_lived.wait_for_progress()?;
    topology.remove(LEAVING);
    lab.apply_topology(&topology)?;
    short_lived.wait_for_progress()?;

    let reports = short_lived.stop()?;
    let met = |report: &Report| report.tasks.contains_key(LEAVING);
    ensure!(
        reports.iter().any(|(_, report)| met(report)),
        "nobody met {LEAVING}"
    );
    for (name, report) in reports {
        ensure!(report.errors == 0, "{name}: {:?}", report.error_kinds);
    }
    lab.down()
}

/// A persistent connection and its task.
type Kept = (BufReader<TcpStream>, String);

fn request(stream: &mut BufReader<TcpStream>) -> Result<String> {
    http::write_get(stream.get_mut(), "/", "")?;
    let response = http::read_response(stream)?;
    let answer: Answer = std::str::from_utf8(&response.body)?.parse()?;
    Ok(answer.task)
}

/// Connections from outside and inside, over both families, some of them to the leaving backend.
fn keep(lab: &Lab, topology: &Topology) -> Result<Vec<Kept>> {
    let mut kept = Vec::new();
    for family in Family::BOTH {
        let vip = topology.vip("web", family).context("a VIP")?;
        let node = lab.document().node("n3").context("no such node")?;
        let node = family.of(&node.addresses).context("no address")?;
        let places = [
            ("client", SocketAddr::new(node, HTTP_PORT)),
            (PROBE, SocketAddr::new(vip, 80)),
        ];
        for (member, target) in places {
            let connect = || TcpStream::connect_timeout(&target, TIMEOUT);
            let mut met = false;
            for number in 0..40 {
                let stream = netns::inside(&lab.namespace(member), connect)??;
                stream.set_read_timeout(Some(TIMEOUT))?;
                let mut stream = BufReader::new(stream);
                let task = request(&mut stream)?;
                met |= task == LEAVING;
                kept.push((stream, task));
                if met && number >= 4 {
                    break;
                }
            }
            ensure!(met, "{member} has not met {LEAVING}");
        }
    }
    Ok(kept)
}

/// Connections to a removed server end; their clients are notified at the next packet.
fn removal_under_load(prefix: &str, socket_lb: bool) -> Result<()> {
    let (mut lab, mut topology) = lab(prefix, socket_lb)?;
    let clients = ClientGroup::start(&lab, &topology, &[Mode::Crr])?;
    let kept = keep(&lab, &topology)?;
    topology.remove(LEAVING);
    lab.apply_topology(&topology)?;
    for (mut stream, task) in kept {
        let begin = Instant::now();
        let answer = request(&mut stream);
        let after = begin.elapsed();
        if task == LEAVING {
            ensure!(answer.is_err(), "answered by {answer:?}");
            ensure!(
                after < wait::scaled(REFUSAL_TIMEOUT),
                "told after {after:?} only"
            );
        } else {
            ensure!(answer? == task, "another task answered");
        }
    }
    clients.wait_for_progress()?;
    drop(clients.stop()?);
    ensure!(
        !kinds_answered_by(&lab, &topology, LEAVING)?.contains(&true),
        "still picked"
    );
    is_idle(&lab, LEAVING)?;
    lab.down()
}

#[test]
fn clients_of_a_removed_backend_are_notified() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    removal_under_load("vanish", false)
}

#[test]
fn sockets_connected_to_a_removed_backend_are_notified() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    removal_under_load("vanishsock", true)
}

#[test]
fn scaling_up_and_down_fails_no_request() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let (mut lab, base) = lab("scale", false)?;
    let clients = ClientGroup::start(&lab, &base, &[Mode::Crr, Mode::Udp])?;
    for number in 0..2 {
        let (task, node) = (format!("more{number}"), format!("n{}", number + 2));
        lab.add_task(&task, &node)?;
        let mut topology = base.clone();
        topology.attach(&lab, &task, NETWORK, 40 + number);
        for service in &mut topology.service {
            let backends = Service::new("", "", &[&task]).backends;
            service.backends.extend(backends);
        }
        lab.apply_topology(&topology)?;
        wait_until_used(&lab, &topology, &task)?;
        topology.drain(&task);
        lab.apply_topology(&topology)?;
        is_idle(&lab, &task)?;
        lab.apply_topology(&base)?;
        lab.remove_task(&task)?;
        clients.wait_for_progress()?;
    }
    clients.stop_without_errors()?;
    lab.down()
}
