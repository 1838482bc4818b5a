//! One multicast datagram to ten tasks on three nodes, against a unicast datagram to each.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use integration::netns;

use super::fabric::Fabric;
use super::report::{Row, median};
use super::{Effort, progress};

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 2, 2, 3);
const PORT: u16 = 5400;
const RECEIVERS: u8 = 10;
/// Datagrams in one turn. Multicast and unicast alternate, which keeps the sender below its rate.
const TURN: u32 = 500;

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("multicast: to ten tasks on three nodes");
    let mut fabric = Fabric::new(3, 3)?;
    let names = Vec::from_iter((0..=RECEIVERS).map(|number| format!("t{number}")));
    let nodes = ["n1", "n2", "n3"].into_iter().cycle();
    fabric.add_tasks(&Vec::from_iter(names.iter().map(String::as_str).zip(nodes)))?;
    let mut topology = fabric.topology();
    topology.add_network("bench", 1);
    for (name, host) in names.iter().zip(10..) {
        topology.attach(fabric.lab(), name, "bench", host);
    }
    fabric.start(&topology)?;
    let open = |name: &String| netns::inside(&fabric.lab().namespace(name), open_member)?;
    let sockets = names.iter().map(open).collect::<Result<Vec<_>>>()?;
    let (sender, receivers) = sockets.split_first().context("a sender")?;
    sender.leave_multicast_v4(&GROUP, &Ipv4Addr::UNSPECIFIED)?;
    let addresses = Vec::from_iter((11..11 + RECEIVERS).map(|host| Ipv4Addr::new(10, 0, 1, host)));

    // The kernel delivers in the sender's thread, so the elapsed time is the CPU time.
    let turn = |targets: &[Ipv4Addr]| -> Result<f64> {
        let start = Instant::now();
        for _ in 0..TURN {
            for target in targets {
                sender.send_to(&[0; 100], (*target, PORT))?;
            }
            for receiver in receivers {
                receiver.recv(&mut [0; 100]).context("a datagram is lost")?;
            }
        }
        Ok(start.elapsed().as_secs_f64() * 1e9 / f64::from(TURN))
    };
    let (start, mut times) = (Instant::now(), Vec::new());
    while start.elapsed() < effort.window * u32::try_from(effort.rounds)? {
        times.push([turn(&[GROUP])?, turn(&addresses)?]);
    }
    fabric.retire();
    let middle = |figure: fn(&[f64; 2]) -> f64| {
        median(&Vec::from_iter(times.iter().map(figure))).context("a turn")
    };
    let (ratio, spread) = middle(|[multicast, unicast]| unicast / multicast)?;
    Ok(vec![Row {
        peer: Some("unicast".to_owned()),
        peer_value: Some(middle(|[_, unicast]| *unicast)?.0),
        ratio: Some(ratio),
        spread: Some(spread),
        ..Row::absolute(
            "multicast",
            "ten-tasks",
            middle(|[multicast, _]| *multicast)?.0,
            "ns",
        )
    }])
}

fn open_member() -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT))?;
    socket.join_multicast_v4(&GROUP, &Ipv4Addr::UNSPECIFIED)?;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    Ok(socket)
}
