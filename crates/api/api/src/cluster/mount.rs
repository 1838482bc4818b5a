//! What is mounted in a container, with the short forms that people write on a command line.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::options::{OptionError, boolean, fields};
use crate::parse_size;

/// Options of mount(8) that exclude each other. Every tmpfs has the first of a group, unless another one is stated.
const TMPFS_FLAGS: [&[&str]; 9] = [
    &["noexec", "exec"],
    &["nosuid", "suid"],
    &["nodev", "dev"],
    &["async", "sync", "dirsync"],
    &["nomand", "mand"],
    &["diratime", "nodiratime"],
    &[
        "relatime",
        "atime",
        "noatime",
        "norelatime",
        "strictatime",
        "nostrictatime",
    ],
    &[
        "rprivate",
        "private",
        "shared",
        "rshared",
        "slave",
        "rslave",
        "unbindable",
        "runbindable",
    ],
    &["defaults"],
];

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
    /// Treatment of the mounts below the source of a bind mount. Left out by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind_recursive: Option<BindRecursive>,
    /// The file or directory of the volume that is mounted instead of all of it. Left out likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subpath: Option<String>,
    /// Options of the volume's driver: `type`, `device` and `o`.
    pub volume_options: BTreeMap<String, String>,
    /// Labels of a new volume; left out if there are none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_labels: BTreeMap<String, String>,
    /// Whether a new volume gets no files from the image.
    pub no_copy: bool,
    /// Maximum size of a tmpfs in bytes; 0 for half of the host's memory.
    pub tmpfs_size: u64,
    /// Permissions of a tmpfs; 1777, which is 1023, by default.
    pub tmpfs_mode: Option<u32>,
    /// Further options of mount(8) for a tmpfs: `exec`, `uid=1000`. Left out if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tmpfs_options: Vec<String>,
    /// Whether the missing source of a bind mount, or a missing subpath, is created as a directory at each start. Left out likewise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub create_source: bool,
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
            ["", ..] => return Err(MountError::Form),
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

    /// Reads the options of mount(8) for a tmpfs, such as `size=64m,mode=1777,exec`. Of two that contradict each other the
    /// later one holds.
    ///
    /// # Errors
    /// When the target is relative, or there is no such option.
    pub fn from_tmpfs(target: &str, options: &str) -> Result<Self, MountError> {
        let mut mount = Self::at(MountKind::Tmpfs, target)?;
        for option in options.split(',').filter(|it| !it.is_empty()) {
            let added = match option.split_once('=') {
                Some((name, value)) => mount.set_tmpfs_value(name, value),
                None => mount.set_tmpfs_flag(option),
            };
            added.ok_or_else(|| MountError::Option(option.to_owned()))?;
        }
        Ok(mount)
    }

    fn set_tmpfs_flag(&mut self, flag: &str) -> Option<()> {
        if ["ro", "rw"].contains(&flag) {
            self.read_only = flag == "ro";
            return Some(());
        }
        let group = TMPFS_FLAGS.iter().find(|it| it.contains(&flag))?;
        let options = &mut self.tmpfs_options;
        options.retain(|it| !group.contains(&it.as_str()));
        options.extend((group[0] != flag).then(|| flag.to_owned()));
        Some(())
    }

    fn set_tmpfs_value(&mut self, name: &str, value: &str) -> Option<()> {
        let prefix = format!("{name}=");
        self.tmpfs_options.retain(|it| !it.starts_with(&prefix));
        let is_valid = match name {
            "mode" => {
                self.tmpfs_mode = Some(u32::from_str_radix(value, 8).ok()?);
                return Some(());
            }
            "size" => {
                self.tmpfs_size = parse_size(value).unwrap_or_default();
                if self.tmpfs_size > 0 {
                    return Some(());
                }
                // A share of the memory, or 0 for no limit.
                let number = value.strip_suffix('%').unwrap_or(value);
                number.parse::<u16>().is_ok()
            }
            "uid" | "gid" => value.parse::<u32>().is_ok(),
            "nr_inodes" | "nr_blocks" => parse_size(value).is_ok(),
            "mpol" => !value.is_empty(),
            _ => false,
        };
        is_valid.then(|| self.tmpfs_options.push(prefix + value))
    }

    /// Reads `--mount`: `type=volume,source=data,target=/data,readonly`. A field with commas is quoted, as in CSV.
    ///
    /// # Errors
    /// When a field is unknown, missing, or for another type of mount.
    pub fn from_fields(text: &str) -> Result<Self, OptionError> {
        let mut mount = Self::default();
        let mut kinds = Vec::new();
        for field in fields(text)? {
            let pair = field.split_once('=');
            let name = pair.map_or(&*field, |it| it.0).to_ascii_lowercase();
            mount.set_field(&name, pair.map(|it| it.1))?;
            kinds.extend(name.split_once('-').map(|it| it.0.to_owned()));
        }
        if let Some(other) = kinds.into_iter().find(|it| it != mount.kind.as_str()) {
            return Err(OptionError::Mixed(other, mount.kind.as_str()));
        }
        if mount.target.is_empty() {
            return Err(OptionError::Missing("target"));
        }
        if mount.kind == MountKind::Bind && mount.source.is_none() {
            return Err(OptionError::Missing("source"));
        }
        Ok(mount)
    }

    fn set_field(&mut self, name: &str, stated: Option<&str>) -> Result<(), OptionError> {
        let invalid = |expected| OptionError::value(stated.unwrap_or(name), expected);
        let flag = || {
            stated
                .map_or(Some(true), boolean)
                .ok_or_else(|| invalid("true or false"))
        };
        let value = || stated.ok_or_else(|| invalid("NAME=VALUE"));
        let pair = |text: &str| {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            [(name.to_owned(), value.to_owned())]
        };
        match name {
            "type" => {
                let kind = value()?.to_ascii_lowercase().parse();
                self.kind = kind.map_err(|_| invalid("volume, bind or tmpfs"))?;
            }
            "source" | "src" => self.source = Some(value()?.to_owned()).filter(|it| !it.is_empty()),
            "target" | "dst" | "destination" => value()?.clone_into(&mut self.target),
            "readonly" | "ro" => self.read_only = flag()?,
            // Caches of Docker Desktop.
            "consistency" => {}
            "bind-propagation" => self.propagation = Some(value()?.to_ascii_lowercase()),
            "bind-nonrecursive" => self.bind_recursive = flag()?.then_some(BindRecursive::Disabled),
            "bind-recursive" => {
                let unknown = |_| invalid("enabled, disabled, writable or readonly");
                self.bind_recursive = Some(value()?.parse().map_err(unknown)?);
            }
            "bind-create-src" => self.create_source = flag()?,
            "volume-subpath" => self.subpath = Some(value()?.to_owned()),
            "volume-nocopy" => self.no_copy = flag()?,
            "volume-driver" if value()? == "local" => {}
            "volume-driver" => return Err(invalid("local, the only volume driver")),
            "volume-opt" => self.volume_options.extend(pair(value()?)),
            "volume-label" => self.volume_labels.extend(pair(value()?)),
            "tmpfs-size" => {
                let size = parse_size(value()?);
                self.tmpfs_size = size.map_err(|_| invalid("a size such as 64m"))?;
            }
            "tmpfs-mode" => {
                let mode = u32::from_str_radix(value()?, 8);
                self.tmpfs_mode = Some(mode.map_err(|_| invalid("an octal mode such as 1777"))?);
            }
            _ => return Err(OptionError::Field(name.to_owned())),
        }
        Ok(())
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
        for bad in ["size=much", "size=%", "mode=9", "uid=me", "bind", "fast"] {
            assert!(Mount::from_tmpfs("/tmp", bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_later_option_of_a_tmpfs_holds() {
        for (text, size, options) in [
            ("rw,noexec,nosuid,nodev,size=1k", 1024, ""),
            ("noexec,exec,uid=1,gid=2,uid=3", 0, "exec gid=2 uid=3"),
            ("exec,noexec,noatime", 0, "noatime"),
            ("size=1k,size=10%", 0, "size=10%"),
            ("size=10%,size=1k", 1024, ""),
        ] {
            let mount = Mount::from_tmpfs("/run", text).unwrap();
            let read = (mount.tmpfs_size, mount.tmpfs_options.join(" "));
            assert_eq!(read, (size, options.to_owned()), "{text}");
        }
    }

    #[test]
    fn the_long_form_means_the_same_as_the_short_ones() {
        let long = |text| Mount::from_fields(text).unwrap();
        assert_eq!(
            long("Type=VOLUME,src=data,dst=/data,ro,volume-nocopy=True,volume-driver=local"),
            Mount::from_volume("data:/data:ro,nocopy").unwrap()
        );
        assert_eq!(
            long("type=bind,source=/a,target=/b,consistency=cached,bind-propagation=rslave"),
            Mount::from_volume("/a:/b:rslave").unwrap()
        );
        assert_eq!(
            long("type=tmpfs,target=/tmp,tmpfs-size=1.5m,tmpfs-mode=0700"),
            Mount::from_tmpfs("/tmp", "size=1536k,mode=700").unwrap()
        );
        let nfs = long(r#"src=a,dst=/a,"volume-opt=o=addr=192.0.2.9,ro""#);
        assert_eq!(nfs.volume_options["o"], "addr=192.0.2.9,ro");
        for bad in [
            "",
            "type=npipe,target=/a",
            "source=a",
            "type=bind,target=/a",
            "target=/a,readonly=x",
            "target=/a,tmpfs-size=1m",
            "target=/a,volume-driver=other",
        ] {
            assert!(Mount::from_fields(bad).is_err(), "{bad}");
        }
    }
}
