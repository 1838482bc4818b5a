//! Both clusters as they are now.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::NodeApi as _;
use api::cluster::Node;
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::objects::{Container, Object, Volume, items, list, text};
use crate::session::Migration;
use crate::step::{Facts, Sender, Step};

/// A node of netd's cluster.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) node: Node,
    /// Empty without dockerd.
    pub(crate) facts: Facts,
    /// The reason for which it has not answered.
    pub(crate) fault: Option<String>,
}

impl Machine {
    pub(crate) fn swarm_id(&self) -> &str {
        text(&self.facts.info["Swarm"]["NodeID"])
    }

    pub(crate) fn manages_swarm(&self) -> bool {
        self.facts.info["Swarm"]["ControlAvailable"] == true
    }

    /// The identity of a container's image, or else its ID in this dockerd.
    pub(crate) fn image_of<'a>(&'a self, container: &'a Container) -> &'a String {
        self.facts
            .image_identities
            .get(&container.image_id)
            .unwrap_or(&container.image_id)
    }

    pub(crate) fn volume(&self, name: &str) -> Option<&Volume> {
        self.facts.volumes.iter().find(|it| it.name == name)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The first one manages the swarm.
    pub(crate) machines: Vec<Machine>,
    pub(crate) nodes: Vec<Object>,
    pub(crate) services: Vec<Object>,
    /// The service of each task that runs and is healthy.
    pub(crate) healthy: Vec<String>,
    /// That of each other task that is to run.
    pub(crate) unhealthy: Vec<String>,
    pub(crate) secrets: Vec<Object>,
    pub(crate) configs: Vec<Object>,
    /// By ID, with `host` and `bridge` if services use them.
    pub(crate) networks: BTreeMap<String, Value>,
    pub(crate) ingress: Option<Value>,
    /// The services of netd.
    pub(crate) own: Vec<Object>,
    /// The names of those that have come from the swarm.
    pub(crate) moved: BTreeSet<String>,
}

impl Survey {
    pub(crate) fn manager(&self) -> &Node {
        &self.machines[0].node
    }

    pub(crate) fn machine(&self, name: &str) -> Result<&Machine> {
        let found = self
            .members()
            .map(|it| it.1)
            .find(|it| it.node.name == name);
        found.ok_or_else(|| {
            Error::blocked(
                Code::Absent,
                format!("node {name} is needed in both clusters, with both daemons running"),
            )
        })
    }

    pub(crate) fn reachable(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|it| it.fault.is_none())
    }

    /// The swarm's nodes that have netd.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&Object, &Machine)> {
        self.machines.iter().filter_map(|machine| {
            Some((
                self.nodes.iter().find(|it| it.id == machine.swarm_id())?,
                machine,
            ))
        })
    }

    /// The nodes of netd that are not in the swarm.
    pub(crate) fn outsiders(&self) -> impl Iterator<Item = &Node> {
        let all = self
            .reachable()
            .filter(|machine| self.nodes.iter().all(|it| it.id != machine.swarm_id()));
        all.map(|it| &it.node)
    }

    /// The labels that a node gets in netd. They are only added, and only until the first move: a change could stop tasks.
    pub(crate) fn copied_labels(
        &self,
        theirs: &Object,
        machine: &Machine,
    ) -> BTreeMap<String, String> {
        let has_moved = self.own.iter().any(|own| {
            self.moved.contains(own.name())
                || self.services.iter().any(|it| it.name() == own.name())
        });
        let mut labels = machine.node.spec.labels.clone();
        for (label, value) in theirs.spec["Labels"].as_object().into_iter().flatten() {
            if !labels.contains_key(label) && !has_moved {
                labels.insert(label.clone(), text(value).to_owned());
            }
        }
        labels
    }

    pub(crate) fn has_files(&self, node: &str, volume: &str) -> bool {
        self.machine(node)
            .is_ok_and(|it| it.volume(volume).is_some_and(|it| it.has_files))
    }

    /// A service of netd.
    pub(crate) fn own(&self, name: &str) -> Option<&Object> {
        self.own.iter().find(|it| it.name() == name)
    }

    pub(crate) fn service(&self, id: &str) -> Option<&Object> {
        self.services.iter().find(|it| it.id == id)
    }

    pub(crate) fn containers(&self) -> impl Iterator<Item = (&Machine, &Container)> {
        self.members()
            .flat_map(|(_, machine)| machine.facts.containers.iter().map(move |it| (machine, it)))
    }

    /// The running containers of a service.
    pub(crate) fn tasks(&self, service_id: &str) -> impl Iterator<Item = (&Machine, &Container)> {
        self.containers()
            .filter(move |(_, it)| it.runs() && it.service().is_some_and(|it| it == service_id))
    }

    /// A sentence for each UDP port of a service to which a node's process has connected.
    pub(crate) fn lost_senders(
        &self,
        service: &Object,
        is_connected: impl Fn(&Sender, &Value) -> bool,
    ) -> Vec<String> {
        let lost = |port: &Value| {
            let is_lost = |it: &Sender| is_connected(it, port);
            let nodes = self
                .machines
                .iter()
                .filter(|it| it.facts.senders.iter().any(is_lost));
            let nodes = list(nodes.map(|it| &it.node.name));
            (!nodes.is_empty()).then(|| format!(
                "processes of {nodes}, such as log drivers, have a socket connected to port {}/udp, and lose {} until they connect again: restart them afterwards",
                port["PublishedPort"], service.name()
            ))
        };
        let ports = items(&service.endpoint["Ports"]).iter();
        ports
            .filter(|it| it["Protocol"] == "udp")
            .filter_map(lost)
            .collect()
    }

    /// Whether a node has this address, in the swarm or on a bridge of dockerd.
    pub(crate) fn is_node(&self, address: IpAddr) -> bool {
        self.members().any(|(theirs, machine)| {
            let stated = [
                &theirs.status["Addr"],
                &machine.facts.info["Swarm"]["NodeAddr"],
            ];
            stated.contains(&&json!(address)) || machine.facts.bridges.contains(&address)
        })
    }

    /// The VIPs of a service, and the addresses of its tasks.
    pub(crate) fn addresses(&self, service: &Object) -> BTreeSet<IpAddr> {
        let vips = items(&service.endpoint["VirtualIPs"]).iter();
        let tasks = self.tasks(&service.id);
        let networks = tasks.filter_map(|it| it.1.network_settings["Networks"].as_object());
        let own = networks.flatten().map(|it| &it.1["IPAddress"]);
        let all = vips.map(|it| &it["Addr"]).chain(own);
        all.filter_map(|it| text(it).split('/').next()?.parse().ok())
            .collect()
    }

    pub(crate) fn is_on_host(&self, service: &Object) -> bool {
        self.networks_of(service).any(|it| it["Name"] == "host")
    }

    pub(crate) fn networks_of(&self, service: &Object) -> impl Iterator<Item = &Value> {
        attachments(&service.spec)
            .iter()
            .filter_map(|it| self.networks.get(text(&it["Target"])))
    }
}

pub(crate) fn is_healthy(task: &Value) -> bool {
    task["DesiredState"] == "running" && task["Status"]["State"] == "running"
}

/// The networks in a spec. Clients before API 1.25 have put them beside the template.
pub(crate) fn attachments(spec: &Value) -> &[Value] {
    Some(items(&spec["TaskTemplate"]["Networks"]))
        .filter(|it| !it.is_empty())
        .unwrap_or(items(&spec["Networks"]))
}

impl Migration {
    pub(crate) async fn machines(&self) -> Result<Vec<Machine>> {
        let ask = async |node: Node| {
            let facts = if node.state == "down" {
                Err(Error::blocked(
                    Code::Absent,
                    "it is down: start it, or use `netctl node rm`",
                ))
            } else {
                self.on::<Option<Facts>>(&node, Step::Facts).await
            };
            Machine {
                node,
                fault: facts.as_ref().err().map(Error::to_string),
                facts: facts.ok().flatten().unwrap_or_default(),
            }
        };
        let mut machines = join_all(self.netd.nodes().await?.into_iter().map(ask)).await;
        machines.sort_by_key(|it| (!it.manages_swarm(), it.node.name.clone()));
        Ok(machines)
    }

    async fn moved_services(&self) -> Result<BTreeSet<String>> {
        let services = self.netd.takeover().await?.unwrap_or_default().services;
        Ok(services.into_keys().collect())
    }

    pub(crate) async fn survey(&self) -> Result<Survey> {
        let machines = self.machines().await?;
        let Some(manager) = machines
            .first()
            .filter(|it| it.manages_swarm())
            .map(|it| &it.node)
        else {
            let mut lines = vec!["no node of this cluster manages a swarm".to_owned()];
            lines.extend(
                machines
                    .iter()
                    .map(|machine| format!("{}: {}", machine.node.name, without_manager(machine))),
            );
            return Err(Error::blocked(Code::NoSwarm, lines.join("\n")));
        };
        let objects = |path| self.dockerd::<Vec<Object>>(manager, Call::get(path));
        let (nodes, mut services, secrets, configs) = tokio::try_join!(
            objects("/nodes"),
            objects("/services"),
            objects("/secrets"),
            objects("/configs")
        )?;
        services.sort_by(|one, other| one.name().cmp(other.name()));
        let listed: Vec<Value> = self.dockerd(manager, Call::get("/networks")).await?;
        let overlays = listed
            .iter()
            .filter(|it| it["Scope"] == "swarm" && it["Ingress"] != true)
            .map(|it| text(&it["Id"]));
        let used = services
            .iter()
            .flat_map(|it| attachments(&it.spec))
            .map(|it| text(&it["Target"]));
        let inspect = async |id: &str| {
            Ok::<_, Error>((
                id.to_owned(),
                self.dockerd(manager, Call::get(format!("/networks/{id}")))
                    .await?,
            ))
        };
        let networks = try_join_all(
            BTreeSet::from_iter(overlays.chain(used))
                .into_iter()
                .map(inspect),
        )
        .await?;
        let tasks: Vec<Value> = self.dockerd(manager, Call::get("/tasks")).await?;
        let [healthy, unhealthy] = [true, false].map(|wanted| {
            let due = tasks
                .iter()
                .filter(|it| ["running", "ready"].contains(&text(&it["DesiredState"])));
            let own = due.filter(|it| is_healthy(it) == wanted);
            own.map(|it| text(&it["ServiceID"]).to_owned()).collect()
        });
        let own = Call::get("/services").to(&self.netd).await?;
        Ok(Survey {
            healthy,
            unhealthy,
            machines,
            nodes,
            services,
            secrets,
            configs,
            networks: networks.into_iter().collect(),
            ingress: listed.iter().find(|it| it["Ingress"] == true).cloned(),
            own,
            moved: self.moved_services().await?,
        })
    }
}

fn without_manager(machine: &Machine) -> &str {
    machine.fault.as_deref().unwrap_or(
        match machine.facts.info["Swarm"]["LocalNodeState"].as_str() {
            None => "dockerd does not listen: see --docker-socket",
            Some("locked") => "dockerd is locked: run `docker swarm unlock` there",
            Some("inactive") => "dockerd is in no swarm",
            Some(_) => "dockerd is no active manager",
        },
    )
}
