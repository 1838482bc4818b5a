//! The programs and privileges that nodes, labs and tests need.

use std::fs;
use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result, bail};

use crate::process::{command, find, output, say};

/// A program, and the Debian package that contains it.
struct Tool {
    program: &'static str,
    package: &'static str,
}

const TOOLS: &[Tool] = &[
    Tool {
        program: "ip",
        package: "iproute2",
    },
    Tool {
        program: "nft",
        package: "nftables",
    },
    Tool {
        program: "ping",
        package: "iputils-ping",
    },
    Tool {
        program: "curl",
        package: "curl",
    },
    Tool {
        program: "ethtool",
        package: "ethtool",
    },
    Tool {
        program: "nsenter",
        package: "util-linux",
    },
    Tool {
        program: "git",
        package: "git",
    },
    Tool {
        program: "dig",
        package: "bind9-dnsutils",
    },
    Tool {
        program: "cfssl",
        package: "golang-cfssl",
    },
    Tool {
        program: "busybox",
        package: "busybox-static",
    },
    Tool {
        program: "runc",
        package: "runc",
    },
    Tool {
        program: "catatonit",
        package: "catatonit",
    },
    Tool {
        program: "docker",
        package: "docker.io",
    },
    Tool {
        program: "dockerd",
        package: "docker.io",
    },
    Tool {
        program: "docker-registry",
        package: "docker-registry",
    },
    Tool {
        program: "skopeo",
        package: "skopeo",
    },
    Tool {
        program: "musl-gcc",
        package: "musl-tools",
    },
    Tool {
        program: "nginx",
        package: "nginx",
    },
    Tool {
        program: "xz",
        package: "xz-utils",
    },
];

/// Programs for emulating a machine and creating its image.
const MACHINE: &[Tool] = &[
    Tool {
        program: "qemu-system-x86_64",
        package: "qemu-system-x86",
    },
    Tool {
        program: "depmod",
        package: "kmod",
    },
    Tool {
        program: "strip",
        package: "binutils",
    },
    Tool {
        program: "ps",
        package: "procps",
    },
    Tool {
        program: "mmdebstrap",
        package: "mmdebstrap",
    },
    Tool {
        program: "mke2fs",
        package: "e2fsprogs",
    },
];

/// Programs for comparison in benchmarks.
const PEERS: &[Tool] = &[
    Tool {
        program: "haproxy",
        package: "haproxy",
    },
    Tool {
        program: "unbound",
        package: "unbound",
    },
    Tool {
        program: "dnsmasq",
        package: "dnsmasq-base",
    },
    Tool {
        program: "dnsperf",
        package: "dnsperf",
    },
    Tool {
        program: "etcd",
        package: "etcd-server",
    },
    Tool {
        program: "umoci",
        package: "umoci",
    },
];

/// Programs whose services Debian starts on installation, with the names of these.
const DAEMONS: &[(&str, &str)] = &[
    ("containerd", "containerd.service"),
    ("docker-registry", "docker-registry.service"),
    ("dockerd", "docker.service"),
    ("dockerd", "docker.socket"),
    ("etcd", "etcd.service"),
    ("haproxy", "haproxy.service"),
    ("nginx", "nginx.service"),
    ("unbound", "unbound.service"),
];

/// Installs missing programs.
///
/// # Errors
/// Without root privileges, without apt, or when a program is still missing afterwards.
pub(super) fn ensure() -> Result<()> {
    ensure_quietly(TOOLS)
}

/// Installs the programs for virtual machines.
///
/// # Errors
/// As [`ensure`].
pub(crate) fn ensure_machine() -> Result<()> {
    ensure_tools(MACHINE)
}

/// Installs the missing programs for benchmarks, without starting their services.
///
/// # Errors
/// As [`ensure`].
pub(super) fn ensure_peers() -> Result<()> {
    ensure_quietly(PEERS)
}

/// Installs missing programs without starting their services.
fn ensure_quietly(tools: &[Tool]) -> Result<()> {
    let absent = DAEMONS
        .iter()
        .filter(|(program, _)| find(program).is_none());
    let absent: Vec<&str> = absent.map(|(_, unit)| *unit).collect();
    ensure_tools(tools)?;
    if !absent.is_empty() && find("systemctl").is_some() {
        // Without systemd, no service is started.
        let disable = ["disable", "--now"].iter().chain(&absent);
        let _ = output(command("systemctl").args(disable));
    }
    Ok(())
}

fn ensure_tools(tools: &[Tool]) -> Result<()> {
    if !is_root()? {
        bail!("needs root: network namespaces and kernel programs are not for ordinary users");
    }
    let missing = missing(tools, |program| find(program).is_some());
    if missing.is_empty() {
        return Ok(());
    }
    install(&missing)?;
    let still: Vec<&str> = tools
        .iter()
        .filter(|tool| find(tool.program).is_none())
        .map(|tool| tool.program)
        .collect();
    if !still.is_empty() {
        bail!("still missing after the installation: {}", still.join(", "));
    }
    Ok(())
}

/// The packages of missing programs, sorted and unique.
fn missing(tools: &[Tool], is_there: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let mut packages = Vec::new();
    for tool in tools {
        if !is_there(tool.program) && !packages.contains(&tool.package) {
            packages.push(tool.package);
        }
    }
    packages
}

fn install(packages: &[&str]) -> Result<()> {
    let list = packages.join(", ");
    if find("apt-get").is_none() {
        bail!("install {list} with this system's package manager (there is no apt-get here)");
    }
    say(&format!("setup: installing {list} (apt-get)"));
    if let Err(error) = output(apt_get().arg("update")) {
        say(&format!(
            "setup: {error:#}; going on with the package lists that are there"
        ));
    }
    output(
        apt_get()
            .args(["install", "--yes", "--no-install-recommends"])
            .args(packages),
    )?;
    Ok(())
}

fn apt_get() -> std::process::Command {
    let mut apt_get = command("apt-get");
    apt_get
        .args(["-qq", "-o", "DPkg::Lock::Timeout=120"])
        .env("DEBIAN_FRONTEND", "noninteractive");
    apt_get
}

/// Whether this process runs as root.
fn is_root() -> Result<bool> {
    let own = fs::metadata("/proc/self").context("read the owner of /proc/self")?;
    Ok(own.uid() == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_packages_are_installed() {
        let tools = [
            Tool {
                program: "there",
                package: "a",
            },
            Tool {
                program: "gone",
                package: "b",
            },
            Tool {
                program: "gone-too",
                package: "b",
            },
        ];
        assert_eq!(missing(&tools, |program| program == "there"), ["b"]);
        assert!(missing(&tools, |_| true).is_empty());
    }
}
