//! Sets the path of the eBPF object for the crate. It builds the object only for `cargo install --git`: work on user
//! space then needs neither the nightly toolchain nor the BPF linker.
//!
//! `NETD_EBPF_OBJECT` overrides the default, `target/ebpf/netd.bpf.o` of this workspace.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable is read here and handed on, under the same name, to `include_bytes_aligned!`.
const VARIABLE: &str = "NETD_EBPF_OBJECT";

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let mut object = env::var_os(VARIABLE).map_or_else(default_object, PathBuf::from);
    // Cargo marks the checkouts that it makes itself.
    if !object.is_file() && root().join(".cargo-ok").exists() {
        match build() {
            Ok(built) => object = built,
            Err(missing) => {
                println!("cargo::error={missing}");
                return;
            }
        }
    }
    println!("cargo::rerun-if-changed={}", object.display());
    if object.is_file() {
        println!("cargo::rustc-env={VARIABLE}={}", object.display());
    } else {
        println!(
            "cargo::error=no kernel programs at {}: run `cargo xtask build`",
            object.display()
        );
    }
}

fn default_object() -> PathBuf {
    root().join("target/ebpf/netd.bpf.o")
}

fn root() -> PathBuf {
    let manifest = env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    let root = Path::new(&manifest).ancestors().nth(3);
    root.unwrap_or_else(|| Path::new("")).to_owned()
}

/// What the kernel programs need, with how it is found out and installed.
const TOOLS: [(&str, &[&str], &str); 3] = [
    ("rustup", &["--version"], "see https://rustup.rs"),
    (
        "rustup",
        &["run", "nightly", "rustc", "--version"],
        "rustup toolchain install nightly --component rust-src",
    ),
    (
        "bpf-linker",
        &["--version"],
        "cargo install bpf-linker --version 0.10.4",
    ),
];

/// Builds the object, or says what is missing for that.
fn build() -> Result<PathBuf, String> {
    let works = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
    let missing = TOOLS
        .iter()
        .filter(|(tool, args, _)| !works(Command::new(tool).args(*args)));
    let missing: Vec<_> = missing
        .map(|(.., install)| format!("`{install}`"))
        .collect();
    if !missing.is_empty() {
        return Err(format!(
            "netd's kernel programs need other tools: {}",
            missing.join(", ")
        ));
    }
    let target = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("ebpf");
    let mut cargo = Command::new("rustup");
    cargo
        .current_dir(root().join("ebpf"))
        .args([
            "run",
            "nightly",
            "cargo",
            "build",
            "--release",
            "--bin",
            "netd",
            "--target-dir",
        ])
        .arg(&target);
    // What cargo has set for user space.
    for (name, _) in env::vars_os() {
        let is_cargos = name.to_str().is_some_and(|name| {
            let others = [
                "RUSTC",
                "RUSTDOC",
                "RUSTFLAGS",
                "RUSTUP_TOOLCHAIN",
                "TARGET",
                "HOST",
            ];
            name.starts_with("CARGO") && name != "CARGO_HOME" || others.contains(&name)
        });
        if is_cargos {
            cargo.env_remove(name);
        }
    }
    let output = cargo.output().map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(target.join("bpfel-unknown-none/release/netd"));
    }
    let errors = String::from_utf8_lossy(&output.stderr).replace('\n', " ");
    Err(format!("netd's kernel programs do not compile: {errors}"))
}
