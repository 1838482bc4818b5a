//! Packets received on uplinks, and on the device of the encrypted underlay.
//! Most are for the node itself and pass unchanged.

mod l3;

use abi::{DropReason, Fragment, Header, Observer, Verdict, protocol, vtep};
use aya_ebpf::bindings::{TC_ACT_REDIRECT, TC_ACT_SHOT, TC_ACT_UNSPEC};

use crate::{
    action::{self, Parsed},
    encapsulation::{self, Decapsulated, Origin, encrypted, routed},
    from_overlay, link,
    maps::{SETTINGS, VTEPS, first},
    masquerade, mesh,
    skb::Skb,
};

pub(crate) use l3::receive as receive_l3;

/// Length of an Ethernet header.
const ETHERNET: usize = 14;

/// Handles a frame on an uplink, which may be encapsulated; returns the kernel's action.
#[inline(always)]
pub(crate) fn receive(skb: Skb) -> i32 {
    if !link::is_for_interface(skb) {
        return TC_ACT_UNSPEC;
    }
    let Some(mut local) = first(&VTEPS) else {
        return TC_ACT_UNSPEC;
    };
    let is_encrypted = local.flags & vtep::ENCRYPTED != 0 && skb.ifindex() == local.ifindex;
    if is_encrypted {
        let has_frame = local.flags & vtep::RAW_TUNNEL == 0 || l3::add_ethernet(skb);
        match encrypted::inside(0) {
            Some(inside) if has_frame => local = inside,
            Some(_) | None => return TC_ACT_UNSPEC,
        }
    } else if encrypted::is_forged(skb, local, ETHERNET) {
        return action::end(skb, Observer::FromUplink, Err(DropReason::Unencrypted));
    }
    let mut origin = Origin::default();
    let mut decapsulated = encapsulation::decapsulate(skb, local, &mut origin);
    if is_encrypted && decapsulated != Decapsulated::No && !encrypted::resolve(&mut origin) {
        return action::end(skb, Observer::FromOverlay, Err(DropReason::WrongVtep));
    }
    if decapsulated == Decapsulated::Diverted {
        return TC_ACT_REDIRECT;
    }
    let Some((header, parsed)) = action::begin(skb) else {
        return TC_ACT_SHOT;
    };
    if decapsulated == Decapsulated::No {
        let is_fragment = parsed.is_ok() && header.fragment != Fragment::Whole;
        if is_fragment && encapsulation::divert_fragment(skb, local, header) {
            return TC_ACT_REDIRECT;
        }
        if is_encrypted {
            return TC_ACT_UNSPEC;
        }
    }
    if decapsulated == Decapsulated::No && routed::is_enabled() && parsed.is_ok() {
        match routed::receive(skb, header, &mut origin) {
            Ok(Verdict::PASS) => {}
            Ok(Verdict::UNDECIDED) => decapsulated = Decapsulated::Yes,
            verdict => return action::end(skb, Observer::FromOverlay, verdict),
        }
    }
    let (observer, verdict) = match decapsulated {
        Decapsulated::Yes => (
            Observer::FromOverlay,
            from_overlay::receive(skb, &origin, header, parsed),
        ),
        Decapsulated::Broken => (Observer::FromUplink, Err(DropReason::Rewrite)),
        Decapsulated::No | Decapsulated::Diverted => {
            (Observer::FromUplink, run(skb, header, parsed))
        }
    };
    action::end(skb, observer, verdict)
}

/// Handles a packet that is not from another node.
#[inline(always)]
fn run(skb: Skb, header: &mut Header, parsed: Parsed) -> Result<Verdict, DropReason> {
    // Packets that cannot be parsed are never for published ports; the node's stack handles them.
    if parsed.is_err() {
        return Ok(Verdict::PASS);
    }
    if masquerade::may_receive(header) {
        let verdict = masquerade::receive(skb, header)?;
        if verdict != Verdict::PASS {
            return Ok(verdict);
        }
    }
    let Some(settings) = first(&SETTINGS) else {
        return Ok(Verdict::PASS);
    };
    if settings.ingress_net.0 == 0
        || (header.protocol == protocol::UDP && header.destination_port == settings.data_path_port)
    {
        return Ok(Verdict::PASS);
    }
    mesh::from_outside(skb, settings, header)
}
