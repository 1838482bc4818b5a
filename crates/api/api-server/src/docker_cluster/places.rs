//! Where containers are.

use std::collections::BTreeMap;
use std::time::Duration;

use api::cluster::Node;
use api::{Container, Timestamp};
use axum::http::StatusCode;
use docker::{Error, Result};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::{Cluster, Engine};

/// Time for a node to answer.
pub(super) const ANSWERING: Duration = Duration::from_secs(3);
/// How long nodes are asked again that are ready, but do not answer. They soon reach a new leader, or do not count as ready any more.
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

/// A ready node with its containers.
pub(super) struct Place {
    pub(super) node: Node,
    pub(super) engine: Engine,
    pub(super) containers: Vec<Container>,
}

/// The containers of all ready nodes.
pub(super) struct Places {
    /// By the names of the nodes.
    pub(super) all: Vec<Place>,
    /// Nodes that are down, with the containers that they had.
    pub(super) lost: Vec<(Node, Vec<Container>)>,
    /// Names of nodes that have not answered.
    silent: Vec<String>,
}

impl Cluster {
    /// Asks all ready nodes for their containers.
    pub(super) async fn places(&self) -> Result<Places> {
        let begin = Instant::now();
        let mut known: BTreeMap<String, Place> = BTreeMap::new();
        loop {
            let (ready, down) = self.nodes().await?;
            known.retain(|id, _| ready.iter().any(|(it, _)| it.id == *id));
            let missing = ready.into_iter();
            let missing = missing.filter(|(it, _)| !known.contains_key(&it.id));
            let mut silent = Vec::new();
            for (node, place) in ask(missing.collect()).await {
                match place {
                    Some(place) => drop(known.insert(place.node.id.clone(), place)),
                    None => silent.push(node),
                }
            }
            if silent.is_empty() || begin.elapsed() >= PATIENCE {
                let mut all: Vec<_> = known.into_values().collect();
                all.sort_by(|one, other| one.node.name.cmp(&other.node.name));
                let lost = self.remember(&all, down);
                return Ok(Places { all, lost, silent });
            }
            sleep(PAUSE).await;
        }
    }

    /// Notes which containers there are; returns those that the nodes had that are down.
    fn remember(&self, all: &[Place], down: Vec<Node>) -> Vec<(Node, Vec<Container>)> {
        let last = &mut self.state().last;
        last.retain(|id, _| down.iter().any(|it| it.id == *id));
        let lost = down.into_iter();
        let lost = lost.filter_map(|node| Some((node.clone(), last.get(&node.id)?.clone())));
        let lost = lost.collect();
        let now = all.iter();
        last.extend(now.map(|it| (it.node.id.clone(), it.containers.clone())));
        lost
    }

    /// Nodes that are ready, with who answers for them, and the others.
    pub(super) async fn nodes(&self) -> Result<(Vec<(Node, Engine)>, Vec<Node>)> {
        let client = &self.0.here.client;
        let (here, nodes) = (client.membership().await?.node_id, client.nodes().await?);
        let (ready, down): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|it| it.state == "ready");
        let engine = |node: &Node| {
            if node.id == here {
                self.0.here.clone()
            } else {
                self.engine(&node.id)
            }
        };
        let ready = ready.into_iter().map(|node| {
            let engine = engine(&node);
            (node, engine)
        });
        Ok((ready.collect(), down))
    }
}

/// The containers of these nodes, if they answer.
async fn ask(nodes: Vec<(Node, Engine)>) -> Vec<(String, Option<Place>)> {
    let mut asked = JoinSet::new();
    for (node, engine) in nodes {
        asked.spawn(async move {
            let answer = timeout(ANSWERING, engine.client.container_history()).await;
            let name = node.name.clone();
            let place = answer.ok().and_then(std::result::Result::ok);
            let place = place.map(|containers| Place {
                node,
                engine,
                containers,
            });
            (name, place)
        });
    }
    asked.join_all().await
}

impl Places {
    /// All of them, if no node is missing.
    pub(super) fn complete(self) -> Result<Self> {
        self.check()?;
        Ok(self)
    }

    fn check(&self) -> Result<()> {
        if self.silent.is_empty() {
            return Ok(());
        }
        let text = format!(
            "the containers of {} are not known: it does not answer",
            self.silent.join(", ")
        );
        Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, text))
    }

    /// The node with a container, by the container's name or the beginning of its ID.
    pub(super) fn find(&self, name: &str) -> Result<(&Node, &Engine)> {
        let name = name.trim_start_matches('/');
        let having = |is_it: &dyn Fn(&Container) -> bool| -> Vec<&Place> {
            let places = self.all.iter();
            let places = places.filter(|place| place.containers.iter().any(is_it));
            places.collect()
        };
        let mut found = having(&|it| it.id == name || it.name == name);
        if found.is_empty() && !name.is_empty() {
            self.check()?;
            let is_it = |it: &Container| it.name == name || it.id.starts_with(name);
            if let Some((node, _)) = self.lost.iter().find(|(_, all)| all.iter().any(is_it)) {
                let text = format!("the node of container {name} is down: {}", node.name);
                return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, text));
            }
            found = having(&|it| it.id.starts_with(name));
        }
        match found[..] {
            [place] => Ok((&place.node, &place.engine)),
            [] => Err(Error::not_found(format!("No such container: {name}"))),
            _ => {
                let nodes: Vec<_> = found.iter().map(|it| it.node.name.as_str()).collect();
                let nodes = nodes.join(", ");
                Err(Error::invalid(format!(
                    "{name} is on several nodes ({nodes}): use the whole ID"
                )))
            }
        }
    }

    fn containers(&self) -> impl Iterator<Item = &Container> {
        let lost = self.lost.iter().flat_map(|(_, all)| all);
        self.all.iter().flat_map(|it| &it.containers).chain(lost)
    }

    /// Refuses a name that a container has, unless it is the one with this ID.
    pub(super) fn check_name(&self, name: &str, own: &str) -> Result<()> {
        let name = name.trim_start_matches('/');
        match self.containers().find(|it| it.name == name && it.id != own) {
            Some(Container { id, .. }) => Err(Error::new(
                StatusCode::CONFLICT,
                format!(
                    "Conflict. The container name \"/{name}\" is already in use by container \"{id}\". You have to remove (or \
                     rename) that container to be able to reuse that name."
                ),
            )),
            None => Ok(()),
        }
    }

    /// When a container was created.
    pub(super) fn created(&self, name: &str) -> Result<Timestamp> {
        let is_it = |it: &&Container| it.name == name;
        // A short name may also begin an identifier.
        let begins = |it: &&Container| it.id.starts_with(name);
        let found = self.containers().find(is_it);
        let found = found.or_else(|| self.containers().find(begins));
        let missing = || Error::not_found(format!("No such container: {name}"));
        Ok(found.ok_or_else(missing)?.created)
    }
}
