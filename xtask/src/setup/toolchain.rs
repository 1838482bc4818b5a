//! The tools for building the eBPF programs: a nightly Rust toolchain with the sources of `core`,
//! and bpf-linker, which loads that toolchain's LLVM library. Also the test runner.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::process::{cargo, cargo_programs, command, find, output, run, run_cargo, say};

/// The toolchain to install if no suitable one exists.
const PINNED: &str = "nightly-2026-05-20";

/// Selects another toolchain.
const VARIABLE: &str = "NETD_EBPF_TOOLCHAIN";

/// The LLVM versions that bpf-linker supports.
const LLVM: std::ops::RangeInclusive<u32> = 20..=22;

/// The bpf-linker version to install; a later existing one is kept.
const LINKER: &str = "0.10.4";

/// The cargo-nextest version to install, which conda-forge has; a later existing one is kept.
const NEXTEST: &str = "0.9.132";

const COMPONENTS: &[&str] = &["rust-src", "rustfmt", "clippy"];

/// A complete toolchain for the eBPF programs.
#[derive(Debug)]
pub(crate) struct Toolchain {
    name: String,
    identity: String,
}

impl Toolchain {
    /// Finds or installs a toolchain and bpf-linker.
    ///
    /// # Errors
    /// When rustup is missing, or an installation fails.
    pub(crate) fn ensure() -> Result<Self> {
        if find("rustup").is_none() {
            bail!("rustup is missing: install Rust from https://rustup.rs and run this again");
        }
        let (name, version) = choose()?;
        add_components(&name)?;
        let linker = ensure_program("bpf-linker", LINKER, compile)?;
        Ok(Self {
            identity: format!("{version}\n{linker}"),
            name,
        })
    }

    /// Versions of the compiler and the linker, as printed by them.
    pub(crate) fn identity(&self) -> &str {
        &self.identity
    }

    /// A command for its cargo in the eBPF workspace at `ebpf`.
    pub(crate) fn cargo(&self, ebpf: &Path) -> Command {
        let mut cargo = command("rustup");
        cargo
            .current_dir(ebpf)
            .args(["run", &self.name, "cargo"])
            .env_remove("RUSTUP_TOOLCHAIN")
            .env_remove("RUSTFLAGS")
            .env_remove("CARGO_ENCODED_RUSTFLAGS")
            // It gives other machine code, with more stack than Linux 6.1 allows.
            .env_remove("CARGO_INCREMENTAL")
            .env_remove("CARGO_TARGET_DIR")
            .env_remove("CARGO_BUILD_TARGET_DIR");
        // Settings of a profile are meant for user space. With several codegen units, the verifier refuses the programs.
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"CARGO_PROFILE_") {
                cargo.env_remove(name);
            }
        }
        cargo
    }
}

/// The first toolchain with a supported LLVM version, and its compiler's version output.
fn choose() -> Result<(String, String)> {
    if let Ok(name) = env::var(VARIABLE) {
        let version = compiler(&name).with_context(|| format!("{VARIABLE}={name}"))?;
        return Ok((name, version));
    }
    for name in ["nightly", PINNED] {
        if let Ok(version) = compiler(name)
            && llvm(&version).is_some_and(|major| LLVM.contains(&major))
        {
            return Ok((name.to_owned(), version));
        }
    }
    say(&format!(
        "setup: installing the toolchain {PINNED} (rustup)"
    ));
    run(command("rustup").args(["toolchain", "install", PINNED, "--profile", "minimal"]))?;
    Ok((PINNED.to_owned(), compiler(PINNED)?))
}

fn compiler(name: &str) -> Result<String> {
    output(command("rustup").args(["run", name, "rustc", "--version", "--verbose"]))
}

/// The major LLVM version in the output of `rustc --version --verbose`.
fn llvm(version: &str) -> Option<u32> {
    let line = version
        .lines()
        .find_map(|line| line.strip_prefix("LLVM version: "))?;
    line.split('.').next()?.parse().ok()
}

fn add_components(toolchain: &str) -> Result<()> {
    let installed = output(command("rustup").args([
        "component",
        "list",
        "--installed",
        "--toolchain",
        toolchain,
    ]))?;
    let missing = missing_components(&installed);
    if missing.is_empty() {
        return Ok(());
    }
    say(&format!(
        "setup: adding {} to {toolchain} (rustup)",
        missing.join(", ")
    ));
    run(command("rustup")
        .args(["component", "add", "--toolchain", toolchain])
        .args(&missing))
}

/// Components missing in rustup's list, whose names may contain a target.
fn missing_components(installed: &str) -> Vec<&'static str> {
    let has = |component: &str| {
        installed.lines().any(|line| {
            line.strip_prefix(component)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        })
    };
    COMPONENTS
        .iter()
        .copied()
        .filter(|component| !has(component))
        .collect()
}

/// Installs cargo-nextest unless a suitable version exists.
///
/// # Errors
/// When the installation fails.
pub(crate) fn ensure_nextest() -> Result<()> {
    let install = |name: &str, version: &str| {
        if find("micromamba").is_some() {
            match unpack(name, version) {
                Ok(()) => return Ok(()),
                Err(error) => say(&format!("setup: {error:#}")),
            }
        }
        compile(name, version)
    };
    ensure_program("cargo-nextest", NEXTEST, install).map(drop)
}

/// Installs a program unless a suitable version exists; returns its version.
fn ensure_program(
    name: &str,
    wanted: &str,
    install: fn(&str, &str) -> Result<()>,
) -> Result<String> {
    let installed = || {
        let version = output(command(name).arg("--version")).ok()?;
        fits(&version, wanted).then_some(version)
    };
    if let Some(version) = installed() {
        return Ok(version);
    }
    install(name, wanted)?;
    installed().with_context(|| format!("{name} {wanted} is not in PATH after its installation"))
}

/// Installs the program of a crate, without optimisation: both tools spend their time in other programs and in LLVM.
fn compile(name: &str, version: &str) -> Result<()> {
    say(&format!(
        "setup: installing {name} {version} (cargo install, some minutes)"
    ));
    let home = env::var_os("HOME").unwrap_or_else(|| "/".into());
    let mut install = cargo(Path::new(&home));
    install
        .args(["install", name, "--version", version, "--locked", "--debug"])
        .env("CARGO_PROFILE_DEV_DEBUG", "false");
    run_cargo(&mut install).map(drop)
}

/// Copies a program from its package in conda-forge to cargo's programs.
fn unpack(name: &str, version: &str) -> Result<()> {
    say(&format!("setup: installing {name} {version} (micromamba)"));
    let directory = cargo_programs().context("neither CARGO_HOME nor HOME is set")?;
    let prefix = directory.with_file_name(format!("{name}.conda"));
    output(
        command("micromamba")
            .args(["create", "--yes", "--quiet", "--no-deps", "--prefix"])
            .arg(&prefix)
            .args(["--override-channels", "--channel", "conda-forge"])
            .arg(format!("{name}={version}")),
    )?;
    let copied = fs::create_dir_all(&directory)
        .and_then(|()| fs::copy(prefix.join("bin").join(name), directory.join(name)));
    fs::remove_dir_all(&prefix).with_context(|| format!("remove {}", prefix.display()))?;
    copied.map(drop).with_context(|| format!("copy {name}"))
}

/// Whether the output of `--version` names the wanted version or a later one.
fn fits(version: &str, wanted: &str) -> bool {
    let number = version.split_whitespace().nth(1).unwrap_or_default();
    match (numbers(number), numbers(wanted)) {
        (Some(there), Some(wanted)) => there >= wanted,
        _ => false,
    }
}

fn numbers(version: &str) -> Option<Vec<u32>> {
    version.split('.').map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn llvm_version_is_parsed() {
        assert_eq!(
            llvm("rustc 1.97.0-nightly\nLLVM version: 22.1.4\n"),
            Some(22)
        );
        assert_eq!(llvm("rustc 1.97.0-nightly\n"), None);
    }

    #[test]
    fn components_are_found_with_and_without_a_target() {
        let all = "clippy-x86_64-unknown-linux-gnu\nrust-src\nrustfmt-x86_64-unknown-linux-gnu\n";
        assert!(missing_components(all).is_empty());
        assert_eq!(
            missing_components("rust-std-x\nclippy-x\n"),
            ["rust-src", "rustfmt"]
        );
    }

    #[test]
    fn later_versions_are_accepted() {
        assert!(fits("bpf-linker 0.10.4\n", LINKER));
        assert!(fits("bpf-linker 0.13.0\n", LINKER));
        assert!(!fits("bpf-linker 0.9.15\n", LINKER));
        assert!(!fits("no version", LINKER));
        assert!(fits("cargo-nextest 0.9.143 (60fa45f63)\nhost: x", NEXTEST));
    }
}
