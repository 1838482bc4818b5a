//! Foreign bytes: everything that was ever worth keeping is tried again, and with `NETD_TEST_LONG` more is
//! looked for, ten minutes for each target. What is found goes into `tests/fuzz/corpus/` by hand.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use simulation::foreign::{TARGETS, Target};

#[path = "../fuzz/src/archives.rs"]
mod archives;
#[path = "../fuzz/src/routes.rs"]
mod routes;
#[path = "../fuzz/src/stacks.rs"]
mod stacks;

/// What cargo-fuzz gives the compiler: counters at each edge and comparison, which libFuzzer reads.
const COVERAGE: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
     -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1";
const TARGET: &str = "x86_64-unknown-linux-gnu";
const SECONDS: u32 = 600;

fn targets() -> impl Iterator<Item = (&'static str, Target)> {
    TARGETS
        .into_iter()
        .chain(archives::TARGETS)
        .chain(routes::TARGETS)
        .chain(stacks::TARGETS)
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz")
}

#[test]
fn what_was_found_does_no_harm() {
    for (name, target) in targets() {
        let corpus = fs::read_dir(directory().join("corpus").join(name)).unwrap();
        let mut tried = 0;
        for file in corpus {
            target(&fs::read(file.unwrap().path()).unwrap());
            tried += 1;
        }
        assert!(tried > 0, "{name} has a corpus");
    }
}

#[test]
fn nothing_is_found_in_ten_minutes() {
    if std::env::var_os("NETD_TEST_LONG").is_none() {
        eprintln!("SKIPPED: needs --long");
        return;
    }
    let output = directory().join("../../target/fuzz");
    let built = Command::new("rustup")
        .args(["run", "nightly", "cargo", "build", "--release", "--locked"])
        .args(["--target", TARGET])
        .arg("--target-dir")
        .arg(&output)
        .current_dir(directory())
        .env("RUSTFLAGS", COVERAGE)
        .status();
    assert!(built.unwrap().success());
    let program = output.join(TARGET).join("release/netd-fuzz");
    let running = targets().map(|(name, _)| {
        let found = tempfile::tempdir().unwrap();
        let fuzzer = Command::new(&program)
            .arg(format!("-max_total_time={SECONDS}"))
            .arg(format!("-artifact_prefix={}/", output.display()))
            .arg(found.path())
            .arg(directory().join("corpus").join(name))
            .env("NETD_FUZZ_TARGET", name)
            .spawn();
        (name, found, fuzzer.unwrap())
    });
    for (name, _found, mut fuzzer) in running.collect::<Vec<_>>() {
        let ended = fuzzer.wait().unwrap();
        assert!(
            ended.success(),
            "{name}: what it has found is in {}",
            output.display()
        );
    }
}
