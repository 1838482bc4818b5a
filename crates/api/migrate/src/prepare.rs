//! Copies the objects that services need. The swarm stays as it is.

use std::collections::{BTreeMap, BTreeSet};

use api::cluster::NetworkSpec;
use serde_json::{Value, json};

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result, found, refuse};
use crate::finding::Remarks;
use crate::journal::{Group, Journal, Phase};
use crate::objects::{Object, Volume, items, list, text};
use crate::plan::{groups, is_leftover, network_conflict};
use crate::session::Migration;
use crate::spec;
use crate::step::{Secrets, Step};
use crate::survey::{Machine, Survey};

impl Migration {
    /// Copies node labels, networks, configs, secrets and images.
    ///
    /// # Errors
    /// When a node is in the way, or netd has another object with the same name.
    pub async fn prepare(&self) -> Result<()> {
        self.alone(async {
            let (journal, survey) = self.open().await?;
            let mut waiting = groups(&survey, &journal);
            waiting.retain(|it| it.phase == Phase::Swarm);
            refuse(
                self.examine(&survey, &mut waiting)
                    .await?
                    .remarks
                    .blockers
                    .into_iter()
                    .collect(),
            )?;
            let secrets = self.on(survey.manager(), Step::Secrets).await?;
            for group in &mut waiting {
                self.prepare_group(&survey, &secrets, group).await?;
            }
            self.copy_unused(&survey, &journal, &secrets).await
        })
        .await
    }

    /// The state of a takeover that can still go both ways. From now on netd refuses twins of the swarm's services.
    pub(crate) async fn open(&self) -> Result<(Journal, Survey)> {
        let mut journal = Journal::read(&self.netd).await?;
        if journal.is_final {
            return Err(Error::blocked(
                Code::Ended,
                "`netctl migrate finish` has ended the swarm",
            ));
        }
        // An interrupted return has removed nothing yet, or will check again.
        for group in &mut journal.groups {
            group.is_leaving &= group.phase == Phase::Returning;
        }
        let survey = self.survey().await?;
        self.check_ignored(&survey, &journal).await?;
        journal.claims = crate::claims::of_swarm(&survey);
        journal.sockets.extend(
            survey
                .members()
                .map(|(_, it)| (it.node.id.clone(), self.socket(&it.node))),
        );
        let roots = survey.members().map(|it| &it.1.facts.info["DockerRootDir"]);
        journal.roots.extend(roots.map(|it| text(it).into()));
        journal.write(&self.netd).await?;
        Ok((journal, survey))
    }

    pub(crate) async fn prepare_group(
        &self,
        survey: &Survey,
        secrets: &Secrets,
        group: &mut Group,
    ) -> Result<()> {
        (self.report)(format!(
            "{}: copying networks, secrets, configs and images",
            group.name()
        ));
        self.copy_node_specs(survey).await?;
        let used = used_ids(survey.services.iter().filter(|it| group.has(&it.id)));
        self.copy_objects(survey, secrets, |id| used.contains(id))
            .await?;
        let mut images = BTreeMap::new();
        for member in group.services.values_mut() {
            let Some(service) = survey.service(&member.id) else {
                continue;
            };
            let name = text(&spec::container(&service.spec)["Image"]);
            let key = (
                name,
                BTreeSet::from_iter(
                    survey
                        .tasks(&service.id)
                        .map(|(machine, task)| machine.image_of(task)),
                ),
            );
            if !images.contains_key(&key) {
                images.insert(
                    key.clone(),
                    self.copy_image(survey, service, secrets).await?,
                );
            }
            member.image.clone_from(&images[&key]);
            member.copied = used_ids([service].into_iter())
                .into_iter()
                .map(str::to_owned)
                .collect();
        }
        Ok(())
    }

    /// Copies the networks, secrets and configs of no service.
    pub(crate) async fn copy_unused(
        &self,
        survey: &Survey,
        journal: &Journal,
        secrets: &Secrets,
    ) -> Result<()> {
        let mut used = used_ids(survey.services.iter());
        let moved = journal.groups.iter().flat_map(|it| it.services.values());
        used.extend(moved.flat_map(|it| &it.copied).map(String::as_str));
        for (id, network) in &survey.networks {
            let own = self.own_network(network).await?;
            let own = own.filter(|it| !is_leftover(it, survey));
            if own.is_some_and(|it| network_conflict(network, &it).is_some()) && used.insert(id) {
                (self.warn)(format!(
                    "the unused network {} is not copied: netd has another of that name",
                    text(&network["Name"])
                ));
            }
        }
        let data = survey.secrets.iter().chain(&survey.configs);
        let names = list(data.filter(|it| !used.contains(&*it.id)).map(Object::name));
        if !names.is_empty() {
            (self.report)(format!(
                "copying the secrets and configs of no service: {names}"
            ));
        }
        self.copy_node_specs(survey).await?;
        self.copy_objects(survey, secrets, |id| !used.contains(id))
            .await
    }

    /// Gives netd those of these volumes that are on devices. A later task would get an empty directory under that name.
    pub(crate) async fn declare_devices<'a>(
        &self,
        volumes: impl Iterator<Item = (&'a Machine, &'a Volume)>,
    ) -> Result<()> {
        let mut remarks = Remarks::default();
        for (machine, it) in volumes.filter(|it| it.1.is_device()) {
            let spec = api::VolumeSpec {
                name: Some(it.name.clone()),
                options: it.options.clone(),
                labels: it.labels.clone(),
            };
            if let Err(error) = self.on::<()>(&machine.node, Step::Declare(spec)).await {
                remarks.add_about(
                    Code::RefusedDevice,
                    &it.name,
                    format!(
                        "netd does not get volume {} on {}: {error}",
                        it.name, machine.node.name
                    ),
                );
            }
        }
        self.refuse(remarks)
    }

    /// Once netd has services, a change could stop their tasks: no node is then drained.
    async fn copy_node_specs(&self, survey: &Survey) -> Result<()> {
        for (theirs, machine) in survey.members() {
            let own: Object = Call::get(format!("/nodes/{}", machine.node.id))
                .to(&self.netd)
                .await?;
            let mut spec = own.spec.clone();
            spec["Labels"] = json!(survey.copied_labels(theirs, machine));
            for (label, value) in theirs.spec["Labels"].as_object().into_iter().flatten() {
                let known = &spec["Labels"][label];
                if known.is_null() {
                    self.note(format!(
                        "node {} does not get {label}={value} after the first move, which could stop tasks: see `netctl node update --label-add`",
                        machine.node.name
                    ));
                } else if known != value {
                    self.note(format!(
                        "node {} keeps {label}={known} in netd, and has {value} in the swarm",
                        machine.node.name
                    ));
                }
            }
            // A paused node has tasks, which have to start there again.
            if survey.own.is_empty() && theirs.spec["Availability"] == "drain" {
                spec["Availability"] = theirs.spec["Availability"].clone();
            } else if spec["Availability"] != theirs.spec["Availability"] {
                self.note(format!(
                    "node {} stays {} in netd, and is {} in the swarm",
                    machine.node.name, spec["Availability"], theirs.spec["Availability"]
                ));
            }
            if spec != own.spec {
                Call::post(own.update_path("nodes"), spec)
                    .to::<Value>(&self.netd)
                    .await?;
            }
        }
        Ok(())
    }

    async fn copy_objects(
        &self,
        survey: &Survey,
        secrets: &Secrets,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let own: Vec<Value> = Call::get("/networks").to(&self.netd).await?;
        for it in own.iter().filter(|it| is_leftover(it, survey)) {
            (self.report)(format!(
                "removing netd's unused network {}",
                text(&it["Name"])
            ));
            let removal = Call::delete(format!("/networks/{}", text(&it["Id"])));
            removal.to::<Value>(&self.netd).await?;
        }
        for (_, network) in survey
            .networks
            .iter()
            .filter(|(id, it)| is_wanted(id) && it["Name"] != "host")
        {
            self.copy_network(network).await?;
        }
        for config in survey.configs.iter().filter(|it| is_wanted(&it.id)) {
            self.copy_data("config", config.spec.clone()).await?;
        }
        for secret in survey.secrets.iter().filter(|it| is_wanted(&it.id)) {
            let (name, mut spec) = (secret.name(), secret.spec.clone());
            if let Some(data) = secrets.data.get(&secret.id) {
                spec["Data"] = json!(data);
                self.copy_data("secret", spec).await?;
            } else if spec["Driver"].is_object() {
                self.note(format!(
                    "secret {name} comes from a plugin, and is not copied"
                ));
            } else if self.named("secret", name).await?.is_none() {
                return Err(Error::blocked(
                    Code::UnreadableSecret,
                    format!(
                        "secret {name} cannot be read from the swarm's log, as in FIPS mode: create it in netd"
                    ),
                ));
            }
        }
        Ok(())
    }

    async fn copy_network(&self, network: &Value) -> Result<()> {
        let name = text(&network["Name"]);
        if network["Driver"] != "overlay" {
            (self.warn)(format!("network {name} is no overlay, and is not copied"));
            return Ok(());
        }
        if let Some(own) = self.own_network(network).await? {
            return refuse(Vec::from_iter(network_conflict(network, &own)));
        }
        let fields = [
            "Name",
            "Driver",
            "Internal",
            "Attachable",
            "EnableIPv6",
            "IPAM",
            "Labels",
            "Options",
        ];
        let mut spec = Value::from_iter(fields.map(|it| (it, network[it].clone())));
        // Swarm's overlays ignore the second, and netd's enforce it.
        for option in [NetworkSpec::VXLAN_IDS, NetworkSpec::ICC] {
            spec["Options"].as_object_mut().map(|it| it.remove(option));
        }
        // No packet of the swarm passes the gateway of an overlay, and netd's is the first address.
        for subnet in spec["IPAM"]["Config"].as_array_mut().into_iter().flatten() {
            subnet["Gateway"] = Value::Null;
        }
        let created: Value = match Call::post("/networks/create", spec).to(&self.netd).await {
            Err(Error::Refused { message, .. }) => {
                return Err(Error::blocked(
                    Code::Refused,
                    format!("netd refuses network {name}: {message}"),
                ));
            }
            created => created?,
        };
        let own = self.own_network(network).await?.unwrap_or_default();
        let [theirs, own] = [network, &own].map(|it| items(&it["IPAM"]["Config"]));
        for (theirs, own) in theirs.iter().zip(own) {
            let [theirs, own] = [theirs, own].map(|it| text(&it["Gateway"]));
            if !theirs.is_empty() && theirs != own {
                self.note(format!(
                    "network {name} has the gateway {own} in netd, and {theirs} in the swarm"
                ));
            }
        }
        text(&created["Warning"])
            .lines()
            .for_each(|line| (self.warn)(line.to_owned()));
        Ok(())
    }

    /// netd's network with the name of one of the swarm.
    pub(crate) async fn own_network(&self, network: &Value) -> Result<Option<Value>> {
        let name = text(&network["Name"]);
        let own = Call::get(format!("/networks/{name}"))
            .to::<Value>(&self.netd)
            .await;
        Ok(found(own)?.filter(|it| it["Name"] == name))
    }

    /// An object of netd. A name may also be the beginning of another's ID.
    pub(crate) async fn named(&self, kind: &str, name: &str) -> Result<Option<Object>> {
        let all: Vec<Object> = Call::get(format!(
            "/{kind}s?filters=%7B%22name%22:%5B%22{name}%22%5D%7D"
        ))
        .to(&self.netd)
        .await?;
        Ok(all.into_iter().find(|it| it.name() == name))
    }

    async fn copy_data(&self, kind: &str, mut spec: Value) -> Result<()> {
        let Some(own) = self.named(kind, text(&spec["Name"])).await? else {
            return Call::post(format!("/{kind}s/create"), spec)
                .to::<Value>(&self.netd)
                .await
                .map(drop);
        };
        let outdated = Error::blocked(
            Code::OtherData,
            format!(
                "{kind} {} has other data in netd: remove the outdated one",
                own.name()
            ),
        );
        if own.is_template() != spec["Templating"].is_object() {
            return Err(outdated);
        }
        // No API shows a secret, but an update with other data is refused.
        spec["Labels"] = own.spec["Labels"].clone();
        match Call::post(own.update_path(&format!("{kind}s")), spec)
            .to::<Value>(&self.netd)
            .await
        {
            Err(error) if error.status() == Some(400) => Err(outdated),
            other => other.map(drop),
        }
    }
}

/// The IDs of the networks, secrets and configs of services.
fn used_ids<'a>(services: impl Iterator<Item = &'a Object>) -> BTreeSet<&'a str> {
    let ids = services.flat_map(|it| {
        let container = spec::container(&it.spec);
        [
            (crate::survey::attachments(&it.spec), "Target"),
            (items(&container["Secrets"]), "SecretID"),
            (items(&container["Configs"]), "ConfigID"),
        ]
    });
    ids.flat_map(|(all, key)| all.iter().map(move |it| text(&it[key])))
        .collect()
}
