//! Secrets and configs.

use std::path::Path;

use api::cluster::{Contents, DataSpec, DataUse};

use super::{Lowering, check_name, clash, parse};
use crate::problem::{Cause, Result};
use crate::schema::target_in;
use crate::tree::{Node, Value};

pub(super) const SECRETS: &str = "secrets";
pub(super) const CONFIGS: &str = "configs";
/// Managers store no empty data; this template expands to nothing.
const NOTHING: &str = r#"{{""}}"#;

/// Data of a section has fewer bytes than this.
pub(super) fn max_bytes(section: &str) -> usize {
    if section == SECRETS {
        500 << 10
    } else {
        1000 << 10
    }
}

impl Lowering<'_> {
    pub(super) fn data(&mut self) -> Result<()> {
        for section in [SECRETS, CONFIGS] {
            for (_, node) in self.root[section].entries() {
                let step = self.declare(section, node);
                self.reader.report(step)?;
            }
        }
        Ok(())
    }

    fn declare(&mut self, section: &str, node: &Node) -> Result<()> {
        let name = node["name"].as_str().to_owned();
        if node["external"].is_true() {
            let externals = &mut self.deployment.externals;
            match section {
                SECRETS => externals.secrets.insert(name),
                _ => externals.configs.insert(name),
            };
            return Ok(());
        }
        check_name(node, "name", &name)?;
        let (file, limit) = (&node["file"], max_bytes(section));
        let data = if let Value::Variable(variable) = &node["environment"].value {
            let (name, message) = (variable.0.clone(), String::new());
            let unset = node["environment"].problem(Cause::Variable { name, message });
            variable.1.clone().ok_or(unset)?.into_bytes()
        } else if let Some(path) = file.text() {
            self.reader.bytes(&file.at, Path::new(path), limit)?
        } else {
            node["content"].as_str().into()
        };
        if data.len() >= limit {
            let cause =
                Cause::Limit("a secret has less than 500 KiB, a config less than 1,000 KiB");
            return Err(node.problem(cause));
        }
        if data.is_empty() && section == SECRETS {
            self.reader
                .warn(&node.at, format!("the secret {name} is empty"));
        }
        let spec = DataSpec {
            name,
            labels: self.labels(&node["labels"]),
            data: Contents(data),
            template: node.has("template_driver"),
        };
        self.store(section, node, spec)
    }

    pub(super) fn store(&mut self, section: &str, node: &Node, mut spec: DataSpec) -> Result<()> {
        if spec.data.0.is_empty() {
            (spec.data, spec.template) = (Contents(NOTHING.into()), true);
        }
        let all = match section {
            SECRETS => &mut self.secrets,
            _ => &mut self.configs,
        };
        match all.get(&spec.name) {
            Some(other) if *other != spec => return Err(clash(node, "the name", &spec.name)),
            Some(_) | None => all.insert(spec.name.clone(), spec),
        };
        Ok(())
    }

    pub(super) fn data_uses(&mut self, service: &Node, section: &str) -> Result<Vec<DataUse>> {
        let mut uses = Vec::new();
        for item in service[section].items() {
            let source = self.root[section][item["source"].as_str()]["name"].as_str();
            self.reader.spend(&item.at, source.len())?;
            let mut target = item["target"]
                .stated()
                .unwrap_or_else(|| target_in("", item));
            // The form of `docker stack`, so that a change of the client restarts nothing.
            if let Some(name) = target
                .strip_prefix("/run/secrets/")
                .filter(|_| section == SECRETS)
            {
                target = name.to_owned();
            }
            uses.push(DataUse {
                source: source.to_owned(),
                target: Some(target),
                uid: parse(&item["uid"], "uid", "a number")?.unwrap_or_default(),
                gid: parse(&item["gid"], "gid", "a number")?.unwrap_or_default(),
                mode: Some(item["mode"].ranged()?.unwrap_or(0o444)),
            });
        }
        Ok(uses)
    }
}
