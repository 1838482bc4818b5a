//! Repeatable options of containers: as `create` states them, and as `update` adds and removes them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;

use api::cluster::{Container, Mount, MountKind, OptionError};

use crate::args::value::{Pair, label, pair};

/// Repeatable settings of a new container. Some options are read into a container that has nothing else.
#[derive(Clone, Debug, clap::Args)]
pub(in crate::args) struct ContainerLists {
    /// Mount a volume, host directory or tmpfs: type=volume,source=data,target=/data, type=bind,source=/srv,target=/srv
    /// or type=tmpfs,target=/tmp; with any of readonly, bind-propagation=WORD, bind-recursive=enabled|disabled|writable|readonly,
    /// bind-create-src, volume-nocopy, volume-subpath=PATH, volume-opt=NAME=VALUE, volume-label=NAME=VALUE, tmpfs-size=BYTES,
    /// tmpfs-mode=MODE
    #[arg(long, value_name = "MOUNT", value_parser = mount)]
    mount: Vec<Mount>,
    /// Supplementary group of the containers' user
    #[arg(long, alias = "group-add", value_name = "GROUP")]
    group: Vec<String>,
    /// Add an entry to /etc/hosts: NAME:ADDRESS, or NAME:host-gateway for the node
    #[arg(long, alias = "add-host", value_name = "HOST", value_parser = part(Container::add_host))]
    host: Vec<Container>,
    /// DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS resolver option for /etc/resolv.conf
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Upstream DNS server for names outside the cluster [default: the node's resolvers]
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<IpAddr>,
    /// Kernel parameter of the containers' namespaces: net.core.somaxconn=1024
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair::<String>)]
    sysctl: Vec<Pair>,
    /// Resource limit of processes: nofile=1024:4096
    #[arg(long, value_name = "LIMIT", value_parser = part(Container::add_ulimit))]
    ulimit: Vec<Container>,
    /// Add a host device: /dev/fuse, /dev/sda:/dev/xvda:r, or a CDI name such as nvidia.com/gpu=0
    #[arg(long, value_name = "DEVICE", value_parser = part(Container::add_device_option))]
    device: Vec<Container>,
    /// Allow access to devices by their numbers: 'c 189:* rwm'
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// Set an annotation for the OCI runtime
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    annotation: Vec<Pair>,
}

/// Changes of the repeatable settings of a service's containers.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct ListChanges {
    /// Add a mount, or replace the one with its target: type=volume,source=data,target=/data
    #[arg(long, value_name = "MOUNT", value_parser = mount)]
    mount_add: Vec<Mount>,
    /// Remove a mount by its path in the container
    #[arg(long, value_name = "TARGET")]
    mount_rm: Vec<String>,
    /// Add a supplementary group of the containers' user
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Remove a supplementary group of the containers' user
    #[arg(long, value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Add an entry to /etc/hosts: NAME:ADDRESS, or NAME:host-gateway for the node
    #[arg(long, value_name = "HOST", value_parser = part(Container::add_host))]
    host_add: Vec<Container>,
    /// Remove entries from /etc/hosts: NAME for all of that name, or NAME:ADDRESS
    #[arg(long, value_name = "HOST")]
    host_rm: Vec<String>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_add: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_rm: Vec<String>,
    /// Add a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    dns_option_add: Vec<String>,
    /// Remove a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    dns_option_rm: Vec<String>,
    /// Add an upstream DNS server
    #[arg(long, value_name = "ADDRESS")]
    dns_add: Vec<IpAddr>,
    /// Remove an upstream DNS server
    #[arg(long, value_name = "ADDRESS")]
    dns_rm: Vec<IpAddr>,
    /// Set a kernel parameter of the containers' namespaces: net.core.somaxconn=1024
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair::<String>)]
    sysctl_add: Vec<Pair>,
    /// Remove a kernel parameter
    #[arg(long, value_name = "NAME")]
    sysctl_rm: Vec<String>,
    /// Set a resource limit of processes: nofile=1024:4096
    #[arg(long, value_name = "LIMIT", value_parser = part(Container::add_ulimit))]
    ulimit_add: Vec<Container>,
    /// Remove a resource limit of processes
    #[arg(long, value_name = "NAME")]
    ulimit_rm: Vec<String>,
    /// Add a host device: /dev/fuse, /dev/sda:/dev/xvda:r, or a CDI name such as nvidia.com/gpu=0
    #[arg(long, value_name = "DEVICE", value_parser = part(Container::add_device_option))]
    device_add: Vec<Container>,
    /// Remove a device by its path on the host or in the container, or by its CDI name
    #[arg(long, value_name = "DEVICE")]
    device_rm: Vec<String>,
    /// Allow access to devices by their numbers: 'c 189:* rwm'
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule_add: Vec<String>,
    /// Remove a rule that allows access to devices
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule_rm: Vec<String>,
    /// Set an annotation for the OCI runtime
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    annotation_add: Vec<Pair>,
    /// Remove an annotation for the OCI runtime
    #[arg(long, value_name = "NAME")]
    annotation_rm: Vec<String>,
}

impl ContainerLists {
    pub(in crate::args) fn apply(self, container: &mut Container) {
        merge(&mut container.mounts, self.mount, |it| {
            path(&it.target).to_owned()
        });
        merge(&mut container.groups, self.group, Clone::clone);
        merge(&mut container.dns_search, self.dns_search, Clone::clone);
        merge(&mut container.dns_options, self.dns_option, Clone::clone);
        merge(&mut container.dns_servers, self.dns, Clone::clone);
        merge(
            &mut container.device_rules,
            self.device_cgroup_rule,
            Clone::clone,
        );
        container.sysctls.extend(pairs(self.sysctl));
        container.annotations.extend(pairs(self.annotation));
        for part in [self.host, self.ulimit, self.device].into_iter().flatten() {
            merge(&mut container.hosts, part.hosts, Clone::clone);
            merge(
                &mut container.gateway_hosts,
                part.gateway_hosts,
                Clone::clone,
            );
            merge(&mut container.devices, part.devices, |it| it.target.clone());
            merge(&mut container.cdi_devices, part.cdi_devices, Clone::clone);
            container.ulimits.extend(part.ulimits);
        }
    }
}

impl ListChanges {
    /// Removes entries, then adds others.
    pub(super) fn apply(self, container: &mut Container, warnings: &mut Warnings) {
        warnings.remove(
            "mount",
            &mut container.mounts,
            self.mount_rm,
            |it, target| path(&it.target) == path(target),
        );
        for (option, list, keys) in [
            ("group", &mut container.groups, self.group_rm),
            ("dns-search", &mut container.dns_search, self.dns_search_rm),
            ("dns-option", &mut container.dns_options, self.dns_option_rm),
            (
                "device-cgroup-rule",
                &mut container.device_rules,
                self.device_cgroup_rule_rm,
            ),
        ] {
            warnings.remove(option, list, keys, PartialEq::eq);
        }
        warnings.remove(
            "dns",
            &mut container.dns_servers,
            self.dns_rm,
            PartialEq::eq,
        );
        warnings.remove_names("sysctl", &mut container.sysctls, self.sysctl_rm);
        warnings.remove_names("ulimit", &mut container.ulimits, self.ulimit_rm);
        warnings.remove_names("annotation", &mut container.annotations, self.annotation_rm);
        for host in self.host_rm {
            // A name alone is no entry.
            let exact = part(Container::add_host)(&host).unwrap_or_default();
            let (addresses, gateways) = (&mut container.hosts, &mut container.gateway_hosts);
            let count = discard(addresses, |it| it.name == host || exact.hosts.contains(it))
                + discard(gateways, |it| {
                    *it == host || exact.gateway_hosts.contains(it)
                });
            warnings.removed(count, "host", &host);
        }
        for name in self.device_rm {
            let count = discard(&mut container.devices, |it| {
                it.source == name || it.target == name
            }) + discard(&mut container.cdi_devices, |it| *it == name);
            warnings.removed(count, "device", &name);
        }
        let added = ContainerLists {
            mount: self.mount_add,
            group: self.group_add,
            host: self.host_add,
            dns_search: self.dns_search_add,
            dns_option: self.dns_option_add,
            dns: self.dns_add,
            sysctl: self.sysctl_add,
            ulimit: self.ulimit_add,
            device: self.device_add,
            device_cgroup_rule: self.device_cgroup_rule_add,
            annotation: self.annotation_add,
        };
        added.apply(container);
    }
}

/// Options of an update that had no effect. As in Docker they are no errors, so a script can run twice.
#[derive(Debug, Default)]
pub(super) struct Warnings(pub(super) Vec<String>);

impl Warnings {
    /// Removes the entries that match a key of `--OPTION-rm`.
    pub(super) fn remove<T, K: Display>(
        &mut self,
        option: &str,
        list: &mut Vec<T>,
        keys: Vec<K>,
        matches: impl Fn(&T, &K) -> bool,
    ) {
        for key in keys {
            self.removed(discard(list, |it| matches(it, &key)), option, &key);
        }
    }

    /// The same for a map. A key may be `NAME=VALUE`.
    pub(super) fn remove_names<T>(
        &mut self,
        option: &str,
        map: &mut BTreeMap<String, T>,
        keys: Vec<String>,
    ) {
        for key in keys {
            let name = key.split_once('=').map_or(key.as_str(), |it| it.0);
            self.removed(map.remove(name).iter().count(), option, &key);
        }
    }

    fn removed(&mut self, count: usize, option: &str, key: &dyn Display) {
        if count == 0 {
            let text = format!("--{option}-rm {key}: the service has no such entry");
            self.0.push(text);
        }
    }
}

/// Removes the entries that match, and counts them.
fn discard<T>(list: &mut Vec<T>, matches: impl Fn(&T) -> bool) -> usize {
    list.extract_if(.., |it| matches(it)).count()
}

/// Adds entries. Each takes the place of an existing one with its key: managers replace the tasks of a service whose lists
/// have another order.
pub(super) fn merge<T, K: PartialEq>(list: &mut Vec<T>, added: Vec<T>, key: impl Fn(&T) -> K) {
    let existing = list.len();
    for entry in added {
        match list[..existing]
            .iter_mut()
            .find(|it| key(it) == key(&entry))
        {
            Some(same) => *same = entry,
            None => list.push(entry),
        }
    }
}

pub(in crate::args) fn pairs<T>(pairs: Vec<Pair<T>>) -> impl Iterator<Item = (String, T)> {
    pairs.into_iter().map(|it| (it.name, it.value))
}

/// A parser that reads an option into an empty container.
pub(super) fn part(
    add: fn(&mut Container, &str) -> Result<(), OptionError>,
) -> impl Fn(&str) -> Result<Container, OptionError> + Clone {
    move |text| {
        let mut container = Container::default();
        add(&mut container, text).map(|()| container)
    }
}

fn path(target: &str) -> &str {
    target.trim_end_matches('/')
}

fn mount(text: &str) -> Result<Mount, String> {
    absolute(Mount::from_fields(text).map_err(|error| error.to_string())?)
}

/// Resolves the source of a bind mount that begins with `.` against the current directory.
pub(in crate::args) fn absolute(mut mount: Mount) -> Result<Mount, String> {
    if let (MountKind::Bind, Some(path)) = (mount.kind, &mut mount.source)
        && path.starts_with('.')
    {
        let whole = std::path::absolute(&*path).map_err(|error| error.to_string())?;
        *path = whole.to_string_lossy().into_owned();
    }
    Ok(mount)
}
