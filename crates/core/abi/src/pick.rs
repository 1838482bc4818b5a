//! Hashes and indices for a service's backend table.

use crate::{Address, hash::murmur3_words, protocol};

/// Hash of the client address for source hashing. The same on every node.
#[inline(always)]
#[must_use]
pub const fn client_hash(client: &Address) -> u32 {
    let [a, b, c, d] = client.words;
    murmur3_words(&[a.to_be(), b.to_be(), c.to_be(), d.to_be()], 0)
}

/// Hash of a connection without its destination, for Maglev hashing: every ingress node and every
/// address of a service selects the same backend for it.
#[inline(always)]
#[must_use]
pub const fn connection_hash(client: &Address, port: u16, protocol: u8, service: u32) -> u32 {
    let [a, b, c, d] = client.words;
    let rest = ((port as u32) << 16) | protocol as u32;
    murmur3_words(
        &[a.to_be(), b.to_be(), c.to_be(), d.to_be(), rest, service],
        0,
    )
}

/// Key of `cursors`, the round-robin position of a service. UDP has its own position: `getaddrinfo`
/// connects a datagram socket to each address first (RFC 6724), which would advance the position by
/// a fixed step before each TCP connection.
#[inline(always)]
#[must_use]
pub const fn cursor_key(service: u32, protocol: u8) -> u32 {
    if protocol == protocol::UDP {
        !service
    } else {
        service
    }
}

/// The table index for a hash or round-robin position; 0 for an empty table.
#[inline(always)]
#[must_use]
pub const fn pick_index(value: u32, length: u32) -> u32 {
    match value.checked_rem(length) {
        Some(index) => index,
        None => 0,
    }
}
