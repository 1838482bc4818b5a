//! Source port translation on collision: if two live connections would have the same five-tuple at
//! the backend, the second gets another client port, never another client address.

use crate::{Address, hash::murmur3_words};

/// Lowest port to allocate; applications often use fixed ports below.
const LOWEST: u32 = 20_000;
const PORTS: u32 = 65_536 - LOWEST;
/// Prime and coprime to the number of ports, so that each attempt yields another port.
const STEP: u32 = 7_919;
/// Ports to try besides the client's own.
pub const PORT_TRIES: u32 = 8;

/// The replacement port; `attempt` counts from 1 to [`PORT_TRIES`]. The sequence is the same on
/// every node.
#[inline(always)]
#[must_use]
pub const fn other_port(
    client: (&Address, u16),
    frontend: (&Address, u16),
    protocol: u8,
    attempt: u32,
) -> u16 {
    let [a, b, c, d] = client.0.words;
    let [e, f, g, h] = frontend.0.words;
    let ports = (client.1 as u32) << 16 | frontend.1 as u32;
    let hash = murmur3_words(
        &[
            a.to_be(),
            b.to_be(),
            c.to_be(),
            d.to_be(),
            e.to_be(),
            f.to_be(),
            g.to_be(),
            h.to_be(),
            ports,
            protocol as u32,
        ],
        0,
    );
    let place = hash.wrapping_add(attempt.wrapping_mul(STEP)) % PORTS;
    #[expect(clippy::cast_possible_truncation, reason = "at most 65,535")]
    let port = (LOWEST + place) as u16;
    port
}

#[cfg(test)]
mod tests {
    extern crate std;
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn ports_are_high_and_differ(
            client in any::<([u32; 4], u16)>(), frontend in any::<([u32; 4], u16)>(), protocol in any::<u8>()
        ) {
            let (from, to) = (Address { words: client.0 }, Address { words: frontend.0 });
            let port = |attempt| other_port((&from, client.1), (&to, frontend.1), protocol, attempt);
            let ports: BTreeSet<u16> = (1..=PORT_TRIES).map(port).collect();
            prop_assert!(ports.iter().all(|port| *port >= 20_000));
            // The sum may wrap at 2^32, at most once.
            prop_assert!(ports.len() >= 7, "{ports:?}");
        }
    }

    #[test]
    fn another_frontend_means_other_ports() {
        let client = Address::from_v4_word(1);
        let (one, two) = (Address::from_v4_word(2), Address::from_v4_word(3));
        let port = |frontend| other_port((&client, 1000), (frontend, 80), 6, 1);
        assert_ne!(port(&one), port(&two));
    }
}
