//! What a task is to be.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::capabilities::Capabilities;
use super::container::Container;
use super::{Labels, Placement};
use crate::{Alias, Id};

/// A task of a service as somebody wants it. A task whose service says something else is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSpec {
    /// What runs.
    pub process: Process,
    /// The networks that it is on.
    pub networks: Vec<NetworkUse>,
    /// What it may use, and what has to be there for it.
    pub resources: Resources,
    /// What happens when it ends.
    pub restart: RestartSpec,
    /// Where it runs.
    pub placement: Placement,
    /// Raised to have all tasks replaced though nothing else has changed.
    pub force: u64,
}

/// A process in namespaces and a control group of its own, in a container or on the host's file system. Values of
/// `environment` and `hostname` are templates: `{{.Task.Slot}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// The program and its arguments. In a container they follow the entrypoint; if empty, the image's are used.
    pub command: Vec<String>,
    /// `NAME=value`, the last of a name counts.
    pub environment: Vec<String>,
    /// Where it starts; `/` unless given.
    pub directory: Option<String>,
    /// Who it is: a name or a number, with a group behind a colon; root unless given.
    pub user: Option<String>,
    /// What it takes for the host's name.
    pub hostname: Option<String>,
    /// Notes about the task.
    pub labels: Labels,
    /// The signal that asks it to end: `SIGTERM` unless given.
    pub stop_signal: Option<String>,
    /// How long it may take to end before it is killed.
    pub stop_grace: Duration,
    /// How one finds out whether it works.
    pub health: Option<Health>,
    /// Secrets that it can read.
    pub secrets: Vec<DataFile>,
    /// Configs that it can read.
    pub configs: Vec<DataFile>,
    /// What it may do as root.
    #[serde(default)]
    pub capabilities: Capabilities,
    /// The container that it runs in; the host's file system unless given.
    #[serde(default)]
    pub container: Option<Box<Container>>,
}

impl Process {
    /// Removes the differences between the clients' spellings of a container that has started.
    pub fn normalise(&mut self) {
        let Some(container) = &mut self.container else {
            return;
        };
        container.hosts.sort_by(|one, other| one.0.cmp(&other.0));
        container
            .mounts
            .sort_by(|one, other| one.target.cmp(&other.target));
        for mount in &mut container.mounts {
            mount.creates_source = false;
        }
        for (files, directory) in [
            (&mut self.secrets, "/run/secrets/"),
            (&mut self.configs, "/"),
        ] {
            for file in files.iter_mut().filter(|it| !it.target.starts_with('/')) {
                file.target.insert_str(0, directory);
            }
            files.sort_by(|one, other| one.target.cmp(&other.target));
        }
    }

    /// Whether both run the same command in some version of the same image, as after a rename.
    #[must_use]
    pub fn is_twin_of(&self, other: &Self) -> bool {
        match (self.program(), other.program()) {
            (Some(one), Some(other)) => Self::is_same_program(&one, &other),
            (one, other) => one == other,
        }
    }

    /// Whether two processes have the same image repository, entry point, command and environment.
    #[must_use]
    pub fn is_same_as(&self, other: &Self) -> bool {
        let [one, other] = [self, other].map(|process| {
            let container = process.container.as_ref();
            let container = container.map(|stated| (repository(&stated.image), &stated.entrypoint));
            let variables = std::collections::BTreeSet::from_iter(&process.environment);
            (container, &process.command, variables)
        });
        one == other
    }

    /// Whether two [`Self::program`]s are equal, but for options that one of them adds.
    #[must_use]
    pub fn is_same_program(one: &str, other: &str) -> bool {
        // `postgres` is the usual command of the image `postgres`.
        let words = |program: &str| {
            let image = program.lines().next().unwrap_or_default().to_owned();
            let rest = program
                .split(['\n', '\0'])
                .filter(|it| !it.is_empty() && *it != image)
                .map(str::to_owned);
            Vec::from_iter([image.clone()].into_iter().chain(rest))
        };
        let extends = |long: &str, short: &str| {
            let (long, short) = (words(long), words(short));
            let mut rest = short.iter().peekable();
            let mut added = long.iter().filter(|word| rest.next_if_eq(word).is_none());
            let is_option = added.next().is_none_or(|it| it.starts_with('-'));
            let is_script = added.any(|it| it.contains(' '));
            is_option && !is_script && rest.next().is_none()
        };
        extends(one, other) || extends(other, one)
    }

    /// The image without its registry and version, the entrypoint and the command.
    #[must_use]
    pub fn program(&self) -> Option<String> {
        let container = self.container.as_ref()?;
        let name = container
            .image
            .rsplit('/')
            .next()?
            .split([':', '@'])
            .next()?;
        let entrypoint = container.entrypoint.as_ref().map(|it| it.join("\0"));
        Some(format!(
            "{name}\n{}\n{}",
            entrypoint.unwrap_or_default(),
            self.command.join("\0")
        ))
    }
}

/// The name of an image without its tag and digest, and without the parts that Docker Hub's images may omit.
fn repository(image: &str) -> &str {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let name = tagged.map_or(name, |(name, _)| name);
    name.trim_start_matches("docker.io/")
        .trim_start_matches("library/")
}

impl Default for Process {
    fn default() -> Self {
        Self {
            command: Vec::new(),
            environment: Vec::new(),
            directory: None,
            user: None,
            hostname: None,
            labels: Labels::new(),
            stop_signal: None,
            stop_grace: Duration::from_secs(10),
            health: None,
            secrets: Vec::new(),
            configs: Vec::new(),
            capabilities: Capabilities::default(),
            container: None,
        }
    }
}

/// A secret or config as a task sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    /// The secret or config.
    pub id: Id,
    /// Its name when the spec was written, for messages.
    pub name: String,
    /// The file, in the directory of secrets or absolute.
    pub target: String,
    /// Its owner, group and mode.
    pub owner: (u32, u32),
    /// Permissions: 0444 unless given.
    pub mode: u32,
}

/// How one finds out whether a task works: a command that ends with 0 if it does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The program and its arguments.
    pub test: Vec<String>,
    /// Time between two tests.
    pub interval: Duration,
    /// How long one may take.
    pub timeout: Duration,
    /// After how many failures in a row it does not work.
    pub retries: u32,
    /// How long after the start failures do not count.
    pub start_period: Duration,
    /// Time between two tests until then.
    pub start_interval: Duration,
}

/// A network that a task is on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkUse {
    /// The network.
    pub network: Id,
    /// More names that the service goes by there.
    pub aliases: Vec<Alias>,
}

/// Limits hold the task back; reservations are what a node has to have left for it. 0 is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// Most processor time, in billionths of a CPU.
    pub limit_nano_cpus: u64,
    /// Most memory, in bytes.
    pub limit_memory_bytes: u64,
    /// Most processes and threads.
    pub limit_pids: u64,
    /// Processor time that is set aside, in billionths of a CPU.
    pub reserve_nano_cpus: u64,
    /// Memory that is set aside, in bytes.
    pub reserve_memory_bytes: u64,
    /// Anything else that nodes have a number of, by its kind.
    pub reserve_generic: BTreeMap<String, u64>,
}

/// What happens when a task ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartSpec {
    /// When another takes its place.
    pub condition: RestartCondition,
    /// How long after its end.
    pub delay: Duration,
    /// How often at most; 0 is always.
    pub max_attempts: u64,
    /// The time in which attempts count; zero is ever.
    pub window: Duration,
}

impl Default for RestartSpec {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(5),
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

/// When another task takes the place of one that has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartCondition {
    /// Never.
    None,
    /// When it has failed.
    OnFailure,
    /// Always; of a job, when it has failed.
    #[default]
    Any,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_options_make_no_other_program() {
        let is_same = |one: &str, other: &str| {
            let [one, other] =
                [one, other].map(|it| format!("postgres\n\n{}", it.replace(',', "\0")));
            Process::is_same_program(&one, &other) && Process::is_same_program(&other, &one)
        };
        assert!(
            is_same("", "postgres,-c,fsync=on") && is_same("httpd,-f,/www", "httpd,-v,-f,/www")
        );
        assert!(
            !is_same("", "pg_dump,-a")
                && !is_same("", "-c,sleep 1")
                && !is_same("app,-q,web", "app,-q,worker")
        );
        assert!(!Process::is_same_program("one\n\n", "other\n\n"));
    }
}
