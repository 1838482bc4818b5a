//! Reachability over encrypted networks: every kind of client and target, both transports and address families.

use std::net::IpAddr;

use anyhow::Context as _;
use integration::probe::{self, Transport};

use super::*;
use crate::cluster::target;

/// More than a path takes in one packet, and than the tunnel in one batch.
const LARGE: u64 = 300_000;

#[test]
fn encrypted_networks_connect_all_clients_and_targets() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = three("matrix")?;
    lab.netctl("n1", &["cluster", "update", "--encrypted"])?;
    let create = ["network", "create", "--attachable", "--ipv6", "app"];
    lab.netctl("n1", &create)?;
    let options = [
        "--network=app",
        "--publish=8080:8080/udp",
        "--constraint=node.hostname==n2",
    ];
    lab.serve_web(1, &options)?;
    all_answer(&lab)?;
    wait::until(SWITCHED, "the mesh is switched", || {
        let ingress = lab.ask("n1", "networks/ingress");
        ingress.is_ok_and(|it| it["EncryptionPending"] == false)
    })?;
    let near = lab.attach("n2", "app", "near")?.namespace;
    let far = lab.attach("n1", "app", "far")?.namespace;
    let capture = Capture::start(&lab, MARKER)?;
    for family in Family::BOTH {
        for client in [&near, &far] {
            for name in ["web", "tasks.web"] {
                let server = SocketAddr::new(resolve(client, name, family)?, PORT);
                reach(client, server, Client::Seen)?;
                for transport in [Transport::Tcp, Transport::Udp] {
                    let closed = SocketAddr::new(server.ip(), 9);
                    let outcome = netns::inside(client, || probe::ask(transport, closed))?;
                    outcome
                        .refused()
                        .with_context(|| format!("{client} to {closed}"))?;
                }
            }
        }
        for node in lab.nodes() {
            let published = target(&lab, &node, family)?;
            reach(&lab.namespace("client"), published, Client::Seen)?;
            reach(&lab.namespace(&node), published, Client::Translated)?;
        }
        reach(&far, target(&lab, "n1", family)?, Client::Translated)?;
    }
    let frames = capture.stop()?;
    ensure!(frames.all > 0 && frames.marked == 0, "{frames:?}");

    // As over PPPoE or a VPN, of which only the route knows.
    for (node, other) in [("n1", "n2"), ("n2", "n1")] {
        let route = format!("route add {} dev eth0 mtu 1300\n", lab.vtep(other)?);
        command::ip_batch(Some(&lab.namespace(node)), &route)?;
    }
    let server = SocketAddr::new(resolve(&far, "web", Family::V4)?, PORT);
    reach(&far, server, Client::Seen)?;
    lab.down()
}

/// Whether a server sees the address of its client's socket.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Client {
    Seen,
    Translated,
}

fn reach(namespace: &str, server: SocketAddr, client: Client) -> Result<()> {
    let all = || -> Result<()> {
        for transport in [Transport::Tcp, Transport::Udp] {
            let (answer, own) = probe::ask(transport, server).answered()?;
            let is_seen = answer.client.ip().to_canonical() == own.ip();
            ensure!(
                is_seen || client == Client::Translated,
                "{answer}, not {own}"
            );
        }
        probe::download(server, LARGE)?;
        probe::upload(server, LARGE)
    };
    netns::inside(namespace, all)?.with_context(|| format!("{namespace} to {server}"))
}

/// The first address of a name, as soon as there is one.
pub(super) fn resolve(namespace: &str, name: &str, family: Family) -> Result<IpAddr> {
    let kind = match family {
        Family::V4 => "A",
        Family::V6 => "AAAA",
    };
    let lookup = ["+short", "@127.0.0.11", name, kind];
    wait::some(REPLACED, &format!("{name} has an address"), || {
        let answer = command::run_inside(namespace, "dig", &lookup).ok()?;
        answer.lines().next()?.parse().ok()
    })
}
