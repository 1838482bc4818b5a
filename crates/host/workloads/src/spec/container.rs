//! Containers, between the API's types and those of managers.

use api::cluster as wire;
use model::spec::{
    self, Container, Device, HostAccess, LogSpec, Mount, Recursion, RegistryLogin, Source, Ulimit,
};

use super::Same;

/// Permissions of a tmpfs, as in Docker.
const TMPFS_MODE: u32 = 0o1777;

pub fn kept(container: wire::Container) -> Box<Container> {
    let ulimit = |(name, it): (String, wire::Ulimit)| {
        let (soft, hard) = (it.soft, it.hard);
        (name, Ulimit { soft, hard })
    };
    let hosts = container.hosts.into_iter();
    Box::new(Container {
        image: container.image,
        entrypoint: container.entrypoint,
        groups: container.groups,
        mounts: container.mounts.into_iter().map(mount).collect(),
        is_read_only: container.read_only,
        has_init: container.init,
        has_terminal: container.tty,
        hosts: hosts.map(|it| (it.name, it.address)).collect(),
        dns_search: container.dns_search,
        dns_options: container.dns_options,
        sysctls: container.sysctls,
        ulimits: container.ulimits.into_iter().map(ulimit).collect(),
        dns_servers: container.dns_servers,
        login: container.login.map(|it| RegistryLogin {
            user: it.user,
            password: it.password,
        }),
        log: LogSpec {
            driver: container.log_driver.unwrap_or_default(),
            options: container.log_options,
        },
        host_access: HostAccess {
            is_privileged: container.privileged,
            devices: container.devices.into_iter().map(device).collect(),
            has_host_processes: container.host_processes,
            has_host_ipc: container.host_ipc,
            is_unfiltered: container.unfiltered,
            apparmor: container.apparmor.clone(),
            seccomp: container.seccomp,
            device_rules: container.device_rules,
            cdi_devices: container.cdi_devices,
            has_host_uts: container.host_uts,
            has_host_cgroups: container.host_cgroups,
            masked_paths: container.masked_paths,
            read_only_paths: container.read_only_paths,
            // Derived from the networks.
            has_host_network: false,
        },
        has_input: container.open_stdin,
        no_new_privileges: container.no_new_privileges,
        oom_score: container.oom_score,
        shm_bytes: container.shm_size,
        cgroup: container.cgroup.same(),
        domain_name: container.domain_name,
        gateway_hosts: container.gateway_hosts,
        annotations: container.annotations,
    })
}

/// Converts between the two forms of a cgroup's settings, which have the same fields.
macro_rules! same_cgroup {
    ($from:ty => $to:ident) => {
        impl Same<$to::Cgroup> for $from {
            fn same(self) -> $to::Cgroup {
                let limits = self.block_limits.into_iter().map(|it| $to::BlockLimit {
                    path: it.path,
                    kind: it.kind.same(),
                    value: it.value,
                });
                $to::Cgroup {
                    cpu_shares: self.cpu_shares,
                    cpuset_cpus: self.cpuset_cpus,
                    cpuset_mems: self.cpuset_mems,
                    memory_reservation_bytes: self.memory_reservation_bytes,
                    swap_bytes: self.swap_bytes,
                    swappiness: self.swappiness,
                    block_weight: self.block_weight,
                    block_limits: limits.collect(),
                }
            }
        }
    };
}

same_cgroup!(wire::Cgroup => spec);
same_cgroup!(spec::Cgroup => wire);

fn device(device: wire::Device) -> Device {
    Device {
        source: device.source,
        target: device.target,
        permissions: device.permissions,
    }
}

fn mount(mount: wire::Mount) -> Mount {
    let source = match mount.kind {
        wire::MountKind::Bind => Source::Bind {
            path: mount.source.unwrap_or_default(),
            propagation: mount.propagation,
        },
        wire::MountKind::Volume => Source::Volume {
            name: mount.source.filter(|name| !name.is_empty()),
            options: mount.volume_options,
            is_empty: mount.no_copy,
            labels: mount.volume_labels,
        },
        wire::MountKind::Tmpfs => Source::Memory {
            size: mount.tmpfs_size,
            mode: mount.tmpfs_mode.unwrap_or(TMPFS_MODE),
        },
    };
    Mount {
        target: mount.target,
        is_read_only: mount.read_only,
        source,
        tmpfs_options: mount.tmpfs_options,
        creates_source: mount.create_source,
        subpath: mount.subpath.filter(|it| !it.is_empty()),
        recursion: mount.bind_recursive.and_then(|it| match it {
            wire::BindRecursive::Enabled => None,
            wire::BindRecursive::Disabled => Some(Recursion::Disabled),
            wire::BindRecursive::Writable => Some(Recursion::Writable),
            wire::BindRecursive::ReadOnly => Some(Recursion::ReadOnly),
        }),
    }
}

pub(super) fn wire(container: &Container) -> wire::Container {
    let host = |(name, address): &(String, _)| wire::ExtraHost {
        name: name.clone(),
        address: *address,
    };
    let ulimit = |(name, it): (&String, &Ulimit)| {
        let (soft, hard) = (it.soft, it.hard);
        (name.clone(), wire::Ulimit { soft, hard })
    };
    wire::Container {
        image: container.image.clone(),
        entrypoint: container.entrypoint.clone(),
        groups: container.groups.clone(),
        mounts: container.mounts.iter().map(wire_mount).collect(),
        read_only: container.is_read_only,
        init: container.has_init,
        tty: container.has_terminal,
        hosts: container.hosts.iter().map(host).collect(),
        dns_search: container.dns_search.clone(),
        dns_options: container.dns_options.clone(),
        sysctls: container.sysctls.clone(),
        ulimits: container.ulimits.iter().map(ulimit).collect(),
        dns_servers: container.dns_servers.clone(),
        // It is for nodes alone.
        login: None,
        log_driver: Some(container.log.driver.clone()).filter(|it| !it.is_empty()),
        log_options: container.log.options.clone(),
        privileged: container.host_access.is_privileged,
        devices: container
            .host_access
            .devices
            .iter()
            .map(wire_device)
            .collect(),
        host_processes: container.host_access.has_host_processes,
        host_ipc: container.host_access.has_host_ipc,
        unfiltered: container.host_access.is_unfiltered,
        apparmor: container.host_access.apparmor.clone(),
        no_new_privileges: container.no_new_privileges,
        open_stdin: container.has_input,
        oom_score: container.oom_score,
        shm_size: container.shm_bytes,
        cgroup: container.cgroup.clone().same(),
        domain_name: container.domain_name.clone(),
        gateway_hosts: container.gateway_hosts.clone(),
        annotations: container.annotations.clone(),
        seccomp: container.host_access.seccomp.clone(),
        device_rules: container.host_access.device_rules.clone(),
        cdi_devices: container.host_access.cdi_devices.clone(),
        host_uts: container.host_access.has_host_uts,
        host_cgroups: container.host_access.has_host_cgroups,
        masked_paths: container.host_access.masked_paths.clone(),
        read_only_paths: container.host_access.read_only_paths.clone(),
    }
}

fn wire_device(device: &Device) -> wire::Device {
    wire::Device {
        source: device.source.clone(),
        target: device.target.clone(),
        permissions: device.permissions.clone(),
    }
}

fn wire_mount(mount: &Mount) -> wire::Mount {
    let common = wire::Mount {
        target: mount.target.clone(),
        read_only: mount.is_read_only,
        subpath: mount.subpath.clone(),
        tmpfs_options: mount.tmpfs_options.clone(),
        create_source: mount.creates_source,
        bind_recursive: mount.recursion.map(|it| match it {
            Recursion::Disabled => wire::BindRecursive::Disabled,
            Recursion::Writable => wire::BindRecursive::Writable,
            Recursion::ReadOnly => wire::BindRecursive::ReadOnly,
        }),
        ..wire::Mount::default()
    };
    match &mount.source {
        Source::Bind { path, propagation } => wire::Mount {
            kind: wire::MountKind::Bind,
            source: Some(path.clone()),
            propagation: propagation.clone(),
            ..common
        },
        Source::Volume {
            name,
            options,
            is_empty,
            labels,
        } => wire::Mount {
            kind: wire::MountKind::Volume,
            source: name.clone(),
            volume_options: options.clone(),
            no_copy: *is_empty,
            volume_labels: labels.clone(),
            ..common
        },
        Source::Memory { size, mode } => wire::Mount {
            kind: wire::MountKind::Tmpfs,
            tmpfs_size: *size,
            tmpfs_mode: Some(*mode),
            ..common
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_reads_back_as_it_was_given() {
        let text = r#"{"Image":"nginx","Entrypoint":["run"],"Groups":["1"],"ReadOnly":true,"Init":true,"Tty":true,
            "Mounts":[{"Type":"bind","Source":"/x","Target":"/a","Propagation":"rslave","BindRecursive":"disabled","CreateSource":true},
                {"Type":"volume","Source":"v","Target":"/b","Subpath":"d","VolumeOptions":{"type":"nfs"},"NoCopy":true,"VolumeLabels":{"a":"b"}},
                {"Type":"tmpfs","Target":"/c","ReadOnly":true,"TmpfsSize":5,"TmpfsMode":448,"TmpfsOptions":["exec"]}],
            "Hosts":[{"Name":"db","Address":"192.0.2.1"}],"DnsSearch":["a"],"DnsOptions":["b"],
            "Sysctls":{"net.a":"1"},"Ulimits":{"nofile":{"Soft":1,"Hard":2}},
            "DnsServers":["192.0.2.53"],"LogDriver":"syslog","LogOptions":{"syslog-facility":"user"},"Privileged":true,
            "Devices":[{"Source":"/dev/fuse","Target":"/dev/fuse","Permissions":"rw"}],"HostProcesses":true,"HostIpc":true,
            "Unfiltered":true,"NoNewPrivileges":true,"OpenStdin":true,"OomScore":-5,"ShmSize":7,
            "Cgroup":{"CpuShares":2,"CpusetCpus":"0","CpusetMems":"1","MemoryReservationBytes":3,"SwapBytes":4,"Swappiness":5,
                "BlockWeight":10,"BlockLimits":[{"Path":"/dev/sda","Kind":"read-iops","Value":6}]},
            "DomainName":"example.org","GatewayHosts":["host"],"Annotations":{"a":"b"},"Seccomp":"{}","DeviceRules":["c 1:* r"],
            "CdiDevices":["a.org/b=c"],"HostUts":true,"HostCgroups":false,"MaskedPaths":["/a"],"ReadOnlyPaths":[]}"#;
        let given: wire::Container = serde_json::from_str(text).unwrap();
        let kept = kept(given.clone());
        assert_eq!(kept.check(), Ok(()));
        assert_eq!(wire(&kept), given);
    }
}
