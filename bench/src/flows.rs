//! One published port is flooded with new UDP clients, while TCP clients use another service.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;
use integration::lab::{Lab, Mode, Spec};
use integration::load::{self, Plan};
use integration::{binaries, command, netns};

use super::report::Row;
use super::{Effort, progress};
use crate::labs;

const CLIENTS_PER_SECOND: u32 = 20_000;
const TCP_PORT: u16 = 8080;
const UDP_PORT: u16 = 5300;

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("flows: a flood of new UDP clients");
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("flows"), 1)
    })?;
    lab.serve_web(1, &[])?;
    let server = binaries::find("netd-lab")?.display().to_string();
    let create = format!(
        "service create --name dns --env TASK=dns --env NODE=n1 --publish {UDP_PORT}:8080/udp --on-host"
    );
    lab.netctl(
        "n1",
        &Vec::from_iter(create.split(' ').chain([&*server, "serve"])),
    )?;
    let (client, node) = (lab.namespace("client"), lab.underlay().node(0)[0]);
    command::ip_batch(Some(&client), "route add local 10.99.0.0/16 dev lo\n")?;

    // Each connection is silent for longer than the flood needs to fill `embryos`.
    let plan = Plan {
        connections: 50,
        pause: Duration::from_secs(1),
        ..Plan::new(load::Mode::Rr, SocketAddr::new(node, TCP_PORT))
    };
    let duration = effort.window * u32::try_from(effort.rounds)?;
    let half = || {
        netns::inside(&client, || {
            flood(SocketAddr::new(node, UDP_PORT), duration / 2)
        })?
    };
    let earlier = netns::inside(&client, || load::start(&plan))?;
    let mut clients = half()?;
    let later = netns::inside(&client, || load::start(&plan))?;
    clients += half()?;
    let lost = earlier.stop()?.errors + later.stop()?.errors;
    labs::retire(lab);
    Ok(vec![
        Row::absolute(
            "flows",
            "clients",
            f64::from(clients) / duration.as_secs_f64(),
            "1/s",
        ),
        Row::absolute("flows", "lost", u32::try_from(lost)?.into(), "failed"),
    ])
}

/// Sends one datagram from each of many sockets. Returns their number.
fn flood(target: SocketAddr, duration: Duration) -> Result<u32> {
    let (start, mut sent) = (Instant::now(), 0_u32);
    while start.elapsed() < duration {
        let [.., high, low] = sent.to_be_bytes();
        UdpSocket::bind((Ipv4Addr::new(10, 99, high, low), 0))?.send_to(b"?", target)?;
        sent += 1;
        let due = Duration::from_secs(sent.into()) / CLIENTS_PER_SECOND;
        std::thread::sleep(due.saturating_sub(start.elapsed()));
    }
    Ok(sent)
}
