//! Static checks: format, lints, layering, sizes, and project rules that compilers do not check.
//! `execute` never modifies sources; `fix` corrects what can be corrected automatically.

mod cycles;
mod dialect;
mod folders;
mod layering;
mod links;
mod manifests;
mod permissions;
mod sizes;
mod words;

use std::process::ExitCode;

use anyhow::{Context, Result};

use crate::process::{cargo, print, run, run_cargo};
use crate::setup::{self, Toolchain};
use crate::testing::labs::DefaultLabs;
use crate::workspace::Workspace;
use crate::{figures, mutants, object};

pub(crate) use folders::core_packages;

/// Returns the errors, with their positions.
type Check = fn(&Workspace) -> Result<Vec<String>>;

/// The fast checks, which only read text.
const TEXTS: &[(&str, Check)] = &[
    ("manifests", manifests::check),
    ("folders", folders::check),
    ("layering", layering::check),
    ("cycles", cycles::check),
    ("permissions", permissions::check),
    ("sizes", sizes::check),
    ("words", words::check),
    ("dialect", dialect::check),
    ("links", links::check),
    ("default labs", default_labs),
    ("seeded faults", mutants::outdated),
    ("figures", figures::outdated),
];

/// Runs all checks, and prints only the problems.
///
/// # Errors
/// When the toolchain is missing and cannot be installed, or a file cannot be read. Problems found
/// only affect the exit code.
pub(crate) fn execute(workspace: &Workspace) -> Result<ExitCode> {
    let mut failed: Vec<&str> = Vec::new();
    for (name, check) in TEXTS {
        let findings = check(workspace).with_context(|| format!("check {name}"))?;
        for line in &findings {
            print(&format!("error: {name}: {line}"));
        }
        if !findings.is_empty() {
            failed.push(name);
        }
    }
    let toolchain = Toolchain::ensure()?;
    let checks: [(&str, Result<()>); 5] = [
        (
            "format",
            run(cargo(workspace.root()).args(["fmt", "--all", "--check"])),
        ),
        (
            "format of the kernel programs",
            run(toolchain.cargo(&workspace.ebpf()).args(["fmt", "--check"])),
        ),
        ("lints", lints(workspace, &toolchain)),
        (
            "lints of the kernel programs",
            kernel_lints(workspace, &toolchain),
        ),
        ("types and lints of the web UI", script(workspace, "check")),
    ];
    for (name, result) in checks {
        if let Err(error) = result {
            print(&format!("error: {name}: {error:#}"));
            failed.push(name);
        }
    }
    if failed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    print(&format!("verify: not right: {}", failed.join(", ")));
    Ok(ExitCode::FAILURE)
}

fn default_labs(workspace: &Workspace) -> Result<Vec<String>> {
    Ok(Vec::from_iter(DefaultLabs::read(workspace)?.excess()))
}

/// Formats the sources and applies clippy's suggestions.
///
/// # Errors
/// When a tool fails.
pub(crate) fn fix(workspace: &Workspace) -> Result<()> {
    let toolchain = Toolchain::ensure()?;
    object::ensure(workspace, &toolchain)?;
    let ebpf = workspace.ebpf();
    let repair = [
        "clippy",
        "--fix",
        "--allow-dirty",
        "--allow-staged",
        "--allow-no-vcs",
    ];
    format(workspace, &toolchain)?;
    run_cargo(
        cargo(workspace.root())
            .args(repair)
            .args(["--workspace", "--all-targets"]),
    )?;
    run_cargo(toolchain.cargo(&ebpf).args(repair).arg("--release"))?;
    script(workspace, "fix")?;
    // Clippy's changes are not always formatted.
    format(workspace, &toolchain)
}

fn format(workspace: &Workspace, toolchain: &Toolchain) -> Result<()> {
    run(cargo(workspace.root()).args(["fmt", "--all"]))?;
    run(toolchain.cargo(&workspace.ebpf()).arg("fmt"))
}

/// Runs a script of the web UI's `package.json`.
fn script(workspace: &Workspace, name: &str) -> Result<()> {
    run(setup::npm(workspace)?.args(["run", "--silent", name]))
}

/// User space embeds the eBPF object, so it must exist before the compilation.
fn lints(workspace: &Workspace, toolchain: &Toolchain) -> Result<()> {
    object::ensure(workspace, toolchain)?;
    let mut clippy = cargo(workspace.root());
    clippy.args([
        "clippy",
        "--quiet",
        "--locked",
        "--workspace",
        "--all-targets",
        "--",
        "-D",
        "warnings",
    ]);
    run_cargo(&mut clippy)?;
    Ok(())
}

fn kernel_lints(workspace: &Workspace, toolchain: &Toolchain) -> Result<()> {
    let mut clippy = toolchain.cargo(&workspace.ebpf());
    clippy.args([
        "clippy",
        "--quiet",
        "--locked",
        "--release",
        "--",
        "-D",
        "warnings",
    ]);
    run_cargo(&mut clippy)?;
    Ok(())
}
