//! Published ports answer on all addresses of the node, on every type of interface, and replies
//! follow the node's routes. One lab for all types of interface, which are added and removed under
//! load.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, HTTP_PORT, UDP_PORT};
use integration::lab::{Lab, Spec};
use integration::load::Running;
use integration::probe::{self, Transport};
use integration::{can_make_labs, command, netns, wait};

use super::setup::TIMEOUT;

/// What is moved in each direction, in bytes: more than one packet of any size.
const TRANSFER: u64 = 500_000;
/// Number of requests, enough to reach the local and the remote backend.
const TIMES: usize = 4;

/// A type of interface with an address on the node `n1`, and its own link to an external host.
struct Kind {
    name: &'static str,
    /// `ip` commands for both ends; `CABLE` is the name of the link. The first command may fail on
    /// kernels that do not support the type.
    near: &'static [&'static str],
    far: &'static [&'static str],
    /// The addresses to connect to.
    addresses: &'static [&'static str],
}

const KINDS: [Kind; 9] = [
    Kind {
        name: "plain",
        near: &[
            "addr add 10.60.0.1/24 dev CABLE",
            "addr add fd60::1/64 dev CABLE nodad",
        ],
        far: &[
            "addr add 10.60.0.2/24 dev CABLE",
            "addr add fd60::2/64 dev CABLE nodad",
        ],
        addresses: &["10.60.0.1", "fd60::1"],
    },
    // The uplink has no address for clients, as on hosts that announce their addresses by a routing
    // protocol.
    Kind {
        name: "loopback",
        near: &[
            "addr add 203.0.113.7/32 dev lo",
            "addr add 2001:db8:7::1/128 dev lo",
            "addr add fe80::6:1/64 dev CABLE nodad",
            "route add 10.60.1.2 via inet6 fe80::6:2 dev CABLE src 203.0.113.7",
            "route add fd60:1::2 via fe80::6:2 dev CABLE",
        ],
        far: &[
            "addr add 10.60.1.2/32 dev CABLE",
            "addr add fd60:1::2/128 dev CABLE nodad",
            "addr add fe80::6:2/64 dev CABLE nodad",
            "route add 203.0.113.7 via inet6 fe80::6:1 dev CABLE src 10.60.1.2",
            "route add 2001:db8:7::1 via fe80::6:1 dev CABLE src fd60:1::2",
        ],
        addresses: &["203.0.113.7", "2001:db8:7::1"],
    },
    Kind {
        name: "dummy",
        near: &[
            "link add dummy0 type dummy",
            "addr add 203.0.113.8/32 dev dummy0",
            "link set dummy0 up",
            "addr add 10.60.2.1/24 dev CABLE",
        ],
        far: &[
            "addr add 10.60.2.2/24 dev CABLE",
            "route add 203.0.113.8 via 10.60.2.1",
        ],
        addresses: &["203.0.113.8"],
    },
    // Packets for the macvlan arrive on its lower interface first, which has an address as well.
    Kind {
        name: "macvlan",
        near: &[
            "link add link CABLE name macvlan0 type macvlan mode bridge",
            "addr add 10.60.33.1/24 dev CABLE",
            "addr add 10.60.3.1/24 dev macvlan0",
            "addr add fd60:3::1/64 dev macvlan0 nodad",
            "link set macvlan0 up",
        ],
        far: &[
            "addr add 10.60.3.2/24 dev CABLE",
            "addr add fd60:3::2/64 dev CABLE nodad",
        ],
        addresses: &["10.60.3.1", "fd60:3::1"],
    },
    Kind {
        name: "vlan",
        near: &[
            "link add link CABLE name vlan0 type vlan id 100",
            "addr add 10.60.44.1/24 dev CABLE",
            "addr add 10.60.4.1/24 dev vlan0",
            "addr add fd60:4::1/64 dev vlan0 nodad",
            "link set vlan0 up",
        ],
        far: &[
            "link add link CABLE name vlan0 type vlan id 100",
            "addr add 10.60.4.2/24 dev vlan0",
            "addr add fd60:4::2/64 dev vlan0 nodad",
            "link set vlan0 up",
        ],
        addresses: &["10.60.4.1", "fd60:4::1"],
    },
    // The port keeps an address, for example from a router advertisement.
    Kind {
        name: "bridge",
        near: &[
            "link add bridge0 type bridge",
            "addr add fd60:55::1/64 dev CABLE nodad",
            "link set CABLE master bridge0",
            "addr add 10.60.5.1/24 dev bridge0",
            "addr add fd60:5::1/64 dev bridge0 nodad",
            "link set bridge0 up",
        ],
        far: &[
            "addr add 10.60.5.2/24 dev CABLE",
            "addr add fd60:5::2/64 dev CABLE nodad",
        ],
        addresses: &["10.60.5.1", "fd60:5::1"],
    },
    Kind {
        name: "bond",
        near: &[
            "link add bond0 type bond mode active-backup",
            "link set CABLE down",
            "link set CABLE master bond0",
            "link set bond0 up",
            "addr add 10.60.6.1/24 dev bond0",
        ],
        far: &["addr add 10.60.6.2/24 dev CABLE"],
        addresses: &["10.60.6.1"],
    },
    // Bare IP packets without a link-layer header.
    Kind {
        name: "tunnel",
        near: &[
            "link add tunnel0 type vxlan external gpe dstport 4790",
            "addr add 10.60.77.1/24 dev CABLE",
            "addr add 10.60.7.1/32 dev tunnel0",
            "addr add fd60:7::1/128 dev tunnel0 nodad",
            "link set tunnel0 up",
            "route add 10.60.7.2 encap ip id 7 dst 10.60.77.2 dev tunnel0",
            "route add fd60:7::2 encap ip id 7 dst 10.60.77.2 dev tunnel0",
        ],
        far: &[
            "link add tunnel0 type vxlan external gpe dstport 4790",
            "addr add 10.60.77.2/24 dev CABLE",
            "addr add 10.60.7.2/32 dev tunnel0",
            "addr add fd60:7::2/128 dev tunnel0 nodad",
            "link set tunnel0 up",
            "route add 10.60.7.1 encap ip id 7 dst 10.60.77.1 dev tunnel0 src 10.60.7.2",
            "route add fd60:7::1 encap ip id 7 dst 10.60.77.1 dev tunnel0 src fd60:7::2",
        ],
        addresses: &["10.60.7.1", "fd60:7::1"],
    },
    // The client uses this link; the route back leads through the first one.
    Kind {
        name: "second",
        near: &[
            "addr add 10.60.8.1/24 dev CABLE",
            "route add 10.99.0.2 via 10.60.0.2",
        ],
        far: &[
            "addr add 10.99.0.2/32 dev lo",
            "addr add 10.60.8.2/24 dev CABLE",
            "route replace 10.60.8.0/24 dev CABLE src 10.99.0.2",
        ],
        addresses: &["10.60.8.1"],
    },
];

/// The node's interfaces that must be deleted separately.
const DEVICES: [&str; 4] = ["dummy0", "bridge0", "bond0", "tunnel0"];

/// The external host at the other end of all links; deleted on drop, together with the links.
struct Host(String);

impl Host {
    fn new(lab: &Lab) -> Result<Self> {
        let name = lab.namespace("afar");
        netns::create(std::slice::from_ref(&name))?;
        Ok(Self(name))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = netns::delete(&self.0);
    }
}

/// Restricts ARP replies to addresses of the same interface, as on hosts with several networks on
/// one link.
fn answer_strictly(namespace: &str) -> Result<()> {
    let write = || std::fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1");
    netns::inside(namespace, write)?.context("arp_ignore")
}

/// Creates the interfaces; returns false if the kernel does not support this type.
fn make(lab: &Lab, host: &Host, index: usize, kind: &Kind) -> Result<bool> {
    let (node, cable) = (lab.namespace("n1"), format!("cable{index}"));
    let far = &host.0;
    command::ip_batch(
        None,
        &format!("link add {cable} netns {node} type veth peer name {cable} netns {far}\n"),
    )?;
    for (place, commands) in [(&node, kind.near), (far, kind.far)] {
        command::ip_batch(Some(place), &format!("link set {cable} up\n"))?;
        let commands: Vec<String> = commands
            .iter()
            .map(|line| line.replace("CABLE", &cable))
            .collect();
        let Some((first, others)) = commands.split_first() else {
            continue;
        };
        match command::ip_batch(Some(place), first) {
            Err(_) if first.starts_with("link add") => return Ok(false),
            made => made?,
        };
        command::ip_batch(Some(place), &(others.join("\n") + "\n"))?;
    }
    Ok(true)
}

/// Connects to the published ports on each address until both backends have answered.
fn reach(host: &Host, kind: &Kind) -> Result<()> {
    for address in kind.addresses {
        let address: IpAddr = address.parse()?;
        let (tcp, udp) = (
            SocketAddr::new(address, HTTP_PORT),
            SocketAddr::new(address, UDP_PORT),
        );
        let work = || -> Result<()> {
            wait::until(TIMEOUT, "the published port answers", || {
                probe::ask(Transport::Tcp, tcp).answered().is_ok()
            })?;
            for _ in 0..TIMES {
                for (transport, target) in [(Transport::Tcp, tcp), (Transport::Udp, udp)] {
                    let (answer, own) = probe::ask(transport, target).answered()?;
                    ensure!(
                        answer.client == own,
                        "seen as {}, not as {own}",
                        answer.client
                    );
                }
                probe::download(tcp, TRANSFER).context("download")?;
                probe::upload(tcp, TRANSFER).context("upload")?;
                probe::datagram(udp, 3000).context("datagram")?;
            }
            Ok(())
        };
        netns::inside(&host.0, work)?.with_context(|| address.to_string())?;
    }
    Ok(())
}

#[test]
fn published_ports_answer_on_all_types_of_interface() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::up(Spec::new(&Spec::unique_name("reachlinks"), 3))?;
    let host = Host::new(&lab)?;
    answer_strictly(&host.0)?;
    answer_strictly(&lab.namespace("n1"))?;
    let others = demo::requests(&lab, "n1")?;
    let mut failures = String::new();
    for (index, kind) in KINDS.iter().enumerate() {
        if make(&lab, &host, index, kind)? {
            if let Err(error) = reach(&host, kind) {
                writeln!(failures, "{}: {error:#}", kind.name)?;
            }
        } else {
            let reason = format!("this kernel has no interfaces of the kind {}", kind.name);
            integration::report_skip(&reason);
        }
    }
    drop(host);
    for device in DEVICES {
        // Some kernels do not support all types.
        let _ = command::ip_batch(Some(&lab.namespace("n1")), &format!("link delete {device}"));
    }
    others
        .iter()
        .try_for_each(|running| running.wait_for_more(20))?;
    others
        .into_iter()
        .try_for_each(Running::stop_without_errors)?;
    ensure!(failures.is_empty(), "{failures}");
    lab.down()
}
