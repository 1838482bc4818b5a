//! The services that a deploy concerns, and the check of the whole stack before anything changes.

use std::collections::{BTreeMap, BTreeSet};

use api::{Client, NodeApi as _, StackObject, StackReport, StackStep};
use compose::{Condition, DataDirectories, Dependency, Externals, Project, Pull, Service, Site};

use super::console::Console;
use super::snapshot::Snapshot;
use super::source;
use crate::args::stack::{DataDirs, Wanted};
use crate::failure::Failure;
use crate::judge::is_current;
use crate::run::service::add_login;

pub(super) struct Plan {
    /// The whole deploy as one step.
    pub(super) step: StackStep,
    /// The services that are not selected, each with a dependency whose change it follows.
    followers: Vec<(String, String)>,
    /// The selected services, each after its dependencies.
    pub(super) services: Vec<Service>,
}

impl Plan {
    /// Reads the present state of a project's stack, on which the meaning of its files depends.
    pub(super) async fn load(
        client: &Client,
        project: &Project,
        wanted: &Wanted,
        console: &mut Console<'_>,
    ) -> Result<(Self, Snapshot), Failure> {
        let before = Snapshot::read(client, &project.name).await?;
        let history = match client.stack_history(&project.name, false).await {
            // The stack is new.
            Err(error) if error.status() == Some(404) => api::StackHistory::default(),
            history => history?,
        };
        let site = Site {
            is_forced: wanted.force_data,
            ties: history.ties,
            ..site(client, (project, wanted), &before).await?
        };
        let mut deployment = project.deployment(&source::Disk, &site)?;
        for warning in &deployment.warnings {
            console.warn(warning.to_string());
        }
        if wanted.with_registry_auth {
            deployment.spec.services.iter_mut().for_each(add_login);
        }
        let name = &project.name;
        let is_service = deployment.services.iter().any(|it| it.key == *name);
        let is_stated = wanted.source.name.is_some() && wanted.services.is_empty();
        if is_stated && is_service && before.services.is_empty() {
            console.warn(format!(
                "{name} is a new stack with all services, since the first argument names the stack; to deploy only the service {name}, use `netctl stack deploy STACK {name}`"
            ));
        }
        check_externals(client, &deployment.externals).await?;
        let exists = |name: &str| before.service(name).is_some();
        let count = deployment.services.len();
        let all = &deployment.services;
        let followers = all
            .iter()
            .flat_map(|it| followed(all, it).map(|other| (it.name.clone(), other.to_owned())));
        let mut followers: Vec<_> = followers.collect();
        let services = select(deployment.services, &wanted.services, exists)?;
        followers.retain(|(name, _)| exists(name) && services.iter().all(|it| it.name != *name));
        let pulled = services
            .iter()
            .filter(|it| wanted.pull || it.pull == Pull::Always);
        let is_repeated = history.is_unfinished;
        // Some services of a release that has failed do not make it one to return to.
        let mut others = before
            .services
            .keys()
            .filter(|name| services.iter().all(|it| it.name != **name));
        let finish = !is_repeated || services.len() == count || others.all(|it| before.works(it));
        let step = StackStep {
            spec: deployment.spec,
            services: services.iter().map(|it| it.name.clone()).collect(),
            resolve: pulled.map(|it| it.name.clone()).collect(),
            prune: wanted.prune,
            finish,
            ..StackStep::default()
        };
        Ok((
            Self {
                step,
                services,
                followers,
            },
            before,
        ))
    }

    /// Names the deploy's hold in its steps, and labels each service with its dependencies.
    pub(super) fn hold(&mut self, hold: String) {
        for service in &self.services {
            let running = service
                .dependencies
                .iter()
                .filter(|it| it.condition != Condition::Completed);
            let names: Vec<_> = running.map(|it| it.service.as_str()).collect();
            let spec = self
                .step
                .spec
                .services
                .iter_mut()
                .find(|it| it.name == service.name);
            if let Some(spec) = spec.filter(|_| !names.is_empty()) {
                spec.labels
                    .insert(api::DEPENDS_ON_LABEL.to_owned(), names.join(","));
            }
        }
        self.step.hold = Some(hold);
    }

    /// Has managers check the step, and adds the services that run again. Returns all changes.
    pub(super) async fn check(
        &mut self,
        client: &Client,
        before: &Snapshot,
        console: &mut Console<'_>,
    ) -> Result<StackReport, Failure> {
        self.resolve_alike();
        let report = client.plan_stack(&console.outcome.name, &self.step).await?;
        for warning in &report.warnings {
            console.warn(warning.clone());
        }
        self.pin(&report.images);
        let changed = report
            .changes
            .iter()
            .filter(|it| it.kind == StackObject::Service);
        let changed: BTreeSet<_> = changed.map(|it| it.name.as_str()).collect();
        for (name, other) in self
            .followers
            .iter()
            .filter(|it| changed.contains(it.1.as_str()))
        {
            console.warn(format!("{name} is not selected, and follows the change of {other} only in the next deploy of all services"));
        }
        let is_due = |name: &str| {
            self.services
                .iter()
                .any(|it| it.name == name && it.runs_always)
                || before.is_stuck(name)
                || self.has_missed_restart(name, before)
        };
        self.step.rerun = reruns(&self.services, &changed, is_due);
        self.step.rerun.retain(|it| self.step.services.contains(it));
        let unchanged = self
            .step
            .services
            .iter()
            .filter(|it| !changed.contains(it.as_str()) && !self.step.rerun.contains(it));
        for name in unchanged.filter(|it| before.has_exited(it)) {
            console.warn(format!("{name} has exited with 0, and does not run again: see `netctl service update --force {name}`"));
        }
        if !self.step.rerun.is_empty() {
            return Ok(client.plan_stack(&console.outcome.name, &self.step).await?);
        }
        Ok(report)
    }

    /// Has all steps deploy the images of the plan: a push during a migration must not mix releases.
    fn pin(&mut self, images: &BTreeMap<String, String>) {
        for spec in &mut self.step.spec.services {
            if let Some((container, image)) =
                spec.task.container.as_mut().zip(images.get(&spec.name))
            {
                container.image.clone_from(image);
            }
        }
        self.step.resolve.retain(|it| !images.contains_key(it));
    }

    /// Whether an earlier deploy, partial or failed, has changed only a dependency that a service follows.
    fn has_missed_restart(&self, name: &str, before: &Snapshot) -> bool {
        let tasks = before.services.get(name).into_iter().flat_map(|it| &it.1);
        let Some(started) = tasks.filter_map(|it| it.created).max() else {
            return false;
        };
        let own = self.services.iter().filter(|it| it.name == name);
        let followed = own.flat_map(|it| followed(&self.services, it));
        followed
            .filter_map(|it| before.services.get(it))
            .any(|(service, tasks)| {
                let update = service
                    .update
                    .as_ref()
                    .filter(|it| !it.state.starts_with("rollback"));
                // A scale resets the status of an update.
                let current = tasks
                    .iter()
                    .filter(|it| is_current(service, it))
                    .filter_map(|it| it.created)
                    .min();
                let is_replaced =
                    current > Some(started) && tasks.iter().any(|it| !is_current(service, it));
                is_replaced || update.map_or(service.created, |it| it.started) > started
            })
    }

    /// Has all services follow a tag that is looked up for one of them, such as a migration with the image that `app` builds.
    fn resolve_alike(&mut self) {
        let step = &mut self.step;
        let services = step
            .spec
            .services
            .iter()
            .filter(|it| step.services.contains(&it.name));
        let images = services.filter_map(|it| {
            let image = &it.task.container.as_ref()?.image;
            Some((&it.name, image.trim_end_matches(":latest")))
        });
        let resolved = images
            .clone()
            .filter(|(name, _)| step.resolve.contains(name));
        let tags: BTreeSet<_> = resolved.map(|(_, image)| image).collect();
        let alike = images.filter(|(_, image)| tags.contains(image));
        step.resolve = alike.map(|(name, _)| name.clone()).collect();
    }
}

async fn site(
    client: &Client,
    (project, wanted): (&Project, &Wanted),
    before: &Snapshot,
) -> Result<Site, Failure> {
    let has_one_node = client
        .membership()
        .await?
        .cluster
        .is_some_and(|cluster| cluster.nodes == 1);
    let nodes = if has_one_node {
        client.nodes().await?
    } else {
        Vec::new()
    };
    let names = project.network_names();
    let networks = if names.is_empty() {
        Vec::new()
    } else {
        client.list_networks(None, &names).await?
    };
    let mut site = Site {
        internal_networks: networks
            .into_iter()
            .filter(|it| it.internal)
            .map(|it| it.name)
            .collect(),
        is_only_node: nodes.len() == 1 && client.is_local(),
        data_directories: wanted.data_dirs.map(|it| match it {
            DataDirs::Node => DataDirectories::Node,
            DataDirs::Volume => DataDirectories::Volume,
        }),
        services: before
            .services
            .iter()
            .map(|(name, (it, _))| (name.clone(), it.spec.clone()))
            .collect(),
        ..Site::default()
    };
    site.node = match &nodes[..] {
        [only] => only.name.clone(),
        _ => client.host().await?.node,
    };
    if project.has_written_binds() {
        for volume in client.cluster_volumes().await? {
            site.idle_volumes
                .extend(volume.is_unused().then(|| volume.name.clone()));
            site.volumes.insert(volume.name);
        }
    }
    Ok(site)
}

/// The named services, the jobs that they wait for, and dependencies that the cluster lacks. All without names.
fn select(
    mut services: Vec<Service>,
    names: &[String],
    exists: impl Fn(&str) -> bool,
) -> Result<Vec<Service>, Failure> {
    let mut selected = BTreeSet::new();
    for name in names {
        let Some(service) = services.iter().find(|it| it.key == *name) else {
            let known: Vec<_> = services.iter().map(|it| it.key.as_str()).collect();
            return Err(Failure::Over(format!(
                "the files have no service {name}, only {}",
                known.join(", ")
            )));
        };
        selected.insert(service.name.clone());
    }
    for service in services.iter().rev() {
        if selected.contains(&service.name) {
            let is_needed =
                |it: &&Dependency| it.condition == Condition::Completed || !exists(&it.service);
            selected.extend(
                service
                    .dependencies
                    .iter()
                    .filter(is_needed)
                    .map(|it| it.service.clone()),
            );
        }
    }
    services.retain(|it| names.is_empty() || selected.contains(&it.name));
    Ok(services)
}

/// The unchanged services that get new tasks: those that have failed for good, jobs that a changing service waits for or that
/// work on one, and services that restart with a changing dependency.
fn reruns(
    services: &[Service],
    changed: &BTreeSet<&str>,
    is_stuck: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut all = changed.clone();
    all.extend(
        services
            .iter()
            .map(|it| it.name.as_str())
            .filter(|it| is_stuck(it)),
    );
    let mut count = 0;
    while count < all.len() {
        count = all.len();
        for service in services {
            for dependency in &service.dependencies {
                if dependency.condition == Condition::Completed
                    && all.contains(service.name.as_str())
                {
                    all.insert(&dependency.service);
                }
            }
            if followed(services, service).any(|it| all.contains(it)) {
                all.insert(&service.name);
            }
        }
    }
    all.difference(changed).map(|it| (*it).to_owned()).collect()
}

/// The dependencies after whose change a service gets new tasks.
fn followed<'a>(all: &[Service], service: &'a Service) -> impl Iterator<Item = &'a str> {
    let mut dependencies = all.iter().flat_map(|it| &it.dependencies);
    let is_job =
        dependencies.any(|it| it.condition == Condition::Completed && it.service == service.name);
    let follows =
        move |it: &&Dependency| it.restarts || is_job && it.condition != Condition::Completed;
    service
        .dependencies
        .iter()
        .filter(follows)
        .map(|it| it.service.as_str())
}

async fn check_externals(client: &Client, externals: &Externals) -> Result<(), Failure> {
    let mut missing = Vec::new();
    let mut check = |kind: &str, names: &BTreeSet<String>, exists: &dyn Fn(&String) -> bool| {
        let names = names.iter().filter(|it| !exists(it));
        missing.extend(names.map(|name| {
            format!("external {kind} {name} does not exist: see `netctl {kind} create`")
        }));
    };
    let names = [&externals.networks, &externals.secrets, &externals.configs];
    let names = Vec::from_iter(names.into_iter().flatten().cloned());
    if !names.is_empty() {
        let known = client.list_references(&names).await?;
        check("network", &externals.networks, &|it| {
            known.networks.contains_key(it)
        });
        check("secret", &externals.secrets, &|it| {
            known.secrets.contains_key(it)
        });
        check("config", &externals.configs, &|it| {
            known.configs.contains_key(it)
        });
    }
    if !externals.volumes.is_empty() {
        let known = client.cluster_volumes().await?;
        check("volume", &externals.volumes, &|name| {
            known.iter().any(|it| it.name == *name)
        });
    }
    if missing.is_empty() {
        Ok(())
    } else {
        Err(Failure::Over(missing.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_service_brings_its_jobs_and_missing_dependencies() {
        let selected = |name: &str, exists: bool| {
            let services = select(shop(), &[name.to_owned()], |_| exists).unwrap();
            services.into_iter().map(|it| it.name).collect::<Vec<_>>()
        };
        assert_eq!(selected("web", true), ["web"]);
        assert_eq!(selected("app", true), ["migrate", "seed", "app"]);
        assert_eq!(selected("seed", false), ["db", "migrate", "seed"]);
        select(shop(), &["ap".to_owned()], |_| true).unwrap_err();
    }

    #[test]
    fn jobs_run_again_for_services_that_change() {
        let again = |changed: &[&str], stuck: &str| {
            reruns(&shop(), &changed.iter().copied().collect(), |it| {
                it == stuck
            })
        };
        assert!(again(&[], "").is_empty() && again(&["web"], "").is_empty());
        assert_eq!(again(&["db"], ""), ["migrate"]);
        assert_eq!(again(&["app"], ""), ["migrate", "seed", "web"]);
        assert_eq!(again(&[], "migrate"), ["migrate"]);
    }

    fn shop() -> Vec<Service> {
        let service = |name: &str, after: Option<(&str, Condition)>| Service {
            key: name.to_owned(),
            name: name.to_owned(),
            dependencies: Vec::from_iter(after.map(|(service, condition)| Dependency {
                service: service.to_owned(),
                condition,
                is_required: true,
                restarts: name == "web",
            })),
            build: None,
            pull: Pull::Missing,
            runs_always: false,
        };
        vec![
            service("db", None),
            service("migrate", Some(("db", Condition::Healthy))),
            service("seed", Some(("migrate", Condition::Completed))),
            service("app", Some(("seed", Condition::Completed))),
            service("web", Some(("app", Condition::Started))),
        ]
    }
}
