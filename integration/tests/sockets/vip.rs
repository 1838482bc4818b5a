//! Connections from tasks to VIPs.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use aya::programs::links::{FdLink, PinnedLink};
use integration::lab::{Family, Spec, demo};
use integration::{api, can_make_labs, wait};

use super::client::{TestLab, ask_connected, ask_unconnected, datagram_socket, mapped};

/// Mount point of the BPF file system.
const BPFFS: &str = "/sys/fs/bpf";
/// The port of the service `echo`.
const ECHO: u16 = 7;
/// Less than the first timer of TCP: a refusal needs neither a timer nor a packet.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(900);
const TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn connected_socket_has_the_vip_as_its_peer() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::shared()?;
    for family in Family::BOTH {
        let (web, echo) = (
            bench.vip("web", family, 80)?,
            bench.vip("echo", family, ECHO)?,
        );
        for (web, echo) in [(web, echo), (mapped(web), mapped(echo))] {
            let stream = bench.ask(|| {
                let stream = TcpStream::connect(web)?;
                ensure!(stream.peer_addr()? == web, "{}", stream.peer_addr()?);
                let socket = datagram_socket(echo)?;
                socket.connect(echo)?;
                let answer = ask_connected(&socket)?;
                ensure!(socket.peer_addr()? == echo, "{}", socket.peer_addr()?);
                let own = socket.local_addr()?;
                ensure!(
                    mapped(answer.client) == mapped(own),
                    "{} is seen as {}",
                    own,
                    answer.client
                );
                Ok(stream)
            })?;
            bench.has_no_flow_of(&[stream.local_addr()?])?;
        }
    }
    bench.lab.release()
}

#[test]
fn unconnected_socket_gets_answers_from_the_vip() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::shared()?;
    let targets = [
        bench.vip("echo", Family::V4, ECHO)?,
        bench.vip("echo", Family::V6, ECHO)?,
        mapped(bench.vip("echo", Family::V4, ECHO)?),
    ];
    let socket = bench.ask(|| {
        for target in targets {
            // Each socket keeps its backend; many sockets reach both.
            let mut met = BTreeSet::new();
            for _ in 0..8 {
                let socket = datagram_socket(target)?;
                let (first, from) = ask_unconnected(&socket, target)?;
                ensure!(from == target, "{from} has answered, not {target}");
                for _ in 0..4 {
                    let (answer, from) = ask_unconnected(&socket, target)?;
                    ensure!(from == target, "{from} has answered, not {target}");
                    ensure!(answer == first, "{answer}, after {first}");
                }
                met.insert(first.task);
            }
            ensure!(met.len() == 2, "{target}: only {met:?} answered");
        }
        // One socket for both families and all frontends.
        let socket = datagram_socket(targets[1])?;
        for target in [targets[1], targets[2], targets[1], targets[2]] {
            let (_, from) = ask_unconnected(&socket, target)?;
            ensure!(from == target, "{from} has answered, not {target}");
        }
        Ok(socket)
    })?;
    bench.has_no_flow_of(&[socket.local_addr()?])?;
    bench.lab.release()
}

#[test]
fn port_without_a_backend_is_refused_at_once() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("sockrefuse")?;
    bench.topology.service[1].backends.clear();
    bench.lab.apply_topology(&bench.topology)?;
    let before = bench.lab.drops("n1", "no-backend")?;
    for family in Family::BOTH {
        let nothing = bench.vip("web", family, 81)?;
        let empty = bench.vip("echo", family, ECHO)?;
        bench.ask(|| {
            let refused = |dial: &dyn Fn() -> std::io::Result<()>| {
                let begin = Instant::now();
                let kind = dial().err().map(|error| error.kind());
                let after = begin.elapsed();
                ensure!(kind == Some(ErrorKind::ConnectionRefused), "{kind:?}");
                ensure!(after < wait::scaled(REFUSAL_TIMEOUT), "after {after:?}");
                Ok(())
            };
            refused(&|| TcpStream::connect(nothing).map(drop))?;
            let socket = datagram_socket(empty)?;
            refused(&|| socket.send_to(b"who", empty).map(drop))?;
            // A connected socket may outlast the lack of backends, so only its datagram is refused.
            socket.connect(empty)?;
            socket.send(b"who")?;
            refused(&|| socket.recv(&mut [0]).map(drop))
        })?;
    }
    ensure!(bench.lab.drops("n1", "no-backend")? == before + 4);
    bench.lab.down()
}

#[test]
fn translated_sockets_are_counted_exactly() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::up("sockcount")?;
    let (web, echo) = (
        bench.vip("web", Family::V4, 80)?,
        bench.vip("echo", Family::V6, ECHO)?,
    );
    let is = |service, wanted| {
        wait::until(TIMEOUT, &format!("{service} counts {wanted:?}"), || {
            bench.counts(service).is_ok_and(|counts| counts == wanted)
        })
    };
    let (streams, connected, unconnected) = bench.ask(|| {
        let streams: Vec<_> = (0..5)
            .map(|_| TcpStream::connect(web))
            .collect::<Result<_, _>>()?;
        let connected = datagram_socket(echo)?;
        // It is translated per packet, so it counts only from its first answer on.
        connected.connect(echo)?;
        let unconnected = datagram_socket(echo)?;
        ask_unconnected(&unconnected, echo)?;
        ask_unconnected(&unconnected, echo)?;
        Ok((streams, connected, unconnected))
    })?;
    is("web", (5, 5))?;
    is("echo", (1, 1))?;
    drop(streams);
    is("web", (0, 5))?;
    drop(connected);
    is("echo", (1, 1))?;
    drop(unconnected);
    is("echo", (0, 1))?;
    bench.lab.down()
}

#[test]
fn sockets_survive_a_restart() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("sockkill")?;
    let (web, echo) = (
        bench.vip("web", Family::V6, 80)?,
        bench.vip("echo", Family::V4, ECHO)?,
    );
    let new = bench.ask(|| {
        let socket = datagram_socket(echo)?;
        ask_unconnected(&socket, echo)?;
        Ok((TcpStream::connect(web)?, socket))
    })?;
    bench.lab.kill("n1")?;
    // While netd is stopped, and after it was started again.
    for _ in 0..2 {
        bench.ask(|| {
            ensure!(new.0.peer_addr()? == web, "{}", new.0.peer_addr()?);
            let (_, from) = ask_unconnected(&new.1, echo)?;
            ensure!(from == echo, "{from} has answered");
            ensure!(TcpStream::connect(web)?.peer_addr()? == web, "a new one");
            Ok(())
        })?;
        if !bench.lab.is_running("n1") {
            bench.lab.start("n1")?;
        }
    }
    bench.lab.down()
}

#[test]
fn sockets_older_than_the_hooks_are_translated_per_packet() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("sockold")?;
    let echo = bench.vip("echo", Family::V6, ECHO)?;
    // The hooks are disabled for its network when it connects.
    bench.topology.network[0].socket_lb = Some(false);
    bench.lab.apply_topology(&bench.topology)?;
    let socket = bench.ask(|| {
        let socket = datagram_socket(echo)?;
        socket.connect(echo)?;
        ask_connected(&socket)?;
        Ok(socket)
    })?;
    let flows = bench.lab.ask("n1", "flows")?;
    ensure!(flows.as_array().is_some_and(|it| it.len() == 1), "{flows}");
    bench.topology.network[0].socket_lb = None;
    bench.lab.apply_topology(&bench.topology)?;
    bench.ask(|| {
        ask_connected(&socket)?;
        ensure!(socket.peer_addr()? == echo, "{}", socket.peer_addr()?);
        // Sockets translated by the hooks use the same backends at the same time.
        let new = datagram_socket(echo)?;
        for _ in 0..2 {
            new.connect(echo)?;
            ask_connected(&new)?;
        }
        ask_connected(&socket)?;
        Ok(())
    })?;
    bench.lab.down()
}

#[test]
fn task_cannot_reach_ingress_addresses() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::shared()?;
    let before = bench.lab.drops("n1", "cross-network")?;
    // Another task's address in the ingress network, and the node's own.
    for target in ["10.255.0.2:8080", "10.255.128.0:22", "10.255.128.1:22"] {
        let target: SocketAddr = target.parse()?;
        let outcome = bench.ask(|| {
            let limit = Duration::from_millis(300);
            Ok(TcpStream::connect_timeout(&target, limit).is_ok())
        })?;
        ensure!(!outcome, "{target} is reached");
    }
    ensure!(bench.lab.drops("n1", "cross-network")? >= before + 3);
    bench.lab.release()
}

#[test]
fn cleanup_removes_programs_from_the_cgroup() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::up(Spec::new(&Spec::unique_name("sockclean"), 1))?;
    let socket = lab.socket("n1");
    let status = api::get(&socket, "status")?;
    let attached = status["Programs"].as_array().context("programs")?;
    let connect = attached.iter().find(|it| it["Name"] == "connect4");
    let places = &connect.context("connect4 is listed")?["Attached"];
    ensure!(
        places.as_array().is_some_and(|it| it.len() == 1),
        "{places}"
    );
    let held = held(&lab.namespace("n1"))?;
    ensure!(held.len() >= 11, "only {held:?} are attached");
    lab.kill("n1")?;
    lab.clean("n1")?;
    // The kernel frees a program shortly after its last link.
    wait::until(TIMEOUT, "the programs are gone", || {
        let mut loaded = aya::programs::loaded_programs().flatten();
        !loaded.any(|info| held.contains(&info.id()))
    })?;
    lab.down()
}

/// Ids of the programs that an instance's pinned links attach to the cgroup.
fn held(instance: &str) -> Result<BTreeSet<u32>> {
    let mut programs = BTreeSet::new();
    for layout in fs::read_dir(Path::new(BPFFS).join(format!("netd-{instance}")))? {
        let Ok(pins) = fs::read_dir(layout?.path().join("sockets")) else {
            continue;
        };
        for pin in pins {
            let link = FdLink::from(PinnedLink::from_pin(pin?.path())?);
            programs.insert(link.info()?.program_id());
        }
    }
    Ok(programs)
}
