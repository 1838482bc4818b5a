//! Settings of new containers, made into netd's own.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::request::{Create, DeviceMapping, EndpointSettings, IpamConfig};
use crate::error::{Error, Result};
use crate::spec::{self, Ulimit, health, protocol, word};
use crate::volume::anonymous;
use api::cluster::{
    Container, Device, ExtraHost, Mount, MountError, MountKind, NetworkUse, TaskSpec,
};
use api::{ContainerPort, ContainerSpec, Image, Protocol, RestartPolicy};
use serde_json::Value;

/// Settings of the host that netd does not apply.
const IGNORED: [&str; 13] = [
    "BlkioWeight",
    "CgroupParent",
    "CpuRealtimePeriod",
    "CpuRealtimeRuntime",
    "CpuShares",
    "CpusetCpus",
    "CpusetMems",
    "Links",
    "MemoryReservation",
    "MemorySwappiness",
    "OomKillDisable",
    "StorageOpt",
    "UsernsMode",
];
/// Names of the node's runtime, which its settings choose.
const RUNTIMES: [&str; 3] = ["crun", "runc", "io.containerd.runc.v2"];
/// Stands for an address of the node in `--add-host`.
const HOST_GATEWAY: &str = "host-gateway";
const PERIOD_US: u64 = 100_000;
const SECOND_MS: u64 = 1000;

fn stated(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// Processor time in billionths of a CPU: as stated, or by quota and period in microseconds.
pub(super) const fn nano_cpus(stated: u64, (quota, period): (u64, u64)) -> u64 {
    if stated != 0 {
        return stated;
    }
    let period = if period == 0 { PERIOD_US } else { period };
    quota.saturating_mul(1_000_000_000) / period
}

/// Says which settings of the host have no effect.
pub(super) fn warnings(host: &Value) -> Vec<String> {
    let is_stated = |name: &&&str| match &host[**name] {
        Value::Null | Value::Bool(false) => false,
        // Clients say -1 for a number that is not stated.
        Value::Number(number) => number.as_i64().is_none_or(|it| it > 0),
        Value::String(text) => !text.is_empty(),
        Value::Array(all) => !all.is_empty(),
        Value::Object(all) => !all.is_empty(),
        Value::Bool(true) => true,
    };
    let stated = IGNORED.iter().filter(is_stated);
    // Containers get as much swap as memory, which is also Docker's default.
    let number = |name: &str| host[name].as_i64().unwrap_or_default();
    let (memory, with_swap) = (number("Memory"), number("MemorySwap"));
    let has_other_swap = memory > 0 && ![0, memory.saturating_mul(2)].contains(&with_swap);
    let stated = stated.chain(has_other_swap.then_some(&"MemorySwap"));
    let ignored = stated.map(|name| format!("netd does not apply {name}."));
    let ports = host["PortBindings"].as_object();
    let is_on_host = host["NetworkMode"] == "host" && ports.is_some_and(|it| !it.is_empty());
    let ports = "Published ports are discarded when using host network mode";
    ignored
        .chain(is_on_host.then(|| ports.to_owned()))
        .collect()
}

/// Refuses an image for another platform than `OS/ARCHITECTURE[/VARIANT]`. Clients pull it again then.
pub(super) fn check_platform(name: &str, (image, platform): (&Image, &str)) -> Result<()> {
    let wanted = platform.split('/');
    if image
        .platform
        .split('/')
        .zip(wanted)
        .all(|(is, wanted)| is == wanted)
    {
        return Ok(());
    }
    Err(Error::not_found(format!(
        "image with reference {name} was found but does not provide the specified platform ({platform})"
    )))
}

impl Create {
    pub(super) fn volumes_from(&self) -> &[String] {
        &self.host_config.volumes_from
    }

    pub(super) fn image(&self) -> &str {
        &self.image
    }

    /// Adds what follows from the image: volumes that it declares, and ports to publish. Volumes without a name get one, by which
    /// clients pass them on to the next container.
    pub(super) fn add_image_settings(
        &self,
        image: Option<&Image>,
        spec: &mut ContainerSpec,
    ) -> Result<()> {
        let declared = image.map(|it| it.volumes.clone()).unwrap_or_default();
        for mounts in spec.task.container.iter_mut().map(|it| &mut it.mounts) {
            for target in &declared {
                if !mounts
                    .iter()
                    .any(|it| it.target.trim_end_matches('/') == target.trim_end_matches('/'))
                {
                    let target = target.clone();
                    mounts.push(Mount {
                        target,
                        ..Mount::default()
                    });
                }
            }
            if spec.auto_remove {
                // Without a name they are removed with it.
                continue;
            }
            for mount in mounts.iter_mut().filter(|it| it.kind == MountKind::Volume) {
                mount.source.get_or_insert_with(anonymous);
            }
        }
        if self.host_config.publish_all_ports {
            let ports = image.map(|it| it.ports.clone()).unwrap_or_default();
            self.publish_all(&ports, spec)?;
        }
        // Docker makes them for `--volume`, not for `--mount`.
        let sources = self.host_config.binds.iter();
        let sources = sources.filter_map(|text| text.split(':').next());
        let sources = sources.filter(|it| it.starts_with('/'));
        spec.make_directories = sources.map(str::to_owned).collect();
        Ok(())
    }

    /// Whether a name stands for the node itself.
    pub(super) fn needs_host_address(&self) -> bool {
        let mut hosts = self.host_config.extra_hosts.iter();
        hosts.any(|it| it.ends_with(HOST_GATEWAY))
    }

    pub(super) fn add_host_address(
        &self,
        address: Option<IpAddr>,
        spec: &mut ContainerSpec,
    ) -> Result<()> {
        let address = address
            .ok_or_else(|| Error::invalid("unable to derive the IP value for host-gateway"))?;
        let hosts = self.host_config.extra_hosts.iter();
        let names = hosts.filter_map(|it| it.strip_suffix(HOST_GATEWAY));
        let hosts = names.map(|name| ExtraHost {
            name: name.trim_end_matches([':', '=']).to_owned(),
            address,
        });
        if let Some(container) = &mut spec.task.container {
            container.hosts.extend(hosts);
        }
        Ok(())
    }

    /// The container in netd's form.
    pub(crate) fn wire(&self, name: Option<String>) -> Result<ContainerSpec> {
        let host = &self.host_config;
        if !host.device_requests.is_empty() {
            let text = "netd has no --gpus: --device passes devices of the node on";
            return Err(Error::unsupported(text));
        }
        if !host.runtime.is_empty() && !RUNTIMES.contains(&host.runtime.as_str()) {
            let text = format!("unknown or invalid runtime name: {}", host.runtime);
            return Err(Error::invalid(text));
        }
        let pids = host.pids_limit.unwrap_or_default();
        let mut task = TaskSpec {
            command: self.cmd.clone().unwrap_or_default(),
            environment: self.env.clone(),
            directory: stated(&self.working_dir),
            user: stated(&self.user),
            hostname: stated(&self.hostname),
            labels: self.labels.clone(),
            stop_signal: stated(&self.stop_signal),
            // A negative timeout is none.
            stop_grace_ms: self
                .stop_timeout
                .map(|it| u64::from(u32::try_from(it).unwrap_or(u32::MAX)) * SECOND_MS),
            health: self.healthcheck.as_ref().map(health),
            cap_add: Some(host.cap_add.clone()),
            cap_drop: Some(host.cap_drop.clone()),
            container: Some(self.container()?),
            networks: self.networks(),
            ..TaskSpec::default()
        };
        task.resources.limit_memory_bytes = host.memory;
        task.resources.limit_pids = u64::try_from(pids).unwrap_or_default();
        let quota = (host.cpu_quota, host.cpu_period);
        task.resources.limit_nano_cpus = nano_cpus(host.nano_cpus, quota);
        let restart: RestartPolicy = word(&host.restart_policy.name, "restart policy")?;
        Ok(ContainerSpec {
            name,
            task,
            ports: self.ports()?,
            restart,
            max_restarts: host.restart_policy.maximum_retry_count,
            auto_remove: host.auto_remove,
            open_stdin: self.open_stdin,
            stdin_once: self.stdin_once,
            addresses: self.addresses()?,
            make_directories: Vec::new(),
            exposed: self.exposed_ports.keys().cloned().collect(),
            docker: None,
        })
    }

    fn container(&self) -> Result<Container> {
        let host = &self.host_config;
        let only = |mode: &str, what: &str| match mode {
            "" | "private" | "shareable" => Ok(false),
            "host" => Ok(true),
            other => Err(Error::unsupported(format!(
                "netd has no {what} namespace \"{other}\""
            ))),
        };
        let mut container = Container {
            image: self.image.clone(),
            entrypoint: self.entrypoint.clone(),
            groups: host.group_add.clone(),
            mounts: self.mounts()?,
            read_only: host.readonly_rootfs,
            init: host.init.unwrap_or_default(),
            tty: self.tty,
            hosts: host
                .extra_hosts
                .iter()
                .filter(|it| !it.ends_with(HOST_GATEWAY))
                .map(|it| extra_host(it))
                .collect::<Result<_>>()?,
            dns_search: host.dns_search.clone(),
            dns_options: host.dns_options.clone(),
            sysctls: host.sysctls.clone(),
            ulimits: host.ulimits.iter().map(Ulimit::wire).collect(),
            dns_servers: host.dns.clone(),
            log_driver: stated(&host.log_config.kind),
            log_options: host.log_config.config.clone(),
            privileged: host.privileged,
            devices: host.devices.iter().map(device).collect(),
            host_processes: only(&host.pid_mode, "PID")?,
            host_ipc: only(&host.ipc_mode, "IPC")?,
            oom_score: host.oom_score_adj,
            shm_size: host.shm_size,
            ..Container::default()
        };
        for option in &host.security_opt {
            let unknown = |_| Error::unsupported(format!("netd has no security option {option}"));
            let option: api::cluster::SecurityOption = option.parse().map_err(unknown)?;
            option.apply(&mut container);
        }
        Ok(container)
    }

    fn networks(&self) -> Vec<NetworkUse> {
        let mode = self.host_config.network_mode.as_str();
        let endpoints = &self.networking_config.endpoints_config;
        let is_default = ["", "default", "bridge"].contains(&mode);
        let first = (!is_default).then_some(mode);
        let others = endpoints.keys().map(String::as_str);
        let others = others.filter(|it| *it != mode && !["default", "bridge"].contains(it));
        let network = |name: &str| NetworkUse {
            network: name.to_owned(),
            aliases: endpoints
                .get(name)
                .map(|it| it.aliases.clone())
                .unwrap_or_default(),
        };
        first.into_iter().chain(others).map(network).collect()
    }

    /// Addresses that are stated, by network.
    fn addresses(&self) -> Result<BTreeMap<String, IpAddr>> {
        let endpoints = self.networking_config.endpoints_config.iter();
        let address = |(network, it): (&String, &EndpointSettings)| {
            let address = it.address().transpose()?;
            Some(address.map(|address| (network.clone(), address)))
        };
        endpoints.filter_map(address).collect()
    }

    fn mounts(&self) -> Result<Vec<Mount>> {
        let host = &self.host_config;
        let mut mounts = host
            .mounts
            .iter()
            .map(spec::mount)
            .collect::<Result<Vec<_>>>()?;
        for text in &host.binds {
            mounts.push(bind(text)?);
        }
        for (target, options) in &host.tmpfs {
            let mount = Mount::from_tmpfs(target, options);
            mounts.push(mount.map_err(|error| Error::invalid(error.to_string()))?);
        }
        let has = |mounts: &[Mount], target: &str| mounts.iter().any(|it| it.target == target);
        for target in self.volumes.keys() {
            if !has(&mounts, target) {
                let target = target.clone();
                mounts.push(Mount {
                    target,
                    ..Mount::default()
                });
            }
        }
        Ok(mounts)
    }

    fn ports(&self) -> Result<Vec<ContainerPort>> {
        let mut ports = Vec::new();
        for (target, bindings) in &self.host_config.port_bindings {
            let (target, protocol) = port(target)?;
            for binding in bindings {
                let invalid = || Error::invalid(format!("invalid port: {}", binding.host_port));
                let address = stated(&binding.host_ip).map(|it| it.parse());
                let number = stated(&binding.host_port).map(|it| it.parse());
                let number: Option<u16> = number.transpose().map_err(|_| invalid())?;
                ports.push(ContainerPort {
                    address: address.transpose().map_err(|_| invalid())?,
                    port: number.filter(|it| *it != 0),
                    target,
                    protocol,
                });
            }
        }
        Ok(ports)
    }

    /// Publishes what the image and the client have exposed, on any free ports.
    fn publish_all(&self, image: &[String], spec: &mut ContainerSpec) -> Result<()> {
        for text in image.iter().chain(self.exposed_ports.keys()) {
            let (target, protocol) = port(text)?;
            let mut ports = spec.ports.iter();
            if !ports.any(|it| (it.target, it.protocol) == (target, protocol)) {
                spec.ports.push(ContainerPort {
                    address: None,
                    port: None,
                    target,
                    protocol,
                });
            }
        }
        Ok(())
    }
}

/// `80/tcp`
fn port(text: &str) -> Result<(u16, Protocol)> {
    let (number, kind) = text.split_once('/').unwrap_or((text, "tcp"));
    let number = number.parse();
    let number =
        number.map_err(|_| Error::invalid(format!("invalid port specification: \"{text}\"")))?;
    Ok((number, protocol(kind)?))
}

/// `NAME:ADDRESS`
fn extra_host(text: &str) -> Result<ExtraHost> {
    let parts = text.split_once([':', '=']);
    let parts = parts.and_then(|(name, address)| {
        let address = address.trim_matches(['[', ']']).parse().ok()?;
        Some((name, address))
    });
    let (name, address) =
        parts.ok_or_else(|| Error::invalid(format!("invalid extra host: \"{text}\"")))?;
    let name = name.to_owned();
    Ok(ExtraHost { name, address })
}

fn device(it: &DeviceMapping) -> Device {
    let or = |text: &str, other: &str| if text.is_empty() { other } else { text }.to_owned();
    Device {
        source: it.path_on_host.clone(),
        target: or(&it.path_in_container, &it.path_on_host),
        permissions: or(&it.cgroup_permissions, "rwm"),
    }
}

impl EndpointSettings {
    /// The address that a container is to have.
    pub(crate) fn address(&self) -> Result<Option<IpAddr>> {
        let IpamConfig {
            ipv4_address,
            ipv6_address,
        } = &self.ipam_config;
        let text = stated(ipv4_address).or_else(|| stated(ipv6_address));
        let invalid = |text: &str| Error::invalid(format!("invalid IP address: {text}"));
        text.map(|text| text.parse().map_err(|_| invalid(&text)))
            .transpose()
    }
}

/// `SOURCE:TARGET:OPTIONS`, with the name of a volume or a path of the host.
fn bind(text: &str) -> Result<Mount> {
    Mount::from_volume(text).map_err(|error| {
        Error::invalid(match error {
            MountError::Option(option) => format!("invalid mode: {option}"),
            MountError::Form | MountError::Target(_) => {
                format!("invalid volume specification: '{text}'")
            }
        })
    })
}

#[cfg(test)]
mod tests;
