//! Addresses inside the tunnel.

use std::net::{IpAddr, Ipv6Addr};

use ring::digest::{SHA256, digest};

/// Length of the prefix that all nodes of a cluster share.
const PREFIX_LENGTH: u8 = 64;
/// The first octet of unique local addresses (RFC 4193).
const LOCAL: u8 = 0xfd;

/// The prefix of a cluster's addresses inside the tunnel, with its length.
#[must_use]
pub fn inner_prefix(cluster: &str) -> (Ipv6Addr, u8) {
    let mut octets = [0; 16];
    octets[..8].copy_from_slice(&hash(cluster.as_bytes()));
    octets[0] = LOCAL;
    (octets.into(), PREFIX_LENGTH)
}

/// The address inside the tunnel of the node with an underlay address. Every node computes the same one.
///
/// ```text
/// fd | hash of the cluster's ID, 56 bits | 0 and IPv4, or hash of IPv6, 64 bits
/// ```
#[must_use]
pub fn inner_address(cluster: &str, underlay: IpAddr) -> Ipv6Addr {
    let (prefix, _) = inner_prefix(cluster);
    let mut octets = prefix.octets();
    match underlay {
        IpAddr::V4(v4) => octets[12..].copy_from_slice(&v4.octets()),
        IpAddr::V6(v6) => octets[8..].copy_from_slice(&hash(&v6.octets())),
    }
    octets.into()
}

fn hash(bytes: &[u8]) -> [u8; 8] {
    let digest = digest(&SHA256, bytes);
    digest.as_ref().first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_releases_compute_the_same_addresses() {
        let cluster = "0pk9w3tb7h2s8";
        let at = |text: &str| inner_address(cluster, text.parse().unwrap()).to_string();
        assert_eq!(at("192.0.2.11"), V4);
        assert_eq!(at("2001:db8::11"), V6);
    }

    const V4: &str = "fd2d:aef3:e062:fcea::c000:20b";
    const V6: &str = "fd2d:aef3:e062:fcea:1df6:8839:2d1a:2ec3";
}
