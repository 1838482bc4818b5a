//! Copies the images of services to netd, and gives dockerd their names back for a return.

use std::collections::BTreeSet;

use api::cluster::Node;
use api::{ImagePull, NodeApi as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::try_join_all;
use serde_json::Value;

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result, found};
use crate::finding::Remarks;
use crate::identity;
use crate::journal::{Group, Member};
use crate::objects::{Container, Object, items, list, text};
use crate::session::{Migration, unless_aside};
use crate::spec;
use crate::step::{Secrets, Step};
use crate::survey::{Machine, Survey};

impl Migration {
    pub(crate) async fn inspect_image(&self, node: &Node, name: &str) -> Result<Option<Value>> {
        found(
            self.dockerd(node, Call::get(format!("/images/{name}/json")))
                .await,
        )
    }

    /// The nodes whose dockerd has the image of a service's tasks, each with its description. Without tasks, the name counts.
    async fn holders<'a>(
        &self,
        survey: &'a Survey,
        service: &Object,
    ) -> Result<Vec<(&'a Node, Value)>> {
        let name = text(&spec::container(&service.spec)["Image"]);
        let running = BTreeSet::from_iter(
            survey
                .tasks(&service.id)
                .map(|(machine, task)| machine.image_of(task)),
        );
        let ids = BTreeSet::from_iter(survey.tasks(&service.id).map(|(_, task)| &task.image_id));
        let is_meant = |image: &Value| {
            running.is_empty()
                || ids.iter().any(|id| image["Id"] == **id)
                || running.contains(&identity::of_dockerd(image))
        };
        let mut holders = Vec::new();
        for (_, machine) in survey.members() {
            for key in ids.iter().map(|id| id.as_str()).chain([name]) {
                if let Some(image) = self
                    .inspect_image(&machine.node, key)
                    .await?
                    .filter(is_meant)
                {
                    holders.push((&machine.node, image));
                    break;
                }
            }
        }
        Ok(holders)
    }

    /// Returns the name under which netd has a service's image, if that is another. Only a pull keeps the registry's digest.
    pub(crate) async fn copy_image(
        &self,
        survey: &Survey,
        service: &Object,
        secrets: &Secrets,
    ) -> Result<Option<String>> {
        let (name, login) = (
            text(&spec::container(&service.spec)["Image"]),
            secrets.logins.get(&service.id),
        );
        let holders = self.holders(survey, service).await?;
        let (tag, digest) = name.split_once('@').unwrap_or((name, ""));
        if !digest.is_empty() {
            let pulls = holders.iter().map(|(node, _)| {
                self.on::<Option<String>>(node, Step::Pull(pull_request(name, login)))
            });
            let Some(error) = try_join_all(pulls).await?.into_iter().flatten().next() else {
                return Ok(None);
            };
            self.note(format!(
                "{tag} comes from dockerd, under another digest: {error}"
            ));
        }
        let identities =
            BTreeSet::from_iter(holders.iter().map(|(_, image)| identity::of_dockerd(image)));
        if identities.len() > 1 {
            let nodes = list(holders.iter().map(|(node, _)| &node.name));
            return Err(Error::blocked(
                Code::MixedImages,
                format!(
                    "{tag} is not the same image on {nodes}: load one on all nodes, and run `docker service update --force {}`",
                    service.name()
                ),
            ));
        }
        let Some(identity) = identities.first() else {
            return Ok(None);
        };
        let replaces = self.may_replace(survey, tag, identity).await?;
        // A deploy would resolve the tag to the older image of another node.
        let users = survey.services.iter().filter(|other| has_tag(other, tag));
        let busy = users
            .flat_map(|user| survey.tasks(&user.id))
            .map(|(machine, _)| &machine.node);
        let spared = Vec::from_iter(busy.chain(holders.iter().map(|(node, _)| *node)));
        let nodes = survey.members().map(|(_, machine)| &machine.node);
        for node in nodes.filter(|node| replaces && !spared.contains(node)) {
            self.on::<()>(node, Step::Untag(tag.to_owned())).await?;
        }
        // The swarm falls back on the node's image, as one that was pulled by hand, or has got another tag.
        let is_pulled = holders
            .iter()
            .any(|(_, image)| !items(&image["RepoDigests"]).is_empty());
        let lookup = Call::get(format!("/distribution/{tag}/json")).with_login(login);
        let is_served =
            !is_pulled || !digest.is_empty() || lookup.to::<Value>(&self.netd).await.is_ok();
        let loads = holders.iter().map(|(node, image)| {
            let (id, source) = (text(&image["Id"]).to_owned(), pull_request(tag, login));
            self.on::<String>(
                node,
                Step::Load {
                    id,
                    source,
                    replaces,
                    is_served,
                },
            )
        });
        Ok(try_join_all(loads)
            .await?
            .first()
            .map(|digest| format!("{tag}@{digest}")))
    }

    /// Whether no service of netd has this tag. Otherwise it has to stand for the same image there, too.
    async fn may_replace(&self, survey: &Survey, tag: &str, identity: &str) -> Result<bool> {
        let Some(user) = survey.own.iter().find(|own| has_tag(own, tag)) else {
            return Ok(true);
        };
        let mut remarks = Remarks::default();
        if found(self.netd.image(tag).await)?.is_some_and(|own| identity::of_netd(&own) != identity)
        {
            remarks.add(Code::Images, format!("netd has another {tag}, for {}, and the next deploy would run netd's image: give one of the two images another tag", user.name()));
        }
        self.refuse(remarks).map(|()| false)
    }

    /// Names each image again that a holder has kept from a prune, which keeps only one of its names.
    pub(crate) async fn restore_tags(&self, survey: &Survey, group: &Group) -> Result<()> {
        for member in group.services.values() {
            let Some(service) = survey.service(&member.id) else {
                continue;
            };
            let name = text(&spec::container(&service.spec)["Image"]);
            for (_, machine) in survey.members() {
                let tagging = async {
                    if let Some(id) = held_image(machine, member, name)
                        && self.inspect_image(&machine.node, name).await?.is_none()
                    {
                        self.dockerd::<Value>(
                            &machine.node,
                            Call::post_nothing(format!("/images/{id}/tag?repo={name}")),
                        )
                        .await?;
                    }
                    Ok(())
                };
                unless_aside(false, tagging).await?;
            }
        }
        Ok(())
    }
}

/// The ID of the image that a service has run, if a holder keeps it, and it can get this name again.
pub(crate) fn held_image<'a>(
    machine: &'a Machine,
    member: &Member,
    name: &str,
) -> Option<&'a String> {
    let mut holders = machine.facts.containers.iter();
    let holder = holders.find(|container| {
        container.labels.get(Container::HOLDER) == Some(&member.id)
            && member.has_run(&container.image_id, machine.image_of(container))
    });
    holder
        .map(|holder| &holder.image_id)
        .filter(|_| !name.contains("sha256:"))
}

impl Member {
    /// Whether its tasks have run this image in the swarm.
    pub(crate) fn has_run(&self, id: &str, identity: &str) -> bool {
        self.image_id.as_deref() == Some(id) || self.image_identity.as_deref() == Some(identity)
    }
}

fn pull_request(name: &str, login: Option<&String>) -> ImagePull {
    let login = login.and_then(|it| URL_SAFE_NO_PAD.decode(it.trim_end_matches('=')).ok());
    let login: Value = serde_json::from_slice(&login.unwrap_or_default()).unwrap_or_default();
    let (user, password) = login["identitytoken"]
        .as_str()
        .map_or((text(&login["username"]), text(&login["password"])), |it| {
            ("<token>", it)
        });
    ImagePull {
        name: name.to_owned(),
        user: user.to_owned(),
        password: password.to_owned(),
        ..ImagePull::default()
    }
}

fn has_tag(service: &Object, tag: &str) -> bool {
    text(&spec::container(&service.spec)["Image"])
        .split('@')
        .next()
        == Some(tag)
}
