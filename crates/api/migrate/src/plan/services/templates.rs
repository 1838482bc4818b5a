//! The placeholders whose values change with a move. Servers such as RabbitMQ and ZooKeeper file their data under them.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::Check;
use crate::code::Code;
use crate::data::{binds, has_writable_bind, hides_slots};
use crate::objects::{Object, items, text};
use crate::spec;

const SLOT: &str = ".Task.Slot";

impl Check<'_> {
    pub(super) fn identifiers(&mut self) {
        let (spec, container) = (&self.service.spec, spec::container(&self.service.spec));
        // The slot of a global task is the ID of its node. netd names architectures as Go does.
        let slot = spec::is_global(spec).then_some(SLOT);
        let mut nodes = self.survey.members();
        let is_renamed = nodes.any(|(theirs, it)| theirs.description["Hostname"] != it.node.name);
        let slot = slot
            .into_iter()
            .chain(is_renamed.then_some(".Node.Hostname"));
        let changes = |text: &str| {
            let mut all = [".Node.ID", ".Service.ID", ".Architecture"]
                .into_iter()
                .chain(slot.clone());
            all.any(|it| text.contains(it))
        };
        let mut sources = spec::named_volumes(spec)
            .chain(binds(spec))
            .map(|it| text(&it["Source"]));
        if sources.any(|it| changes(it) || it.contains(".Task.ID") || it.contains(".Task.Name")) {
            self.object("the name of a volume or a bind has an ID, or another value that changes: its tasks would start with an empty volume or directory");
        }
        if spec::named_volumes(spec).any(|it| hides_slots(self.service, it)) {
            self.object("the names of its volumes have the slot and other placeholders, so the volumes of slots without a task would stay behind: first scale the service up to its highest slot");
        }
        let is_by_both = |it: &Value| {
            [".Node.", SLOT]
                .iter()
                .all(|part| text(&it["Source"]).contains(part))
        };
        if spec::named_volumes(spec).any(is_by_both) && self.member.nodes.len() > 1 {
            self.remarks.add(Code::SlotPlaces, "the names of its volumes have the node and the slot, and slots may change nodes: make each replica a service with a constraint");
        }
        let has_data = !self.member.volumes.is_empty() || has_writable_bind(spec);
        let stated = json!([
            container["Hostname"],
            container["Env"],
            self.config_templates()
        ])
        .to_string();
        let reason =
            "its host name, a variable or a config has an ID, or another value that changes";
        if changes(&stated) && has_data {
            self.object(&format!(
                "{reason}: a server that stores its data under this value would start without its data"
            ));
        } else if changes(&stated) {
            self.note(reason);
        } else if has_data && self.has_templated_secret() {
            self.note("IDs of nodes and services change in the template of its secret, too");
        }
    }

    /// netd's tasks get the first slots, and run on the same nodes in any order.
    pub(super) fn slots(&mut self) {
        let spec = &self.service.spec;
        let is_by_slot = |it: &Value| it.to_string().contains(SLOT);
        let knows_slot =
            is_by_slot(spec::container(spec)) || self.config_templates().contains(SLOT);
        let has_files_of_node = binds(spec).any(|it| it["ReadOnly"] != true || is_by_slot(it))
            || spec::named_volumes(spec).any(|it| !is_by_slot(it));
        if spec::replicas(spec).is_none()
            || !(knows_slot || has_files_of_node && self.has_templated_secret())
        {
            return;
        }
        let tasks = Vec::from_iter(self.survey.tasks(&self.service.id));
        let slots = tasks
            .iter()
            .filter_map(|(_, it)| it.name().rsplit('.').nth(1)?.parse().ok());
        if slots.max() > spec::replicas(spec) {
            self.remarks.add(Code::SlotPlaces, "its slots have gaps, and netd's tasks would get the lowest slots, with the files of these slots: scale the service up to its highest slot");
        }
        if has_files_of_node
            && BTreeSet::from_iter(tasks.iter().map(|it| &it.0.node.name)).len() > 1
        {
            self.object("its tasks know their slots, and may change nodes without their files: make each replica a service with a constraint");
        }
    }

    fn object(&mut self, reason: &str) {
        self.remarks
            .add_about(Code::Templates, self.service.name(), reason);
    }

    fn config_templates(&self) -> String {
        config_texts(
            used(self.service, "Config", &self.survey.configs).filter(|it| it.is_template()),
        )
    }

    /// The plan reads no secret.
    fn has_templated_secret(&self) -> bool {
        used(self.service, "Secret", &self.survey.secrets).any(Object::is_template)
    }
}

pub(super) fn config_texts<'a, I: Iterator<Item = &'a Object>>(configs: I) -> String {
    let data = configs.filter_map(|it| STANDARD.decode(text(&it.spec["Data"])).ok());
    String::from_iter(
        data.filter_map(|it| String::from_utf8(it).ok())
            .map(|it| it + "\n"),
    )
}

/// The secrets or configs of a service, among `all`.
pub(super) fn used<'a>(
    service: &'a Object,
    kind: &'a str,
    all: &'a [Object],
) -> impl Iterator<Item = &'a Object> {
    let used = items(&spec::container(&service.spec)[format!("{kind}s")]);
    all.iter()
        .filter(move |object| used.iter().any(|it| it[format!("{kind}ID")] == object.id))
}
