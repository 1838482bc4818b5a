//! Lists bound sockets of the node and their processes, from /proc.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use abi::protocol;

/// A socket that receives packets on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BoundSocket {
    /// TCP or UDP.
    pub(crate) protocol: u8,
    /// The address; unspecified for all addresses.
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
    /// The socket's inode, by which its process is found.
    pub(crate) inode: u64,
}

/// A process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Process {
    pub(crate) pid: u32,
    pub(crate) name: String,
}

/// The files with sockets by protocol, and the state of sockets that accept packets from any peer:
/// `TCP_LISTEN` and, for UDP, `TCP_CLOSE` (not connected) of include/net/tcp_states.h.
const FILES: [(&str, u8, &str); 4] = [
    ("tcp", protocol::TCP, "0A"),
    ("tcp6", protocol::TCP, "0A"),
    ("udp", protocol::UDP, "07"),
    ("udp6", protocol::UDP, "07"),
];

/// Every listening TCP socket and every unconnected UDP socket of this namespace. A missing file
/// means that the kernel does not support the protocol.
pub(crate) fn bound_sockets() -> io::Result<Vec<BoundSocket>> {
    let mut all = Vec::new();
    for (file, protocol, state) in FILES {
        let file = match File::open(format!("/proc/thread-self/net/{file}")) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        for line in BufReader::new(file).lines().skip(1) {
            let Some((found, bound)) = read(&line?, protocol) else {
                continue;
            };
            if found == state {
                all.push(bound);
            } else if protocol == protocol::TCP {
                // Listening sockets come first (`tcp_seq_start` in net/ipv4/tcp_ipv4.c); skip the
                // others, which may be very many.
                break;
            }
        }
    }
    Ok(all)
}

/// The process that owns the socket; `None` for sockets of the kernel and closed ones.
pub(crate) fn process_of(inode: u64) -> Option<Process> {
    if inode == 0 {
        return None;
    }
    let wanted = format!("socket:[{inode}]");
    let processes = fs::read_dir("/proc").ok()?;
    processes.flatten().find_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        owns_socket(&entry.path(), &wanted).then(|| Process {
            pid,
            name: name(&entry.path()),
        })
    })
}

fn owns_socket(process: &Path, wanted: &str) -> bool {
    let Ok(descriptors) = fs::read_dir(process.join("fd")) else {
        return false;
    };
    descriptors
        .flatten()
        .any(|entry| fs::read_link(entry.path()).is_ok_and(|link| link.as_os_str() == wanted))
}

fn name(process: &Path) -> String {
    let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
    name.trim_end().to_owned()
}

/// Parses a line: the socket's state, and its address.
fn read(line: &str, protocol: u8) -> Option<(String, BoundSocket)> {
    let mut fields = line.split_whitespace();
    let (address, port) = fields.nth(1)?.split_once(':')?;
    let state = fields.nth(1)?;
    let inode = fields.nth(5)?;
    Some((
        state.to_owned(),
        BoundSocket {
            protocol,
            address: address_of(address)?,
            port: u16::from_str_radix(port, 16).ok()?,
            inode: inode.parse().ok()?,
        },
    ))
}

/// Parses hexadecimal words in host byte order.
fn address_of(text: &str) -> Option<IpAddr> {
    let mut octets = Vec::with_capacity(16);
    for start in (0..text.len()).step_by(8) {
        let word = u32::from_str_radix(text.get(start..start + 8)?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }
    if let Ok(octets) = <[u8; 4]>::try_from(octets.as_slice()) {
        return Some(Ipv4Addr::from(octets).into());
    }
    let octets = <[u8; 16]>::try_from(octets.as_slice()).ok()?;
    Some(Ipv6Addr::from(octets).to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    #[test]
    fn socket_lines_are_parsed() {
        let line = "   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000 \
                    0        0 12345 1 0000000000000000 100 0 0 10 0";
        let (state, bound) = read(line, protocol::TCP).unwrap();
        assert_eq!(state, "0A");
        assert_eq!(
            bound,
            BoundSocket {
                protocol: protocol::TCP,
                address: "127.0.0.1".parse().unwrap(),
                port: 8080,
                inode: 12345
            }
        );
        let (_, bound) = read(
            "1: 00000000000000000000000001000000:0050 0:0 0A 0:0 0:0 0 0 0 7",
            protocol::TCP,
        )
        .unwrap();
        assert_eq!((bound.address, bound.port), ("::1".parse().unwrap(), 80));
        assert!(read("sl local_address", protocol::TCP).is_none());
    }

    #[test]
    fn bound_sockets_are_listed_with_their_process() {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("[::1]:0").unwrap();
        let all = bound_sockets().unwrap();
        for (protocol, own) in [
            (protocol::TCP, tcp.local_addr().unwrap()),
            (protocol::UDP, udp.local_addr().unwrap()),
        ] {
            let bound = all
                .iter()
                .find(|it| it.protocol == protocol && it.port == own.port())
                .unwrap();
            assert_eq!(bound.address, own.ip());
            assert_eq!(process_of(bound.inode).unwrap().pid, std::process::id());
        }
        assert_eq!(process_of(0), None);
    }
}
