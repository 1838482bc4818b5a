//! Program entry and exit: parses the headers, and turns the verdict into the kernel's action.

use abi::{DropReason, Header, HeaderError, Observer, Verdict, decision};
use aya_ebpf::{
    bindings::{TC_ACT_REDIRECT, TC_ACT_SHOT, TC_ACT_UNSPEC},
    helpers::generated::{bpf_redirect, bpf_redirect_neigh, bpf_redirect_peer},
};

use crate::{
    drops,
    global::global,
    maps::{HEADER, slot},
    skb::Skb,
    trace,
};

/// Result of a program as plain numbers.
#[derive(Clone, Copy)]
pub(crate) struct Decision {
    /// One of [`decision`].
    pub(crate) kind: u32,
    /// The target interface.
    pub(crate) target: u32,
}

/// Result of the header parser.
pub(crate) type Parsed = Result<(), HeaderError>;

/// Parses the headers, runs the hook and applies its verdict.
#[inline(always)]
pub(crate) fn run(
    skb: Skb,
    observer: Observer,
    hook: impl Fn(Skb, &mut Header, Parsed) -> Result<Verdict, DropReason>,
) -> i32 {
    let Some((header, parsed)) = begin(skb) else {
        return TC_ACT_SHOT;
    };
    end(skb, observer, hook(skb, header, parsed))
}

/// Parses the headers. `None` never happens, but the verifier cannot know that the slot exists.
#[inline(always)]
pub(crate) fn begin(skb: Skb) -> Option<(&'static mut Header, Parsed)> {
    let header = slot(&HEADER).ok()?;
    let parsed = if header.read_plain(&skb) {
        Ok(())
    } else {
        read(skb, header)
    };
    Some((header, parsed))
}

/// Applies the verdict; returns the program's return value.
#[inline(always)]
pub(crate) fn end(skb: Skb, observer: Observer, verdict: Result<Verdict, DropReason>) -> i32 {
    let decided = match verdict {
        Ok(verdict) => Decision {
            kind: verdict.action as u32,
            target: verdict.ifindex,
        },
        Err(reason) => {
            drops::count(skb, reason, skb.len());
            Decision {
                kind: decision::DROPPED,
                target: 0,
            }
        }
    };
    if trace::is_enabled() && decided.kind != decision::ASKED {
        return trace::record_and_finish(skb.raw(), observer as u32, decided.kind, decided.target);
    }
    decided.carry_out()
}

impl Decision {
    /// Calls the redirect helper, if any; returns the program's return value.
    #[inline(always)]
    pub(crate) fn carry_out(self) -> i32 {
        let ifindex = self.target;
        let result = match self.kind {
            // Not `TC_ACT_OK`: other programs on the hook run next.
            decision::PASS | decision::ASKED => return TC_ACT_UNSPEC,
            decision::REDIRECTED | decision::ROUTED => return TC_ACT_REDIRECT,
            // SAFETY: takes numbers only, and checks them.
            decision::PEER => unsafe { bpf_redirect_peer(ifindex, 0) },
            // SAFETY: takes numbers only, and checks them.
            decision::DEVICE => unsafe { bpf_redirect(ifindex, 0) },
            // SAFETY: no parameters are given, so the pointer is not read.
            decision::NEIGHBOUR => unsafe {
                bpf_redirect_neigh(ifindex, core::ptr::null_mut(), 0, 0)
            },
            // Dropped, consumed or undecided.
            _ => return TC_ACT_SHOT,
        };
        done(result)
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the helpers return actions"
)]
#[inline(always)]
fn done(result: i64) -> i32 {
    result as i32
}

global! {
    fn read(skb: Skb, header: &mut Header) -> Parsed = read_here as read_headers;

    fn read_extension(skb: Skb, header: &mut Header) -> Result<(), DropReason>
        = read_extension_here as read_extension_header;
}

#[inline(always)]
fn read_here(skb: Skb, header: &mut Header) -> Parsed {
    skb.pull_head();
    header.read_with(&skb, |header| read_extension(skb, header))
}

#[inline(always)]
fn read_extension_here(skb: Skb, header: &mut Header) -> Result<(), DropReason> {
    header.read_extension(&skb)
}
