//! Tells a test how many cases its run has time for. Only tests depend on this crate.
#![forbid(unsafe_code)]

/// `cargo xtask test` sets this variable unless it has a filter, `--all` or `--long`.
const QUICK: &str = "NETD_TEST_QUICK";

/// The size of a test: `quick` in the default run, and `full` in every other run, also under plain `cargo test`.
#[must_use]
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if std::env::var_os(QUICK).is_some() {
        quick
    } else {
        full
    }
}
