//! Containers of services.

use api::cluster as wire;
use serde::{Deserialize, Serialize};

use super::{Labels, millis, nanos, word};
use crate::error::{Error, Result};
use crate::names::Names;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ContainerSpec {
    pub(crate) image: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    command: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    args: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    hostname: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    env: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    dir: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    privileges: Option<Privileges>,
    #[serde(skip_serializing_if = "Option::is_none")]
    init: Option<bool>,
    #[serde(skip_serializing_if = "String::is_empty")]
    stop_signal: String,
    #[serde(rename = "TTY", skip_serializing_if = "is_false")]
    tty: bool,
    #[serde(skip_serializing_if = "is_false")]
    open_stdin: bool,
    #[serde(skip_serializing_if = "is_false")]
    read_only: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mounts: Vec<Mount>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stop_grace_period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) healthcheck: Option<HealthConfig>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hosts: Vec<String>,
    #[serde(rename = "DNSConfig")]
    dns_config: DnsConfig,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    secrets: Vec<SecretReference>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    configs: Vec<ConfigReference>,
    isolation: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    sysctls: Labels,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    capability_add: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    capability_drop: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ulimits: Vec<Ulimit>,
    #[serde(skip_serializing_if = "is_zero")]
    oom_score_adj: i32,
}

fn is_false(value: &bool) -> bool {
    !value
}

fn is_zero(value: &i32) -> bool {
    *value == 0
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Privileges {
    #[serde(skip_serializing_if = "Option::is_none")]
    seccomp: Option<Profile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    app_armor: Option<Profile>,
    no_new_privileges: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Profile {
    mode: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DnsConfig {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nameservers: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    search: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    options: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SecretReference {
    file: FileTarget,
    #[serde(rename = "SecretID")]
    secret_id: String,
    secret_name: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ConfigReference {
    file: FileTarget,
    #[serde(rename = "ConfigID")]
    config_id: String,
    config_name: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct FileTarget {
    name: String,
    #[serde(rename = "UID")]
    uid: String,
    #[serde(rename = "GID")]
    gid: String,
    mode: u32,
}

/// Times are in nanoseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct HealthConfig {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    test: Vec<String>,
    #[serde(skip_serializing_if = "super::is_zero")]
    interval: i64,
    #[serde(skip_serializing_if = "super::is_zero")]
    timeout: i64,
    #[serde(skip_serializing_if = "super::is_zero")]
    start_period: i64,
    #[serde(skip_serializing_if = "super::is_zero")]
    start_interval: i64,
    #[serde(skip_serializing_if = "is_no_number")]
    retries: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Ulimit {
    name: String,
    hard: i64,
    soft: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Mount {
    #[serde(rename = "Type")]
    kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    source: String,
    target: String,
    #[serde(skip_serializing_if = "is_false")]
    read_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_options: Option<BindOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    volume_options: Option<VolumeOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tmpfs_options: Option<TmpfsOptions>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BindOptions {
    #[serde(skip_serializing_if = "String::is_empty")]
    propagation: String,
    #[serde(skip_serializing_if = "is_false")]
    non_recursive: bool,
    #[serde(skip_serializing_if = "is_false")]
    read_only_non_recursive: bool,
    #[serde(skip_serializing_if = "is_false")]
    read_only_force_recursive: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VolumeOptions {
    #[serde(skip_serializing_if = "is_false")]
    no_copy: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    subpath: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    #[serde(skip_serializing_if = "Option::is_none")]
    driver_config: Option<VolumeDriver>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VolumeDriver {
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    options: Labels,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TmpfsOptions {
    #[serde(skip_serializing_if = "is_none")]
    size_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<u32>,
}

fn is_no_number(value: &u32) -> bool {
    *value == 0
}

fn is_none(value: &u64) -> bool {
    *value == 0
}

fn stated(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

impl ContainerSpec {
    /// What a task is to run, in netd's form.
    pub(super) fn task(&self) -> Result<wire::TaskSpec> {
        if self.image.is_empty() {
            return Err(Error::invalid(
                "rpc error: code = InvalidArgument desc = ContainerSpec: image reference must be provided",
            ));
        }
        let privileges = self.privileges.clone().unwrap_or_default();
        let seccomp = privileges.seccomp.unwrap_or_default();
        if seccomp.mode == "custom" {
            return Err(Error::unsupported("netd has no custom seccomp profiles"));
        }
        let apparmor = match privileges.app_armor.unwrap_or_default().mode.as_str() {
            "disabled" => "unconfined",
            "default" => "docker-default",
            _ => "",
        };
        let hosts = self.hosts.iter().map(|it| host(it));
        let servers = self.dns_config.nameservers.iter();
        let servers = servers.map(|it| {
            let address = it.parse();
            address.map_err(|_| Error::invalid(format!("{it} is not a valid name server address")))
        });
        let secrets = self.secrets.iter();
        let secrets = secrets.map(|it| it.file.wire((&it.secret_id, &it.secret_name)));
        let configs = self.configs.iter();
        let configs = configs.map(|it| it.file.wire((&it.config_id, &it.config_name)));
        Ok(wire::TaskSpec {
            command: self.args.clone(),
            environment: self.env.clone(),
            directory: stated(&self.dir),
            user: stated(&self.user),
            hostname: stated(&self.hostname),
            labels: self.labels.clone(),
            stop_signal: stated(&self.stop_signal),
            stop_grace_ms: self.stop_grace_period.map(millis),
            health: self.healthcheck.as_ref().map(health),
            secrets: secrets.collect::<Result<_>>()?,
            configs: configs.collect::<Result<_>>()?,
            cap_add: Some(self.capability_add.clone()),
            cap_drop: Some(self.capability_drop.clone()),
            container: Some(wire::Container {
                image: self.image.clone(),
                entrypoint: (!self.command.is_empty()).then(|| self.command.clone()),
                groups: self.groups.clone(),
                mounts: self.mounts.iter().map(mount).collect::<Result<_>>()?,
                read_only: self.read_only,
                init: self.init.unwrap_or_default(),
                tty: self.tty,
                hosts: hosts.collect::<Result<Vec<_>>>()?.concat(),
                dns_search: self.dns_config.search.clone(),
                dns_options: self.dns_config.options.clone(),
                sysctls: self.sysctls.clone(),
                ulimits: self.ulimits.iter().map(Ulimit::wire).collect(),
                dns_servers: servers.collect::<Result<_>>()?,
                unfiltered: seccomp.mode == "unconfined",
                apparmor: apparmor.to_owned(),
                no_new_privileges: privileges.no_new_privileges,
                open_stdin: self.open_stdin,
                oom_score: self.oom_score_adj,
                ..wire::Container::default()
            }),
            ..wire::TaskSpec::default()
        })
    }

    pub(super) fn of(task: &wire::TaskSpec, names: &Names) -> Self {
        let container = task.container.clone().unwrap_or_default();
        let capability = |name: &String| match name.as_str() {
            "ALL" => name.clone(),
            name if name.starts_with("CAP_") => name.to_owned(),
            name => format!("CAP_{name}"),
        };
        let capabilities = |all: &Option<Vec<String>>| {
            let all = all.iter().flatten().map(capability);
            all.collect::<Vec<_>>()
        };
        let has_no_apparmor = container.apparmor == "unconfined";
        let has_privileges = has_no_apparmor || container.unfiltered || container.no_new_privileges;
        let hosts = container.hosts.iter();
        Self {
            image: container.image,
            labels: task.labels.clone(),
            command: container.entrypoint.unwrap_or_default(),
            args: task.command.clone(),
            hostname: task.hostname.clone().unwrap_or_default(),
            env: task.environment.clone(),
            dir: task.directory.clone().unwrap_or_default(),
            user: task.user.clone().unwrap_or_default(),
            groups: container.groups,
            privileges: has_privileges.then(|| Privileges {
                seccomp: container.unfiltered.then(|| Profile {
                    mode: "unconfined".to_owned(),
                }),
                app_armor: has_no_apparmor.then(|| Profile {
                    mode: "disabled".to_owned(),
                }),
                no_new_privileges: container.no_new_privileges,
            }),
            init: container.init.then_some(true),
            stop_signal: task.stop_signal.clone().unwrap_or_default(),
            tty: container.tty,
            open_stdin: container.open_stdin,
            read_only: container.read_only,
            mounts: container.mounts.iter().map(Mount::of).collect(),
            stop_grace_period: task.stop_grace_ms.map(nanos),
            healthcheck: task.health.as_ref().map(HealthConfig::of),
            hosts: hosts
                .map(|it| format!("{} {}", it.address, it.name))
                .collect(),
            dns_config: DnsConfig {
                nameservers: container
                    .dns_servers
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
                search: container.dns_search,
                options: container.dns_options,
            },
            secrets: task
                .secrets
                .iter()
                .map(|it| SecretReference {
                    file: FileTarget::of(it),
                    secret_id: names.secret(&it.source),
                    secret_name: it.source.clone(),
                })
                .collect(),
            configs: task
                .configs
                .iter()
                .map(|it| ConfigReference {
                    file: FileTarget::of(it),
                    config_id: names.config(&it.source),
                    config_name: it.source.clone(),
                })
                .collect(),
            isolation: "default".to_owned(),
            sysctls: container.sysctls,
            capability_add: capabilities(&task.cap_add),
            capability_drop: capabilities(&task.cap_drop),
            ulimits: container.ulimits.iter().map(Ulimit::of).collect(),
            oom_score_adj: container.oom_score,
        }
    }
}

/// A line of `/etc/hosts`: an address and its names.
fn host(line: &str) -> Result<Vec<wire::ExtraHost>> {
    let mut words = line.split_whitespace();
    let address = words.next().and_then(|it| it.parse().ok());
    let address = address.ok_or_else(|| Error::invalid(format!("invalid host: \"{line}\"")))?;
    let host = |name: &str| wire::ExtraHost {
        name: name.to_owned(),
        address,
    };
    Ok(words.map(host).collect())
}

impl FileTarget {
    fn wire(&self, (id, name): (&str, &str)) -> Result<wire::DataUse> {
        let owner = |text: &str| match text {
            "" => Ok(0),
            text => text
                .parse()
                .map_err(|_| Error::invalid(format!("{text} is not a numeric user or group ID"))),
        };
        Ok(wire::DataUse {
            source: if id.is_empty() { name } else { id }.to_owned(),
            target: stated(&self.name),
            uid: owner(&self.uid)?,
            gid: owner(&self.gid)?,
            mode: Some(self.mode),
        })
    }

    fn of(file: &wire::DataUse) -> Self {
        Self {
            name: file.target.clone().unwrap_or_default(),
            uid: file.uid.to_string(),
            gid: file.gid.to_string(),
            mode: file.mode.unwrap_or(0o444),
        }
    }
}

/// A health check in netd's form.
pub(crate) fn health(config: &HealthConfig) -> wire::Health {
    let stated = |time: i64| (time != 0).then(|| millis(time));
    wire::Health {
        test: match config.test.as_slice() {
            [kind, command] if kind == "CMD-SHELL" => {
                vec!["/bin/sh".to_owned(), "-c".to_owned(), command.clone()]
            }
            [kind, command @ ..] if kind == "CMD" => command.to_vec(),
            test => test.to_vec(),
        },
        interval_ms: stated(config.interval),
        timeout_ms: stated(config.timeout),
        retries: (config.retries != 0).then_some(config.retries),
        start_period_ms: stated(config.start_period),
        start_interval_ms: stated(config.start_interval),
    }
}

/// The test of a health check in Docker's form.
fn test(test: &[String]) -> Vec<String> {
    let with = |kind: &str, words: &[String]| {
        let kind = std::iter::once(kind.to_owned());
        kind.chain(words.iter().cloned()).collect()
    };
    match test {
        [] => Vec::new(),
        [word] if word == "NONE" => test.to_vec(),
        [shell, option, command] if shell == "/bin/sh" && option == "-c" => {
            with("CMD-SHELL", std::slice::from_ref(command))
        }
        words => with("CMD", words),
    }
}

impl HealthConfig {
    pub(crate) fn of(health: &wire::Health) -> Self {
        let time = |milliseconds: Option<u64>| nanos(milliseconds.unwrap_or_default());
        Self {
            test: test(&health.test),
            interval: time(health.interval_ms),
            timeout: time(health.timeout_ms),
            start_period: time(health.start_period_ms),
            start_interval: time(health.start_interval_ms),
            retries: health.retries.unwrap_or_default(),
        }
    }
}

impl Ulimit {
    pub(crate) fn wire(&self) -> (String, wire::Ulimit) {
        // -1 is no limit.
        let (soft, hard) = (self.soft.cast_unsigned(), self.hard.cast_unsigned());
        (self.name.clone(), wire::Ulimit { soft, hard })
    }

    pub(crate) fn of((name, limit): (&String, &wire::Ulimit)) -> Self {
        Self {
            name: name.clone(),
            hard: limit.hard.cast_signed(),
            soft: limit.soft.cast_signed(),
        }
    }
}

/// A mount in netd's form.
pub(crate) fn mount(mount: &Mount) -> Result<wire::Mount> {
    let volume = mount.volume_options.clone().unwrap_or_default();
    let driver = volume.driver_config.unwrap_or_default();
    if !["", "local"].contains(&driver.name.as_str()) {
        let name = driver.name;
        return Err(Error::not_found(format!("plugin \"{name}\" not found")));
    }
    let memory = mount.tmpfs_options.clone().unwrap_or_default();
    let bind = mount.bind_options.clone().unwrap_or_default();
    let bind_recursive = match (
        bind.non_recursive,
        bind.read_only_non_recursive,
        bind.read_only_force_recursive,
    ) {
        (false, false, false) => None,
        (true, _, false) => Some(wire::BindRecursive::Disabled),
        (false, true, false) => mount.read_only.then_some(wire::BindRecursive::Writable),
        (false, false, true) => Some(wire::BindRecursive::ReadOnly),
        (_, _, true) => {
            let text =
                "ReadOnlyForceRecursive conflicts with NonRecursive and ReadOnlyNonRecursive";
            return Err(Error::invalid(text.to_owned()));
        }
    };
    Ok(wire::Mount {
        bind_recursive,
        subpath: stated(&volume.subpath),
        kind: word(&mount.kind, "mount type")?,
        source: stated(&mount.source),
        target: mount.target.clone(),
        read_only: mount.read_only,
        propagation: stated(&bind.propagation),
        volume_options: driver.options,
        volume_labels: volume.labels,
        no_copy: volume.no_copy,
        tmpfs_size: memory.size_bytes,
        tmpfs_mode: memory.mode,
    })
}

impl Mount {
    pub(crate) fn of(mount: &wire::Mount) -> Self {
        let has_memory = mount.tmpfs_size != 0 || mount.tmpfs_mode.is_some();
        let has_driver = !mount.volume_options.is_empty();
        let has_options = mount.no_copy
            || has_driver
            || !mount.volume_labels.is_empty()
            || mount.subpath.is_some();
        let recursive = mount.bind_recursive.unwrap_or_default();
        let is_special = mount.propagation.is_some() || recursive != wire::BindRecursive::Enabled;
        let is_memory = mount.kind == wire::MountKind::Tmpfs;
        Self {
            kind: mount.kind.as_str().to_owned(),
            source: mount.source.clone().unwrap_or_default(),
            target: mount.target.clone(),
            read_only: mount.read_only,
            bind_options: is_special.then(|| BindOptions {
                propagation: mount.propagation.clone().unwrap_or_default(),
                non_recursive: recursive == wire::BindRecursive::Disabled,
                read_only_non_recursive: recursive == wire::BindRecursive::Writable,
                read_only_force_recursive: recursive == wire::BindRecursive::ReadOnly,
            }),
            volume_options: has_options.then(|| VolumeOptions {
                no_copy: mount.no_copy,
                subpath: mount.subpath.clone().unwrap_or_default(),
                labels: mount.volume_labels.clone(),
                driver_config: has_driver.then(|| VolumeDriver {
                    name: "local".to_owned(),
                    options: mount.volume_options.clone(),
                }),
            }),
            tmpfs_options: (is_memory && has_memory).then_some(TmpfsOptions {
                size_bytes: mount.tmpfs_size,
                mode: mount.tmpfs_mode,
            }),
        }
    }
}
