//! One program for all targets: the variable `NETD_FUZZ_TARGET` says which. `tests/tests/fuzz.rs` builds and runs
//! it.
#![no_main]
#![forbid(unsafe_code)]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use simulation::foreign::{TARGETS, Target};

mod archives;
mod routes;
mod stacks;

fuzz_target!(|bytes: &[u8]| {
    static TARGET: OnceLock<Target> = OnceLock::new();
    let target = TARGET.get_or_init(|| {
        let wanted = std::env::var("NETD_FUZZ_TARGET").unwrap_or_default();
        let mut all = TARGETS
            .iter()
            .chain(&archives::TARGETS)
            .chain(&routes::TARGETS)
            .chain(&stacks::TARGETS);
        let found = all.find(|(name, _)| *name == wanted);
        found.expect("NETD_FUZZ_TARGET names a target").1
    });
    target(bytes);
});
