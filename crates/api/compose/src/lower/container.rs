//! The process of a service's tasks, and its container.

use api::cluster::{
    BlockLimit, BlockLimitKind, Cgroup, Container, Health, Resources, SecurityOption, TaskSpec,
};

use super::template::escape;
use super::{Lowering, parse};
use crate::problem::{Cause, Result};
use crate::reader::resolve;
use crate::tree::Node;

const LOG_DRIVERS: [&str; 7] = [
    "json-file",
    "local",
    "none",
    "journald",
    "syslog",
    "fluentd",
    "gelf",
];

impl Lowering<'_> {
    /// The fields of a task that describe its process.
    pub(super) fn task(&mut self, service: &Node) -> Result<TaskSpec> {
        let command = &service["command"];
        if command.is_list() && command.items().is_empty() && !service.has("entrypoint") {
            self.ignore(
                command,
                "an empty command",
                "the image's command is used; state the entrypoint",
            );
        }
        // A name without a value is not passed on, which leaves the image's value.
        let variables = service["environment"].entries();
        let variables =
            variables.filter_map(|(name, it)| Some(escape(&format!("{name}={}", it.text()?))));
        Ok(TaskSpec {
            command: command.texts(),
            environment: variables.collect(),
            directory: service["working_dir"].stated(),
            user: service["user"].stated(),
            hostname: service["hostname"].stated().map(|it| escape(&it)),
            labels: self.labels(&service["labels"]),
            stop_signal: service["stop_signal"].stated(),
            stop_grace_ms: service["stop_grace_period"].millis(),
            health: health(&service["healthcheck"])?,
            secrets: self.data_uses(service, "secrets")?,
            configs: self.data_uses(service, "configs")?,
            cap_add: Some(service["cap_add"].texts()),
            cap_drop: Some(service["cap_drop"].texts()),
            ..TaskSpec::default()
        })
    }

    /// The container without its image and mounts.
    pub(super) fn container(&mut self, service: &Node, resources: &Resources) -> Result<Container> {
        let (entrypoint, driver) = (&service["entrypoint"], &service["logging"]["driver"]);
        if driver
            .stated()
            .is_some_and(|it| !LOG_DRIVERS.contains(&it.as_str()))
        {
            return Err(driver.expected("driver", LOG_DRIVERS.join(" or ")));
        }
        is_host(service, "userns_mode", &[])?;
        let servers = service["dns"].items().iter();
        let servers = servers.filter_map(|it| parse(it, "dns", "an IP address").transpose());
        let mut container = Container {
            entrypoint: entrypoint.is_list().then(|| entrypoint.texts()),
            groups: service["group_add"].texts(),
            read_only: service["read_only"].is_true(),
            init: service["init"].is_true(),
            tty: service["tty"].is_true(),
            open_stdin: service["stdin_open"].is_true(),
            privileged: service["privileged"].is_true(),
            dns_servers: servers.collect::<Result<_>>()?,
            dns_search: service["dns_search"].texts(),
            dns_options: service["dns_opt"].texts(),
            domain_name: service["domainname"].as_str().to_owned(),
            sysctls: service["sysctls"].pairs(),
            annotations: service["annotations"].pairs(),
            log_driver: driver.stated(),
            log_options: service["logging"]["options"].pairs(),
            host_processes: is_host(service, "pid", &[])?,
            host_ipc: is_host(service, "ipc", &["private", "shareable"])?,
            host_uts: is_host(service, "uts", &[])?,
            host_cgroups: service["cgroup"].text().map(|it| it == "host"),
            oom_score: service["oom_score_adj"].or_zero()?,
            shm_size: service["shm_size"].or_zero()?,
            device_rules: service["device_cgroup_rules"].texts(),
            cgroup: cgroup(service, resources.limit_memory_bytes)?,
            ..Container::default()
        };
        add_hosts_and_limits(&mut container, service)?;
        add_devices(&mut container, service)?;
        for option in service["security_opt"].items() {
            self.security_option(option)?.apply(&mut container);
        }
        Ok(container)
    }

    fn security_option(&mut self, node: &Node) -> Result<SecurityOption> {
        let mut text = node.as_str().to_owned();
        if let Some(("seccomp", file)) = text.split_once(['=', ':'])
            && !["unconfined", "builtin"].contains(&file)
            && !file.starts_with('{')
        {
            let (profile, _) = self.reader.text(&node.at, &resolve(self.directory, file))?;
            text = format!("seccomp={profile}");
        }
        let option = text
            .parse()
            .map_err(|reason| node.unsupported("security_opt", reason))?;
        if matches!(option, SecurityOption::Label(_)) {
            self.ignore(node, node.as_str(), "netd sets no SELinux labels");
        }
        Ok(option)
    }
}

/// Whether the container shares a namespace with its node.
fn is_host(service: &Node, key: &str, private: &[&str]) -> Result<bool> {
    match service[key].as_str() {
        "host" => Ok(true),
        mode if mode.is_empty() || private.contains(&mode) => Ok(false),
        _ => Err(service[key].unsupported(
            key,
            "a task shares namespaces only with its node, by `host`",
        )),
    }
}

/// Adds the keys that a service and its build have in common.
pub(super) fn add_hosts_and_limits(container: &mut Container, parent: &Node) -> Result<()> {
    for host in parent["extra_hosts"].items() {
        container
            .add_host(host.as_str())
            .map_err(|error| host.problem(error))?;
    }
    for (name, limit) in parent["ulimits"].entries() {
        let [soft, hard] = ["soft", "hard"].map(|it| limit[it].integer().or(limit.integer()));
        let (soft, hard) = soft
            .zip(hard)
            .ok_or_else(|| limit.expected("ulimits", "an integer"))?;
        let added = container.add_ulimit(&format!("{name}={soft}:{hard}"));
        added.map_err(|error| limit.problem(error))?;
    }
    Ok(())
}

fn add_devices(container: &mut Container, service: &Node) -> Result<()> {
    for device in service["devices"].items() {
        let [source, target, permissions] =
            ["source", "target", "permissions"].map(|it| device[it].as_str());
        container.add_device(source, target, permissions);
    }
    let reserved = &service["deploy"]["resources"]["reservations"]["devices"];
    for request in service["gpus"].items().iter().chain(reserved.items()) {
        let mut capabilities = request["capabilities"].items().iter();
        if let Some(tpu) = capabilities.find(|it| it.as_str() == "tpu") {
            return Err(tpu.unsupported("the capability", "name the device by CDI under `devices`"));
        }
        let ids = request["device_ids"].texts();
        let count = request["count"]
            .integer()
            .unwrap_or(-i64::from(ids.is_empty()));
        let added = container.add_gpus(request["driver"].as_str(), count, &ids);
        added.map_err(|error| request.problem(error))?;
        if container.cdi_devices.len() > 1024 {
            return Err(request.problem(Cause::Limit("a service has more than 1,024 devices")));
        }
    }
    Ok(())
}

fn cgroup(service: &Node, memory_bytes: u64) -> Result<Cgroup> {
    let (block, swap) = (&service["blkio_config"], &service["memswap_limit"]);
    let mut cgroup = Cgroup {
        cpu_shares: service["cpu_shares"].or_zero()?,
        cpuset_cpus: service["cpuset"].as_str().to_owned(),
        memory_reservation_bytes: service["mem_reservation"].or_zero()?,
        // -1 is the default.
        swappiness: service["mem_swappiness"].ranged().unwrap_or_default(),
        block_weight: block["weight"].or_zero()?,
        ..Cgroup::default()
    };
    let limited = cgroup.set_total_swap(swap.or_zero()?, (0, memory_bytes));
    limited.map_err(|error| swap.problem(error))?;
    for (key, field, kind) in [
        ("weight_device", "weight", BlockLimitKind::Weight),
        ("device_read_bps", "rate", BlockLimitKind::ReadBytes),
        ("device_write_bps", "rate", BlockLimitKind::WriteBytes),
        ("device_read_iops", "rate", BlockLimitKind::Reads),
        ("device_write_iops", "rate", BlockLimitKind::Writes),
    ] {
        for item in block[key].items() {
            let (path, value) = (item["path"].as_str().to_owned(), item[field].or_zero()?);
            cgroup.block_limits.push(BlockLimit { path, kind, value });
        }
    }
    Ok(cgroup)
}

pub(super) fn is_disabled(health: &Node) -> bool {
    let kind = health["test"].items().first();
    health["disable"].is_true() || kind.is_some_and(|it| it.as_str() == "NONE")
}

fn health(node: &Node) -> Result<Option<Health>> {
    let time = |key| node[key].millis().filter(|it| *it > 0);
    let test = match is_disabled(node) {
        true => vec!["NONE".to_owned()],
        false => Health::test_from_docker(&node["test"].texts()),
    };
    let health = Health {
        test,
        interval_ms: time("interval"),
        timeout_ms: time("timeout"),
        retries: node["retries"].ranged()?.filter(|it| *it > 0),
        start_period_ms: time("start_period"),
        start_interval_ms: time("start_interval"),
    };
    Ok((health != Health::default()).then_some(health))
}
