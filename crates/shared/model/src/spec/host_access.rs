//! What a container may do on its host that others may not.

use serde::{Deserialize, Serialize};

/// Exceptions from the isolation of a container. There are none by default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAccess {
    /// Whether it has all capabilities, all devices and all system calls. Its root can do what the host's can.
    pub is_privileged: bool,
    /// Devices of the host.
    pub devices: Vec<Device>,
    /// Whether it sees the processes of the host.
    pub has_host_processes: bool,
    /// Whether it shares the host's memory segments and message queues.
    pub has_host_ipc: bool,
    /// Whether it has all system calls that its capabilities allow.
    pub is_unfiltered: bool,
    /// Whether it has the host's network instead of one of its own.
    #[serde(default)]
    pub has_host_network: bool,
    /// AppArmor profile, or `unconfined`; empty for netd's own.
    #[serde(default)]
    pub apparmor: String,
    /// Seccomp profile in Docker's JSON format; empty for netd's own.
    #[serde(default)]
    pub seccomp: String,
    /// Rules of the device cgroup: `c 189:* rwm`.
    #[serde(default)]
    pub device_rules: Vec<String>,
    /// Devices by their names in the Container Device Interface: `nvidia.com/gpu=all`.
    #[serde(default)]
    pub cdi_devices: Vec<String>,
    /// Whether it shares the host's name.
    #[serde(default)]
    pub has_host_uts: bool,
    /// Whether it sees the host's cgroups; by default with cgroup v1 only.
    #[serde(default)]
    pub has_host_cgroups: Option<bool>,
    /// Replaces the list of the kernel's files that are hidden.
    #[serde(default)]
    pub masked_paths: Option<Vec<String>>,
    /// Replaces the list of the kernel's files that are read-only.
    #[serde(default)]
    pub read_only_paths: Option<Vec<String>>,
}

/// A device of the host in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Its path on the host.
    pub source: String,
    /// Its path in the container.
    pub target: String,
    /// What the container may do with it: some of `r`, `w` and `m` (`mknod(2)`).
    pub permissions: String,
}

/// A device, a rule for devices or a path that cannot be in a container.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("bad format for {noun} `{text}`: expected {expected}")]
pub struct BadDevice {
    noun: &'static str,
    text: String,
    expected: &'static str,
}

impl HostAccess {
    /// Whether there can be such devices, rules and paths.
    ///
    /// # Errors
    /// When there cannot.
    pub fn check(&self) -> Result<(), BadDevice> {
        let refuse = |bad: Option<&String>, noun, expected| {
            bad.cloned().map_or(Ok(()), |text| {
                Err(BadDevice {
                    noun,
                    text,
                    expected,
                })
            })
        };
        let bad = self.devices.iter().find(|it| {
            !(it.source.starts_with('/')
                && it.target.starts_with('/')
                && is_access(&it.permissions))
        });
        let expected = "absolute paths, and permissions of r, w and m";
        refuse(bad.map(|it| &it.source), "device", expected)?;
        let bad = self.device_rules.iter().find(|it| !is_rule(it));
        refuse(bad, "device cgroup rule", "a rule such as `c 189:* rwm`")?;
        let bad = self.cdi_devices.iter().find(|it| !is_cdi_name(it));
        refuse(bad, "CDI device", "a name such as `nvidia.com/gpu=0`")?;
        let lists = self.masked_paths.iter().chain(&self.read_only_paths);
        let bad = lists.flatten().find(|it| !it.starts_with('/'));
        refuse(bad, "masked or read-only path", "an absolute path")
    }
}

fn is_access(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|letter| b"rwm".contains(&letter))
}

/// `TYPE MAJOR:MINOR ACCESS`
fn is_rule(text: &str) -> bool {
    let is_number = |it: &str| it == "*" || it.parse::<u32>().is_ok();
    let ["a" | "b" | "c", numbers, access] = text.split(' ').collect::<Vec<_>>()[..] else {
        return false;
    };
    let numbers = numbers.split_once(':');
    numbers.is_some_and(|(major, minor)| is_number(major) && is_number(minor)) && is_access(access)
}

/// `VENDOR/CLASS=NAME`
fn is_cdi_name(text: &str) -> bool {
    let is_word = |word: &str| {
        let is_letter = |it: u8| it.is_ascii_alphanumeric() || b"_-.:".contains(&it);
        !word.is_empty() && word.bytes().all(is_letter)
    };
    let (kind, name) = text.split_once('=').unwrap_or_default();
    let (vendor, class) = kind.split_once('/').unwrap_or_default();
    [vendor, class, name].into_iter().all(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_and_cdi_names_have_their_form() {
        assert!(is_rule("c 189:* rwm") && is_rule("a *:* r"));
        for bad in ["", "c 1:2", "x 1:2 r", "c 1 r", "c -1:2 r", "c 1:2 x"] {
            assert!(!is_rule(bad), "{bad}");
        }
        assert!(is_cdi_name("nvidia.com/gpu=0:1"));
        assert!(!is_cdi_name("gpu=all") && !is_cdi_name("nvidia.com/gpu="));
    }

    #[test]
    fn devices_have_paths_and_permissions() {
        let check = |source: &str, permissions: &str| {
            let device = Device {
                source: source.to_owned(),
                target: "/dev/x".to_owned(),
                permissions: permissions.to_owned(),
            };
            let devices = vec![device];
            let access = HostAccess {
                devices,
                ..HostAccess::default()
            };
            access.check().is_ok()
        };
        assert!(check("/dev/fuse", "rwm") && check("/dev/fuse", "r"));
        assert!(!check("fuse", "rwm") && !check("/dev/fuse", "") && !check("/dev/fuse", "x"));
    }
}
