//! The route and the source address of a masqueraded connection.

use abi::{Address, NatEntry, NatKey, iface};
use aya_ebpf::{
    btf_maps::{LpmTrie, lpm_trie::Key},
    macros::btf_map,
};

use super::{
    AF_INET, DESTINATION, FOUND, FibLookup, INTERFACE, NO_NEIGHBOUR, SOURCE, TOO_BIG, fill,
    is_link_local, submit,
};
use crate::{
    flows,
    global::global,
    maps::{IFACES, ROUTE, SETTINGS, first, slot},
    skb::Skb,
};

/// `BPF_FIB_LOOKUP_SRC`, since Linux 6.7: the result has the source address that the node would select.
const WITH_SOURCE: u32 = 1 << 4;
/// `-EINVAL`.
const UNKNOWN_FLAG: i64 = -22;

/// The MTUs of routes, by interface index × 2 (+ 1 for IPv4) and destination. The route lookup respects only locked ones.
#[btf_map]
static ROUTE_MTUS: LpmTrie<[u32; 5], u32, 16_384> = LpmTrie::new();

global! {
    /// Sets the route and the node's address in `entry`, for a task with this MTU; false without a route through an
    /// interface on which the programs would see the replies.
    pub(crate) fn find(skb: Skb, key: &NatKey, mtu: u16, entry: &mut NatEntry) -> bool = find_here as find_outbound_route;
}

#[inline(always)]
fn find_here(skb: Skb, key: &NatKey, mtu: u16, entry: &mut NatEntry) -> bool {
    let Ok(answer) = slot(&ROUTE) else {
        return false;
    };
    let mut flags = WITH_SOURCE;
    let mut code = look_up(skb, answer, key, mtu, flags);
    if code == UNKNOWN_FLAG {
        flags = 0;
        code = look_up(skb, answer, key, mtu, flags);
    }
    entry.mtu = 0;
    if code == TOO_BIG {
        let [.., a, b] = answer[1].to_ne_bytes();
        entry.mtu = u16::from_ne_bytes([a, b]);
        code = look_up(skb, answer, key, entry.mtu, flags);
    }
    let (FOUND | NO_NEIGHBOUR, Some(uplink)) = (code, IFACES.get_ptr(answer[INTERFACE])) else {
        return false;
    };
    // SAFETY: the pointer came from the map during this run.
    let uplink = unsafe { &*uplink };
    (entry.uplink, entry.routed_ticks) = (answer[INTERFACE], flows::ticks());
    limit_mtu(entry, &key.remote, mtu);
    entry.next_hop = address::<DESTINATION>(answer, answer[0].to_ne_bytes()[0] == AF_INET);
    entry.address = match (flags == WITH_SOURCE, key.remote.is_v4()) {
        (true, is_v4) => address::<SOURCE>(answer, is_v4),
        (false, true) => uplink.v4,
        (false, false) => uplink.v6,
    };
    uplink.flags & iface::UPLINK != 0
        && !entry.address.is_martian()
        && !is_link_local(&entry.address)
}

#[inline(never)]
fn limit_mtu(entry: &mut NatEntry, remote: &Address, task_mtu: u16) {
    let [a, b, c, d] = remote.words;
    let key = Key::new(
        160,
        [entry.uplink << 1 | u32::from(remote.is_v4()), a, b, c, d],
    );
    let present = if entry.mtu == 0 { task_mtu } else { entry.mtu };
    if let Some(Ok(mtu)) = ROUTE_MTUS.get(&key).map(|it| u16::try_from(*it))
        && mtu < present
    {
        entry.mtu = mtu;
    }
}

/// With protocol and ports, on which routing rules may depend.
#[inline(never)]
fn look_up(skb: Skb, lookup: &mut FibLookup, key: &NatKey, length: u16, flags: u32) -> i64 {
    // Not loopback: routing rules for that interface are meant for the host's own processes.
    let input = first(&SETTINGS).map_or(0, |it| it.vxlan_ifindex);
    fill(lookup, input, &key.remote, &key.local);
    let ([a, b], [c, d], [e, f]) = (
        key.local_port.to_be_bytes(),
        key.remote_port.to_be_bytes(),
        length.to_ne_bytes(),
    );
    lookup[0] |= u32::from_ne_bytes([0, key.protocol, a, b]);
    lookup[1] = u32::from_ne_bytes([c, d, e, f]);
    submit(skb, lookup, flags)
}

#[inline(always)]
const fn address<const AT: usize>(answer: &FibLookup, is_v4: bool) -> Address {
    if is_v4 {
        Address::from_v4_word(answer[AT])
    } else {
        Address {
            words: [answer[AT], answer[AT + 1], answer[AT + 2], answer[AT + 3]],
        }
    }
}
