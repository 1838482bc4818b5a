//! Settings of new containers, made into netd's own.

use api::cluster::{Container, Mount, MountError, MountKind, SecurityOption, TaskSpec};
use api::{ContainerPort, ContainerSpec, Image, RestartPolicy};

use super::endpoints;
use super::request::{Create, HostConfig};
use crate::error::{Error, Result};
use crate::spec::{self, Ulimit, health, word};

/// Names of the node's runtime, which its settings choose.
const RUNTIMES: [&str; 3] = ["crun", "runc", "io.containerd.runc.v2"];
/// Precedes the container whose namespace is joined.
const CONTAINER: &str = "container:";
const SECOND_MS: u64 = 1000;

fn stated(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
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
    const fn host(&self) -> &HostConfig {
        &self.host_config.0
    }

    pub(super) fn volumes_from(&self) -> &[String] {
        &self.host().volumes_from
    }

    /// Names the settings that others make void.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mode = self.network_mode();
        let is_void = ["host", "none"].contains(&mode) && !self.host().port_bindings.is_empty();
        let ports = || format!("Published ports are discarded when using {mode} network mode");
        let is_label = |it: &&String| matches!(it.parse(), Ok(SecurityOption::Label(_)));
        let labels = self.host().security_opt.iter().filter(is_label);
        let labels =
            labels.map(|it| format!("netd does not apply {it}: containers get no SELinux label."));
        labels.chain(is_void.then(ports)).collect()
    }

    fn network_mode(&self) -> &str {
        if self.network_disabled {
            "none"
        } else {
            &self.host().network_mode
        }
    }

    pub(super) fn image(&self) -> &str {
        &self.image
    }

    /// Adds what follows from the image: volumes that it declares, and ports to publish.
    pub(super) fn add_image_settings(
        &self,
        image: Option<&Image>,
        spec: &mut ContainerSpec,
    ) -> Result<()> {
        let declared = image.map(|it| it.volumes.clone()).unwrap_or_default();
        for mounts in spec.task.container.iter_mut().map(|it| &mut it.mounts) {
            for target in declared
                .iter()
                .map(|it| format!("/{}", it.trim_start_matches('/')))
            {
                // The node knows whether a service keeps these files in the outer volume.
                let is_above = |it: &Mount| {
                    it.kind == MountKind::Volume
                        && it.source.is_some()
                        && std::path::Path::new(&target).starts_with(&it.target)
                };
                if !mounts.iter().any(is_above) {
                    add_volume(mounts, &target);
                }
            }
            let driver = self.host().volume_driver.as_str();
            let has_volumes = mounts.iter().any(|it| it.kind == MountKind::Volume);
            if has_volumes && !["", "local"].contains(&driver) {
                return Err(Error::invalid(format!("plugin \"{driver}\" not found")));
            }
        }
        if self.host().publish_all_ports {
            let ports = image.map(|it| it.ports.clone()).unwrap_or_default();
            self.publish_all(&ports, spec)?;
        }
        Ok(())
    }

    /// The container in netd's form.
    pub(crate) fn wire(&self, name: Option<String>) -> Result<ContainerSpec> {
        let (host, resources) = &self.host_config;
        if !host.runtime.is_empty() && !RUNTIMES.contains(&host.runtime.as_str()) {
            let text = format!("unknown or invalid runtime name: {}", host.runtime);
            return Err(Error::invalid(text));
        }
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
            ..TaskSpec::default()
        };
        resources.apply(&mut task)?;
        let restart: RestartPolicy = word(&host.restart_policy.name, "restart policy")?;
        let other = |mode: &str| mode.strip_prefix(CONTAINER).map(str::to_owned);
        let sources = host
            .binds
            .iter()
            .filter_map(|it| Some(it.split_once(':')?.0));
        let mut spec = ContainerSpec {
            name,
            task,
            ports: self.ports()?,
            restart,
            max_restarts: host.restart_policy.maximum_retry_count,
            auto_remove: host.auto_remove,
            open_stdin: self.open_stdin,
            stdin_once: self.stdin_once,
            exposed: self.exposed_ports.keys().cloned().collect(),
            // Docker makes them for `--volume`, not for `--mount`.
            make_directories: sources
                .filter(|it| it.starts_with('/'))
                .map(str::to_owned)
                .collect(),
            pid_container: other(&host.pid_mode),
            ipc_container: other(&host.ipc_mode),
            ..ContainerSpec::default()
        };
        let (mode, none) = (self.network_mode(), Default::default());
        let stated = match self.network_disabled {
            true => &none,
            false => &self.networking_config.endpoints_config,
        };
        endpoints::apply(stated, mode, &host.links, &self.mac_address, &mut spec)?;
        Ok(spec)
    }

    fn container(&self) -> Result<Container> {
        let host = self.host();
        let is_host = |mode: &str, noun: &str| match mode {
            "" | "private" | "shareable" => Ok(false),
            "host" => Ok(true),
            _ if mode.starts_with(CONTAINER) && ["PID", "IPC"].contains(&noun) => Ok(false),
            // A container without `/dev/shm` has no less isolation with an empty one of its own.
            "none" if noun == "IPC" => Ok(false),
            _ => Err(Error::invalid(format!("invalid {noun} mode: {mode}"))),
        };
        let cgroups = stated(&host.cgroupns_mode).map(|it| is_host(&it, "cgroup namespace"));
        let mut container = Container {
            image: self.image.clone(),
            entrypoint: self.entrypoint.clone(),
            groups: host.group_add.clone(),
            mounts: self.mounts()?,
            read_only: host.readonly_rootfs,
            init: host.init.unwrap_or_default(),
            tty: self.tty,
            domain_name: self.domainname.clone(),
            dns_search: host.dns_search.clone(),
            dns_options: host.dns_options.clone(),
            sysctls: host.sysctls.clone(),
            ulimits: host.ulimits.iter().map(Ulimit::wire).collect(),
            dns_servers: host.dns.clone(),
            log_driver: stated(&host.log_config.kind),
            log_options: host.log_config.config.clone(),
            privileged: host.privileged,
            device_rules: host.device_cgroup_rules.clone(),
            host_processes: is_host(&host.pid_mode, "PID")?,
            host_ipc: is_host(&host.ipc_mode, "IPC")?,
            host_uts: is_host(&host.uts_mode, "UTS")?,
            host_cgroups: cgroups.transpose()?,
            masked_paths: host.masked_paths.clone(),
            read_only_paths: host.readonly_paths.clone(),
            annotations: host.annotations.clone(),
            oom_score: host.oom_score_adj,
            shm_size: host.shm_size,
            ..Container::default()
        };
        for text in &host.extra_hosts {
            container.add_host(text)?;
        }
        for it in &host.devices {
            container.add_device(
                &it.path_on_host,
                &it.path_in_container,
                &it.cgroup_permissions,
            );
        }
        for it in &host.device_requests {
            container.add_gpus(&it.driver, it.count, &it.device_ids)?;
        }
        for text in &host.security_opt {
            let invalid = |error| Error::invalid(format!("invalid --security-opt {text}: {error}"));
            let option: SecurityOption = text.parse().map_err(invalid)?;
            option.apply(&mut container);
        }
        Ok(container)
    }

    fn mounts(&self) -> Result<Vec<Mount>> {
        let host = self.host();
        let mounts = host.mounts.iter().map(spec::mount);
        let mut mounts = mounts.collect::<Result<Vec<_>>>()?;
        for text in &host.binds {
            mounts.push(bind(text)?);
        }
        for (target, options) in &host.tmpfs {
            let mount = Mount::from_tmpfs(target, options);
            mounts.push(mount.map_err(|error| Error::invalid(error.to_string()))?);
        }
        for target in self.volumes.keys() {
            add_volume(&mut mounts, target);
        }
        Ok(mounts)
    }

    fn ports(&self) -> Result<Vec<ContainerPort>> {
        let mut ports = Vec::new();
        for (target, bindings) in &self.host().port_bindings {
            for it in bindings {
                ports.push(ContainerPort::from_binding(
                    target,
                    &it.host_ip,
                    &it.host_port,
                )?);
            }
            if bindings.is_empty() {
                ports.push(ContainerPort::from_binding(target, "", "")?);
            }
        }
        Ok(ports)
    }

    /// Publishes what the image and the client have exposed, on any free ports.
    fn publish_all(&self, image: &[String], spec: &mut ContainerSpec) -> Result<()> {
        for text in image.iter().chain(self.exposed_ports.keys()) {
            let port = ContainerPort::from_binding(text, "", "")?;
            let key = |it: &ContainerPort| (it.target, it.protocol);
            if spec.ports.iter().all(|it| key(it) != key(&port)) {
                spec.ports.push(port);
            }
        }
        Ok(())
    }
}

/// Adds a volume without a name, unless something is mounted there.
fn add_volume(mounts: &mut Vec<Mount>, target: &str) {
    let is_there = |it: &Mount| it.target.trim_end_matches('/') == target.trim_end_matches('/');
    if !mounts.iter().any(is_there) {
        mounts.push(Mount {
            target: target.to_owned(),
            ..Mount::default()
        });
    }
}

/// `SOURCE:TARGET:OPTIONS`, with the name of a volume or a path of the host.
fn bind(text: &str) -> Result<Mount> {
    Mount::from_volume(text).map_err(|error| {
        Error::invalid(if let MountError::Option(option) = error {
            format!("invalid mode: {option}")
        } else {
            format!("invalid volume specification: '{text}'")
        })
    })
}

#[cfg(test)]
mod tests;
