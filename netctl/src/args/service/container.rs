//! Options of services that run in containers.

use std::net::IpAddr;

use api::cluster::{
    Container, Device, ExtraHost, Mount, MountKind, SecurityOption, TaskSpec, Ulimit,
};
use api::parse_size;

use clap::ValueEnum;

use super::super::value::{Pair, pair};

/// Settings of a container. Without an image, tasks are processes on the host's file system.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct ContainerArgs {
    /// Image to run in containers: nginx, or example.com:5000/app:1.2
    #[arg(long, value_name = "IMAGE")]
    pub(super) image: Option<String>,
    /// Override the image's entrypoint with a command and its arguments; empty for none
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Mount the containers' root file system read-only
    #[arg(long)]
    read_only: bool,
    /// Run an init process that forwards signals and reaps children
    #[arg(long)]
    init: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
}

/// Settings of a container that can be repeated.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::args) struct ContainerLists {
    /// Mount a volume, host directory or tmpfs: type=volume,source=data,target=/data, type=bind,source=/srv,target=/srv
    /// or type=tmpfs,target=/tmp; with any of readonly, bind-propagation=WORD, bind-recursive=enabled|disabled|writable|readonly,
    /// volume-nocopy, volume-subpath=PATH, volume-opt=NAME=VALUE, volume-label=NAME=VALUE, tmpfs-size=BYTES, tmpfs-mode=MODE
    #[arg(long, value_name = "MOUNT", value_parser = mount)]
    mount: Vec<Mount>,
    /// Supplementary group of the containers' user
    #[arg(long, alias = "group-add", value_name = "GROUP")]
    group: Vec<String>,
    /// Add an entry to /etc/hosts: NAME:ADDRESS
    #[arg(long, alias = "add-host", value_name = "HOST", value_parser = host)]
    host: Vec<ExtraHost>,
    /// DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS resolver option for /etc/resolv.conf
    #[arg(long, value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Kernel parameter of the containers' namespaces: net.core.somaxconn=1024
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair::<String>)]
    sysctl: Vec<Pair>,
    /// Resource limit of processes: nofile=1024:4096
    #[arg(long, value_name = "LIMIT", value_parser = ulimit)]
    ulimit: Vec<Pair<Ulimit>>,
    /// Upstream DNS server for names outside the cluster [default: the node's resolvers]
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<IpAddr>,
    /// Log driver: json-file, local, none, journald or syslog [default: json-file]
    #[arg(long, value_name = "NAME")]
    log_driver: Option<String>,
    /// Option of the log driver: max-size=10m, max-file=3, syslog-address=udp://192.0.2.1:514
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair::<String>)]
    log_opt: Vec<Pair>,
    /// Grant all capabilities, devices and system calls: root in the container equals root on the host
    #[arg(long)]
    privileged: bool,
    /// Add a host device: /dev/fuse, or /dev/sda:/dev/xvda:r
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    device: Vec<Device>,
    /// Security option: no-new-privileges, apparmor=PROFILE, or seccomp=unconfined for all system calls that the capabilities allow
    #[arg(long, value_name = "OPTION", value_parser = security_option)]
    security_opt: Vec<SecurityOption>,
    /// PID namespace: host shares the host's [default: private]
    #[arg(long, value_name = "MODE")]
    pid: Option<HostMode>,
    /// IPC namespace: host shares the host's [default: private]
    #[arg(long, value_name = "MODE")]
    ipc: Option<HostMode>,
    /// Size of /dev/shm [default: 64m]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    shm_size: Option<u64>,
    /// OOM score adjustment, -1000 to 1000; higher is killed first
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    oom_score_adj: Option<i32>,
}

/// Namespace mode for `--pid` and `--ipc`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum HostMode {
    Host,
}

impl ContainerArgs {
    /// Changes what is given. An image makes containers of processes on the host's file system.
    pub(super) fn apply(self, task: &mut TaskSpec) {
        if let Some(image) = self.image {
            // Docker's clients note the platforms of the image that they set.
            task.placement.platforms.clear();
            task.container.get_or_insert_default().image = image;
        }
        // Managers refuse a container without an image.
        let has_others = self.entrypoint.is_some() || self.read_only || self.init || self.tty;
        if !has_others {
            return;
        }
        let container = task.container.get_or_insert_default();
        if let Some(entrypoint) = self.entrypoint {
            container.entrypoint = Some(words(&entrypoint));
        }
        container.read_only |= self.read_only;
        container.init |= self.init;
        container.tty |= self.tty;
    }
}

impl ContainerLists {
    pub(in crate::args) fn apply(self, task: &mut TaskSpec) {
        let mut lists = Container {
            mounts: self.mount,
            groups: self.group,
            hosts: self.host,
            dns_search: self.dns_search,
            dns_options: self.dns_option,
            sysctls: self
                .sysctl
                .into_iter()
                .map(|it| (it.name, it.value))
                .collect(),
            ulimits: self
                .ulimit
                .into_iter()
                .map(|it| (it.name, it.value))
                .collect(),
            dns_servers: self.dns,
            log_driver: self.log_driver,
            log_options: self
                .log_opt
                .into_iter()
                .map(|it| (it.name, it.value))
                .collect(),
            privileged: self.privileged,
            devices: self.device,
            host_processes: self.pid.is_some(),
            host_ipc: self.ipc.is_some(),
            shm_size: self.shm_size.unwrap_or_default(),
            oom_score: self.oom_score_adj.unwrap_or_default(),
            ..Container::default()
        };
        for option in self.security_opt {
            option.apply(&mut lists);
        }
        if lists == Container::default() {
            return;
        }
        let container = task.container.get_or_insert_default();
        *container = Container {
            image: std::mem::take(&mut container.image),
            entrypoint: container.entrypoint.take(),
            read_only: container.read_only,
            init: container.init,
            tty: container.tty,
            ..lists
        };
    }
}

/// The words of a command, by spaces. Quotes join words, as in a shell.
pub(in crate::args) fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let (mut word, mut quote) = (None::<String>, None);
    for letter in text.chars() {
        match quote {
            Some(end) if letter == end => quote = None,
            None if letter == '"' || letter == '\'' => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            None if letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// `type=volume,source=data,target=/data,readonly`.
fn mount(text: &str) -> Result<Mount, String> {
    let mut mount = Mount::default();
    let flags = ["readonly", "ro", "volume-nocopy"];
    // As in Docker, a field with commas is quoted: `"volume-opt=o=addr=192.0.2.9,nfsvers=4"`.
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let record = reader.headers().map_err(|error| error.to_string())?;
    let is_set = |value: &str| match value {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("expected true or false, not {value}")),
    };
    for field in record {
        let flag = flags.contains(&field).then_some((field, "true"));
        let pair = field.split_once('=').or(flag);
        let (name, value) = pair.ok_or_else(|| format!("expected NAME=VALUE, not {field}"))?;
        match name {
            "type" => {
                mount.kind = value
                    .parse()
                    .map_err(|error: api::cluster::UnknownWord| error.to_string())?
            }
            "source" | "src" => mount.source = Some(value.to_owned()),
            "target" | "dst" | "destination" => value.clone_into(&mut mount.target),
            "readonly" | "ro" => mount.read_only = is_set(value)?,
            "bind-propagation" => mount.propagation = Some(value.to_owned()),
            "bind-recursive" => {
                let word = value.parse::<api::cluster::BindRecursive>();
                mount.bind_recursive = Some(word.map_err(|error| error.to_string())?);
            }
            "volume-subpath" => mount.subpath = Some(value.to_owned()),
            "volume-nocopy" => mount.no_copy = is_set(value)?,
            "volume-opt" => {
                let (name, value) = value
                    .split_once('=')
                    .ok_or("expected volume-opt=NAME=VALUE")?;
                mount
                    .volume_options
                    .insert(name.to_owned(), value.to_owned());
            }
            "volume-label" => {
                let (name, value) = value.split_once('=').unwrap_or((value, ""));
                mount
                    .volume_labels
                    .insert(name.to_owned(), value.to_owned());
            }
            "tmpfs-size" => {
                mount.tmpfs_size = parse_size(value).map_err(|error| error.to_string())?
            }
            "tmpfs-mode" => {
                let mode = u32::from_str_radix(value, 8);
                mount.tmpfs_mode = Some(mode.map_err(|_| "a mode is octal, such as 1777")?);
            }
            _ => return Err(format!("unknown field {name}")),
        }
    }
    if mount.target.is_empty() {
        return Err("target is missing: the path in the container".to_owned());
    }
    if mount.kind == MountKind::Bind && mount.source.is_none() {
        return Err("source is missing: the path on the host".to_owned());
    }
    Ok(mount)
}

/// `db:192.0.2.1`; an IPv6 address may stand in brackets.
fn host(text: &str) -> Result<ExtraHost, String> {
    let expected = "expected NAME:ADDRESS";
    let (name, address) = text.split_once([':', '=']).ok_or(expected)?;
    let address = address.trim_matches(['[', ']']).parse::<IpAddr>();
    Ok(ExtraHost {
        name: name.to_owned(),
        address: address.map_err(|_| expected)?,
    })
}

/// `/dev/sda:/dev/xvda:r`; the path in the container and the permissions may be left out.
fn device(text: &str) -> Result<Device, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match parts.as_slice() {
        [source] => (*source, *source, "rwm"),
        [source, target] if target.starts_with('/') => (*source, *target, "rwm"),
        [source, permissions] => (*source, *source, *permissions),
        [source, target, permissions] => (*source, *target, *permissions),
        _ => return Err("expected SOURCE:TARGET:PERMISSIONS".to_owned()),
    };
    Ok(Device {
        source: source.to_owned(),
        target: target.to_owned(),
        permissions: permissions.to_owned(),
    })
}

/// `nofile=1024:4096`, or one number for both.
fn ulimit(text: &str) -> Result<Pair<Ulimit>, String> {
    let Pair { name, value } = pair::<String>(text)?;
    let (soft, hard) = value.split_once(':').unwrap_or((&value, &value));
    let number = |text: &str| match text {
        "-1" | "unlimited" => Ok(u64::MAX),
        _ => text
            .parse()
            .map_err(|_| format!("{text} is not a valid number")),
    };
    let value = Ulimit {
        soft: number(soft)?,
        hard: number(hard)?,
    };
    Ok(Pair { name, value })
}

/// Docker's API takes an empty profile for the default one. On a command line it is an unset variable.
fn security_option(text: &str) -> Result<SecurityOption, &'static str> {
    let option = text.parse()?;
    if option == SecurityOption::AppArmor(String::new()) {
        return Err("expected the name of an AppArmor profile");
    }
    Ok(option)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn mounts_are_read_as_docker_does() {
        let data = mount("type=volume,src=data,dst=/data,readonly,volume-opt=type=nfs").unwrap();
        assert_eq!((data.kind, data.read_only), (MountKind::Volume, true));
        assert_eq!(
            data.volume_options,
            BTreeMap::from([("type".into(), "nfs".into())])
        );
        let memory = mount("type=tmpfs,target=/tmp,tmpfs-size=64m,tmpfs-mode=0700").unwrap();
        assert_eq!(
            (memory.tmpfs_size, memory.tmpfs_mode),
            (64 << 20, Some(0o700))
        );
        for bad in [
            "type=npipe,target=/a",
            "source=a",
            "type=bind,target=/a",
            "target=/a,readonly=x",
        ] {
            assert!(mount(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn devices_have_paths_and_permissions() {
        let read = |text| {
            let device = device(text).unwrap();
            [device.source, device.target, device.permissions].join(" ")
        };
        assert_eq!(read("/dev/fuse"), "/dev/fuse /dev/fuse rwm");
        assert_eq!(read("/dev/fuse:r"), "/dev/fuse /dev/fuse r");
        assert_eq!(read("/dev/sda:/dev/xvda:rw"), "/dev/sda /dev/xvda rw");
        assert!(device("a:b:c:d").is_err());
    }

    #[test]
    fn limits_hosts_and_words_are_read() {
        let limit = ulimit("nofile=1024:-1").unwrap();
        assert_eq!((limit.value.soft, limit.value.hard), (1024, u64::MAX));
        assert_eq!(
            host("db:[2001:db8::1]").unwrap().address.to_string(),
            "2001:db8::1"
        );
        assert!(host("db").is_err());
        assert_eq!(words(r#"sh -c "a b"'c' ''"#), ["sh", "-c", "a bc", ""]);
        assert!(words("").is_empty());
    }
}
