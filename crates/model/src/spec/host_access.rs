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

/// A device that cannot be in a container.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "bad format for device `{source_path}`: expected absolute paths, and permissions of r, w and m"
)]
pub struct BadDevice {
    source_path: String,
}

impl HostAccess {
    /// Whether there can be such devices.
    ///
    /// # Errors
    /// When there cannot.
    pub fn check(&self) -> Result<(), BadDevice> {
        let is_fine = |device: &&Device| {
            let permissions = &device.permissions;
            device.source.starts_with('/')
                && device.target.starts_with('/')
                && !permissions.is_empty()
                && permissions.bytes().all(|letter| b"rwm".contains(&letter))
        };
        match self.devices.iter().find(|it| !is_fine(it)) {
            Some(device) => Err(BadDevice {
                source_path: device.source.clone(),
            }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
