//! Services as they are typed, by Swarm's options.

mod cgroup;
mod container;
mod entries;
pub(super) mod lists;
mod settings;

use api::cluster::{DataUse, Mode, NetworkUse, ServiceSpec, TaskSpec};
use clap::ValueEnum;

use super::managed::Detach;
use super::policy::{PolicyArgs, PolicyChanges};
use super::route::{RouteArgs, RouteChanges};
use super::value::{Pair, data, label, network, pair, preference};
pub(super) use cgroup::CgroupArgs;
pub(super) use container::ContainerSettings;
use container::{ContainerArgs, words};
pub(super) use entries::{ContainerLists, absolute, pairs};
use entries::{ListChanges, Warnings, merge};
use lists::{Ports, StatedPorts, all_ports};
pub(super) use lists::{Variables, all_variables, env_file, ports, variable};
pub(super) use settings::HealthArgs;
use settings::Settings;

/// Options of `service create`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("root").args(["image", "on_host"]).required(true))]
pub(crate) struct Create {
    /// Service name, unique in the cluster; must be a valid DNS label
    #[arg(long)]
    name: String,
    /// Run COMMAND as a program of each node, on the node's own file system, instead of an image
    #[arg(long, requires = "command")]
    on_host: bool,
    /// Service mode; global runs one task per node, and jobs run their tasks to completion
    #[arg(long, value_name = "WORD", default_value = "replicated")]
    #[arg(default_value_if("schedule", clap::builder::ArgPredicate::IsPresent, "replicated-job"))]
    mode: ModeWord,
    /// Publish a port: 8080:80, 53:53/udp, a range 8000-8010:80-90, or published=8080,target=80 with any of
    /// protocol=tcp|udp, mode=ingress|host, from=PREFIX (repeatable: the only clients that may connect),
    /// algorithm=NAME, affinity=SECONDS, return=via|dsr, rate=100/s or 10/m (each client's new connections)
    #[arg(short, long, value_name = "PORT", value_parser = ports)]
    publish: Vec<Ports>,
    /// Network to attach tasks to: app, or name=app,alias=db
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    network: Vec<NetworkUse>,
    /// Set an environment variable; without =VALUE, take the value from the current environment
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<Variables>,
    /// Read environment variables from a file, one per line; quotes around a value are removed, and --env takes precedence
    #[arg(long, value_name = "FILE", value_parser = env_file)]
    env_file: Vec<Variables>,
    /// Placement constraint: node.role==worker, node.labels.disk!=slow
    #[arg(long, value_name = "CONSTRAINT")]
    constraint: Vec<String>,
    /// Spread tasks over the values of a label: spread=node.labels.rack
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref: Vec<String>,
    /// Expose a secret to tasks: key, or source=key,target=site.key,mode=0400
    #[arg(long, value_name = "SECRET", value_parser = data)]
    secret: Vec<DataUse>,
    /// Expose a config to tasks: site, or source=site,target=/etc/site.conf
    #[arg(long, value_name = "CONFIG", value_parser = data)]
    config: Vec<DataUse>,
    /// Set a service label
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<Pair>,
    /// Set a label on the service's containers
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    container_label: Vec<Pair>,
    /// Reserve generic resources of a node for each task: gpu=1
    #[arg(long, value_name = "KIND=COUNT", value_parser = pair::<u64>)]
    generic_resource: Vec<Pair<u64>>,
    #[command(flatten)]
    policy: PolicyArgs,
    #[command(flatten)]
    routes: RouteArgs,
    #[command(flatten)]
    capabilities: CapabilityArgs,
    #[command(flatten)]
    container: ContainerArgs,
    #[command(flatten)]
    lists: ContainerLists,
    #[command(flatten)]
    settings: Settings,
    /// Accept that tasks start without the files that the service has in a host directory or volume on another node or path
    #[arg(long)]
    force_data: bool,
    /// Send the registry credentials from `docker login` to the nodes that pull the image
    #[arg(long)]
    pub(crate) with_registry_auth: bool,
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Task command and arguments [default with --image: from the image]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Linux capabilities of tasks.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct CapabilityArgs {
    /// Add a Linux capability to the default set: NET_ADMIN, or ALL
    #[arg(long, value_name = "NAME")]
    cap_add: Vec<String>,
    /// Drop a default Linux capability, or ALL
    #[arg(long, value_name = "NAME")]
    cap_drop: Vec<String>,
}

impl CapabilityArgs {
    /// Updates both lists, so that no capability is in both.
    pub(super) fn apply(self, task: &mut TaskSpec) {
        if self.cap_add.is_empty() && self.cap_drop.is_empty() {
            return;
        }
        let short = |name: &String| {
            let name = name.to_ascii_uppercase();
            name.strip_prefix("CAP_").unwrap_or(&name).to_owned()
        };
        let (add, drop) = (&self.cap_add, &self.cap_drop);
        let [add, drop] = [add, drop].map(|names| names.iter().map(short).collect::<Vec<_>>());
        let (added, dropped) = (task.cap_add.take(), task.cap_drop.take());
        let (mut added, mut dropped) = (added.unwrap_or_default(), dropped.unwrap_or_default());
        // Replaces all earlier entries.
        if add.iter().chain(&drop).any(|name| name == "ALL") {
            added.clear();
            dropped.clear();
        }
        replace(&mut added, (add.clone(), drop.clone()), short);
        replace(&mut dropped, (drop, add), short);
        (task.cap_add, task.cap_drop) = (Some(added), Some(dropped));
    }
}

/// How many tasks a service has, in a word.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum ModeWord {
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

impl Create {
    /// Builds the service spec.
    pub(crate) fn spec(self) -> ServiceSpec {
        let mut spec = ServiceSpec {
            name: self.name,
            mode: mode(self.mode, self.settings.replicas),
            force_data: self.force_data,
            of_takeover: false,
            ..ServiceSpec::default()
        };
        spec.ports = all_ports(self.publish).collect();
        add_labels(&mut spec, self.label);
        self.policy.apply(&mut spec);
        self.routes.apply(&mut spec.labels);
        let task = &mut spec.task;
        task.command = self.command;
        task.networks = self.network;
        let variables = all_variables(self.env_file).chain(all_variables(self.env));
        replace_variables(&mut task.environment, variables.collect());
        task.placement.constraints = self.constraint;
        task.placement.spread = self.placement_pref;
        task.secrets = self.secret;
        task.configs = self.config;
        self.capabilities.apply(task);
        self.container.apply(task, |it| self.lists.apply(it));
        task.resources.reserve_generic = pairs(self.generic_resource).collect();
        task.labels = pairs(self.container_label).collect();
        self.settings.apply(&mut spec);
        spec
    }
}

/// How a service is changed.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Update {
    /// Name, ID or ID prefix
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// Replace all tasks even if nothing has changed
    #[arg(long)]
    pub(crate) force: bool,
    /// Add a published port, or change the stated options of a published port; from=any and rate=none remove the port's limits
    #[arg(long, value_name = "PORT", value_parser = StatedPorts::read)]
    publish_add: Vec<StatedPorts>,
    /// Remove published ports: 80 for all with that target port, or one as 8080:80, 53/udp or target=80,mode=host
    #[arg(long, value_name = "PORT", value_parser = StatedPorts::read)]
    publish_rm: Vec<StatedPorts>,
    /// Attach a network, or change the service's aliases on it
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    network_add: Vec<NetworkUse>,
    /// Detach the service from a network
    #[arg(long, value_name = "NETWORK")]
    network_rm: Vec<String>,
    /// Set an environment variable; without =VALUE, take the value from the current environment
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    env_add: Vec<Variables>,
    /// Set environment variables from a file, one per line; quotes around a value are removed, and --env-add takes precedence
    #[arg(long, value_name = "FILE", value_parser = env_file)]
    env_file: Vec<Variables>,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Add a placement constraint
    #[arg(long, value_name = "CONSTRAINT")]
    constraint_add: Vec<String>,
    /// Remove a placement constraint
    #[arg(long, value_name = "CONSTRAINT")]
    constraint_rm: Vec<String>,
    /// Add a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref_add: Vec<String>,
    /// Remove a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref_rm: Vec<String>,
    /// Add a secret, or change its target
    #[arg(long, value_name = "SECRET", value_parser = data)]
    secret_add: Vec<DataUse>,
    /// Remove a secret
    #[arg(long, value_name = "NAME")]
    secret_rm: Vec<String>,
    /// Add a config, or change its target
    #[arg(long, value_name = "CONFIG", value_parser = data)]
    config_add: Vec<DataUse>,
    /// Remove a config
    #[arg(long, value_name = "NAME")]
    config_rm: Vec<String>,
    /// Set a service label
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    label_add: Vec<Pair>,
    /// Remove a service label
    #[arg(long, value_name = "NAME")]
    label_rm: Vec<String>,
    /// Set a label on the service's containers
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    container_label_add: Vec<Pair>,
    /// Remove a label from the service's containers
    #[arg(long, value_name = "NAME")]
    container_label_rm: Vec<String>,
    /// Reserve generic resources of a node for each task: gpu=1
    #[arg(long, value_name = "KIND=COUNT", value_parser = pair::<u64>)]
    generic_resource_add: Vec<Pair<u64>>,
    /// Remove the reservation of a generic resource
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
    /// Task command and arguments as one text; empty for the image's command
    #[arg(
        long,
        value_name = "COMMAND",
        conflicts_with = "command",
        allow_hyphen_values = true
    )]
    args: Option<String>,
    #[command(flatten)]
    policy: PolicyChanges,
    #[command(flatten)]
    routes: RouteChanges,
    #[command(flatten)]
    lists: ListChanges,
    #[command(flatten)]
    capabilities: CapabilityArgs,
    #[command(flatten)]
    container: ContainerArgs,
    #[command(flatten)]
    settings: Settings,
    /// Accept that tasks start without the files that the service has in a host directory or volume on another node or path
    #[arg(long)]
    force_data: bool,
    /// Send the registry credentials from `docker login` to the nodes that pull the image
    #[arg(long)]
    pub(crate) with_registry_auth: bool,
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// The service's present ports, with their numbers.
    #[arg(skip)]
    pub(crate) allocated: Vec<api::cluster::ServicePort>,
    /// Task command and arguments [default: unchanged]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl Update {
    pub(crate) const fn has_image(&self) -> bool {
        self.container.image.is_some()
    }

    /// Takes `--replicas` out of the options: in `canary start`, it is the number of the canary's tasks.
    pub(crate) const fn take_replicas(&mut self) -> Option<u64> {
        self.settings.replicas.take()
    }

    /// Changes what is named, and leaves the rest as it is. Returns warnings for options without effect.
    pub(crate) fn apply(self, spec: &mut ServiceSpec) -> Vec<String> {
        let mut warnings = Warnings(self.settings.unused(spec.mode));
        let named = self.label_rm.iter().chain(&self.container_label_rm);
        let lifted = Vec::from_iter(
            named
                .filter(|name| api::RESTRICTING_LABELS.contains(&name.as_str()))
                .cloned(),
        );
        warnings.remove_names("label", &mut spec.labels, self.label_rm);
        add_labels(spec, self.label_add);
        warnings.0.extend(self.policy.apply(spec));
        warnings.0.extend(self.routes.apply(&mut spec.labels));
        warnings.remove(
            "publish",
            &mut spec.ports,
            self.publish_rm,
            |it, removed| removed.include(it),
        );
        warnings
            .0
            .extend(StatedPorts::replaced_lists(&self.publish_add));
        for ports in self.publish_add {
            for (option, label) in [("from=any", "netd.ports.from"), ("rate=none", "netd.rate")] {
                let is_labelled =
                    spec.labels.contains_key(label) || spec.task.labels.contains_key(label);
                warnings.0.extend(
                    (is_labelled && ports.has(option))
                        .then(|| format!("{option} does not lift the label {label}: remove the label with --label-rm or --container-label-rm")),
                );
            }
            ports.add_to(&mut spec.ports, &self.allocated);
        }
        let task = &mut spec.task;
        let networks = (self.network_add, self.network_rm);
        change(
            &mut warnings,
            "network",
            &mut task.networks,
            networks,
            |it| it.network.clone(),
        );
        for (option, list, changes) in [
            (
                "secret",
                &mut task.secrets,
                (self.secret_add, self.secret_rm),
            ),
            (
                "config",
                &mut task.configs,
                (self.config_add, self.config_rm),
            ),
        ] {
            change(&mut warnings, option, list, changes, |it| it.source.clone());
        }
        let variables = all_variables(self.env_file).chain(all_variables(self.env_add));
        let variables = (variables.collect(), self.env_rm);
        change(&mut warnings, "env", &mut task.environment, variables, name);
        warnings.remove_names("container-label", &mut task.labels, self.container_label_rm);
        task.labels.extend(pairs(self.container_label_add));
        let generic = &mut task.resources.reserve_generic;
        warnings.remove_names("generic-resource", generic, self.generic_resource_rm);
        generic.extend(pairs(self.generic_resource_add));
        self.capabilities.apply(task);
        self.container
            .apply(task, |it| self.lists.apply(it, &mut warnings));
        let placement = &mut task.placement;
        let compact = |it: &String| it.split_whitespace().collect();
        let constraints = (
            self.constraint_add,
            self.constraint_rm.iter().map(compact).collect(),
        );
        change(
            &mut warnings,
            "constraint",
            &mut placement.constraints,
            constraints,
            compact,
        );
        let spread = (self.placement_pref_add, self.placement_pref_rm);
        change(
            &mut warnings,
            "placement-pref",
            &mut placement.spread,
            spread,
            String::clone,
        );
        if let Some(text) = self.args {
            task.command = words(&text);
        } else if !self.command.is_empty() {
            task.command = self.command;
        }
        task.force += u64::from(self.force);
        self.settings.apply(spec);
        spec.force_data = self.force_data;
        lift(spec, lifted);
        warnings.0
    }
}

/// States that these restricting labels are removed on purpose. Managers refuse a request that merely lacks such a label.
fn lift(spec: &mut ServiceSpec, labels: Vec<String>) {
    for name in labels {
        if !spec.task.labels.contains_key(&name) {
            spec.labels.entry(name).or_insert_with(|| "any".to_owned());
        }
    }
}

/// Adds labels to a service. The labels for load balancing set the service's fields, as they do with Docker's clients.
fn add_labels(spec: &mut ServiceSpec, labels: Vec<Pair>) {
    for (name, value) in pairs(labels) {
        match name.as_str() {
            ServiceSpec::ALGORITHM_LABEL => spec.algorithm = Some(value.clone()),
            // Managers refuse this number, and name the valid range.
            ServiceSpec::AFFINITY_LABEL => spec.affinity = value.parse().unwrap_or(u32::MAX),
            _ => {}
        }
        spec.labels.insert(name, value);
    }
}

/// Applies `--OPTION-rm`, then `--OPTION-add`, to a list whose entries `key` tells apart.
fn change<T>(
    warnings: &mut Warnings,
    option: &str,
    list: &mut Vec<T>,
    (added, removed): (Vec<T>, Vec<String>),
    key: fn(&T) -> String,
) {
    warnings.remove(option, list, removed, |it, name| key(it) == *name);
    for entry in added {
        // Docker's clients may have stated a variable twice.
        let is_repeated = list.iter().filter(|it| key(it) == key(&entry)).count() > 1;
        list.retain(|it| !is_repeated || key(it) != key(&entry));
        merge(list, vec![entry], key);
    }
}

/// Adds some of a list and removes others, which `key` tells apart; what is added takes the place of its like, also of
/// what was added before.
fn replace<T, K: PartialEq>(list: &mut Vec<T>, (add, remove): (Vec<T>, Vec<K>), key: fn(&T) -> K) {
    list.retain(|it| !remove.contains(&key(it)));
    for item in add {
        list.retain(|it| key(it) != key(&item));
        list.push(item);
    }
}

fn mode(word: ModeWord, replicas: Option<u64>) -> Mode {
    let replicas = replicas.unwrap_or(1);
    match word {
        ModeWord::Replicated => Mode::Replicated { replicas },
        ModeWord::Global => Mode::Global,
        ModeWord::ReplicatedJob => Mode::ReplicatedJob {
            concurrent: replicas,
            total: replicas,
        },
        ModeWord::GlobalJob => Mode::GlobalJob,
    }
}

/// Sets variables, of which the last of a name counts.
pub(super) fn replace_variables(list: &mut Vec<String>, variables: Vec<String>) {
    replace(list, (variables, Vec::new()), name);
}

/// The name of a variable.
#[expect(clippy::ptr_arg, reason = "`replace` has a list of these")]
fn name(variable: &String) -> String {
    let name = variable.split('=').next();
    name.unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests;
