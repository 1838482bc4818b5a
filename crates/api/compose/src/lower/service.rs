//! Services: mode, dependencies, restarts, placement, resources and updates.

use std::collections::{BTreeMap, BTreeSet};

use api::PortMode;
use api::cluster::{
    EndpointMode, Mode, Placement, Resources, Restart, RestartCondition, ServiceSpec, TaskSpec,
    UpdatePolicy,
};
use api::{ADDRESSES_LABEL, COMPOSE_LABEL, NETWORK_OF_LABEL, SCHEDULE_LABEL};

use super::{Lowering, check_name};
use crate::complete::references;
use crate::deployment::{Condition, Dependency, Pull, Service};
use crate::problem::{Cause, Result};
use crate::tree::Node;

/// The label in which `docker stack` keeps the image as the file names it.
const IMAGE_LABEL: &str = "com.docker.stack.image";
/// Restarts of an awaited job that states no limit: it must not go on after its deploy has failed.
const JOB_ATTEMPTS: u64 = 3;
const COMPLETED: &str = "service_completed_successfully";

/// The references between services that change their targets.
#[derive(Default)]
pub(super) struct Uses<'a> {
    /// Services whose completion is waited for.
    awaited: BTreeSet<&'a str>,
    /// Whether a service has `deploy` with more than the resources, which Compose applies, too.
    is_for_swarm: bool,
    /// The items of `links`, by the service that they name.
    pub(super) links: BTreeMap<&'a str, Vec<Node>>,
    /// The services that mount each volume.
    pub(super) volumes: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a> Uses<'a> {
    pub(super) fn of(services: &'a Node) -> Self {
        let mut uses = Self::default();
        for (key, service) in services.entries() {
            uses.is_for_swarm |= service["deploy"].keys().any(|it| it != "resources");
            let dependencies = service["depends_on"].entries();
            let awaited = dependencies.filter(|(_, it)| it["condition"].as_str() == COMPLETED);
            uses.awaited.extend(awaited.map(|(name, _)| name));
            for link in service["links"].items() {
                if let Some((target, alias)) = link.as_str().split_once(':') {
                    let aliases = uses.links.entry(target).or_default();
                    aliases.push(Node::new(&link.at, alias));
                }
            }
            for (volume, _) in references(service, "volumes") {
                uses.volumes.entry(volume).or_default().insert(key);
            }
        }
        uses
    }
}

impl Lowering<'_> {
    /// The labels of a task for its fixed addresses, and for the service whose network it shares.
    fn network_labels(&self, node: &Node) -> Result<Vec<(String, String)>> {
        let mut fixed = Vec::new();
        for (_, network) in node["networks"].entries() {
            fixed.extend(
                super::networks::fixed_addresses(network)?
                    .iter()
                    .map(ToString::to_string),
            );
        }
        let addresses = (!fixed.is_empty()).then(|| (ADDRESSES_LABEL.to_owned(), fixed.join(",")));
        let provider = node["network_mode"].as_str().strip_prefix("service:");
        let provider = provider.map(|key| (NETWORK_OF_LABEL.to_owned(), self.service_name(key)));
        Ok(addresses.into_iter().chain(provider).collect())
    }

    pub(super) fn service(&mut self, key: &str, node: &Node) -> Result<()> {
        let (name, deploy) = (self.service_name(key), &node["deploy"]);
        check_name(node, "name of the service", &name)?;
        let image = node["image"].stated();
        let image = image.unwrap_or_else(|| name.to_ascii_lowercase());
        let is_awaited = self.uses.awaited.contains(key);
        let deployed = self.site.services.get(&name);
        let is_for_compose = deployed.map_or(!self.uses.is_for_swarm, |it| {
            it.labels.contains_key(COMPOSE_LABEL)
        });
        let mut mode = mode(node)?;
        let mut restart = restart(node)?;
        if is_scheduled(node, is_awaited)? {
            mode = as_job(mode);
        } else if is_awaited {
            mode = as_job(mode);
            if node["restart"].is_null() && deploy["restart_policy"].is_null() {
                restart.condition = RestartCondition::None;
            } else if restart.max_attempts == 0 {
                restart.max_attempts = JOB_ATTEMPTS;
            }
        } else if is_for_compose
            && node["restart"].is_null()
            && node["deploy"]["restart_policy"].is_null()
        {
            restart.condition = RestartCondition::OnFailure;
        }
        let mode = with_present_replicas(mode, node, deployed);
        if mode == (Mode::Replicated { replicas: 0 }) && stated_replicas(node).is_null() {
            let text = format!(
                "service {key} stays at 0 replicas, so this release does not run: scale it, or state `replicas`"
            );
            self.reader.warn(&node.at, text);
        }
        let mut task = TaskSpec {
            networks: self.network_uses(key, node)?,
            resources: resources(node)?,
            placement: placement(node)?,
            restart,
            ..self.task(node)?
        };
        task.labels.extend(self.network_labels(node)?);
        let mut container = self.container(node, &task.resources)?;
        container.image.clone_from(&image);
        container.mounts = self.mounts((&name, node), mode, &mut task)?;
        task.container = Some(container);
        let mut spec = ServiceSpec {
            name: name.clone(),
            labels: self.labels(&deploy["labels"]),
            mode,
            endpoint_mode: deploy["endpoint_mode"].as_str().parse().unwrap_or_default(),
            ports: self.ports(&node["ports"], &task.networks)?,
            task,
            ..ServiceSpec::default()
        };
        std::mem::take(&mut self.tie).state(&mut spec, self.site.is_forced);
        spec.labels.insert(IMAGE_LABEL.to_owned(), image.clone());
        spec.labels
            .extend(is_for_compose.then(|| (COMPOSE_LABEL.to_owned(), "true".to_owned())));
        for (key, policy) in [
            ("update_config", &mut spec.update),
            ("rollback_config", &mut spec.rollback),
        ] {
            if mode == as_job(mode) && deploy.has(key) {
                self.ignore(
                    &deploy[key],
                    key,
                    "the service is a job, whose tasks are not replaced",
                );
            } else {
                *policy = update_policy(&deploy[key])?;
            }
        }
        let has_ingress = spec.ports.iter().any(|it| it.mode == PortMode::Ingress);
        if has_ingress && spec.endpoint_mode == EndpointMode::RoundRobin {
            let cause = Cause::Conflict("endpoint_mode dnsrr", "ports that lack `mode: host`");
            return Err(deploy["endpoint_mode"].problem(cause));
        }
        let spec = spec.with_label_settings();
        let spec = spec.map_err(|error| deploy["labels"].problem(error))?;
        let service = Service {
            key: key.to_owned(),
            name,
            dependencies: self.dependencies(&node["depends_on"])?,
            build: self.build(node, image)?,
            pull: self.pull(node)?,
            runs_always: std::mem::take(&mut self.has_input) && is_awaited,
        };
        self.deployment.spec.services.push(spec);
        self.deployment.services.push(service);
        Ok(())
    }

    fn dependencies(&mut self, stated: &Node) -> Result<Vec<Dependency>> {
        let dependency = |(key, node): (&str, &Node)| {
            let health = &self.root["services"][key]["healthcheck"];
            let condition = match node["condition"].as_str() {
                COMPLETED => Condition::Completed,
                "service_healthy" if super::container::is_disabled(health) => {
                    let cause = Cause::Conflict("service_healthy", "a disabled health check");
                    return Err(node.problem(cause));
                }
                "service_healthy" => {
                    if health.map().is_none() {
                        let text = format!(
                            "{key} has no healthcheck: unless its image has one, it counts as healthy once it runs"
                        );
                        self.reader.warn(&node.at, text);
                    }
                    Condition::Healthy
                }
                _ => Condition::Started,
            };
            Ok(Dependency {
                service: self.service_name(key),
                condition,
                is_required: node["required"].is_true(),
                restarts: node["restart"].is_true(),
            })
        };
        stated.entries().map(dependency).collect()
    }

    fn pull(&mut self, service: &Node) -> Result<Pull> {
        let node = &service["pull_policy"];
        let policy = node.text().unwrap_or("missing");
        match policy {
            "missing" => Ok(Pull::Missing),
            "always" => Ok(Pull::Always),
            "build" if service.has("build") => Ok(Pull::Build),
            "build" => Err(node.problem(Cause::Missing("build"))),
            "never" => {
                self.ignore(
                    node,
                    "pull_policy never",
                    "an image that no node has is pulled",
                );
                Ok(Pull::Missing)
            }
            _ if ["refresh", "daily", "weekly"].contains(&policy)
                || policy.starts_with("every_") =>
            {
                let text = format!("pull_policy {policy} looks the image up at every deploy");
                self.reader.warn(&node.at, text);
                Ok(Pull::Always)
            }
            _ => Err(node.expected("pull_policy", "always, missing, never or build")),
        }
    }
}

/// The first of two keys with one meaning that is stated.
fn either<'a>(one: &'a Node, other: &'a Node) -> &'a Node {
    if one.is_null() { other } else { one }
}

fn stated_replicas(service: &Node) -> &Node {
    either(&service["deploy"]["replicas"], &service["scale"])
}

/// A file without a number leaves it to `service scale`.
fn with_present_replicas(mode: Mode, service: &Node, deployed: Option<&ServiceSpec>) -> Mode {
    match (mode, deployed.map(|spec| spec.mode)) {
        (Mode::Replicated { .. }, Some(present @ Mode::Replicated { .. }))
            if stated_replicas(service).is_null() =>
        {
            present
        }
        _ => mode,
    }
}

fn mode(service: &Node) -> Result<Mode> {
    let stated = stated_replicas(service);
    let replicas = stated.ranged()?.unwrap_or(1);
    match service["deploy"]["mode"].as_str() {
        "global" | "global-job" if !stated.is_null() => {
            Err(stated.problem(Cause::Conflict("replicas", "a global mode")))
        }
        "global" => Ok(Mode::Global),
        "global-job" => Ok(Mode::GlobalJob),
        "replicated-job" => Ok(as_job(Mode::Replicated { replicas })),
        _ => Ok(Mode::Replicated { replicas }),
    }
}

/// A deploy does not run a scheduled job, so no service can wait for it.
fn is_scheduled(service: &Node, is_awaited: bool) -> Result<bool> {
    let has_label = [service, &service["deploy"]]
        .iter()
        .any(|it| it["labels"].has(SCHEDULE_LABEL));
    if has_label && is_awaited {
        return Err(service.problem(Cause::Conflict(
            SCHEDULE_LABEL,
            "a dependency on the completion of this service",
        )));
    }
    Ok(has_label)
}

const fn as_job(mode: Mode) -> Mode {
    match mode {
        Mode::Replicated { replicas } => Mode::ReplicatedJob {
            concurrent: replicas,
            total: replicas,
        },
        Mode::Global => Mode::GlobalJob,
        Mode::ReplicatedJob { .. } | Mode::GlobalJob => mode,
    }
}

/// The fields of `deploy.restart_policy` win over `restart`.
fn restart(service: &Node) -> Result<Restart> {
    let (short, policy) = (&service["restart"], &service["deploy"]["restart_policy"]);
    let stated = either(&policy["condition"], short);
    let invalid = || stated.expected("restart", "no, always, unless-stopped or on-failure[:N]");
    let (condition, attempts) = match stated
        .as_str()
        .split_once(':')
        .unwrap_or((stated.as_str(), "0"))
    {
        ("" | "any" | "always" | "unless-stopped", "0") => (RestartCondition::Any, "0"),
        ("no" | "none", "0") => (RestartCondition::None, "0"),
        ("on-failure", attempts) => (RestartCondition::OnFailure, attempts),
        _ => return Err(invalid()),
    };
    let attempts = attempts.parse().map_err(|_| invalid())?;
    Ok(Restart {
        condition,
        delay_ms: policy["delay"].millis(),
        max_attempts: policy["max_attempts"].ranged()?.unwrap_or(attempts),
        window_ms: policy["window"].millis().unwrap_or_default(),
    })
}

fn placement(service: &Node) -> Result<Placement> {
    let stated = &service["deploy"]["placement"];
    let preferences = stated["preferences"].items().iter();
    // Nodes do not report the variant of their architecture.
    let without_variant = |it: String| it.split('/').take(2).collect::<Vec<_>>().join("/");
    Ok(Placement {
        constraints: stated["constraints"].texts(),
        spread: preferences.filter_map(|it| it["spread"].stated()).collect(),
        max_per_node: stated["max_replicas_per_node"].or_zero()?,
        platforms: service["platform"]
            .stated()
            .map(without_variant)
            .into_iter()
            .collect(),
    })
}

fn resources(service: &Node) -> Result<Resources> {
    let stated = &service["deploy"]["resources"];
    let (limits, reservations) = (&stated["limits"], &stated["reservations"]);
    let mut limit_nano_cpus = nano_cpus(either(&limits["cpus"], &service["cpus"]))?;
    if let Some(quota @ 1..) = service["cpu_quota"].integer() {
        if limit_nano_cpus > 0 {
            return Err(service["cpu_quota"].problem(Cause::Conflict("cpu_quota", "cpus")));
        }
        let period = service["cpu_period"].ranged::<u64>()?.filter(|it| *it > 0);
        limit_nano_cpus =
            quota.unsigned_abs().saturating_mul(1_000_000_000) / period.unwrap_or(100_000);
    }
    let mut reserve_generic = BTreeMap::new();
    for item in reservations["generic_resources"].items() {
        let resource = &item["discrete_resource_spec"];
        reserve_generic.insert(
            resource["kind"].as_str().to_owned(),
            resource["value"].or_zero()?,
        );
    }
    let pids = either(&limits["pids"], &service["pids_limit"]).integer();
    Ok(Resources {
        limit_nano_cpus,
        limit_memory_bytes: either(&limits["memory"], &service["mem_limit"]).or_zero()?,
        // -1 is no limit.
        limit_pids: pids.unwrap_or_default().max(0).unsigned_abs(),
        reserve_nano_cpus: nano_cpus(&reservations["cpus"])?,
        reserve_memory_bytes: reservations["memory"].or_zero()?,
        reserve_generic,
    })
}

fn nano_cpus(node: &Node) -> Result<u64> {
    let nanos = format!("{:.0}", node.number().unwrap_or_default() * 1e9);
    nanos
        .parse()
        .map_err(|_| node.expected("cpus", "a number such as 0.5"))
}

fn update_policy(node: &Node) -> Result<UpdatePolicy> {
    let ratio = &node["max_failure_ratio"];
    let share = ratio.number().unwrap_or_default().to_string().parse().ok();
    let share = share.filter(|it| (0.0..=1.0).contains(it));
    Ok(UpdatePolicy {
        parallelism: node["parallelism"].ranged()?,
        delay_ms: node["delay"].millis().unwrap_or_default(),
        monitor_ms: node["monitor"].millis().filter(|it| *it > 0),
        failure_action: node["failure_action"].as_str().parse().unwrap_or_default(),
        max_failure_ratio: share.ok_or_else(|| ratio.expected("max_failure_ratio", "0 to 1"))?,
        order: node["order"].as_str().parse().unwrap_or_default(),
    })
}
