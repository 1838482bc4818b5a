//! Direct connections to a task that is also the backend of a VIP.
//!
//! They need no translation, unless the same client has a connection to the same backend through
//! the VIP, from the same source port: at the backend both would have the same five-tuple. The
//! later one then gets another source port, as a translated flow with the backend itself as the
//! frontend.

use abi::{
    Delivery, DropReason, Endpoint, Header, Iface, MeshDirection, Seen, Verdict, delivery,
    protocol, tcp,
};

use crate::{
    answer::{self, ReplyPath},
    deliver,
    drops::now_ns,
    flows::{self, Opening},
    maps::{DIRECT_UNTIL, first},
    size,
    skb::Skb,
    vip,
};

/// Whether the packet may open a colliding connection, or belong to a translated one.
#[inline(always)]
pub(crate) fn may_collide(header: &Header) -> bool {
    if header.protocol != protocol::TCP || !header.has_transport() {
        return false;
    }
    if tcp::is_initial(header.flags) {
        return true;
    }
    // False if this node has no translated direct connection.
    first(&DIRECT_UNTIL).is_some_and(|until| *until != 0 && now_ns() < *until)
}

/// Forwards the packet if it belongs to a translated connection.
///
/// # Errors
/// [`DropReason::NoFlow`] if it does not and needs no translation; other reasons if it is dropped.
#[inline(never)]
pub(crate) fn pass(
    skb: Skb,
    iface: &Iface,
    target: &Endpoint,
    header: &Header,
) -> Result<Verdict, DropReason> {
    let net = iface.net;
    let flow = match flows::forward(skb, net, header) {
        Some(flow) => flow,
        None => {
            if !tcp::is_initial(header.flags) {
                return Err(DropReason::NoFlow);
            }
            let key =
                flows::reverse_key_of(net, header, &header.destination, header.destination_port);
            if flows::evict_unless_live(flows::keep(key)?, header).is_ok() {
                return Err(DropReason::NoFlow);
            }
            if let Err(reason) = open(skb, iface, target, header) {
                return answer::reject(skb, header, reason, reply_path(skb, iface));
            }
            flows::translation()?
        }
    };
    extend();
    if flow.delivery.kind == delivery::TUNNEL
        && let Some(mtu) = size::fit(skb, header, (net, flow.delivery.target), false)?
    {
        let source = vip::hairpin_client(net, header)?;
        return answer::too_big(skb, header, &source, reply_path(skb, iface), mtu);
    }
    vip::apply_forward(skb, header, flow)?;
    deliver::by_translation(skb, net, flow, MeshDirection::Forward)
}

fn open(skb: Skb, iface: &Iface, target: &Endpoint, header: &Header) -> Result<(), DropReason> {
    let opening = Opening::slot()?;
    opening.net = iface.net;
    opening.client = header.source;
    opening.backend = 0;
    opening.address = header.destination;
    opening.port = header.destination_port;
    opening.service = 0;
    opening.forward = if target.vtep == 0 {
        Delivery {
            target: target.ifindex,
            mac: target.mac,
            kind: delivery::TASK,
        }
    } else {
        Delivery {
            target: target.vtep,
            mac: [0; 6],
            kind: delivery::TUNNEL,
        }
    };
    opening.reply = Delivery {
        kind: delivery::ENDPOINT,
        ..Delivery::default()
    };
    opening.via = 0;
    opening.seen = 0;
    flows::open_pair(skb, header, opening)?;
    opening.set_translation()
}

/// Keeps the lookup enabled until the longest idle timeout of such a connection.
#[inline(always)]
fn extend() {
    let longest = Seen(Seen::REPLIED).timeout_ns(protocol::TCP);
    if let Some(until) = DIRECT_UNTIL.get_ptr_mut(0) {
        // SAFETY: the pointer came from the map during this run; one aligned word.
        unsafe { *until = now_ns() + longest };
    }
}

#[inline(always)]
fn reply_path(skb: Skb, iface: &Iface) -> ReplyPath {
    ReplyPath::Task {
        ifindex: skb.ifindex(),
        mac: iface.mac,
    }
}
