//! Runs benchmarks on Debian's kernel, which has WireGuard and ESP.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::image::Image;
use super::kernel::Kernel;
use super::machine::{Boot, Machine};
use super::programs::{SLOWNESS, SLOWNESS_VARIABLE};
use crate::binaries::{self, DIRECTORY_VARIABLE, Profile};
use crate::process::{print, say};
use crate::setup;
use crate::testing::Output;
use crate::workspace::Workspace;

const LIMIT: Duration = Duration::from_secs(60 * 60);

/// Runs `bench` with these arguments in the machine, and prints its results.
///
/// # Errors
/// When something cannot be built or installed, or the benchmark fails.
pub(crate) fn bench(workspace: &Workspace, arguments: &[String]) -> Result<()> {
    let toolchain = setup::tests(workspace)?;
    setup::virtual_machine()?;
    let kernel = Kernel::ensure(workspace)?;
    binaries::build(workspace, &toolchain, Profile::Release)?;
    let machine = Machine::new(workspace, "bench")?;
    let bin = Profile::Release.directory(workspace);
    let mut image = Image::new(&kernel)?;
    for name in ["netd", "netctl", "netd-lab", "netd-bench"] {
        image.program(&bin.join(name), &machine.directory().join(name))?;
    }
    let bin = quote(&bin.display().to_string());
    let arguments: Vec<_> = arguments.iter().map(|it| quote(it)).collect();
    let script = format!(
        "export {DIRECTORY_VARIABLE}={bin} {SLOWNESS_VARIABLE}={SLOWNESS} RECORD=/tmp/results\n\
         {bin}/netd-bench {} >/tmp/partial && mv /tmp/partial $RECORD\n",
        arguments.join(" ")
    );
    image.text("/vm/run", script);
    let file = machine.directory().join("image");
    image.write(&file)?;
    say(&format!(
        "vm: measuring on an emulated Linux {}, for some minutes",
        kernel.release
    ));
    let boot = Boot {
        kernel: &kernel.image(),
        initial_file_system: &file,
        parameters: "",
        devices: &[],
        time: LIMIT,
    };
    say(&machine.boot(&boot, Output::Kept)?.output.join("\n"));
    let results = machine.record();
    ensure!(!results.is_empty(), "the benchmark has failed");
    print(results.trim_end());
    Ok(())
}

/// One word for the shell.
fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
