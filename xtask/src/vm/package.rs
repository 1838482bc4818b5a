//! Installs, upgrades and removes the Debian package on a Debian with systemd, where netd is an
//! ordinary service and control groups are of version 2.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::debian::Debian;
use super::machine::{Boot, Machine};
use crate::package;
use crate::process::{command, find, output, say};
use crate::testing::Tally;
use crate::workspace::Workspace;

/// Time limit of the machine: a busy host with two cores needs a third of it.
const LIMIT: Duration = Duration::from_secs(30 * 60);

const SCRIPT: &str = include_str!("package.sh");
const SERVICE: &str = "[Service]\nExecStart=/bin/bash /srv/script\n";
const NETWORK: &str = "auto lo eth0\niface lo inet loopback\niface eth0 inet dhcp\n";

const PARAMETERS: &str = "root=/dev/vda rw net.ifnames=0 systemd.wants=package.service";

/// Builds and tests the package.
///
/// # Errors
/// When something cannot be built or installed.
pub(super) fn run(workspace: &Workspace) -> Result<Tally> {
    let package = package::build(workspace)?.debian;
    let debian = Debian::ensure(workspace)?;
    let machine = Machine::new(workspace, "package")?;
    let later = machine.directory().join("later.deb");
    rebuild(&package, &later)?;
    let docker = find("docker").context("find Docker's client")?;
    for (path, content) in [
        ("srv/script", SCRIPT.as_bytes()),
        ("srv/docker", &read(&docker)?),
        ("srv/netd.deb", &read(&package)?),
        ("srv/later.deb", &read(&later)?),
        ("etc/systemd/system/package.service", SERVICE.as_bytes()),
        ("etc/network/interfaces", NETWORK.as_bytes()),
    ] {
        debian.write(path, content)?;
    }
    let disk = machine.directory().join("disk");
    debian.disk(&disk)?;
    say("vm: starting Debian");
    let drive = format!("file={},format=raw,if=virtio", disk.display());
    // An isolated network, with addresses by DHCP.
    let network = "user,restrict=on,model=virtio-net-pci";
    machine.run(&Boot {
        kernel: &debian.kernel(),
        initial_file_system: &debian.initial_file_system(),
        parameters: PARAMETERS,
        devices: &["-drive", &drive, "-nic", network].map(ToOwned::to_owned),
        time: LIMIT,
    })
}

/// Makes the same package with a later version.
fn rebuild(package: &Path, later: &Path) -> Result<()> {
    let root = later.with_extension("");
    output(
        command("dpkg-deb")
            .arg("--raw-extract")
            .args([package, &root]),
    )?;
    let control = root.join("DEBIAN/control");
    let text = fs::read_to_string(&control).context("read the package's version")?;
    let text = text.replacen("\nArchitecture", "+later\nArchitecture", 1);
    fs::write(&control, text).context("write a later version")?;
    output(
        command("dpkg-deb")
            .args(["--root-owner-group", "-Zgzip", "--build"])
            .args([&root, later]),
    )?;
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("read {}", path.display()))
}
