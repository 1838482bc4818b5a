//! Test labs: nodes as network namespaces on one machine, with real servers and clients.
//!
//! Tests work like an operator: they start programs, write files and open sockets. netd is not
//! linked in, except for [`testrun`] and [`counts`], which run the eBPF programs alone. Errors are for
//! people at a terminal, so `anyhow` is used throughout.

#![forbid(unsafe_code)]

pub mod api;
pub mod binaries;
pub mod browser;
pub mod capture;
pub mod catalog;
pub mod clients;
pub mod command;
pub mod counts;
pub mod dockerd;
pub mod http;
pub mod image;
pub mod lab;
pub mod load;
pub mod netns;
pub mod pattern;
pub mod probe;
pub mod process;
pub mod registry;
pub mod resolver;
pub mod script;
pub mod serve;
pub mod shop;
pub mod testrun;
pub mod wait;

/// If set, tests that need root are skipped without it.
const WITHOUT_ROOT_VARIABLE: &str = "NETD_TEST_WITHOUT_ROOT";

/// Whether a test can create labs; without root, false if such tests are to be skipped.
///
/// # Panics
///
/// Without root otherwise: a skipped test must not count as passed.
#[must_use]
pub fn can_make_labs() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        let is_left_out = std::env::var_os(WITHOUT_ROOT_VARIABLE).is_some();
        assert!(
            is_left_out,
            "network namespaces need root; {WITHOUT_ROOT_VARIABLE}=1 leaves such tests out"
        );
        report_skip("network namespaces need root");
    }
    is_root
}

/// Says why a test is skipped. The test harness would hide the output of `eprintln!`.
pub fn report_skip(reason: &str) {
    let text = format!("SKIPPED: {reason}\n");
    let _ = std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes());
}
