//! Finds mistakes in `--ignore`. A word without a colon may be the name of an object, so this needs both clusters.

use std::collections::BTreeSet;

use api::NodeApi as _;
use serde_json::Value;

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Result, refuse};
use crate::finding::{Finding, Ignore, IgnoreError};
use crate::journal::{Group, Journal};
use crate::objects::{Object, text};
use crate::session::Migration;
use crate::step::Step;
use crate::survey::Survey;

impl Migration {
    /// Refuses each word that is neither a code nor the name of an object.
    pub(crate) async fn check_ignored(&self, survey: &Survey, journal: &Journal) -> Result<()> {
        let known = known_names(survey, journal);
        let mut unknown = BTreeSet::new();
        for word in &self.options.ignore {
            // A script may pass an empty variable.
            if let Ignore::Object(name) = word
                && !name.is_empty()
                && !known.contains(&**name)
            {
                unknown.insert(&**name);
            }
        }
        // A silent node may have the object, and a group that is down must not wait for a spelling.
        if unknown.is_empty()
            || !survey.absences().is_empty()
            || journal.groups.iter().any(Group::may_be_down)
        {
            return Ok(());
        }
        for name in self.names_in_netd(survey).await? {
            unknown.remove(&*name);
        }
        refuse(unknown.into_iter().map(mistake).collect())
    }

    /// Those of its volumes, networks and containers.
    async fn names_in_netd(&self, survey: &Survey) -> Result<Vec<String>> {
        let volumes = self.netd.cluster_volumes().await?;
        let mut names = Vec::from_iter(volumes.into_iter().map(|volume| volume.name));
        let networks: Vec<Value> = Call::get("/networks").to(&self.netd).await?;
        names.extend(
            networks
                .iter()
                .map(|network| text(&network["Name"]).to_owned()),
        );
        for machine in survey.reachable() {
            names.extend(self.on::<Vec<String>>(&machine.node, Step::Tasks).await?);
        }
        Ok(names)
    }
}

fn known_names<'a>(survey: &'a Survey, journal: &'a Journal) -> BTreeSet<&'a str> {
    let mut names =
        BTreeSet::from_iter(survey.services.iter().chain(&survey.own).map(Object::name));
    names.extend(
        survey
            .networks
            .values()
            .map(|network| text(&network["Name"])),
    );
    for machine in &survey.machines {
        names.insert(&machine.node.name);
        names.extend(
            machine
                .facts
                .containers
                .iter()
                .map(|container| container.name()),
        );
        names.extend(machine.facts.volumes.iter().map(|volume| &*volume.name));
    }
    for group in &journal.groups {
        names.extend(group.services.keys().map(String::as_str));
        names.extend(group.volumes().into_iter().map(|volume| &*volume.name));
    }
    names
}

fn mistake(word: &str) -> Finding {
    let reason = match Ignore::pair(word, "") {
        Err(error @ (IgnoreError::Unacceptable(_) | IgnoreError::MissingObject(..))) => error.to_string(),
        _ => "it is neither the code of an obstacle nor the name of a service, container, node, volume or network: see docs/reference/obstacles.md".to_owned(),
    };
    Finding::new(Code::UnknownName, format!("--ignore {word}: {reason}"))
}
