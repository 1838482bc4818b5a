//! The program that starts containers.

use std::env;
use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where programs are looked for besides `PATH`, which services often lack.
const PLACES: [&str; 4] = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin"];

/// A program with the command line of an OCI runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OciRuntime {
    /// Its path.
    pub program: PathBuf,
    /// How the host's control groups are mounted.
    pub(crate) groups: Hierarchy,
}

/// Version of the control groups that have controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hierarchy {
    V1,
    V2,
}

/// There is no program that starts containers.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has no {0}, which starts containers: apt install {0}")]
pub struct NoRuntime(pub String);

impl OciRuntime {
    /// Finds the runtime: the `chosen` one by name or path, or crun, or runc. crun refuses hosts with controllers in both
    /// versions of control groups.
    ///
    /// # Errors
    /// When none is installed.
    pub fn find(chosen: Option<&str>) -> Result<Self, NoRuntime> {
        let groups = hierarchy(&fs::read_to_string("/proc/self/mountinfo").unwrap_or_default());
        let names: &[&str] = match (&chosen, groups) {
            (Some(name), _) => &[name],
            (None, Hierarchy::V2) => &["crun", "runc"],
            (None, Hierarchy::V1) => &["runc"],
        };
        let program = names.iter().find_map(|name| find(name));
        let missing = || NoRuntime(names[0].to_owned());
        let program = program.ok_or_else(missing)?;
        Ok(Self { program, groups })
    }

    pub(crate) fn is_gvisor(&self) -> bool {
        self.program.ends_with("runsc")
    }

    /// Makes `link` lead to a copy of the program in `copies`, which has one file for each version.
    pub(crate) fn keep_copy(&self, copies: &Path, link: &Path) -> io::Result<()> {
        let file = fs::metadata(&self.program)?;
        let copy = copies.join(format!("{}-{}", file.mtime(), file.len()));
        if !copy.exists() {
            fs::create_dir_all(copies)?;
            let draft = tempfile::NamedTempFile::new_in(copies)?.into_temp_path();
            fs::copy(&self.program, &draft)?;
            draft.persist(&copy)?;
        }
        if link.is_symlink() {
            fs::remove_file(link)?;
        }
        symlink(copy, link)
    }

    /// Options in front of each command.
    pub(crate) fn options(&self) -> Vec<String> {
        // gVisor then uses sockets of the task's namespace, which have its name server and VIPs. Its own stack would take the
        // addresses from the task's interfaces.
        self.is_gvisor()
            .then(|| "--network=host".to_owned())
            .into_iter()
            .collect()
    }

    /// Asks the program for its version. Blocks.
    #[must_use]
    pub fn version(&self) -> RuntimeVersion {
        let output = Command::new(&self.program).arg("--version").output();
        let text =
            String::from_utf8(output.map(|it| it.stdout).unwrap_or_default()).unwrap_or_default();
        let first = text
            .lines()
            .next()
            .and_then(|it| it.split_once(" version "));
        let file = self
            .program
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        let (name, number) = first.unwrap_or((&file, "unknown"));
        RuntimeVersion {
            name: name.to_owned(),
            number: number.to_owned(),
        }
    }
}

/// A runtime as it names itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeVersion {
    name: String,
    number: String,
}

impl RuntimeVersion {
    /// Known escapes from containers that netd does not prevent itself, unless a distribution has patched this version.
    #[must_use]
    pub fn escapes(&self) -> Option<&'static str> {
        let mut parts = self.number.split(|it: char| !it.is_ascii_digit());
        let mut next = || parts.next()?.parse::<u32>().ok();
        let number = (next()?, next()?, next()?);
        let is_open = number < (1, 2, 8) || ((1, 3, 0)..(1, 3, 3)).contains(&number);
        (self.name == "runc" && is_open).then_some("CVE-2025-31133, CVE-2025-52565, CVE-2025-52881")
    }
}

impl fmt::Display for RuntimeVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.number)
    }
}

/// Finds a program by name or path.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    if name.contains('/') {
        return Some(PathBuf::from(name)).filter(|path| path.is_file());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let places = env::split_paths(&path).chain(PLACES.iter().map(PathBuf::from));
    places
        .map(|place| place.join(name))
        .find(|path| path.is_file())
}

/// Whether controllers of version 1 are mounted.
fn hierarchy(mounts: &str) -> Hierarchy {
    let is_v1 = |line: &str| {
        let (_, what) = line.split_once(" - ").unwrap_or_default();
        let mut what = what.split(' ');
        // systemd has one without controllers.
        what.next() == Some("cgroup") && !what.any(|options| options.contains("name=systemd"))
    };
    if mounts.lines().any(is_v1) {
        Hierarchy::V1
    } else {
        Hierarchy::V2
    }
}

/// Finds a program for process 1 that needs no libraries.
pub(crate) fn find_init() -> Option<PathBuf> {
    let names = ["catatonit", "tini-static", "docker-init"];
    let podman = Path::new("/usr/libexec/podman/catatonit");
    let found = names.iter().find_map(|name| find(name));
    found.or_else(|| Some(podman.to_owned()).filter(|path| path.is_file()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_runtime_outlives_its_package() {
        let directory = tempfile::tempdir().unwrap();
        let [program, copies, first, second] =
            ["runc", "copies", "first", "second"].map(|name| directory.path().join(name));
        fs::copy("/bin/true", &program).unwrap();
        let runtime = OciRuntime {
            program,
            groups: Hierarchy::V2,
        };
        for link in [&first, &second, &first] {
            runtime.keep_copy(&copies, link).unwrap();
        }
        fs::remove_file(&runtime.program).unwrap();
        assert_eq!(fs::read_dir(&copies).unwrap().count(), 1);
        assert_eq!(fs::read(second).unwrap(), fs::read("/bin/true").unwrap());
        assert_ne!(fs::metadata(first).unwrap().mode() & 0o100, 0);
    }

    #[test]
    fn controllers_tell_the_version() {
        let v2 = "1 0 0:1 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
        let systemd = "2 0 0:2 / /x rw - cgroup cgroup rw,xattr,name=systemd\n";
        let memory = "3 0 0:3 / /y rw - cgroup cgroup rw,memory\n";
        assert_eq!(hierarchy(&format!("{v2}{systemd}")), Hierarchy::V2);
        assert_eq!(hierarchy(&format!("{v2}{systemd}{memory}")), Hierarchy::V1);
    }

    #[test]
    fn old_versions_of_runc_have_escapes() {
        for (name, number, expected) in [
            ("runc", "1.1.5+ds1", true),
            ("runc", "1.2.8", false),
            ("runc", "1.3.2", true),
            ("runc", "1.10.0", false),
            ("crun", "1.1.5", false),
        ] {
            let version = RuntimeVersion {
                name: name.into(),
                number: number.into(),
            };
            assert_eq!(version.escapes().is_some(), expected, "{version}");
        }
    }
}
