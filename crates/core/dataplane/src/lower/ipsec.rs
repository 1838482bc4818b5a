//! Determines whether IPsec policies apply to tunnel packets: pure.

use std::net::IpAddr;

use abi::protocol;
use ipnetwork::IpNetwork;

/// An IPsec policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) direction: Direction,
    pub(crate) source: IpNetwork,
    pub(crate) destination: IpNetwork,
    /// IP protocol number; 0 for every protocol.
    pub(crate) protocol: u8,
    /// The destination port and its mask.
    pub(crate) port: (u16, u16),
    /// Whether it only applies to certain source ports or interfaces.
    pub(crate) is_partial: bool,
    /// The matching policy with the lowest number applies.
    pub(crate) priority: u32,
    /// Whether matching packets pass unchanged.
    pub(crate) is_plain: bool,
}

/// Direction of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// Packets to the node.
    In,
    /// Packets from the node.
    Out,
}

/// Tunnel packets between this node and another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tunnel {
    /// This node's address.
    pub(crate) own: IpAddr,
    /// The other node's address.
    pub(crate) node: IpAddr,
    /// The destination UDP port.
    pub(crate) port: u16,
}

/// Directions in which tunnel packets must be encrypted, or are blocked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ipsec {
    pub(crate) sending: bool,
    pub(crate) receiving: bool,
}

impl Ipsec {
    pub(crate) const BOTH_WAYS: Self = Self {
        sending: true,
        receiving: true,
    };
}

impl Tunnel {
    pub(crate) fn ipsec(&self, policies: &[Policy]) -> Ipsec {
        Ipsec {
            sending: self.is_protected(policies, Direction::Out),
            receiving: self.is_protected(policies, Direction::In),
        }
    }

    /// Among policies of equal priority the oldest one applies, but their age is unknown: one
    /// policy that transforms packets is enough.
    fn is_protected(&self, policies: &[Policy], direction: Direction) -> bool {
        let (source, destination) = match direction {
            Direction::In => (self.node, self.own),
            Direction::Out => (self.own, self.node),
        };
        let concerns = |policy: &&Policy| {
            let (port, mask) = policy.port;
            policy.direction == direction
                && policy.source.contains(source)
                && policy.destination.contains(destination)
                && matches!(policy.protocol, 0 | protocol::UDP)
                && (port ^ self.port) & mask == 0
        };
        let concerning = || policies.iter().filter(concerns);
        let always = concerning().filter(|policy| !policy.is_partial);
        let decisive = always.map(|policy| policy.priority).min();
        let mut relevant =
            concerning().filter(|policy| decisive.is_none_or(|most| policy.priority <= most));
        relevant.any(|policy| !policy.is_plain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(priority: u32, is_plain: bool) -> Policy {
        Policy {
            direction: Direction::Out,
            source: "192.0.2.0/24".parse().unwrap(),
            destination: "192.0.2.2/32".parse().unwrap(),
            protocol: 0,
            port: (0, 0),
            is_partial: false,
            priority,
            is_plain,
        }
    }

    fn sends_protected(policies: &[Policy]) -> bool {
        let tunnel = Tunnel {
            own: "192.0.2.1".parse().unwrap(),
            node: "192.0.2.2".parse().unwrap(),
            port: 4789,
        };
        let ipsec = tunnel.ipsec(policies);
        assert!(!ipsec.receiving, "no policy is about what arrives");
        ipsec.sending
    }

    #[test]
    fn policy_with_the_lowest_priority_number_decides() {
        assert!(!sends_protected(&[]));
        assert!(sends_protected(&[policy(5, false)]));
        assert!(!sends_protected(&[policy(5, false), policy(4, true)]));
        assert!(sends_protected(&[policy(5, true), policy(5, false)]));
    }

    #[test]
    fn only_policies_about_the_tunnel_count() {
        let of = |change: fn(&mut Policy)| {
            let mut policy = policy(1, false);
            change(&mut policy);
            sends_protected(&[policy])
        };
        assert!(of(|it| it.port = (4789, 0xffff)));
        assert!(!of(|it| it.port = (22, 0xffff)));
        assert!(!of(|it| it.protocol = 6));
        assert!(!of(|it| it.destination = "192.0.2.3/32".parse().unwrap()));
    }

    #[test]
    fn policy_for_some_packets_does_not_exempt_the_others() {
        let mut partial = policy(1, true);
        partial.is_partial = true;
        assert!(sends_protected(&[partial, policy(2, false)]));
    }
}
