//! Services as they are typed, by Swarm's options.

mod container;
mod lists;
mod settings;

use api::cluster::{DataUse, Mode, NetworkUse, Publish, ServiceSpec, TaskSpec};
use clap::ValueEnum;

use super::managed::Detach;
use super::value::{Pair, data, label, network, preference};
use container::ContainerArgs;
pub(super) use container::{ContainerLists, words};
use lists::{Ports, all_ports};
pub(super) use lists::{Variables, all_variables, env_file, ports, variable};
pub(super) use settings::HealthArgs;
use settings::Settings;

/// Options of `service create`.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Service name, unique in the cluster; must be a valid DNS label
    #[arg(long)]
    name: String,
    /// Service mode; global runs one task per node, and jobs run their tasks to completion
    #[arg(long, value_name = "WORD", default_value = "replicated")]
    mode: ModeWord,
    /// Maximum concurrent tasks of a job [default: all]
    #[arg(long, value_name = "NUMBER")]
    max_concurrent: Option<u64>,
    /// Publish a port: 8080:80, 53:53/udp, a range 8000-8010:80-90, or published=8080,target=80 with any of
    /// protocol=tcp|udp, mode=ingress|host, from=PREFIX (repeatable: the only clients that may connect),
    /// algorithm=NAME, affinity=SECONDS, return=via|dsr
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
    #[command(flatten)]
    capabilities: CapabilityArgs,
    #[command(flatten)]
    container: ContainerArgs,
    #[command(flatten)]
    lists: ContainerLists,
    #[command(flatten)]
    settings: Settings,
    /// Send the registry credentials from `docker login` to the nodes that pull the image
    #[arg(long)]
    pub(crate) with_registry_auth: bool,
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Task command and arguments [default with --image: from the image]
    #[arg(
        required_unless_present = "image",
        trailing_var_arg = true,
        value_name = "COMMAND"
    )]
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
            mode: mode(self.mode, self.max_concurrent, self.settings.replicas),
            ..ServiceSpec::default()
        };
        spec.ports = all_ports(self.publish).collect();
        spec.labels = pairs(self.label).collect();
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
        self.container.apply(task);
        self.lists.apply(task);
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
    force: bool,
    /// Add or change a published port
    #[arg(long, value_name = "PORT", value_parser = ports)]
    publish_add: Vec<Ports>,
    /// Remove a published port by its target port
    #[arg(long, value_name = "TARGET")]
    publish_rm: Vec<u16>,
    /// Attach a network, or change the service's aliases on it
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    network_add: Vec<NetworkUse>,
    /// Detach the service from a network
    #[arg(long, value_name = "NETWORK")]
    network_rm: Vec<String>,
    /// Set an environment variable; without =VALUE, take the value from the current environment
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    env_add: Vec<Variables>,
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
    #[command(flatten)]
    capabilities: CapabilityArgs,
    #[command(flatten)]
    container: ContainerArgs,
    #[command(flatten)]
    settings: Settings,
    /// Send the registry credentials from `docker login` to the nodes that pull the image
    #[arg(long)]
    pub(crate) with_registry_auth: bool,
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Task command and arguments [default: unchanged]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl Update {
    /// Changes what is named, and leaves the rest as it is.
    pub(crate) fn apply(self, spec: &mut ServiceSpec) {
        self.settings.apply(spec);
        spec.labels.retain(|name, _| !self.label_rm.contains(name));
        spec.labels.extend(pairs(self.label_add));
        spec.ports
            .retain(|it| !self.publish_rm.contains(&it.target));
        all_ports(self.publish_add).for_each(|port| add_port(&mut spec.ports, port));
        let task = &mut spec.task;
        let networks = (self.network_add, self.network_rm);
        replace(&mut task.networks, networks, |it| it.network.clone());
        let secrets = (self.secret_add, self.secret_rm);
        replace(&mut task.secrets, secrets, |it| it.source.clone());
        let configs = (self.config_add, self.config_rm);
        replace(&mut task.configs, configs, |it| it.source.clone());
        let variables = all_variables(self.env_add).collect();
        replace(&mut task.environment, (variables, self.env_rm), name);
        self.capabilities.apply(task);
        self.container.apply(task);
        let placement = &mut task.placement;
        let constraints = (self.constraint_add, self.constraint_rm);
        replace(&mut placement.constraints, constraints, |it| {
            it.split_whitespace().collect()
        });
        let spread = (self.placement_pref_add, self.placement_pref_rm);
        replace(&mut placement.spread, spread, String::clone);
        if !self.command.is_empty() {
            task.command = self.command;
        }
        task.force += u64::from(self.force);
    }
}

/// Adds a port, or puts it into the place of the same one: managers replace the tasks of a service whose ports stand
/// in another order.
fn add_port(ports: &mut Vec<Publish>, port: Publish) {
    let key = |it: &Publish| (it.port, it.target, it.protocol, it.mode);
    match ports.iter_mut().find(|it| key(it) == key(&port)) {
        Some(same) => *same = port,
        None => ports.push(port),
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

fn mode(word: ModeWord, concurrent: Option<u64>, replicas: Option<u64>) -> Mode {
    let replicas = replicas.unwrap_or(1);
    match word {
        ModeWord::Replicated => Mode::Replicated { replicas },
        ModeWord::Global => Mode::Global,
        ModeWord::ReplicatedJob => Mode::ReplicatedJob {
            concurrent: concurrent.unwrap_or(replicas),
            total: replicas,
        },
        ModeWord::GlobalJob => Mode::GlobalJob,
    }
}

fn pairs(pairs: Vec<Pair>) -> impl Iterator<Item = (String, String)> {
    pairs.into_iter().map(|it| (it.name, it.value))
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
