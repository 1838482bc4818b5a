//! Commands that managers suggest to the operator.

/// A command line that a shell splits into these arguments of netctl.
pub(crate) fn netctl(arguments: &[&str]) -> String {
    let quoter = shlex::Quoter::new().allow_nul(true);
    let words = ["netctl"].iter().chain(arguments).copied();
    quoter.join(words).unwrap_or_default()
}
