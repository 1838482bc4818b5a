//! Answers the probes by which other nodes measure their paths, and notes the answers to this node's.

use abi::{Bytes as _, DropReason, SizeProbe, Verdict};

use crate::{
    deliver,
    encapsulation::{self, Origin},
    global::global,
    maps::{PATHS, first},
    skb::Skb,
};

global! {
    /// Handles a frame of [`SizeProbe::NET`].
    pub(crate) fn answer(skb: Skb, origin: &Origin) -> Result<Verdict, DropReason> = answer_here as answer_size_probe;
}

#[inline(always)]
fn answer_here(skb: Skb, origin: &Origin) -> Result<Verdict, DropReason> {
    let addresses = skb.load(0).ok_or(DropReason::Truncated)?;
    let probe = SizeProbe::from_addresses(&addresses).ok_or(DropReason::UnknownVni)?;
    // Linux 6.1 takes no map key from an argument.
    let remote = origin.remote;
    // A new node probes before all others have heard of it.
    let Some(node) = encapsulation::number(&remote) else {
        return Ok(Verdict::CONSUMED);
    };
    if probe.mtu != 0 {
        note(node, probe);
        return Ok(Verdict::CONSUMED);
    }
    // Network cards accept frames that are a little longer than their MTU.
    let mtu = first(&PATHS).map_or(0, |it| it.mtu);
    if probe.size > mtu {
        return Ok(Verdict::CONSUMED);
    }
    skb.resize(SizeProbe::LENGTH)?;
    skb.store(0, &SizeProbe { mtu, ..probe }.to_addresses())?;
    encapsulation::send(skb, deliver::settings()?, SizeProbe::NET, node)
}

#[inline(always)]
fn note(node: u32, answer: SizeProbe) {
    let Some(path) = PATHS.get_ptr_mut(node) else {
        return;
    };
    // SAFETY: the pointer came from the map during this run; its fields are aligned, and independent of each other.
    let path = unsafe { &mut *path };
    path.far_mtu = answer.mtu;
    path.answered = path.answered.max(answer.size);
    if answer.round != 0 {
        path.round = answer.round;
    }
}
