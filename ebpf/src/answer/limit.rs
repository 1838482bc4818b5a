//! Rate limit for ICMP errors, per CPU (RFC 1812 §4.3.2.8, RFC 4443 §2.4 f).

use crate::{
    drops::now_ns,
    global::global,
    maps::{ERRORS, SETTINGS, first, slot},
};

global! {
    /// Takes a token; false if none is left.
    pub(super) fn admits() -> bool = admits_here as admits_error;
}

#[inline(always)]
fn admits_here() -> bool {
    // `deliver::settings` would fail until the VXLAN device exists, but packets are rejected
    // before, too.
    let (Some(settings), Ok(credit)) = (first(&SETTINGS), slot(&ERRORS)) else {
        return false;
    };
    credit.take(settings.errors_per_second, now_ns())
}
