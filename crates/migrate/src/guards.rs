//! Volumes of dockerd that cannot be mounted. Without them, a deploy to the swarm would start a moved database with empty or old files.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::engine::Call;
use crate::error::{Result, found};
use crate::journal::Group;
use crate::objects::Volume;
use crate::session::Migration;
use crate::step::Step;
use crate::survey::Survey;

fn names(group: &Group) -> BTreeSet<&String> {
    group
        .volumes()
        .into_iter()
        .filter(|it| it.unnamed_at.is_none())
        .map(|it| &it.source)
        .collect()
}

impl Migration {
    /// On the nodes whose copy has not moved, unless a running container without a service has that.
    pub(crate) async fn add_guards(&self, survey: &Survey, group: &Group) -> Result<()> {
        for (_, machine) in survey.members() {
            for name in names(group) {
                let has_moved = group
                    .volumes()
                    .iter()
                    .any(|it| it.source == *name && it.node == machine.node.name);
                let mut others = machine
                    .facts
                    .containers
                    .iter()
                    .filter(|it| it.service().is_none() && it.runs());
                if machine.volume(name).is_none() {
                    let spec = json!({"Name": name, "DriverOpts": {"type": "none", "o": "bind", "device": Volume::GUARD}});
                    self.dockerd::<Value>(&machine.node, Call::post("/volumes/create", spec))
                        .await?;
                } else if !has_moved && !others.any(|it| it.volumes().any(|it| it.name == *name)) {
                    self.on::<()>(&machine.node, Step::Hide(name.clone()))
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// With the containers that have failed on them.
    pub(crate) async fn remove_guards(&self, group: &Group) -> Result<()> {
        for machine in self.machines().await? {
            let is_guard = |name: &&String| machine.volume(name).is_some_and(Volume::is_guard);
            for name in names(group)
                .into_iter()
                .filter(|it| machine.volume(it).is_some())
            {
                let node = &machine.node;
                if group
                    .volumes()
                    .iter()
                    .all(|it| it.name != *name || it.node != node.name)
                {
                    self.on::<()>(node, Step::Reveal(name.clone())).await?;
                } else if machine.volume(name).is_some_and(|it| it.has_unused_files) {
                    self.on::<()>(node, Step::Outdate(name.clone())).await?;
                    (self.report)(format!(
                        "{}: dockerd's unused copy of {name} is now `_data.old-N`",
                        node.name
                    ));
                }
            }
            for name in names(group).into_iter().filter(is_guard) {
                let users = machine
                    .facts
                    .containers
                    .iter()
                    .filter(|it| it.volumes().any(|it| it.name == *name));
                for path in users
                    .map(|it| format!("/containers/{}", it.id))
                    .chain([format!("/volumes/{name}")])
                {
                    found(
                        self.dockerd::<Value>(&machine.node, Call::delete(path))
                            .await,
                    )?;
                }
            }
        }
        Ok(())
    }
}
