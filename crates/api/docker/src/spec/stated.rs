//! Settings of a service in the form in which a client has sent them.
//!
//! Managers keep the meaning of a setting only, but clients compare what they read with what they want. So the form is kept beside it,
//! in [`wire::ServiceSpec::docker`], and shown as long as it has the meaning that managers have: netctl may have changed that.

use std::collections::{BTreeMap, BTreeSet};

use api::cluster as wire;
use serde::{Deserialize, Serialize};

use super::container::{Privileges, host_lines};
use super::task::RestartPolicy;
use super::{
    HealthConfig, Mount, NetworkUse, PortConfig, ServiceSpec, Ulimit, UpdateConfig, health,
    is_default, millis, mount, update,
};

/// Swarm's defaults, in milliseconds.
const STOP_GRACE_MS: u64 = 10_000;
const RESTART_DELAY_MS: u64 = 5_000;
const MONITOR_MS: u64 = 5_000;
const HEALTH_INTERVAL_MS: u64 = 30_000;
const HEALTH_START_INTERVAL_MS: u64 = 5_000;
const HEALTH_RETRIES: u32 = 3;
/// The capabilities of a container that neither adds nor drops any.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP \
    SETUID SYS_CHROOT";

/// The stated forms. Later releases may add fields to its JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Stated {
    #[serde(skip_serializing_if = "is_default")]
    constraints: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    healthcheck: Option<HealthConfig>,
    #[serde(skip_serializing_if = "is_default")]
    restart_policy: Option<RestartPolicy>,
    #[serde(skip_serializing_if = "is_default")]
    update_config: Option<UpdateConfig>,
    #[serde(skip_serializing_if = "is_default")]
    rollback_config: Option<UpdateConfig>,
    #[serde(skip_serializing_if = "is_default")]
    stop_grace_period: Option<i64>,
    #[serde(skip_serializing_if = "is_default")]
    init: Option<bool>,
    #[serde(skip_serializing_if = "is_default")]
    privileges: Option<Privileges>,
    /// Added and dropped ones.
    #[serde(skip_serializing_if = "is_default")]
    capabilities: (Vec<String>, Vec<String>),
    #[serde(skip_serializing_if = "is_default")]
    hosts: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    ulimits: Vec<Ulimit>,
    /// Only those that would read back in another form, as in the next two lists.
    #[serde(skip_serializing_if = "is_default")]
    mounts: Vec<Mount>,
    #[serde(skip_serializing_if = "is_default")]
    ports: Vec<PortConfig>,
    #[serde(skip_serializing_if = "is_default")]
    networks: Vec<NetworkUse>,
}

/// Shows the stated form of a setting if it means the same.
fn restore<T: PartialEq, M: PartialEq>(shown: &mut T, stated: T, meaning: impl Fn(&T) -> M) {
    if *shown != stated && meaning(shown) == meaning(&stated) {
        *shown = stated;
    }
}

/// The same for each element of a list.
fn restore_each<T: PartialEq>(shown: &mut [T], mut stated: Vec<T>, plain: fn(&T) -> Option<T>) {
    for shown in shown {
        if let Some(index) = stated
            .iter()
            .position(|it| plain(it).as_ref() == Some(shown))
        {
            *shown = stated.remove(index);
        }
    }
}

/// The elements that differ from their plain form.
fn unusual<T: Clone + PartialEq>(all: &[T], plain: fn(&T) -> Option<T>) -> Vec<T> {
    let all = all.iter().filter(|it| plain(it).as_ref() != Some(it));
    all.cloned().collect()
}

fn plain_mount(stated: &Mount) -> Option<Mount> {
    Some(Mount::of(&mount(stated).ok()?))
}

fn plain_port(stated: &PortConfig) -> Option<PortConfig> {
    Some(PortConfig::of(&stated.wire().ok()?))
}

impl Stated {
    pub(super) fn of(spec: &ServiceSpec) -> Self {
        let (task, container) = (&spec.task_template, &spec.task_template.container_spec);
        // As in Swarm, a port is shown with its protocol and mode.
        let ports = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
        let ports = ports.filter(|it| !it.name.is_empty()).filter_map(|it| {
            let name = it.name.clone();
            Some(PortConfig {
                name,
                ..plain_port(it)?
            })
        });
        let networks = task.networks.iter().chain(&spec.networks);
        Self {
            constraints: task.placement.constraints.clone(),
            healthcheck: container.healthcheck.clone(),
            restart_policy: task.restart_policy.clone(),
            update_config: spec.update_config.clone(),
            rollback_config: spec.rollback_config.clone(),
            stop_grace_period: container.stop_grace_period,
            init: container.init,
            privileges: container.privileges.clone(),
            capabilities: (
                container.capability_add.clone(),
                container.capability_drop.clone(),
            ),
            hosts: container.hosts.clone(),
            ulimits: container.ulimits.clone(),
            mounts: unusual(&container.mounts, plain_mount),
            ports: ports.collect(),
            networks: networks
                .filter(|it| !it.driver_opts.is_empty())
                .cloned()
                .collect(),
        }
    }

    /// Whether such a JSON text has options of networks.
    pub(super) fn has_networks(text: Option<&str>) -> bool {
        text.and_then(|it| serde_json::from_str::<Self>(it).ok())
            .is_some_and(|it| !it.networks.is_empty())
    }

    pub(super) fn to_json(&self) -> String {
        // It always has a JSON form.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Puts the stated forms into `shown`, which is the translation of `spec`.
    pub(super) fn restore(self, shown: &mut ServiceSpec, spec: &wire::ServiceSpec) {
        restore(&mut shown.update_config, self.update_config, update_policy);
        restore(
            &mut shown.rollback_config,
            self.rollback_config,
            update_policy,
        );
        if let Some(endpoint) = &mut shown.endpoint_spec {
            restore_each(&mut endpoint.ports, self.ports, plain_port);
        }
        let task = &mut shown.task_template;
        restore(&mut task.restart_policy, self.restart_policy, restart);
        restore(&mut task.placement.constraints, self.constraints, |all| {
            let compact = |it: &String| it.replace(char::is_whitespace, "").to_lowercase();
            all.iter().map(compact).collect::<Vec<_>>()
        });
        for (shown, used) in task.networks.iter_mut().zip(&spec.task.networks) {
            let is_same = |it: &&NetworkUse| [&shown.target, &used.network].contains(&&it.target);
            if let Some(stated) = self.networks.iter().find(is_same) {
                shown.driver_opts.clone_from(&stated.driver_opts);
            }
        }
        let container = &mut task.container_spec;
        restore(&mut container.healthcheck, self.healthcheck, health_check);
        restore(&mut container.init, self.init, |it| *it == Some(true));
        restore(
            &mut container.stop_grace_period,
            self.stop_grace_period,
            |it| it.map_or(STOP_GRACE_MS, millis),
        );
        restore(&mut container.privileges, self.privileges, |it| {
            let mut container = wire::Container::default();
            it.as_ref()?.apply(&mut container).ok()?;
            Privileges::of(&container)
        });
        restore(&mut container.hosts, self.hosts, |all| {
            let mut container = wire::Container::default();
            let read = all.iter().try_for_each(|it| container.add_hosts_line(it));
            read.ok().map(|()| host_lines(&container))
        });
        restore(&mut container.ulimits, self.ulimits, |all| {
            all.iter().map(Ulimit::wire).collect::<BTreeMap<_, _>>()
        });
        restore_each(&mut container.mounts, self.mounts, plain_mount);
        let (add, drop) = self.capabilities;
        if are_same_capabilities([
            (&add, &drop),
            (&container.capability_add, &container.capability_drop),
        ]) {
            (container.capability_add, container.capability_drop) = (add, drop);
        }
    }
}

fn update_policy(config: &Option<UpdateConfig>) -> Option<wire::UpdatePolicy> {
    let mut policy = update(config.as_ref()).ok()?;
    policy.parallelism.get_or_insert(1);
    policy.monitor_ms.get_or_insert(MONITOR_MS);
    Some(policy)
}

fn restart(policy: &Option<RestartPolicy>) -> Option<wire::Restart> {
    let mut restart = policy.clone().unwrap_or_default().wire().ok()?;
    restart.delay_ms.get_or_insert(RESTART_DELAY_MS);
    Some(restart)
}

fn health_check(config: &Option<HealthConfig>) -> Option<wire::Health> {
    let mut health = health(config.as_ref()?);
    // Without a test, the image has the defaults.
    if !health.test.is_empty() {
        health.interval_ms.get_or_insert(HEALTH_INTERVAL_MS);
        health.timeout_ms.get_or_insert(HEALTH_INTERVAL_MS);
        health
            .start_interval_ms
            .get_or_insert(HEALTH_START_INTERVAL_MS);
        health.retries.get_or_insert(HEALTH_RETRIES);
    }
    Some(health)
}

/// Whether two pairs of added and dropped capabilities agree on the default ones, and on all that either names.
fn are_same_capabilities(pairs: [(&[String], &[String]); 2]) -> bool {
    if pairs[0] == pairs[1] {
        return true;
    }
    let names = |all: &[String]| -> BTreeSet<String> {
        let name = |it: &String| it.to_uppercase().trim_start_matches("CAP_").to_owned();
        all.iter().map(name).collect()
    };
    let pairs = pairs.map(|(add, drop)| (names(add), names(drop)));
    let named = pairs.iter().flat_map(|(add, drop)| add.iter().chain(drop));
    let named = named.map(String::as_str).filter(|it| *it != "ALL");
    // The empty name stands for all others.
    let mut all = named.chain(CAPABILITIES.split(' ')).chain([""]);
    let has_all = pairs.each_ref().map(|(add, _)| add.contains("ALL"));
    all.all(|name| {
        let [first, second] = pairs.each_ref().map(|(add, drop)| {
            let is_default = !drop.contains("ALL") && CAPABILITIES.split(' ').any(|it| it == name);
            !drop.contains(name) && (is_default || add.contains(name) || add.contains("ALL"))
        });
        // Managers list all capabilities but the dropped ones by name.
        first == second || name.is_empty() && has_all[0] && !pairs[0].1.is_empty()
    })
}
