//! Two processes on one port: while one replaces the other, each gets the packets of its own sessions.
//!
//! The kernel asks a program in classic BPF which socket of the port gets a packet. The lowest bit of the receiver's
//! session index tells the process; a handshake that begins is for the new one.

use std::io;
use std::os::fd::AsFd;

use nix::libc::{
    BPF_A, BPF_ABS, BPF_ADD, BPF_ALU, BPF_AND, BPF_B, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_K, BPF_LD,
    BPF_MOD, BPF_RET, BPF_W, SKF_AD_OFF, SKF_AD_RXHASH, sock_filter, sock_fprog,
};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::AttachReusePortCbpf;
use serde::{Deserialize, Serialize};

/// The sockets of one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SocketGroup {
    pub(crate) sockets: u32,
    /// The lowest bit of its sessions' indexes.
    pub(crate) parity: u32,
}

/// Types of packets: the answer to a handshake has the receiver's index behind the sender's. Later types begin with it.
const RESPONSE: u32 = 2;
/// Offsets of the index's second octet: the first one counts the handshakes of a session.
const IN_RESPONSE: u32 = 9;
const IN_OTHERS: u32 = 5;

impl SocketGroup {
    /// Of the process that replaces this one.
    pub(crate) const fn next(self, sockets: u32) -> Self {
        let parity = 1 - self.parity;
        Self { sockets, parity }
    }

    /// Has the kernel choose between this group, which was there before, and `new`, of which one socket is bound.
    pub(crate) fn share(self, new: Self, socket: &impl AsFd) -> io::Result<()> {
        if self.sockets == 0 {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut program = program(self, new);
        let program = sock_fprog {
            len: u16::try_from(program.len()).map_err(io::Error::other)?,
            filter: program.as_mut_ptr(),
        };
        Ok(setsockopt(socket, AttachReusePortCbpf, &program)?)
    }
}

fn program(old: SocketGroup, new: SocketGroup) -> [sock_filter; 16] {
    let load = |offset| step(BPF_LD | BPF_B | BPF_ABS, offset);
    // Packets of one peer stay with one socket, so that they keep their order.
    let hash = step(
        BPF_LD | BPF_W | BPF_ABS,
        (SKF_AD_OFF + SKF_AD_RXHASH).cast_unsigned(),
    );
    let calculate = |operation, value| step(BPF_ALU | operation | BPF_K, value);
    let choose = step(BPF_RET | BPF_A, 0);
    [
        load(0),
        branch(BPF_JEQ, RESPONSE, (2, 0)),
        branch(BPF_JGE, RESPONSE, (3, 0)),
        branch(BPF_JGE, 0, (5, 5)),
        load(IN_RESPONSE),
        branch(BPF_JGE, 0, (1, 1)),
        load(IN_OTHERS),
        calculate(BPF_AND, 1),
        branch(BPF_JEQ, new.parity, (0, 4)),
        hash,
        calculate(BPF_MOD, new.sockets.max(1)),
        calculate(BPF_ADD, old.sockets),
        choose,
        hash,
        calculate(BPF_MOD, old.sockets),
        choose,
    ]
}

fn step(code: u32, k: u32) -> sock_filter {
    branch_or_step(code, k, (0, 0))
}

/// Skips the first number of steps if the comparison holds, else the second one.
fn branch(comparison: u32, k: u32, skipped: (u8, u8)) -> sock_filter {
    branch_or_step(BPF_JMP | comparison | BPF_K, k, skipped)
}

fn branch_or_step(code: u32, k: u32, (jt, jf): (u8, u8)) -> sock_filter {
    // All codes of classic BPF have 16 bits.
    let code = u16::try_from(code).unwrap_or(0);
    sock_filter { code, jt, jf, k }
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, UdpSocket};
    use std::thread::sleep;
    use std::time::Duration;

    use super::*;
    use crate::socket::TunnelSocket;

    #[test]
    fn each_process_gets_the_packets_of_its_sessions() {
        let old = SocketGroup {
            sockets: 1,
            parity: 1,
        };
        let first = TunnelSocket::bind(0).unwrap();
        let port = first.port().unwrap();
        let second = TunnelSocket::bind(port).unwrap();
        old.share(old.next(1), &second).unwrap();
        let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
        let gets = |packet: [u8; 12]| {
            let to = SocketAddr::from(([127, 0, 0, 1], port));
            sender.send_to(&packet, to).unwrap();
            let mut buffers = [vec![0; 100]];
            loop {
                for (number, socket) in [(1, &first), (2, &second)] {
                    if !socket.receive(&mut buffers).unwrap().is_empty() {
                        return number;
                    }
                }
                sleep(Duration::from_millis(1));
            }
        };
        assert_eq!(
            gets([1, 0, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0]),
            2,
            "a handshake begins"
        );
        for (parity, process) in [(0, 2), (7, 1)] {
            assert_eq!(gets([2, 0, 0, 0, 9, 9, 9, 9, 0, parity, 0, 0]), process);
            assert_eq!(gets([3, 0, 0, 0, 0, parity, 0, 0, 0, 9, 0, 0]), process);
            assert_eq!(gets([4, 0, 0, 0, 1, parity, 0, 0, 0, 9, 0, 0]), process);
        }
    }
}
