//! What is mounted in a container, with the short forms that people write on a command line.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::parse_size;

/// A file system in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Mount {
    /// What is mounted.
    #[serde(rename = "Type")]
    pub kind: MountKind,
    /// A path of the host, or the name of a volume; `null` for a volume that is removed with the container.
    pub source: Option<String>,
    /// Its path in the container.
    pub target: String,
    /// Whether it is read-only.
    pub read_only: bool,
    /// Mount propagation of a bind mount; `rprivate` by default.
    pub propagation: Option<String>,
    /// Treatment of the mounts below the source of a bind mount. Left out by default: earlier releases do not know it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind_recursive: Option<BindRecursive>,
    /// The file or directory of the volume that is mounted instead of all of it. Left out likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subpath: Option<String>,
    /// Options of the volume's driver: `type`, `device` and `o`.
    pub volume_options: BTreeMap<String, String>,
    /// Labels of a new volume. Left out if there are none: releases before 0.8.0 do not know them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_labels: BTreeMap<String, String>,
    /// Whether a new volume gets no files from the image.
    pub no_copy: bool,
    /// Maximum size of a tmpfs in bytes; 0 for half of the host's memory.
    pub tmpfs_size: u64,
    /// Permissions of a tmpfs; 1777, which is 1023, by default.
    pub tmpfs_mode: Option<u32>,
}

words! {
    /// What a mount shows.
    MountKind {
        /// A volume.
        #[default]
        Volume "volume",
        /// A file or directory of the host.
        Bind "bind",
        /// Memory.
        Tmpfs "tmpfs",
    }
}

words! {
    /// Treatment of the mounts below the source of a bind mount.
    BindRecursive {
        /// They are included, and read-only if the mount is.
        #[default]
        Enabled "enabled",
        /// They are left out.
        Disabled "disabled",
        /// They stay writable below a read-only mount.
        Writable "writable",
        /// They are read-only, or the container does not start.
        ReadOnly "readonly",
    }
}

/// The short form of a mount cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MountError {
    /// It has too many parts.
    #[error("expected SOURCE:TARGET or SOURCE:TARGET:ro")]
    Form,
    /// The path in the container is relative.
    #[error("{0} is not an absolute path in the container")]
    Target(String),
    /// There is no such option for this kind of mount, or its value is wrong.
    #[error("unknown option {0}")]
    Option(String),
}

impl Mount {
    /// Reads `SOURCE:TARGET:OPTIONS`. The source is the name of a volume, or a path of the host if it begins with `/`
    /// or `.`; a target alone is a volume without a name.
    ///
    /// # Errors
    /// When the text has another form, or an unknown option.
    pub fn from_volume(text: &str) -> Result<Self, MountError> {
        let parts: Vec<&str> = text.split(':').collect();
        let (source, target, options) = match parts.as_slice() {
            [target] => (None, *target, ""),
            [source, target] => (Some(*source), *target, ""),
            [source, target, options] => (Some(*source), *target, *options),
            _ => return Err(MountError::Form),
        };
        let is_path = source.is_some_and(|it| it.starts_with(['/', '.']));
        let kind = if is_path {
            MountKind::Bind
        } else {
            MountKind::Volume
        };
        let mut mount = Self::at(kind, target)?;
        mount.source = source.map(str::to_owned);
        for option in options.split(',').filter(|it| !it.is_empty()) {
            match option {
                "ro" => mount.read_only = true,
                // Labels of SELinux, which netd does not set, and caches of Docker Desktop.
                "rw" | "z" | "Z" | "consistent" | "cached" | "delegated" => {}
                "nocopy" if !is_path => mount.no_copy = true,
                "private" | "rprivate" | "slave" | "rslave" | "shared" | "rshared" if is_path => {
                    mount.propagation = Some(option.to_owned());
                }
                _ => return Err(MountError::Option(option.to_owned())),
            }
        }
        Ok(mount)
    }

    /// Reads the options of a tmpfs, such as `size=64m,mode=1777`.
    ///
    /// # Errors
    /// When the target is relative, or there is no such option.
    pub fn from_tmpfs(target: &str, options: &str) -> Result<Self, MountError> {
        let mut mount = Self::at(MountKind::Tmpfs, target)?;
        for option in options.split(',').filter(|it| !it.is_empty()) {
            let invalid = || MountError::Option(option.to_owned());
            match option.split_once('=') {
                Some(("size", size)) => {
                    mount.tmpfs_size = parse_size(size).map_err(|_| invalid())?;
                }
                Some(("mode", mode)) => {
                    let mode = u32::from_str_radix(mode, 8).map_err(|_| invalid())?;
                    mount.tmpfs_mode = Some(mode);
                }
                None if option == "ro" => mount.read_only = true,
                // Every tmpfs has the latter three.
                None if ["rw", "noexec", "nosuid", "nodev"].contains(&option) => {}
                _ => return Err(invalid()),
            }
        }
        Ok(mount)
    }

    fn at(kind: MountKind, target: &str) -> Result<Self, MountError> {
        if !target.starts_with('/') {
            return Err(MountError::Target(target.to_owned()));
        }
        Ok(Self {
            kind,
            target: target.to_owned(),
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_are_read_as_docker_does() {
        let data = Mount::from_volume("data:/data:ro,nocopy").unwrap();
        assert_eq!(
            (data.kind, data.read_only, data.no_copy),
            (MountKind::Volume, true, true)
        );
        let srv = Mount::from_volume("/srv/../etc:/etc:rslave,cached").unwrap();
        assert_eq!(
            (srv.kind, srv.propagation.as_deref()),
            (MountKind::Bind, Some("rslave"))
        );
        assert_eq!(Mount::from_volume("/data").unwrap().source, None);
        for bad in [
            "a:b",
            "a:/b:fast",
            "a:/b:shared",
            "/a:/b:nocopy",
            "a:/b:ro:z",
        ] {
            assert!(Mount::from_volume(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_tmpfs_has_a_size_and_a_mode() {
        let memory = Mount::from_tmpfs("/tmp", "size=1m,mode=700,nosuid").unwrap();
        assert_eq!(
            (memory.tmpfs_size, memory.tmpfs_mode),
            (1 << 20, Some(0o700))
        );
        for bad in ["size=much", "mode=9", "exec"] {
            assert!(Mount::from_tmpfs("/tmp", bad).is_err(), "{bad}");
        }
    }
}
