//! Templates in the specs of tasks, `{{.Service.Name}}-{{.Task.Slot}}`, and in secrets and configs: `{{secret "key"}}`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::object::{Node, Service, Task};

/// Objects that a task's templates can refer to.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub task: &'a Task,
    pub service: &'a Service,
    pub node: &'a Node,
}

/// Data that templates in secrets and configs can refer to, besides [`Facts`].
#[derive(Clone, Debug, Default)]
pub struct Files<'a> {
    /// Variables of the task, as `NAME=value`.
    pub environment: &'a [String],
    /// The task's secrets, by their files without a leading slash.
    pub secrets: BTreeMap<&'a str, &'a [u8]>,
    /// The same of its configs.
    pub configs: BTreeMap<&'a str, &'a [u8]>,
}

impl Files<'_> {
    /// The value of `secret "NAME"`, `config "NAME"` or `env "NAME"`.
    fn find(&self, action: &str) -> Option<Cow<'_, str>> {
        let (function, name) = action.split_once(char::is_whitespace)?;
        let name = name.trim().trim_matches(['"', '`']);
        let path = name.trim_start_matches('/');
        let text = |files: &BTreeMap<&str, &[u8]>| {
            let data = files.get(path)?;
            str::from_utf8(data).ok().map(|text| text.to_owned().into())
        };
        match function {
            "secret" => text(&self.secrets),
            "config" => text(&self.configs),
            "env" => {
                let mut variables = self.environment.iter().rev();
                let value = variables.find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
                Some(value.unwrap_or_default().into())
            }
            _ => None,
        }
    }
}

/// A text is not a template, or refers to something unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTemplate {
    /// It has no end.
    #[error("template {text:?}: unclosed action")]
    Unclosed {
        /// The whole text.
        text: String,
    },
    /// It refers to something unknown.
    #[error("template {text:?}: there is no {action:?}")]
    Unknown {
        /// The whole text.
        text: String,
        action: String,
    },
}

impl Facts<'_> {
    /// Expands a template.
    ///
    /// # Errors
    /// When the text is not a template.
    pub fn fill(&self, text: &str) -> Result<String, BadTemplate> {
        self.expand(text, &Files::default())
    }

    /// Expands a template in a secret or config. `-` beside the braces removes white space, as in Go.
    ///
    /// # Errors
    /// When the text is not a template.
    pub fn expand(&self, text: &str, files: &Files<'_>) -> Result<String, BadTemplate> {
        let mut filled = String::new();
        let mut rest = text;
        while let Some((before, action)) = rest.split_once("{{") {
            let Some((action, after)) = action.split_once("}}") else {
                let text = text.to_owned();
                return Err(BadTemplate::Unclosed { text });
            };
            let (trims_before, trims_after) = (action.starts_with("- "), action.ends_with(" -"));
            filled.push_str(if trims_before {
                before.trim_end()
            } else {
                before
            });
            let action = action.trim_start_matches('-').trim_end_matches('-').trim();
            let unknown = || BadTemplate::Unknown {
                text: text.to_owned(),
                action: action.to_owned(),
            };
            let value = self.find(action).or_else(|| files.find(action));
            filled.push_str(&value.ok_or_else(unknown)?);
            rest = if trims_after {
                after.trim_start()
            } else {
                after
            };
        }
        filled.push_str(rest);
        Ok(filled)
    }

    fn find(&self, action: &str) -> Option<Cow<'_, str>> {
        let Self {
            task,
            service,
            node,
        } = self;
        let name = service.spec.name.as_str();
        let platform = &node.description.platform;
        Some(match action {
            ".Service.ID" => service.id.to_string().into(),
            ".Service.Name" => name.into(),
            ".Node.ID" => node.id.to_string().into(),
            ".Node.Hostname" => node.description.hostname.as_str().into(),
            ".Node.Platform.OS" => platform.os.as_str().into(),
            ".Node.Platform.Architecture" => platform.architecture.as_str().into(),
            ".Task.ID" => task.id.to_string().into(),
            ".Task.Name" => task.full_name(name).into(),
            ".Task.Slot" => task.slot.to_string().into(),
            label => self.label(label)?.into(),
        })
    }

    /// `.Service.Labels.NAME` or `index .Service.Labels "NAME"`; empty if there is no such label.
    fn label(&self, action: &str) -> Option<&str> {
        let quoted = |text: &str| {
            let text = text.strip_prefix("index .Service.Labels")?.trim();
            Some(text.strip_prefix('"')?.strip_suffix('"')?.to_owned())
        };
        let plain = |text: &str| text.strip_prefix(".Service.Labels.").map(str::to_owned);
        let name = quoted(action).or_else(|| plain(action))?;
        let labels = &self.service.spec.labels;
        Some(labels.get(&name).map_or("", String::as_str))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, service, task};

    fn fill(text: &str) -> Result<String, String> {
        expand(text, &Files::default())
    }

    fn expand(text: &str, files: &Files<'_>) -> Result<String, String> {
        let mut service = service(10, "web", 1);
        let labels = &mut service.spec.labels;
        labels.insert("a.b".to_owned(), "c".to_owned());
        let (task, node) = (task(20, &service, 3), node(1));
        let facts = Facts {
            task: &task,
            service: &service,
            node: &node,
        };
        facts.expand(text, files).map_err(|error| error.to_string())
    }

    #[test]
    fn files_can_refer_to_other_files_and_variables() {
        let variables = ["PORT=1".to_owned(), "PORT=80".to_owned()];
        let files = Files {
            environment: &variables,
            secrets: BTreeMap::from([("key", b"s3".as_slice())]),
            configs: BTreeMap::from([("site", b"a\xff".as_slice())]),
        };
        let text = "key = {{ secret \"key\" }}\n\n{{- env \"PORT\" -}}  {{env \"NONE\"}}.";
        assert_eq!(expand(text, &files).as_deref(), Ok("key = s380."));
        for unknown in [
            "{{secret \"none\"}}",
            "{{config \"/site\"}}",
            "{{run \"x\"}}",
        ] {
            assert!(expand(unknown, &files).is_err(), "{unknown}");
        }
        // Specs of tasks have no files.
        assert!(fill("{{secret \"key\"}}").is_err());
    }

    #[test]
    fn a_task_knows_itself_its_service_and_its_node() {
        for (text, filled) in [
            ("plain } {", "plain } {"),
            ("{{.Service.Name}}-{{ .Task.Slot }}", "web-3"),
            ("on {{.Node.Hostname}}!", "on n1!"),
            ("{{.Task.Name}}", "web.3.000000000000000000000000k"),
            ("{{index .Service.Labels \"a.b\"}}", "c"),
            ("{{.Service.Labels.none}}", ""),
        ] {
            assert_eq!(fill(text).as_deref(), Ok(filled));
        }
    }

    #[test]
    fn what_cannot_be_filled_in_is_refused() {
        let unclosed = fill("{{.Task.ID").unwrap_err();
        assert!(unclosed.ends_with("unclosed action"), "{unclosed}");
        let unknown = fill("{{.Task.Colour}}").unwrap_err();
        assert!(
            unknown.ends_with("there is no \".Task.Colour\""),
            "{unknown}"
        );
    }
}
