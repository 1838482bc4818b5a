//! The project's own tooling: `cargo xtask --help`.

#![forbid(unsafe_code)]

mod binaries;
mod figures;
mod mutants;
mod object;
mod package;
mod process;
mod setup;
mod testing;
mod verify;
mod vm;
mod workspace;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};

use binaries::Profile;
use process::say;
use testing::Tier;
use workspace::Workspace;

/// Builds, checks, tests, measures and demonstrates netd.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Installs what the tests need and the machine lacks (as root); silent when nothing is missing.
    ///
    /// Debian packages, the nightly toolchain that compiles the kernel programs, bpf-linker,
    /// cargo-nextest and the tools of the web UI. No package is removed, and no service is started. Other commands install
    /// their own part of this automatically.
    Setup,
    /// Builds the kernel programs, if their sources have changed, and the binaries.
    Build {
        /// Build with optimisations, into target/release.
        #[arg(long)]
        release: bool,
    },
    /// Builds packages for installation, into target/package: for Debian and Ubuntu, and an archive
    /// for other systems.
    Package {
        /// The architecture of the machines, whichever this one has.
        #[arg(long, value_enum, default_value_t)]
        arch: package::Architecture,
    },
    /// Sets up, builds and runs the tests (as root); the last line is `N passed, M failed`, with
    /// `, K skipped` if tests could not run.
    ///
    /// The default run has all unit tests, short simulations, the tests of the eBPF programs, and the labs in
    /// .config/default-labs.toml. A filter searches all tests, and runs them with all their cases.
    ///
    /// With CI=true, a skip that is not in .config/skips.txt fails. The filter `upgrade` also builds
    /// the last release and upgrades a cluster from it.
    Test {
        /// A package (`netd-abi`), a test program, or a part of test names; with --mutants, a
        /// part of the faults' names.
        filter: Option<String>,
        /// Only the unit tests of crates/core and the tests of the eBPF programs, without compiling the control plane.
        #[arg(long, conflicts_with_all = ["mutants", "vm"])]
        core: bool,
        /// All labs, all cases of the property tests, optimised simulations, and the check of netctl for macOS.
        #[arg(long, conflicts_with_all = ["mutants", "vm"])]
        all: bool,
        /// As --all, with the soak tests, a thousand cycles and a million packets: takes hours.
        #[arg(long, conflicts_with = "mutants")]
        long: bool,
        /// Run the seeded faults of integration/mutants instead of the tests: each must fail a
        /// test and then counts as passed.
        #[arg(long)]
        mutants: bool,
        /// Run a selection of tests on Debian's Linux 6.1, in an emulated virtual machine, for up
        /// to an hour: the programs' instruction counts, the data plane's tests of classic tc
        /// and of flows, reachability, restart, upgrade, names, random packets, and the Debian
        /// package on a Debian with systemd (`package`), beside a swarm (`takeover`), and for `arm64`.
        /// NETD_PACKAGE names a package to test instead of a new one.
        #[arg(long, conflicts_with_all = ["long", "mutants"])]
        vm: bool,
    },
    /// Checks format, lints, layering, import cycles, sizes and the project's rules. Changes no source files.
    Verify,
    /// Fixes the findings of `verify` that tools can fix: format and some lints.
    Fix,
    /// Starts a cluster of four nodes in network namespaces, serves real clients, shows the results
    /// and cleans up (as root).
    ///
    /// `--docker` runs a cluster of three nodes by Docker's client instead. `--ui` keeps a cluster
    /// running with traffic, and prints the link to its web UI; with `--screenshots DIRECTORY` it
    /// saves a picture of each screen there, and ends.
    Demo(Passed),
    /// Test labs: up, down, ls, kill, start, fault (as root).
    ///
    /// `lab up --name q --nodes 3 --demo` starts nodes as network namespaces q-n1, q-n2, q-n3 and a
    /// client q-client on one underlay, prints one JSON document about them, and leaves them
    /// running; `lab down --name q` removes them. See also `lab up --help`.
    Lab(Passed),
    /// Measures netd and comparable systems in the same run (as root), with optimised binaries.
    ///
    /// Names select measurements (default: all); `--json` prints one object per line. `--vm encrypted`
    /// measures on Debian's kernel in an emulated machine, with its WireGuard and IPsec. `--last-release` also
    /// builds the release before, and runs each measurement with it.
    Bench(Passed),
    /// Writes the results in docs/benchmarks.jsonl into the table and the chart of docs/benchmarks.md.
    Figures,
}

/// Arguments for the lab program, which parses them.
#[derive(Debug, Args)]
struct Passed {
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "ARGUMENTS"
    )]
    arguments: Vec<String>,
}

fn main() -> ExitCode {
    match execute(Arguments::parse().command) {
        Ok(code) => code,
        Err(error) => {
            say(&format!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn execute(task: Task) -> Result<ExitCode> {
    let workspace = Workspace::current()?;
    match task {
        Task::Setup => {
            setup::tests(&workspace)?;
            setup::all_labs(&workspace, false)?;
            setup::nextest()?;
        }
        Task::Build { release } => {
            let profile = if release {
                Profile::Release
            } else {
                Profile::Dev
            };
            let toolchain = setup::Toolchain::ensure()?;
            binaries::build(&workspace, &toolchain, profile)?;
        }
        Task::Package { arch } => package::execute(&workspace, arch)?,
        Task::Test {
            filter,
            mutants: true,
            ..
        } => {
            return mutants::execute(&workspace, filter.as_deref());
        }
        Task::Test {
            filter, vm: true, ..
        } => return vm::execute(&workspace, filter.as_deref()),
        Task::Test {
            filter,
            core,
            all,
            long,
            ..
        } => {
            let tier = if long {
                Tier::Long
            } else if all || filter.is_some() {
                Tier::All
            } else {
                Tier::Default
            };
            let core = core
                .then(|| verify::core_packages(&workspace))
                .transpose()?;
            let request = testing::Request { filter, tier, core };
            return testing::execute(&workspace, &request);
        }
        Task::Figures => figures::execute(&workspace)?,
        Task::Verify => return verify::execute(&workspace),
        Task::Fix => verify::fix(&workspace)?,
        Task::Demo(passed) => {
            if passed.arguments.iter().any(|it| it == "--docker") {
                setup::docker_client(&workspace)?;
            } else {
                setup::shop()?;
            }
            if passed.arguments.iter().any(|it| it == "--migrate") {
                setup::peers(&workspace, &["migrate".to_owned()])?;
            }
            if passed
                .arguments
                .iter()
                .any(|it| it.starts_with("--screenshots"))
            {
                setup::browser(&workspace)?;
            }
            lab(&workspace, Profile::Dev, &["demo"], passed)?;
        }
        Task::Lab(passed) => lab(&workspace, Profile::Dev, &[], passed)?,
        Task::Bench(Passed { mut arguments }) if arguments.iter().any(|it| it == "--vm") => {
            arguments.retain(|it| it != "--vm");
            vm::bench(&workspace, &arguments)?;
        }
        Task::Bench(mut passed) => {
            setup::peers(&workspace, &passed.arguments)?;
            if let Some(flag) = passed
                .arguments
                .iter_mut()
                .find(|word| *word == "--last-release")
            {
                let programs = testing::earlier::ensure_optimised(&workspace, &setup::lab()?)?;
                *flag = format!("--against={}", programs.display());
            }
            lab(&workspace, Profile::Release, &["bench"], passed)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the lab program with `command` and its arguments.
fn lab(workspace: &Workspace, profile: Profile, command: &[&str], passed: Passed) -> Result<()> {
    let mut arguments: Vec<String> = command.iter().map(ToString::to_string).collect();
    arguments.extend(passed.arguments);
    binaries::exec_lab(workspace, profile, &arguments)
}
