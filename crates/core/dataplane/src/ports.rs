//! Detects conflicts between netd's ports and sockets of other processes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use abi::protocol;
use ipnetwork::IpNetwork;

use crate::desired::{Desired, Published};
use crate::kernel::sockets::{self, BoundSocket, Process};
use crate::problem::{Problem, ProblemCode};

/// The ports of a node that netd uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PortClaims {
    /// UDP port of VXLAN.
    pub(crate) data_path: Option<u16>,
    pub(crate) published: BTreeSet<Published>,
    /// The allowed clients of restricted ports.
    pub(crate) from: BTreeMap<Published, Vec<IpNetwork>>,
    /// The clients allowed to connect to any of them; empty for all.
    pub(crate) ingress_from: Vec<IpNetwork>,
}

/// Inodes of the kernel's VXLAN sockets. To find that no process has a socket, all descriptors of the host are read.
pub(crate) type KernelSockets = BTreeSet<u64>;

/// Formats a port: `8080/tcp`.
pub(crate) fn name(protocol: u8, port: u16) -> String {
    format!("{port}/{}", protocol_name(protocol))
}

/// `tcp` or `udp`.
pub(crate) const fn protocol_name(protocol: u8) -> &'static str {
    if protocol == protocol::TCP {
        "tcp"
    } else {
        "udp"
    }
}

/// A port that both netd and another process use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortConflict {
    pub(crate) bound: BoundSocket,
    /// Whether it is the VXLAN port; otherwise a published port.
    pub(crate) is_data_path: bool,
    /// `None` if the process is not visible, or in another PID namespace.
    pub(crate) process: Option<Process>,
}

impl PortClaims {
    pub(crate) fn of(desired: &Desired) -> Self {
        Self {
            data_path: Some(desired.data_path_port),
            published: desired.published.keys().cloned().collect(),
            from: desired
                .published
                .iter()
                .filter(|(_, service)| !service.from.is_empty())
                .map(|(published, service)| (published.clone(), service.from.clone()))
                .collect(),
            ingress_from: desired.ingress_from.clone(),
        }
    }

    /// Every port.
    pub(crate) fn ports(&self) -> BTreeSet<u16> {
        let published = self.published.iter().map(|published| published.port);
        published.chain(self.data_path).collect()
    }

    /// Finds every conflicting socket, and brings `of_kernel` up to date.
    pub(crate) fn conflicts(
        &self,
        of_kernel: &mut KernelSockets,
    ) -> std::io::Result<Vec<PortConflict>> {
        let known = std::mem::take(of_kernel);
        let mut conflicts: Vec<PortConflict> = Vec::new();
        for bound in sockets::bound_sockets()? {
            let Some(is_data_path) = self.claim(&bound) else {
                continue;
            };
            let is_known = known.contains(&bound.inode);
            let process = (!is_known)
                .then(|| sockets::process_of(bound.inode))
                .flatten();
            if is_data_path && process.is_none() {
                of_kernel.insert(bound.inode);
                continue;
            }
            if process
                .as_ref()
                .is_some_and(|it| it.pid == std::process::id())
            {
                continue;
            }
            let same = |conflict: &&PortConflict| {
                let (a, b) = (conflict.bound, bound);
                conflict.process == process && (a.protocol, a.port) == (b.protocol, b.port)
            };
            // A server often has a socket for each family or thread.
            if conflicts.iter().find(same).is_none() {
                conflicts.push(PortConflict {
                    bound,
                    is_data_path,
                    process,
                });
            }
        }
        Ok(conflicts)
    }

    /// Whether the socket uses one of netd's ports: `true` for the VXLAN port, `false` for a
    /// published one.
    fn claim(&self, bound: &BoundSocket) -> Option<bool> {
        if bound.protocol == protocol::UDP && self.data_path == Some(bound.port) {
            return Some(true);
        }
        let published = |it: &Published| {
            (it.protocol, it.port) == (bound.protocol, bound.port)
                && overlap(it.address, bound.address)
        };
        self.published.iter().any(published).then_some(false)
    }
}

/// Whether a packet can match both addresses.
fn overlap(published: IpAddr, bound: IpAddr) -> bool {
    // A socket bound to `::` usually accepts IPv4 as well.
    let takes_both = bound.is_ipv6() && bound.is_unspecified();
    let any = published.is_unspecified() && !abi::Address::from(bound).is_other_loopback()
        || bound.is_unspecified();
    (published.is_ipv4() == bound.is_ipv4() || takes_both) && (any || published == bound)
}

impl PortConflict {
    /// The problem in one sentence.
    pub(crate) fn message(&self) -> String {
        let BoundSocket {
            protocol,
            address,
            port,
            ..
        } = self.bound;
        let port = name(protocol, port);
        let process = self.process.as_ref().map_or_else(
            || "a process in another PID namespace".to_owned(),
            |it| format!("{} (pid {})", it.name, it.pid),
        );
        let at = match address {
            address if address.is_unspecified() => "on every address".to_owned(),
            address => format!("on {address}"),
        };
        if self.is_data_path {
            format!("{process} has bound the data-path port {port} {at}")
        } else {
            format!(
                "{process} has bound the published port {port} {at}: clients reach the service, not the process"
            )
        }
    }

    /// The remedy.
    pub(crate) const fn needed(&self) -> &'static str {
        if self.is_data_path {
            "end that process, or choose another data_path_port on every node"
        } else {
            "end that process, have it use another port, or publish the service on another one"
        }
    }
}

/// Reports conflicts with netd's ports.
pub(crate) fn report_conflicts(desired: &Desired, of_kernel: &mut KernelSockets) -> Vec<Problem> {
    match PortClaims::of(desired).conflicts(of_kernel) {
        Ok(conflicts) => {
            let problem = |conflict: &PortConflict| {
                Problem::new(
                    ProblemCode::PortTaken,
                    conflict.message(),
                    conflict.needed(),
                )
            };
            conflicts.iter().map(problem).collect()
        }
        Err(error) => {
            tracing::debug!(%error, "bound ports cannot be read");
            Vec::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn published(address: &str, port: u16) -> Published {
        Published {
            address: address.parse().unwrap(),
            port,
            protocol: protocol::TCP,
        }
    }

    #[test]
    fn sockets_overlap_ports_by_address_and_family() {
        let meets = |a: &str, b: &str| overlap(a.parse().unwrap(), b.parse().unwrap());
        assert!(meets("0.0.0.0", "127.0.0.1"));
        assert!(!meets("0.0.0.0", "127.0.0.53") && meets("127.0.0.53", "127.0.0.53"));
        assert!(meets("0.0.0.0", "::"), "it takes IPv4 as well");
        assert!(meets("192.0.2.1", "0.0.0.0"));
        assert!(meets("::", "fd00::1"));
        assert!(!meets("0.0.0.0", "fd00::1"));
        assert!(!meets("192.0.2.1", "192.0.2.2"));
    }

    #[test]
    fn conflicts_depend_on_the_protocol() {
        let claims = PortClaims {
            data_path: Some(4789),
            published: BTreeSet::from([published("0.0.0.0", 80)]),
            ..PortClaims::default()
        };
        let bound = |protocol, port| BoundSocket {
            protocol,
            address: "0.0.0.0".parse().unwrap(),
            port,
            inode: 1,
        };
        assert_eq!(claims.claim(&bound(protocol::TCP, 80)), Some(false));
        assert_eq!(claims.claim(&bound(protocol::UDP, 80)), None);
        assert_eq!(claims.claim(&bound(protocol::TCP, 4789)), None);
        assert_eq!(claims.claim(&bound(protocol::UDP, 4789)), Some(true));
    }

    #[test]
    fn own_sockets_are_no_conflict() {
        let own = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = own.local_addr().unwrap().port();
        let claims = PortClaims {
            data_path: None,
            published: BTreeSet::from([published("0.0.0.0", port)]),
            ..PortClaims::default()
        };
        assert_eq!(claims.conflicts(&mut KernelSockets::new()).unwrap(), []);
    }

    #[test]
    fn conflicts_name_the_process() {
        let conflict = PortConflict {
            bound: BoundSocket {
                protocol: protocol::TCP,
                address: "0.0.0.0".parse().unwrap(),
                port: 8080,
                inode: 1,
            },
            is_data_path: false,
            process: Some(Process {
                pid: 17,
                name: "nginx".to_owned(),
            }),
        };
        let message = conflict.message();
        assert!(
            message.starts_with("nginx (pid 17) has bound the published port 8080/tcp on every"),
            "{message}"
        );
    }
}
