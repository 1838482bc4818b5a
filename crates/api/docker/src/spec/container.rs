//! Containers of services.

use api::cluster::{self as wire, Contents};
use serde::{Deserialize, Serialize};

use super::mount::{Mount, mount};
use super::{Labels, Nothing, is_default, millis, nanos};
use crate::error::{Error, Result};
use crate::names::Names;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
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
    pub(super) privileges: Option<Privileges>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) init: Option<bool>,
    #[serde(skip_serializing_if = "String::is_empty")]
    stop_signal: String,
    #[serde(rename = "TTY", skip_serializing_if = "is_default")]
    tty: bool,
    #[serde(skip_serializing_if = "is_default")]
    open_stdin: bool,
    #[serde(skip_serializing_if = "is_default")]
    read_only: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) mounts: Vec<Mount>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stop_grace_period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) healthcheck: Option<HealthConfig>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) hosts: Vec<String>,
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
    pub(super) capability_add: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) capability_drop: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) ulimits: Vec<Ulimit>,
    #[serde(skip_serializing_if = "is_default")]
    oom_score_adj: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Privileges {
    /// Kept for clients only, like the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    credential_spec: Option<serde_json::Value>,
    #[serde(rename = "SELinuxContext", skip_serializing_if = "Option::is_none")]
    selinux_context: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seccomp: Option<Profile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    app_armor: Option<Profile>,
    no_new_privileges: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Profile {
    mode: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    profile: Option<Contents>,
}

impl Profile {
    fn of(mode: &str) -> Self {
        Self {
            mode: mode.to_owned(),
            profile: None,
        }
    }
}

impl Privileges {
    pub(super) fn apply(&self, container: &mut wire::Container) -> Result<()> {
        let invalid = |noun, mode| Error::invalid(format!("invalid {noun} mode: \"{mode}\""));
        let seccomp = self.seccomp.clone().unwrap_or_default();
        match (seccomp.mode.as_str(), seccomp.profile) {
            ("" | "default", _) => {}
            ("unconfined", _) => container.unfiltered = true,
            ("custom", Some(Contents(profile)))
                if serde_json::from_slice::<Nothing>(&profile).is_ok() =>
            {
                container.seccomp = String::from_utf8_lossy(&profile).into_owned();
            }
            ("custom", _) => {
                return Err(Error::invalid(
                    "a custom seccomp profile must be a JSON object",
                ));
            }
            (mode, _) => return Err(invalid("seccomp", mode)),
        }
        let apparmor = self.app_armor.clone().unwrap_or_default();
        match apparmor.mode.as_str() {
            "" | "default" => {}
            "disabled" => "unconfined".clone_into(&mut container.apparmor),
            mode => return Err(invalid("AppArmor", mode)),
        }
        container.no_new_privileges = self.no_new_privileges;
        Ok(())
    }

    pub(super) fn of(container: &wire::Container) -> Option<Self> {
        let custom = (!container.seccomp.is_empty()).then(|| Profile {
            profile: Some(Contents(container.seccomp.clone().into_bytes())),
            ..Profile::of("custom")
        });
        let privileges = Self {
            seccomp: container
                .unfiltered
                .then(|| Profile::of("unconfined"))
                .or(custom),
            app_armor: (container.apparmor == "unconfined").then(|| Profile::of("disabled")),
            no_new_privileges: container.no_new_privileges,
            ..Self::default()
        };
        (!is_default(&privileges)).then_some(privileges)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DnsConfig {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nameservers: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    search: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    options: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SecretReference {
    file: FileTarget,
    #[serde(rename = "SecretID")]
    secret_id: String,
    secret_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ConfigReference {
    file: FileTarget,
    #[serde(rename = "ConfigID")]
    config_id: String,
    config_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct HealthConfig {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    test: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    interval: i64,
    #[serde(skip_serializing_if = "is_default")]
    timeout: i64,
    #[serde(skip_serializing_if = "is_default")]
    start_period: i64,
    #[serde(skip_serializing_if = "is_default")]
    start_interval: i64,
    #[serde(skip_serializing_if = "is_default")]
    retries: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Ulimit {
    name: String,
    hard: i64,
    soft: i64,
}

pub(super) fn stated(text: &str) -> Option<String> {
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
        let servers = self.dns_config.nameservers.iter();
        let servers = servers.map(|it| {
            let address = it.parse();
            address.map_err(|_| Error::invalid(format!("{it} is not a valid name server address")))
        });
        let secrets = self.secrets.iter();
        let secrets = secrets.map(|it| it.file.wire((&it.secret_id, &it.secret_name)));
        let configs = self.configs.iter();
        let configs = configs.map(|it| it.file.wire((&it.config_id, &it.config_name)));
        let mut container = wire::Container {
            image: self.image.clone(),
            entrypoint: (!self.command.is_empty()).then(|| self.command.clone()),
            groups: self.groups.clone(),
            mounts: self.mounts.iter().map(mount).collect::<Result<_>>()?,
            read_only: self.read_only,
            init: self.init.unwrap_or_default(),
            tty: self.tty,
            dns_search: self.dns_config.search.clone(),
            dns_options: self.dns_config.options.clone(),
            sysctls: self.sysctls.clone(),
            ulimits: self.ulimits.iter().map(Ulimit::wire).collect(),
            dns_servers: servers.collect::<Result<_>>()?,
            open_stdin: self.open_stdin,
            oom_score: self.oom_score_adj,
            ..wire::Container::default()
        };
        for line in &self.hosts {
            container.add_hosts_line(line)?;
        }
        if let Some(privileges) = &self.privileges {
            privileges.apply(&mut container)?;
        }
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
            container: Some(container),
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
        let (privileges, hosts) = (Privileges::of(&container), host_lines(&container));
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
            privileges,
            init: container.init.then_some(true),
            stop_signal: task.stop_signal.clone().unwrap_or_default(),
            tty: container.tty,
            open_stdin: container.open_stdin,
            read_only: container.read_only,
            mounts: container.mounts.iter().map(Mount::of).collect(),
            stop_grace_period: task.stop_grace_ms.map(nanos),
            healthcheck: task.health.as_ref().map(HealthConfig::of),
            hosts,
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

/// Further lines of `/etc/hosts`, one for each name.
pub(super) fn host_lines(container: &wire::Container) -> Vec<String> {
    let hosts = container.hosts.iter();
    let hosts = hosts.map(|it| format!("{} {}", it.address, it.name));
    let own = container.gateway_hosts.iter();
    hosts
        .chain(own.map(|name| format!("host-gateway {name}")))
        .collect()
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
        test: wire::Health::test_from_docker(&config.test),
        interval_ms: stated(config.interval),
        timeout_ms: stated(config.timeout),
        retries: (config.retries != 0).then_some(config.retries),
        start_period_ms: stated(config.start_period),
        start_interval_ms: stated(config.start_interval),
    }
}

impl HealthConfig {
    pub(crate) fn of(health: &wire::Health) -> Self {
        let time = |milliseconds: Option<u64>| nanos(milliseconds.unwrap_or_default());
        Self {
            test: health.docker_test(),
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
