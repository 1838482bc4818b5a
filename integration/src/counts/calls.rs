//! The contexts of the programs, and the kernel's helpers as far as the counted packets need them.

use std::net::{Ipv4Addr, SocketAddrV4};

use abi::{Address, protocol};
use anyhow::{Context, Result, bail};

use super::Counts;
use super::machine::{CONTEXT, FRAME, Machine, SOCKET, low};
use crate::testrun::{RunResult, action};

/// Fields of `struct __sk_buff`.
const LENGTH: u64 = CONTEXT;
const ETHERTYPE: u64 = CONTEXT + 16;
const INGRESS_IFINDEX: u64 = CONTEXT + 36;
const IFINDEX: u64 = CONTEXT + 40;
const DATA: u64 = CONTEXT + 76;
const DATA_END: u64 = CONTEXT + 80;
/// Fields of `struct bpf_sock_addr`.
const USER_ADDRESS: u64 = CONTEXT + 4;
const USER_PORT: u64 = CONTEXT + 24;
const PROTOCOL: u64 = CONTEXT + 36;
const OWN_SOCKET: u64 = CONTEXT + 64;

/// Helpers, from `enum bpf_func_id`.
const MAP_LOOKUP: i32 = 1;
const MAP_UPDATE: i32 = 2;
const MAP_DELETE: i32 = 3;
const RANDOM: i32 = 7;
const STORE_BYTES: i32 = 9;
const LOAD_BYTES: i32 = 26;
const HASH: i32 = 34;
const CHECKSUM_UPDATE: i32 = 40;
const ADJUST_ROOM: i32 = 50;
const FIB_LOOKUP: i32 = 69;
const SOCKET_STORAGE: i32 = 107;
const JIFFIES: i32 = 118;
const NAMESPACE_COOKIE: i32 = 122;
const CHECKSUM_LEVEL: i32 = 135;
const REDIRECT_NEIGHBOUR: i32 = 152;
const REDIRECT_PEER: i32 = 155;
const COARSE_TIME: i32 = 160;

/// The value of all clocks. Time stands still, so no cache expires.
const NOW: u64 = 1 << 20;
/// `BPF_NOEXIST`.
const ONLY_NEW: u64 = 1;
const FAILED: u64 = u64::MAX;
const ETHERNET: usize = 14;

impl Machine {
    /// Runs a program on a frame of IPv4 that arrives on an interface.
    pub(super) fn pass(
        &mut self,
        program: &str,
        ifindex: u32,
        frame: &[u8],
    ) -> Result<(RunResult, Counts)> {
        self.memory.write(CONTEXT, &[0; 0x100]);
        self.memory.write(ETHERTYPE, &frame[12..ETHERNET]);
        self.memory.store(INGRESS_IFINDEX, 4, ifindex.into());
        self.memory.store(IFINDEX, 4, ifindex.into());
        self.ifindex = ifindex;
        self.set_frame(frame);
        let (action, counts) = self.run(program)?;
        let frame = self.frame();
        Ok((RunResult { action, frame }, counts))
    }

    /// Runs the hook for a TCP connection of the task with the address `client`; returns the address that it connects to.
    pub(super) fn connect(
        &mut self,
        client: Ipv4Addr,
        server: SocketAddrV4,
    ) -> Result<(SocketAddrV4, Counts)> {
        self.cookie = self.key_of("NETNS", client)?;
        self.memory.write(CONTEXT, &[0; 0x100]);
        self.memory.write(USER_ADDRESS, &server.ip().octets());
        self.memory.write(USER_PORT, &server.port().to_be_bytes());
        self.memory.store(PROTOCOL, 4, protocol::TCP.into());
        self.memory.store(OWN_SOCKET, 8, SOCKET);
        let (_, counts) = self.run("connect4")?;
        let address = low(self.memory.load(USER_ADDRESS, 4)).swap_bytes();
        let port = u16::try_from(self.memory.load(USER_PORT, 2))?.swap_bytes();
        Ok((SocketAddrV4::new(address.into(), port), counts))
    }

    /// The key, which is a number, of the entry of a map whose value has this address.
    pub(super) fn key_of(&self, name: &str, address: Ipv4Addr) -> Result<u64> {
        let map = self.maps.iter().find(|map| map.name == name);
        let (map, wanted) = (map.context("no such map")?, Address::from(address).octets());
        let (key, _) = (map.entries.iter())
            .find(|(_, value)| {
                let value = self.memory.read(**value, map.value_size);
                value.windows(wanted.len()).any(|bytes| bytes == wanted)
            })
            .with_context(|| format!("{name} lacks {address}"))?;
        let bytes = key.iter().rev();
        Ok(bytes.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    pub(super) fn helper(&mut self, number: i32, arguments: [u64; 5]) -> Result<u64> {
        let [_, second, third, fourth, _] = arguments;
        match number {
            MAP_LOOKUP | MAP_UPDATE | MAP_DELETE => return self.access(number, arguments),
            // The kernel inlines it.
            JIFFIES => return Ok(NOW),
            _ => self.counts.calls += 1,
        }
        match number {
            COARSE_TIME => return Ok(NOW),
            NAMESPACE_COOKIE => return Ok(self.cookie),
            REDIRECT_NEIGHBOUR | REDIRECT_PEER => return Ok(action::REDIRECT.try_into()?),
            SOCKET_STORAGE => {
                let map = &mut self.maps[usize::try_from(arguments[0])? - 1];
                return Ok(map.find_or_add(&[], &mut self.memory));
            }
            RANDOM | HASH | CHECKSUM_UPDATE | CHECKSUM_LEVEL => {}
            STORE_BYTES => {
                let bytes = self.memory.read(third, fourth);
                self.memory.write(FRAME + second, &bytes);
            }
            LOAD_BYTES => {
                let bytes = self.memory.read(FRAME + second, fourth);
                self.memory.write(third, &bytes);
            }
            ADJUST_ROOM => {
                let (mut frame, growth) = (self.frame(), low(second).cast_signed());
                let removed = usize::try_from(-growth).unwrap_or(0);
                frame.splice(ETHERNET..ETHERNET + removed, (0..growth).map(|_| 0));
                self.set_frame(&frame);
            }
            // Each client is a neighbour on the interface of the hook. No count depends on the interface.
            FIB_LOOKUP => self.memory.store(second + 8, 4, self.ifindex.into()),
            _ => bail!("the interpreter lacks helper {number}"),
        }
        Ok(0)
    }

    fn access(&mut self, helper: i32, [map, key, value, flags, _]: [u64; 5]) -> Result<u64> {
        let map = &mut self.maps[usize::try_from(map)? - 1];
        let key = self.memory.read(key, map.key_size);
        if helper == MAP_LOOKUP {
            self.counts.reads += u64::from(map.is_array());
            self.counts.lookups += u64::from(!map.is_array());
            return Ok(map.find(&key, &mut self.memory));
        }
        self.counts.writes += 1;
        if helper == MAP_DELETE {
            return Ok(map.entries.remove(&key).map_or(FAILED, |_| 0));
        }
        if flags == ONLY_NEW && map.entries.contains_key(&key) {
            return Ok(FAILED);
        }
        let value = self.memory.read(value, map.value_size);
        map.entries.insert(key, self.memory.allocate(&value));
        Ok(0)
    }

    fn frame(&self) -> Vec<u8> {
        self.memory.read(FRAME, self.memory.load(LENGTH, 4))
    }

    fn set_frame(&mut self, frame: &[u8]) {
        self.memory.write(FRAME, frame);
        self.memory.store(LENGTH, 4, frame.len() as u64);
        self.memory.store(DATA, 4, FRAME);
        self.memory.store(DATA_END, 4, FRAME + frame.len() as u64);
    }
}
