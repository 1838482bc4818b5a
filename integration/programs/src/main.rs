//! `netd-recycler`: keeps verified programs for the data plane's tests during `cargo xtask test --core`.
//!
//! It prints the name of its pool, and removes the pool when standard input is closed. Runs with labs have `netd-lab pool` instead.
#![forbid(unsafe_code)]

use std::io::{self, Write as _};

use dataplane::recycling::Recycler;

fn main() -> io::Result<()> {
    let run = std::process::id().to_string();
    let recycler = Recycler::create(&run)?;
    let waited =
        writeln!(io::stdout(), "{run}").and_then(|()| io::copy(&mut io::stdin(), &mut io::sink()));
    recycler.remove().and(waited.map(drop))
}
