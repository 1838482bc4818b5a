//! An emulated machine (without KVM) that runs one script of tests and powers off.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::package::Architecture;
use crate::process::{command, print, say};
use crate::testing::{Limits, Outcome, Output, Tally, program};
use crate::workspace::Workspace;

const MEMORY: &str = "4096";
const PROCESSORS: &str = "2";

/// The kernel command line. String instructions are emulated byte by byte: without them, programs
/// load twice as fast. The emulated time stamp counter is synchronised between processors.
const COMMAND_LINE: &str = "console=ttyS0 quiet loglevel=4 panic=0 mitigations=off init_on_alloc=0 \
     clearcpuid=erms,fsrm,rep_good tsc=reliable clocksource=tsc";

/// A virtual machine for one run. The script inside writes to its serial ports: libtest's output to
/// `ttyS1`, and at its end something to `ttyS2`.
#[derive(Debug)]
pub(super) struct Machine {
    directory: PathBuf,
    pub(super) architecture: Architecture,
}

/// The kernel to start, and its surroundings.
#[derive(Debug)]
pub(super) struct Boot<'a> {
    pub(super) kernel: &'a Path,
    pub(super) initial_file_system: &'a Path,
    /// Further parameters for the kernel.
    pub(super) parameters: &'a str,
    /// Further devices, as options of QEMU.
    pub(super) devices: &'a [String],
    /// Time limit of the machine.
    pub(super) time: Duration,
}

impl Machine {
    /// Creates the directory for temporary files, without those of a run that was killed. Machines with different
    /// names can run at the same time.
    pub(super) fn new(workspace: &Workspace, name: &str) -> Result<Self> {
        let directory = workspace.target().join("vm/run").join(name);
        drop(fs::remove_dir_all(&directory));
        fs::create_dir_all(&directory).context("make a directory for the virtual machine")?;
        Ok(Self {
            directory,
            architecture: Architecture::Amd64,
        })
    }

    /// The directory for temporary files, removed together with the machine.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Starts the machine, waits for its end, and counts its tests.
    pub(super) fn run(&self, boot: &Boot<'_>) -> Result<Tally> {
        let outcome = self.boot(boot, Output::Live)?;
        for failure in &outcome.failures {
            print(&format!("FAILED {failure}"));
        }
        let mut tally = outcome.tally;
        // The emulator exits successfully even when ended by the time limit.
        if self.record().is_empty() {
            tally.failed += 1;
            print("FAILED the virtual machine: it did not come to the end of its script");
        }
        if tally.failed > 0 {
            let console = fs::read_to_string(self.file("console")).unwrap_or_default();
            say(&format!("vm: its kernel said:\n{console}"));
        }
        print(&format!("took {:.0} s", outcome.took.as_secs_f64()));
        Ok(tally)
    }

    /// Starts the machine and waits for its end.
    pub(super) fn boot(&self, boot: &Boot<'_>, output: Output) -> Result<Outcome> {
        let time = boot.time;
        let limits = Limits { time, output };
        program::run(&mut self.command(boot), "the virtual machine", &limits)
    }

    /// What the script wrote at its end.
    pub(super) fn record(&self) -> String {
        fs::read_to_string(self.file("record")).unwrap_or_default()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn command(&self, boot: &Boot<'_>) -> Command {
        let port = |name| format!("file,path={}", self.file(name).display());
        let mut qemu = command(&format!("qemu-system-{}", self.architecture.processor()));
        let (machine, processor, serial) = match self.architecture {
            Architecture::Amd64 => ("q35", "max", "isa-serial"),
            // That of a Raspberry Pi 4.
            Architecture::Arm64 => ("virt", "cortex-a72", "pci-serial"),
        };
        for (index, backend) in [port("console"), "stdio".to_owned(), port("record")]
            .iter()
            .enumerate()
        {
            qemu.args([
                "-chardev",
                &format!("{backend},id=port{index}"),
                "-device",
                &format!("{serial},chardev=port{index}"),
            ]);
        }
        qemu.args([
            "-machine",
            machine,
            "-accel",
            "tcg,thread=multi",
            "-cpu",
            processor,
        ])
        .args(["-smp", PROCESSORS, "-m", MEMORY])
        .args(["-nodefaults", "-no-user-config", "-no-reboot"])
        .args(["-display", "none", "-monitor", "none"])
        .arg("-kernel")
        .arg(boot.kernel)
        .arg("-initrd")
        .arg(boot.initial_file_system)
        .args(["-append", &format!("{COMMAND_LINE} {}", boot.parameters)])
        .args(boot.devices);
        qemu
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.directory));
    }
}
