//! A fresh Debian with systemd: the release and the package sources of this host, below `target/`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::package::Architecture;
use crate::process::{command, output, say};
use crate::workspace::Workspace;

/// The contents of a system.
#[derive(Debug)]
pub(super) struct System {
    pub(super) name: &'static str,
    pub(super) architecture: Architecture,
    /// In addition to those of every Debian installation.
    pub(super) packages: &'static str,
}

/// Makes a system for arm64 an initial file system. Its packages are only unpacked, since their scripts cannot run here.
const UNPACKED: &str = include_str!("unpacked.sh");

/// Settings of apt that package sources may need.
const APT: &[&str] = &[
    "Acquire::http",
    "Acquire::https",
    "Acquire::Check-Valid-Until",
    "Acquire::Check-Date",
];

/// Size of the disk; blocks without content take no space.
const SIZE: &str = "4G";

/// Files that the installation copies from this host, with their own content.
const OWN: &[(&str, &str)] = &[
    ("etc/hostname", "debian\n"),
    ("etc/hosts", "127.0.0.1\tlocalhost\n127.0.1.1\tdebian\n"),
    ("etc/resolv.conf", ""),
];

/// An installed system in a directory.
#[derive(Debug)]
pub(super) struct Debian {
    root: PathBuf,
}

impl Debian {
    /// Installs the system if necessary.
    ///
    /// # Errors
    /// When the package sources of this host are not Debian's, or the installation fails.
    pub(super) fn ensure(workspace: &Workspace, system: &System) -> Result<Self> {
        let root = workspace.target().join("vm/debian").join(system.name);
        let packages = root.with_extension("packages");
        if !root.exists() || !fs::read_to_string(&packages).is_ok_and(|it| it == system.packages) {
            drop(fs::remove_dir_all(&root));
            let incomplete = root.with_extension("incomplete");
            drop(fs::remove_dir_all(&incomplete));
            install(&incomplete, system)?;
            fs::rename(&incomplete, &root).context("keep the installed Debian")?;
            fs::write(&packages, system.packages).context("note the installed packages")?;
        }
        Ok(Self { root })
    }

    /// Path of the kernel image.
    pub(super) fn kernel(&self) -> PathBuf {
        self.root.join("vmlinuz")
    }

    /// Path of the kernel's initial file system.
    pub(super) fn initial_file_system(&self) -> PathBuf {
        self.root.join("initrd.img")
    }

    /// Adds or replaces a file.
    pub(super) fn write(&self, path: &str, content: &[u8]) -> Result<()> {
        write(&self.root, path, content)
    }

    /// Packs an unpacked system into its initial file system.
    pub(super) fn pack(&self) -> Result<()> {
        output(
            command("bash")
                .args(["-c", UNPACKED])
                .current_dir(&self.root),
        )
        .map(drop)
    }

    /// Writes the disk.
    pub(super) fn disk(&self, to: &Path) -> Result<()> {
        let mut make = command("mke2fs");
        make.args(["-q", "-t", "ext4", "-d"]).arg(&self.root);
        output(make.arg(to).arg(SIZE)).context("make the disk of the virtual machine")?;
        Ok(())
    }
}

fn install(root: &Path, system: &System) -> Result<()> {
    let (release, source) = source()?;
    say(&format!("vm: installing Debian ({release})"));
    fs::create_dir_all(root).context("make a directory for Debian")?;
    let settings = root.with_extension("apt");
    fs::write(
        &settings,
        output(command("apt-config").arg("dump").args(APT))?,
    )?;
    // Mounts of its own, which end with it: a later run removes what an interrupted one has left.
    let installed = output(
        command("unshare")
            .args(["--mount", "mmdebstrap"])
            .args(["--mode=root", "--quiet"])
            .args(match system.architecture {
                Architecture::Amd64 => ["--variant=important"].as_slice(),
                Architecture::Arm64 => &[
                    "--variant=extract",
                    "--skip=check/qemu,cleanup/apt/cache",
                    "--include=?essential",
                ],
            })
            .arg(format!("--architectures={}", system.architecture.name()))
            .arg(format!(
                "--include=linux-image-cloud-{},{}",
                system.architecture.name(),
                system.packages
            ))
            .arg(format!("--aptopt={}", settings.display()))
            .arg(&release)
            .arg(root)
            .arg(source),
    );
    fs::remove_file(&settings)?;
    installed?;
    OWN.iter()
        .try_for_each(|(path, text)| write(root, path, text.as_bytes()))
}

/// Debian's release on this host, and its address.
fn source() -> Result<(String, String)> {
    let targets = output(command("apt-get").args([
        "indextargets",
        "--format",
        "$(CODENAME) $(REPO_URI)",
        "Created-By: Packages",
        "Label: Debian",
        "Component: main",
    ]))?;
    let mut sources = targets.lines().filter_map(|line| line.split_once(' '));
    // Others are additions to a release, such as `bookworm-updates`.
    let source = sources.find(|(name, _)| !name.contains('-'));
    let (release, address) = source
        .context("this system's package sources are not Debian's; `apt-get update` may help")?;
    Ok((release.to_owned(), address.to_owned()))
}

fn write(root: &Path, path: &str, content: &[u8]) -> Result<()> {
    let path = root.join(path);
    fs::create_dir_all(path.with_file_name(""))
        .and_then(|()| fs::write(&path, content))
        .with_context(|| format!("write {}", path.display()))
}
