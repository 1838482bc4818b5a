//! Chooses the node of a new container, as classic Swarm did: conditions come first, then the strategy.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use api::cluster::{Labels, Node};
use api::{Container, ContainerPort, ContainerState, Image};
use docker::{Error, Result, is_ended_task};
use regex::Regex;
use serde_json::Value;

/// Labels of a container with its conditions, each a JSON list.
const CONSTRAINTS: &str = "com.docker.swarm.constraints";
const AFFINITIES: &str = "com.docker.swarm.affinities";

/// Which of the suitable nodes gets a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strategy {
    /// The one with the fewest containers.
    #[default]
    Spread,
    /// The fullest one that has room.
    Binpack,
    /// Any.
    Random,
}

impl Strategy {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Spread => "spread",
            Self::Binpack => "binpack",
            Self::Random => "random",
        }
    }
}

impl std::str::FromStr for Strategy {
    type Err = ();

    fn from_str(text: &str) -> std::result::Result<Self, ()> {
        let mut all = [Self::Spread, Self::Binpack, Self::Random].into_iter();
        all.find(|it| it.as_str() == text).ok_or(())
    }
}

/// A node that may get a container.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) node: Node,
    pub(super) containers: Vec<Container>,
    /// Only if a condition needs them.
    pub(super) images: Vec<Image>,
}

/// What a container needs.
#[derive(Debug, Default)]
pub(super) struct Needs {
    conditions: Vec<Condition>,
    /// In bytes; 0 without a limit.
    memory: u64,
    /// In billionths of a CPU; likewise.
    nano_cpus: u64,
    /// Ports of the node: `8080`, `tcp`.
    ports: Vec<(u16, String)>,
}

/// A condition such as `storage==ssd`.
#[derive(Debug)]
struct Condition {
    text: String,
    /// Whether it is about what the node runs, not about the node.
    is_affinity: bool,
    key: String,
    is_equal: bool,
    /// Whether another node will do if there is none.
    is_soft: bool,
    value: Regex,
}

impl Condition {
    /// Reads `KEY==VALUE` or `KEY!=VALUE`. The value may have `*` or be a `/pattern/`; with `~` before it the condition is soft.
    fn parse(text: &str, is_affinity: bool) -> Result<Self> {
        let invalid = || {
            Error::invalid(format!(
                "invalid condition `{text}`: KEY==VALUE or KEY!=VALUE is needed"
            ))
        };
        let (key, is_equal, value) = match (text.split_once("=="), text.split_once("!=")) {
            (Some((key, value)), None) => (key, true, value),
            (None, Some((key, value))) => (key, false, value),
            (Some((key, value)), Some((other, _))) if key.len() < other.len() => (key, true, value),
            (Some(_), Some((key, value))) => (key, false, value),
            (None, None) => return Err(invalid()),
        };
        let (is_soft, value) = match value.strip_prefix('~') {
            Some(rest) => (true, rest),
            None => (false, value),
        };
        let pattern = value
            .strip_prefix('/')
            .and_then(|rest| rest.strip_suffix('/'));
        let pattern = match pattern {
            Some(pattern) => pattern.to_owned(),
            None => format!("^{}$", regex::escape(value).replace(r"\*", ".*")),
        };
        let value = Regex::new(&pattern).map_err(|_| invalid())?;
        if key.is_empty() {
            return Err(invalid());
        }
        Ok(Self {
            text: text.to_owned(),
            is_affinity,
            key: key.to_owned(),
            is_equal,
            is_soft,
            value,
        })
    }

    fn holds(&self, candidate: &Candidate) -> bool {
        let matches = |text: &str| self.value.is_match(text);
        let mut present = candidate.containers.iter().filter(|it| !is_ended_task(it));
        let found = if self.is_affinity {
            match self.key.as_str() {
                "container" => present.any(|it| {
                    // IDs may be short, as everywhere.
                    matches(&it.name) || matches(&it.id) || matches(&it.id[..it.id.len().min(12)])
                }),
                "image" => candidate.images.iter().any(|image| {
                    let mut names = image.names.iter();
                    names.any(|name| {
                        matches(name)
                            || name.rsplit_once(':').is_some_and(|(name, _)| matches(name))
                    })
                }),
                key => {
                    let labels = |it: &Container| it.spec.task.labels.get(key).cloned();
                    let mut labels = present.filter_map(labels);
                    labels.any(|label| matches(&label))
                }
            }
        } else {
            let node = &candidate.node;
            match self.key.as_str() {
                "node" => matches(&node.id) || matches(&node.name),
                "node.id" => matches(&node.id),
                "node.hostname" => matches(&node.name),
                "node.role" => matches(node.role.as_str()),
                key => label(node, key).is_some_and(|value| matches(value)),
            }
        };
        found == self.is_equal
    }
}

/// A label of a node: an operator's, or one from the node's own settings.
fn label<'a>(node: &'a Node, key: &str) -> Option<&'a String> {
    let of = |labels: &'a Labels, key: &str| labels.get(key);
    if let Some(key) = key.strip_prefix("node.labels.") {
        return of(&node.spec.labels, key);
    }
    if let Some(key) = key.strip_prefix("engine.labels.") {
        return of(&node.engine_labels, key);
    }
    of(&node.spec.labels, key).or_else(|| of(&node.engine_labels, key))
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Needs {
    /// Takes the conditions of a new container from its environment to its labels, where Docker's clients find them later.
    pub(super) fn take(body: &mut Value) -> Result<Self> {
        let mut needs = Self {
            memory: body["HostConfig"]["Memory"].as_u64().unwrap_or_default(),
            nano_cpus: body["HostConfig"]["NanoCpus"].as_u64().unwrap_or_default(),
            ports: ports(&body["HostConfig"]["PortBindings"]),
            ..Self::default()
        };
        let mut stated: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        if let Some(environment) = body["Env"].as_array_mut() {
            environment.retain(|variable| {
                let text = variable.as_str().unwrap_or_default();
                let found = [("constraint:", CONSTRAINTS), ("affinity:", AFFINITIES)]
                    .into_iter()
                    .find_map(|(prefix, label)| Some((text.strip_prefix(prefix)?, label)));
                if let Some((condition, label)) = found {
                    stated.entry(label).or_default().push(condition.to_owned());
                }
                found.is_none()
            });
        }
        for label in [CONSTRAINTS, AFFINITIES] {
            let mut all: Vec<String> = match body["Labels"][label].as_str() {
                Some(text) => serde_json::from_str(text).map_err(|_| {
                    Error::invalid(format!("the label {label} needs a JSON list of conditions"))
                })?,
                None => Vec::new(),
            };
            all.extend(stated.remove(label).unwrap_or_default());
            for text in &all {
                let condition = Condition::parse(text, label == AFFINITIES)?;
                needs.conditions.push(condition);
            }
            if !all.is_empty() {
                if !body["Labels"].is_object() {
                    body["Labels"] = Value::Object(serde_json::Map::new());
                }
                body["Labels"][label] = Value::String(Value::from(all).to_string());
            }
        }
        needs.follow_others(body)?;
        Ok(needs)
    }

    /// Keeps a container beside those whose volumes or namespaces it uses.
    fn follow_others(&mut self, body: &Value) -> Result<()> {
        let host = &body["HostConfig"];
        let volumes = host["VolumesFrom"].as_array().into_iter().flatten();
        let volumes = volumes.filter_map(Value::as_str);
        let volumes = volumes.map(|text| text.split_once(':').map_or(text, |(name, _)| name));
        let shared = ["NetworkMode", "PidMode", "IpcMode"].into_iter();
        let shared = shared.filter_map(|mode| host[mode].as_str()?.strip_prefix("container:"));
        for name in volumes.chain(shared) {
            let condition = Condition::parse(&format!("container=={name}"), true)?;
            self.conditions.push(condition);
        }
        Ok(())
    }

    /// Whether [`Candidate::images`] are needed.
    pub(super) fn needs_images(&self) -> bool {
        let mut affinities = self.conditions.iter().filter(|it| it.is_affinity);
        affinities.any(|it| it.key == "image")
    }

    /// The node for the container.
    pub(super) fn choose(&self, all: &[Candidate], strategy: Strategy) -> Result<Node> {
        let mut suitable: Vec<&Candidate> = all.iter().collect();
        let (soft, hard) = self
            .conditions
            .iter()
            .partition::<Vec<_>, _>(|it| it.is_soft);
        suitable.retain(|it| hard.iter().all(|condition| condition.holds(it)));
        if suitable.is_empty() {
            let conditions: Vec<_> = self.conditions.iter().map(ToString::to_string).collect();
            return Err(Error::invalid(format!(
                "Unable to find a node that satisfies the following conditions: [{}]",
                conditions.join(", ")
            )));
        }
        suitable.retain(|it| self.fits(it));
        for condition in soft {
            let mut rest = suitable.clone();
            rest.retain(|it| condition.holds(it));
            if !rest.is_empty() {
                suitable = rest;
            }
        }
        let chosen = match strategy {
            Strategy::Spread => suitable.iter().min_by_key(|it| load(it)),
            Strategy::Binpack => suitable.iter().min_by_key(|it| Reverse(load(it))),
            Strategy::Random => fastrand::choice(&suitable),
        };
        let none = || Error::invalid("no resources available to schedule container");
        Ok(chosen.ok_or_else(none)?.node.clone())
    }

    fn fits(&self, candidate: &Candidate) -> bool {
        let present = candidate.containers.iter().filter(|it| counts(it));
        let mut taken = present
            .clone()
            .flat_map(|it| it.ports.iter().chain(&it.spec.ports));
        let is_wanted = |it: &ContainerPort| {
            let mut ports = self.ports.iter();
            ports.any(|(port, protocol)| {
                it.port == Some(*port) && it.protocol.to_string() == *protocol
            })
        };
        if taken.any(is_wanted) {
            return false;
        }
        let limits = present.map(|it| &it.spec.task.resources);
        let memory: u64 = limits.clone().map(|it| it.limit_memory_bytes).sum();
        let nano_cpus: u64 = limits.map(|it| it.limit_nano_cpus).sum();
        // Containers without limits find room everywhere.
        (self.memory == 0 || memory + self.memory <= candidate.node.memory_bytes)
            && (self.nano_cpus == 0 || nano_cpus + self.nano_cpus <= candidate.node.nano_cpus)
    }
}

/// The ports that a container is to have on its node.
fn ports(bindings: &Value) -> Vec<(u16, String)> {
    let bindings = bindings.as_object().into_iter().flatten();
    let ports = bindings.flat_map(|(target, places)| {
        let protocol = target.split_once('/').map_or("tcp", |(_, it)| it);
        let places = places.as_array().into_iter().flatten();
        let port = |place: &Value| place["HostPort"].as_str()?.parse::<u16>().ok();
        places
            .filter_map(port)
            .map(|port| (port, protocol.to_owned()))
    });
    ports.filter(|(port, _)| *port != 0).collect()
}

/// Whether a container needs room: it runs, or is about to. Compose creates all containers of a project before it starts them.
fn counts(container: &Container) -> bool {
    container.state.is_active() || container.state == ContainerState::Created
}

/// How full a node is.
fn load(candidate: &Candidate) -> (usize, u64) {
    let all = candidate.containers.iter().filter(|it| counts(it));
    let memory = all.clone();
    let memory = memory.map(|it| it.spec.task.resources.limit_memory_bytes);
    (all.count(), memory.sum())
}

#[cfg(test)]
mod tests;
