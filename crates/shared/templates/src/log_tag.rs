//! The log option `tag`, with the fields that Docker has for it.

use std::collections::BTreeMap;

use gtmpl_ng::{Template, Value};
use regex::Regex;

use crate::bounded::{NO_FIELD, parse, render};
use crate::docker::DOCKER_FUNCTIONS;

/// Characters of an ID that stand for it.
const SHORT: usize = 12;

/// The container that a log belongs to.
#[derive(Clone, Debug, Default)]
pub struct LogOrigin {
    /// All 64 digits.
    pub id: String,
    /// Without a slash.
    pub name: String,
    /// The image's name.
    pub image: String,
    /// The image's digest.
    pub image_id: String,
    /// Entry point and arguments.
    pub command: Vec<String>,
    /// As `NAME=VALUE`.
    pub environment: Vec<String>,
    /// The labels that `inspect` shows.
    pub labels: BTreeMap<String, String>,
    /// The log options.
    pub options: BTreeMap<String, String>,

    /// That of the node.
    pub hostname: String,
}

impl LogOrigin {
    /// Renders the option `tag`, or `default` without one.
    ///
    /// # Errors
    /// The reason, when the template is invalid.
    pub fn tag(&self, default: &str) -> Result<String, String> {
        let stated = self.options.get("tag").filter(|it| !it.is_empty());
        render(
            &parse_tag(stated.map_or(default, String::as_str))?,
            self.fields(),
        )
    }

    /// The labels and variables that the options `labels`, `env` and their `-regex` forms select.
    #[must_use]
    pub fn attributes(&self) -> BTreeMap<String, String> {
        let [is_label, is_variable] = ["labels", "env"].map(|option| {
            let list = self.options.get(option);
            let pattern = self
                .options
                .get(&format!("{option}-regex"))
                .filter(|it| !it.is_empty())
                .and_then(|it| Regex::new(it).ok());
            move |name: &str| {
                list.is_some_and(|it| it.split(',').any(|it| it == name))
                    || pattern.as_ref().is_some_and(|it| it.is_match(name))
            }
        });
        let labels = self
            .labels
            .iter()
            .map(|(name, it)| (&**name, &**it))
            .filter(|it| is_label(it.0));
        let variables = self
            .environment
            .iter()
            .filter_map(|it| it.split_once('='))
            .filter(|it| is_variable(it.0));
        labels
            .chain(variables)
            .map(|(name, it)| (name.to_owned(), it.to_owned()))
            .collect()
    }

    fn fields(&self) -> Value {
        let map = |all: &BTreeMap<String, String>| {
            Value::Map(
                all.iter()
                    .map(|(name, it)| (name.clone(), it.into()))
                    .collect(),
            )
        };
        let list = |all: &[String]| Value::Array(all.iter().map(Value::from).collect());
        let short = |id: &str| {
            Value::from(
                id.rsplit(':')
                    .next()
                    .and_then(|it| it.get(..SHORT))
                    .unwrap_or_default(),
            )
        };
        let (entrypoint, arguments) = self.command.split_at_checked(1).unwrap_or_default();
        let fields = [
            ("ID", short(&self.id)),
            ("FullID", Value::from(&self.id)),
            ("ContainerID", Value::from(&self.id)),
            ("Name", Value::from(&self.name)),
            ("ContainerName", format!("/{}", self.name).into()),
            ("ImageName", Value::from(&self.image)),
            ("ContainerImageName", Value::from(&self.image)),
            ("ImageID", short(&self.image_id)),
            ("ImageFullID", Value::from(&self.image_id)),
            ("ContainerImageID", Value::from(&self.image_id)),
            ("Command", self.command.join(" ").into()),
            ("ContainerEntrypoint", entrypoint.concat().into()),
            ("ContainerArgs", list(arguments)),
            ("ContainerEnv", list(&self.environment)),
            ("ContainerLabels", map(&self.labels)),
            ("Config", map(&self.options)),
            ("Hostname", Value::from(&self.hostname)),
            // Collectors have rules for this name.
            ("DaemonName", "docker".into()),
            ("ExtraAttributes", map(&self.attributes())),
        ];
        Value::Object(fields.map(|(name, it)| (name.to_owned(), it)).into())
    }
}

/// The engine calls no methods, so the only one with an argument is a field here.
fn parse_tag(text: &str) -> Result<Template, String> {
    parse(
        &text.replace(".ExtraAttributes nil", ".ExtraAttributes"),
        DOCKER_FUNCTIONS,
    )
}

/// Finds the faults of a tag that do not depend on the container.
///
/// # Errors
/// The reason, when it is malformed or has an unknown field.
pub fn check_log_tag(text: &str) -> Result<(), String> {
    match render(&parse_tag(text)?, LogOrigin::default().fields()) {
        Ok(_) => Ok(()),
        Err(reason) if reason.starts_with(NO_FIELD) => Err(reason),
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_has_dockers_fields_and_functions() {
        let labels = BTreeMap::from([("stage".to_owned(), "{{.ID}}".to_owned())]);
        let origin = LogOrigin {
            name: "web.1".to_owned(),
            options: [("labels".to_owned(), "stage".to_owned())].into(),
            labels,
            ..LogOrigin::default()
        };
        for (text, expected) in [
            ("{{.DaemonName}}{{.ContainerName | upper}}", "docker/WEB.1"),
            (
                r#"{{index (split .Name ".") 1}}{{index .ContainerLabels "none"}}"#,
                "1",
            ),
            (
                "{{.ContainerLabels.stage}} {{.ContainerLabels.none}}",
                "{{.ID}} <no value>",
            ),
            ("{{(.ExtraAttributes nil).stage}}", "{{.ID}}"),
        ] {
            assert_eq!(check_log_tag(text), Ok(()), "{text}");
            assert_eq!(origin.tag(text).as_deref(), Ok(expected));
        }
        for bad in ["{{.Name", "{{.Nmae}}", "{{shout .Name}}"] {
            assert!(check_log_tag(bad).is_err(), "{bad}");
        }
    }
}
