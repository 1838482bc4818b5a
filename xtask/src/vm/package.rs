//! Tests the package on a Debian with systemd, where netd is an ordinary service and control groups are of version 2.

use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result};

use super::debian::{Debian, System};
use super::machine::{Boot, Machine};
use crate::package::{self, Architecture};
use crate::process::{command, find, output, say};
use crate::testing::Tally;
use crate::workspace::Workspace;

/// Time limit of the machine: a busy host with two cores needs a third of it.
const LIMIT: Duration = Duration::from_secs(30 * 60);

/// The systems, each with its script.
pub(super) const TESTS: [(System, &str); 3] = [
    (
        System {
            name: "package",
            architecture: Architecture::Amd64,
            packages: "initramfs-tools,apparmor,buildah,ca-certificates,catatonit,crun,busybox-static,rsync",
        },
        include_str!("package.sh"),
    ),
    (
        System {
            name: "takeover",
            architecture: Architecture::Amd64,
            packages: "initramfs-tools,apparmor,ca-certificates,docker.io,busybox-static,rsync",
        },
        include_str!("takeover.sh"),
    ),
    (
        System {
            name: "arm64",
            architecture: Architecture::Arm64,
            packages: "systemd,dbus,kmod,iproute2,ca-certificates,crun,busybox-static,nftables,passwd,rsync",
        },
        include_str!("arm64.sh"),
    ),
];

const PRELUDE: &str = include_str!("prelude.sh");
const SERVICE: &str = "[Service]\nExecStart=/bin/bash /srv/script\n";
const NETWORK: &str = "auto lo eth0\niface lo inet loopback\niface eth0 inet dhcp\n";

const PARAMETERS: &str =
    "root=/dev/vda rootfstype=ext4,tmpfs rw net.ifnames=0 systemd.wants=package.service";

/// Runs one of [`TESTS`].
///
/// # Errors
/// When something cannot be built or installed.
pub(super) fn run(workspace: &Workspace, (system, script): &(System, &str)) -> Result<Tally> {
    let package = match env::var_os("NETD_PACKAGE") {
        Some(given) => given.into(),
        None => package::build(workspace, system.architecture)?.debian,
    };
    let debian = Debian::ensure(workspace, system)?;
    let mut machine = Machine::new(workspace, system.name)?;
    machine.architecture = system.architecture;
    debian.write("srv/script", [PRELUDE, script].concat().as_bytes())?;
    debian.write("srv/netd.deb", &read(&package)?)?;
    debian.write("etc/systemd/system/package.service", SERVICE.as_bytes())?;
    // An isolated network, with addresses by DHCP.
    let mut devices = vec![
        "-nic".to_owned(),
        "user,restrict=on,model=virtio-net-pci".to_owned(),
    ];
    match system.architecture {
        Architecture::Amd64 => {
            let [later, disk] = ["later.deb", "disk"].map(|it| machine.directory().join(it));
            rebuild(&package, &later)?;
            debian.write("srv/later.deb", &read(&later)?)?;
            debian.write(
                "srv/docker",
                &read(&find("docker").context("find Docker's client")?)?,
            )?;
            debian.write("etc/network/interfaces", NETWORK.as_bytes())?;
            debian.disk(&disk)?;
            devices.extend([
                "-drive".to_owned(),
                format!("file={},format=raw,if=virtio", disk.display()),
            ]);
        }
        Architecture::Arm64 => debian.pack()?,
    }
    say(&format!("vm: starting Debian for `{}`", system.name));
    machine.run(&Boot {
        kernel: &debian.kernel(),
        initial_file_system: &debian.initial_file_system(),
        parameters: PARAMETERS,
        devices: &devices,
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
