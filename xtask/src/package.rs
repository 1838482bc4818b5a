//! Packages netd for installation: for Debian and Ubuntu, and as an archive for other systems.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::binaries::{self, Profile};
use crate::object;
use crate::process::{command, output, print, run, run_cargo};
use crate::setup::{self, Toolchain};
use crate::workspace::Workspace;

/// What is copied as it is, with where it goes and its permissions.
const FILES: [(&str, &str, u32); 3] = [
    ("contrib/netd.toml", "etc/netd/netd.toml", 0o644),
    ("LICENSE", "usr/share/doc/netd/copyright", 0o644),
    ("CHANGELOG.md", "usr/share/doc/netd/changelog", 0o644),
];
const PROGRAMS: [(&str, &str); 4] = [
    ("netd", "usr/sbin/netd"),
    ("netd-shim", "usr/sbin/netd-shim"),
    ("netd-proxy", "usr/sbin/netd-proxy"),
    ("netctl", "usr/bin/netctl"),
];
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/netctl"),
    ("zsh", "usr/share/zsh/vendor-completions/_netctl"),
    ("fish", "usr/share/fish/vendor_completions.d/netctl.fish"),
];
const UNITS: [&str; 2] = ["netd.service", "netd-shutdown.service"];
const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The oldest glibc that the programs run with: that of RHEL 9. Ubuntu 22.04 has 2.35.
const GLIBC: &str = "2.34";

/// An architecture of packages; the default is this machine's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Architecture {
    #[cfg_attr(not(target_arch = "aarch64"), default)]
    #[value(aliases = ["x86_64", "x86-64"])]
    Amd64,
    #[cfg_attr(target_arch = "aarch64", default)]
    #[value(alias = "aarch64")]
    Arm64,
}

impl Architecture {
    /// Debian's name.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// The name in Rust and QEMU.
    pub(crate) const fn processor(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }
}

/// The built packages.
#[derive(Debug)]
pub(crate) struct Packages {
    /// For Debian and Ubuntu.
    pub(crate) debian: PathBuf,
    /// For other systems.
    pub(crate) archive: PathBuf,
}

/// Builds both packages and prints where these are.
///
/// # Errors
/// As [`build`].
pub(crate) fn execute(workspace: &Workspace, architecture: Architecture) -> Result<()> {
    let packages = build(workspace, architecture)?;
    print(&text(&packages.debian));
    print(&text(&packages.archive));
    Ok(())
}

/// Builds optimised binaries and both packages.
///
/// # Errors
/// When something cannot be built or written.
pub(crate) fn build(workspace: &Workspace, architecture: Architecture) -> Result<Packages> {
    let toolchain = Toolchain::ensure()?;
    object::ensure(workspace, &toolchain)?;
    let target = format!("{}-unknown-linux-gnu", architecture.processor());
    let mut build = setup::zigbuild(workspace, &target)?;
    // With the features of the whole workspace, as the programs that benchmarks measure.
    build.args([
        "--release",
        "--workspace",
        "--target",
        &format!("{target}.{GLIBC}"),
    ]);
    build
        .args(PROGRAMS.map(|(program, _)| format!("--bin={program}")))
        .env("CARGO_PROFILE_RELEASE_STRIP", "true");
    run_cargo(&mut build)?;
    let built = workspace.target().join(target).join("release");
    let runnable = if architecture == Architecture::default() {
        built.clone()
    } else {
        binaries::build(workspace, &toolchain, Profile::Dev)?;
        Profile::Dev.directory(workspace)
    };
    let place = workspace.target().join("package");
    let root = place.join("root");
    if root.exists() {
        fs::remove_dir_all(&root).context("remove the last package")?;
    }
    fill(workspace, &built, &root)?;
    document(&runnable, &root)?;

    let name = format!("netd_{VERSION}_{}", architecture.name());
    let archive = place.join(format!("{name}.tar.gz"));
    run(command("tar")
        .args(["--create", "--gzip", "--owner=0", "--group=0", "--file"])
        .arg(&archive)
        .arg("--directory")
        .arg(&root)
        .args(["etc", "usr"]))?;
    describe(workspace, &root, architecture.name())?;
    let debian = place.join(format!("{name}.deb"));
    run(command("dpkg-deb")
        .args(["--root-owner-group", "-Zxz", "--build"])
        .args([&root, &debian]))?;
    Ok(Packages { debian, archive })
}

/// Puts everything where it is on an installed system.
fn fill(workspace: &Workspace, built: &Path, root: &Path) -> Result<()> {
    for (program, to) in PROGRAMS {
        let content = fs::read(built.join(program)).with_context(|| format!("read {program}"))?;
        write(&root.join(to), &content, 0o755)?;
    }
    for (from, to, mode) in FILES {
        write(&root.join(to), &workspace.bytes(Path::new(from))?, mode)?;
    }
    for name in UNITS {
        let unit = fs::read_to_string(workspace.root().join("contrib/systemd").join(name))?;
        let unit = unit.replace("/usr/local/sbin/", "/usr/sbin/");
        let to = root.join("usr/lib/systemd/system").join(name);
        write(&to, unit.as_bytes(), 0o644)?;
    }
    Ok(())
}

/// Adds the completions and manual pages, which programs for this machine write.
fn document(programs: &Path, root: &Path) -> Result<()> {
    let netctl = text(&programs.join("netctl"));
    for (shell, to) in COMPLETIONS {
        let script = output(command(&netctl).args(["completion", shell]))?;
        write(&root.join(to), script.as_bytes(), 0o644)?;
    }
    let manual = root.join("usr/share/man/man1");
    fs::create_dir_all(&manual)?;
    for program in [netctl, text(&programs.join("netd"))] {
        run(command(&program).arg("manual").arg(&manual))?;
    }
    Ok(())
}

/// Adds what dpkg has to know.
fn describe(workspace: &Workspace, root: &Path, architecture: &str) -> Result<()> {
    // Not docker.io for the client: it has dockerd, which would take Docker's socket. nfs-common opens port 111 on all
    // addresses. The runc of Docker's packages goes with them, so crun is there from the start.
    let control = format!(
        "Package: netd\nVersion: {VERSION}\nArchitecture: {architecture}\nMaintainer: netd\nSection: net\n\
         Priority: optional\nDepends: libc6 (>= {GLIBC}), ca-certificates, nftables, passwd, rsync, tar, crun | runc\n\
         Recommends: buildah (>= 1.28), catatonit, crun, docker-cli | docker-ce-cli, procps, restic (>= 0.14)\n\
         Suggests: nfs-common\n\
         Description: Docker-Swarm-compatible clusters with a network in the kernel\n \
         Managers place tasks and replace lost ones; eBPF programs carry overlay networks,\n \
         virtual IPs and published ports.\n",
    );
    write(&root.join("DEBIAN/control"), control.as_bytes(), 0o644)?;
    write(
        &root.join("DEBIAN/conffiles"),
        b"/etc/netd/netd.toml\n",
        0o644,
    )?;
    for script in SCRIPTS {
        let content = workspace.bytes(&Path::new("contrib/debian").join(script))?;
        write(&root.join("DEBIAN").join(script), &content, 0o755)?;
    }
    Ok(())
}

fn write(path: &Path, content: &[u8], mode: u32) -> Result<()> {
    let written = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, content)?;
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    };
    written().with_context(|| format!("write {}", path.display()))
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
