use std::collections::BTreeSet;

use super::*;
use crate::lower::{Loopback, Uplink};
use crate::names::Names;

const OWN: &str = "192.0.2.1";
const OTHER: &str = "192.0.2.2";

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn link(name: &str) -> LinkName {
    LinkName::new(name).unwrap()
}

fn desired(encapsulation: Encapsulation) -> Desired {
    Desired {
        encapsulation,
        vteps: BTreeSet::from([ip(OTHER)]),
        ..Desired::empty(ip(OWN))
    }
}

fn uplink(mtu: u32, medium: Medium, addresses: &[&str]) -> Uplink {
    Uplink {
        mtu,
        medium,
        addresses: addresses.iter().map(|text| ip(text)).collect(),
        ..Uplink::default()
    }
}

/// A node with two Ethernet uplinks; a router on the second one leads to the other node.
fn facts() -> Facts {
    let hop = NextHop {
        link: link("eth1"),
        address: ip("198.51.100.1"),
        is_encapsulating: false,
        ipsec: Ipsec::default(),
    };
    Facts {
        names: Names::new("n1"),
        cookie: None,
        cookies: BTreeMap::new(),
        uplinks: BTreeMap::from([
            (link("eth0"), uplink(1500, Medium::Ethernet, &[OWN])),
            (
                link("eth1"),
                uplink(1500, Medium::Ethernet, &["198.51.100.9"]),
            ),
        ]),
        loopback: Loopback::default(),
        vteps: BTreeMap::new(),
        table_limits: BTreeMap::new(),
        next_hops: BTreeMap::from([(ip(OTHER), hop)]),
        native: Ok(()),
        direct: BTreeMap::new(),
        reserved_ports: String::new(),
        encrypted: None,
        forwarding: crate::lower::Forwarding::All,
        masquerade: None,
        forwarded_v6: None,
        guard: None,
    }
}

fn reason(desired: &Desired, facts: &Facts) -> DeviceReason {
    native_next_hop(desired, facts, ip(OTHER)).unwrap_err()
}

#[test]
fn native_packets_use_the_next_hop_of_the_route() {
    for carrier in [Encapsulation::Auto, Encapsulation::Native] {
        let numbers = BTreeMap::from([(0, ip(OWN).into()), (3, ip(OTHER).into())]);
        let vteps = lower(&desired(carrier), &facts(), &numbers);
        assert_eq!(vteps[&0].value.flags, vtep::NATIVE);
        assert_eq!(vteps[&0].link, None);
        assert_eq!(vteps[&3].value.flags, vtep::NATIVE);
        assert_eq!(vteps[&3].value.next_hop, ip("198.51.100.1").into());
        assert_eq!(vteps[&3].link, Some(LinkRef::Named(link("eth1"))));
    }
}

#[test]
fn device_is_used_if_configured_or_native_is_unsupported() {
    assert_eq!(
        reason(&desired(Encapsulation::Device), &facts()),
        DeviceReason::Configured
    );
    let mut unproven = facts();
    unproven.native = Err("too old".to_owned());
    let expected = DeviceReason::Unsupported("too old".to_owned());
    assert_eq!(reason(&desired(Encapsulation::Auto), &unproven), expected);
    let numbers = BTreeMap::from([(0, ip(OWN).into()), (3, ip(OTHER).into())]);
    for vtep in lower(&desired(Encapsulation::Auto), &unproven, &numbers).values() {
        assert_eq!((vtep.value.flags, vtep.value.ifindex), (0, 0));
        assert_eq!(vtep.value.next_hop, Address::UNSPECIFIED);
    }
}

#[test]
fn device_is_used_without_a_suitable_route() {
    let auto = desired(Encapsulation::Auto);
    let mut facts = facts();
    facts.uplinks.remove(&link("eth1"));
    assert_eq!(reason(&auto, &facts), DeviceReason::NoUplink(link("eth1")));
    facts.next_hops.clear();
    assert_eq!(reason(&auto, &facts), DeviceReason::NoRoute);
    assert_eq!(
        check_decapsulation(&auto, &facts),
        Ok(()),
        "what arrives is still unwrapped"
    );
}

#[test]
fn layered_devices_require_explicit_native_encapsulation() {
    let mut facts = facts();
    facts.uplinks.get_mut(&link("eth1")).unwrap().medium = Medium::Layered;
    assert!(native_next_hop(&desired(Encapsulation::Native), &facts, ip(OTHER)).is_ok());
    assert_eq!(
        reason(&desired(Encapsulation::Auto), &facts),
        DeviceReason::Layered(link("eth1"))
    );
    facts.uplinks.get_mut(&link("eth1")).unwrap().medium = Medium::Other;
    let expected = DeviceReason::NotEthernet(link("eth1"));
    assert_eq!(reason(&desired(Encapsulation::Native), &facts), expected);
}

#[test]
fn device_is_used_for_ipsec_peers() {
    let auto = desired(Encapsulation::Auto);
    let mut facts = facts();
    let hop = facts.next_hops.get_mut(&ip(OTHER)).unwrap();
    hop.ipsec.sending = true;
    assert_eq!(reason(&auto, &facts), DeviceReason::Ipsec(ip(OTHER)));
    assert_eq!(check_decapsulation(&auto, &facts), Ok(()));
    facts.next_hops.get_mut(&ip(OTHER)).unwrap().ipsec = Ipsec {
        sending: false,
        receiving: true,
    };
    assert!(native_next_hop(&auto, &facts, ip(OTHER)).is_ok());
    assert_eq!(
        check_decapsulation(&auto, &facts),
        Err(DeviceReason::Ipsec(ip(OTHER)))
    );
}

#[test]
fn underlay_address_may_be_on_loopback() {
    let mut facts = facts();
    facts.uplinks.get_mut(&link("eth0")).unwrap().addresses = BTreeSet::new();
    facts.loopback = Loopback {
        name: Some(link("lo")),
        addresses: BTreeSet::from([ip(OWN)]),
        is_open: true,
    };
    let numbers = BTreeMap::from([(0, ip(OWN).into()), (3, ip(OTHER).into())]);
    let vteps = lower(&desired(Encapsulation::Auto), &facts, &numbers);
    assert_eq!(vteps[&0].value.flags, vtep::NATIVE | vtep::LOOPBACK);
    assert_eq!(vteps[&3].link, Some(LinkRef::Named(link("eth1"))));
}
