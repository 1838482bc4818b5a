//! Templates in the specs of tasks, `{{.Service.Name}}-{{.Task.Slot}}`, and in secrets and configs: `{{secret "key"}}`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use model::spec::{Process, Source};

use crate::object::{Node, Service, Slot, Task};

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
        substitute(text, |action| {
            self.find(action).or_else(|| files.find(action))
        })
    }

    fn find(&self, action: &str) -> Option<Cow<'_, str>> {
        if let Some(value) = field(action) {
            return Some(value(self).into());
        }
        let label = self.service.spec.labels.get(label_name(action)?);
        Some(label.map_or("", String::as_str).into())
    }
}

/// Checks the templates that nodes expand for a task: its variables, its host name and the sources of its mounts.
pub(crate) fn check(process: &Process) -> Result<(), BadTemplate> {
    let mounts = process.container.iter().flat_map(|it| &it.mounts);
    let sources = mounts.filter_map(|mount| match &mount.source {
        Source::Bind { path, .. } => Some(path),
        Source::Volume { name, .. } => name.as_ref(),
        Source::Memory { .. } => None,
    });
    let any_value = |action: &str| {
        let is_known = field(action).is_some() || label_name(action).is_some();
        is_known.then(Cow::default)
    };
    let texts = process.environment.iter().chain(&process.hostname);
    texts
        .chain(sources)
        .try_for_each(|text| substitute(text, any_value).map(drop))
}

/// Expands a template that has one value for all tasks of a slot; `None` for any other.
pub(crate) fn fill_for_slot(text: &str, service: &Service, slot: Slot) -> Option<String> {
    let value = |action: &str| {
        Some(match action {
            ".Service.ID" => service.id.to_string().into(),
            ".Service.Name" => service.spec.name.to_string().into(),
            ".Task.Slot" => slot.to_string().into(),
            _ => {
                let label = service.spec.labels.get(label_name(action)?);
                label.map_or("", String::as_str).into()
            }
        })
    };
    substitute(text, value).ok()
}

/// Replaces each action by its value.
fn substitute<'a>(
    text: &str,
    value: impl Fn(&str) -> Option<Cow<'a, str>>,
) -> Result<String, BadTemplate> {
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
        filled.push_str(&value(action).ok_or_else(unknown)?);
        rest = if trims_after {
            after.trim_start()
        } else {
            after
        };
    }
    filled.push_str(rest);
    Ok(filled)
}

/// The function that reads a field such as `.Task.Slot`.
fn field(action: &str) -> Option<fn(&Facts<'_>) -> String> {
    Some(match action {
        ".Service.ID" => |it| it.service.id.to_string(),
        ".Service.Name" => |it| it.service.spec.name.to_string(),
        ".Node.ID" => |it| it.node.id.to_string(),
        ".Node.Hostname" => |it| it.node.description.hostname.clone(),
        ".Node.Platform.OS" => |it| it.node.description.platform.os.clone(),
        ".Node.Platform.Architecture" => |it| it.node.description.platform.architecture.clone(),
        ".Task.ID" => |it| it.task.id.to_string(),
        ".Task.Name" => |it| it.task.full_name(it.service.spec.name.as_str()),
        ".Task.Slot" => |it| it.task.slot.to_string(),
        _ => return None,
    })
}

/// The name in `.Service.Labels.NAME` or `index .Service.Labels "NAME"`.
fn label_name(action: &str) -> Option<&str> {
    action.strip_prefix(".Service.Labels.").or_else(|| {
        let quoted = action.strip_prefix("index .Service.Labels")?.trim();
        quoted.strip_prefix('"')?.strip_suffix('"')
    })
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
