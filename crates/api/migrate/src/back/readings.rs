//! The answers that the checks of a return need beside the survey. The checks themselves do no I/O.

use std::collections::{BTreeMap, BTreeSet};

use api::NodeApi as _;
use api::cluster::{Service, Task};
use serde_json::Value;

use crate::engine::Call;
use crate::error::Result;
use crate::identity;
use crate::images::held_image;
use crate::journal::Group;
use crate::objects::{items, text};
use crate::plan::HostReadings;
use crate::session::Migration;
use crate::spec;
use crate::spellings::Spellings;
use crate::step::Step;
use crate::survey::{Survey, attachments};

/// The state that netd's managers have without asking other nodes.
pub(super) struct NetdState {
    pub(super) services: Vec<Service>,
    pub(super) tasks: Vec<Task>,
    pub(super) networks: Vec<Value>,
    pub(super) addresses: Vec<api::FloatingAddress>,
    pub(super) has_blocks: bool,
    pub(super) encrypts_all: bool,
}

impl NetdState {
    /// The IDs and names of the overlay networks that a group has in netd.
    pub(super) fn overlays(&self, survey: &Survey, group: &Group) -> BTreeMap<&str, &str> {
        let services = group.services.keys().filter_map(|name| survey.own(name));
        let used = services.flat_map(|service| attachments(&service.spec));
        let used = BTreeSet::from_iter(used.map(|attachment| text(&attachment["Target"])));
        let overlays = self
            .networks
            .iter()
            .filter(|network| network["Driver"] == "overlay");
        let named = overlays.map(|network| (text(&network["Id"]), text(&network["Name"])));
        named.filter(|(id, _)| used.contains(id)).collect()
    }
}

/// The surroundings of a group whose clients netd serves.
pub(super) struct ClientReadings {
    pub(super) swarm_networks: Vec<Value>,
    /// netd's containers on the group's networks, each after the name of its node.
    pub(super) containers: Vec<(String, String)>,
    /// The nodes with the setting `ingress_from`.
    pub(super) restricted_nodes: Vec<String>,
}

/// The surroundings of the volumes of a group.
pub(super) struct DataReadings {
    /// All of netd.
    pub(super) volumes: Vec<api::Volume>,
    pub(super) backups: api::BackupStatus,
    pub(super) spellings: Spellings,
    pub(super) hosts: HostReadings,
    /// The copies for which dockerd lacks room, each after the name of its node.
    pub(super) shortages: Vec<(String, String)>,
}

/// By the ID of the service and the name of the node.
pub(super) type Starts = BTreeMap<(String, String), StartReadings>;

/// The things that a node lacks for the start of a service in the swarm.
#[derive(Default)]
pub(super) struct StartReadings {
    /// Whether the node gets volumes, and has no image for their holder.
    pub(super) lacks_any_image: bool,
    pub(super) lacks_own_image: bool,
    pub(super) missing_paths: Vec<String>,
}

impl Migration {
    pub(super) async fn netd_state(&self) -> Result<NetdState> {
        Ok(NetdState {
            services: self.netd.services().await?,
            tasks: self.netd.tasks().await?,
            networks: Call::get("/networks").to(&self.netd).await?,
            addresses: self.netd.addresses().await?,
            has_blocks: !self.netd.blocks().await?.is_empty(),
            encrypts_all: self.encrypts_all().await?,
        })
    }

    pub(super) async fn read_clients(
        &self,
        survey: &Survey,
        netd: &NetdState,
        group: &Group,
    ) -> Result<ClientReadings> {
        let names = Vec::from_iter(
            netd.overlays(survey, group)
                .into_values()
                .map(str::to_owned),
        );
        let mut containers = Vec::new();
        for node in survey.reachable().map(|machine| &machine.node) {
            let members: Vec<String> = self.on(node, Step::Members(names.clone())).await?;
            containers.extend(members.into_iter().map(|name| (node.name.clone(), name)));
        }
        Ok(ClientReadings {
            swarm_networks: self
                .dockerd(survey.manager(), Call::get("/networks"))
                .await?,
            containers,
            restricted_nodes: self.restricted_nodes(survey, group).await?,
        })
    }

    /// The nodes with the setting `ingress_from`, if the group has ports.
    pub(super) async fn restricted_nodes(
        &self,
        survey: &Survey,
        group: &Group,
    ) -> Result<Vec<String>> {
        let mut services = group.services.keys().filter_map(|name| survey.own(name));
        if services.all(|service| items(&service.endpoint["Ports"]).is_empty()) {
            return Ok(Vec::new());
        }
        let mut doctors = self.doctors(survey).await?;
        doctors.retain(|(_, checks)| checks.iter().any(|check| check.about == "ingress_from"));
        Ok(doctors.into_iter().map(|(node, _)| node).collect())
    }

    /// `volumes` are those of netd, and the group has their present places.
    pub(super) async fn read_data(
        &self,
        survey: &Survey,
        group: &Group,
        volumes: Vec<api::Volume>,
    ) -> Result<DataReadings> {
        let is_copied = |own: &&api::Volume| {
            own.options.is_empty() && group.volumes().iter().any(|copy| copy.name == own.name)
        };
        let mut shortages = Vec::new();
        for node in survey.members().map(|(_, machine)| &machine.node) {
            let copied = volumes.iter().filter(is_copied);
            let here = copied.filter(|own| own.node.as_ref() == Some(&node.name));
            let step = Step::Shortage(here.map(|own| own.name.clone()).collect());
            let needs: Option<String> = self.on(node, step).await?;
            shortages.extend(needs.map(|needs| (node.name.clone(), needs)));
        }
        Ok(DataReadings {
            volumes,
            backups: self.netd.backup_status().await?,
            spellings: self.spellings(survey).await,
            hosts: self.read_hosts(survey, group).await?,
            shortages,
        })
    }

    pub(super) async fn read_starts(&self, survey: &Survey, group: &Group) -> Result<Starts> {
        let mut starts = Starts::new();
        for member in group.services.values() {
            let Some(service) = survey.service(&member.id) else {
                continue;
            };
            let image = text(&spec::container(&service.spec)["Image"]);
            for (theirs, machine) in survey.members() {
                let (node, mut start) = (&machine.node, StartReadings::default());
                if member.volumes.iter().any(|copy| copy.node == node.name) {
                    let images: Vec<Value> = self.dockerd(node, Call::get("/images/json")).await?;
                    start.lacks_any_image = images.is_empty();
                }
                let is_candidate =
                    spec::allows(&service.spec, theirs) && theirs.spec["Availability"] == "active";
                if is_candidate && (member.image.is_some() || member.image_id.is_some()) {
                    start.lacks_own_image = match self.inspect_image(node, image).await? {
                        Some(named) => {
                            member.image_id.is_some()
                                && !member
                                    .has_run(text(&named["Id"]), &identity::of_dockerd(&named))
                        }
                        None => held_image(machine, member, image).is_none(),
                    };
                }
                if is_candidate && !start.lacks_own_image && member.running > 0 {
                    start.missing_paths = self.missing_paths(service, machine).await?;
                }
                starts.insert((member.id.clone(), node.name.clone()), start);
            }
        }
        Ok(starts)
    }
}
