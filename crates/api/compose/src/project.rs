//! A loaded project, and its canonical text.

use std::path::PathBuf;

use serde_json::{Value as Json, json};

use crate::problem::Warning;
use crate::scalar;
use crate::tree::{Node, Value};

/// The merged files, with short forms expanded and without inactive services.
#[derive(Clone, Debug)]
pub struct Project {
    /// The stack's name.
    pub name: String,
    /// Warnings of loading.
    pub warnings: Vec<Warning>,
    pub(crate) root: Node,
    /// The values of the variables that were interpolated.
    pub(crate) values: Vec<String>,
    /// The directory of the first file.
    pub(crate) directory: PathBuf,
    pub(crate) working_directory: PathBuf,
}

impl Project {
    /// Whether a service has a relative bind that is not read-only.
    #[must_use]
    pub fn has_written_binds(&self) -> bool {
        let mut mounts = self.root["services"]
            .entries()
            .flat_map(|(_, it)| it["volumes"].items());
        mounts.any(|it| matches!(it["source"].value, Value::Local(_)) && !it["read_only"].is_true())
    }

    /// Whether a text has the value of an interpolated variable that is long enough to be a password.
    #[must_use]
    pub fn shows_variable(&self, text: &str) -> bool {
        self.values
            .iter()
            .any(|it| it.len() >= 4 && *it != self.name && text.contains(it))
    }

    /// The project in the form of `docker compose config --format json`. Dollar signs in values are doubled.
    #[must_use]
    pub fn to_json(&self) -> Json {
        to_json(&self.root)
    }

    /// The same as a Compose file.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut text = String::new();
        let mut root = self.to_json();
        for key in [
            "name", "services", "networks", "volumes", "secrets", "configs",
        ] {
            if let Some(section) = root.get_mut(key) {
                write_block(&mut text, &json!({ key: section.take() }), 0);
            }
        }
        text
    }
}

fn to_json(node: &Node) -> Json {
    let escaped = |text: &str| Json::String(text.replace('$', "$$"));
    match &node.value {
        Value::Null => Json::Null,
        Value::Text(text) | Value::Plain(text) | Value::Local(text) => escaped(text),
        Value::Variable(variable) => escaped(&variable.0),
        Value::Flag(flag) => json!(flag),
        Value::Integer(number) => json!(number),
        Value::Number(number) => {
            let whole = number.to_string().parse::<i64>();
            whole.map_or_else(|_| json!(number), Json::from)
        }
        Value::Size(bytes) => bytes.to_string().into(),
        Value::Duration(time) => scalar::duration_text(*time).into(),
        Value::Mode(mode) => format!("0{mode:o}").into(),
        Value::List(items) => items.iter().map(to_json).collect(),
        Value::Map(map) => map.iter().map(|(key, it)| (key, to_json(it))).collect(),
    }
}

/// Writes a collection that is not empty. The caller has indented its first line.
fn write_block(text: &mut String, block: &Json, indent: usize) {
    let entries = block.as_object().into_iter().flatten();
    let entries = entries.map(|(key, it)| (Some(key), it));
    let items = block.as_array().into_iter().flatten().map(|it| (None, it));
    for (index, (key, value)) in entries.chain(items).enumerate() {
        if index > 0 {
            text.push_str(&" ".repeat(indent));
        }
        text.push_str(&key.map_or_else(|| "-".to_owned(), |it| quoted(it) + ":"));
        let is_block = value.as_object().is_some_and(|it| !it.is_empty())
            || value.as_array().is_some_and(|it| !it.is_empty());
        if is_block && key.is_some() {
            text.push('\n');
            text.push_str(&" ".repeat(indent + 1));
        }
        text.push(' ');
        if is_block {
            write_block(text, value, indent + 2);
        } else {
            text.push_str(&value.as_str().map_or_else(|| value.to_string(), quoted));
            text.push('\n');
        }
    }
}

/// A scalar, in quotes unless every version of YAML reads it as this text.
fn quoted(text: &str) -> String {
    let words = ["true", "false", "yes", "no", "on", "off", "y", "n", "null"];
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphabetic() || it == '/')
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "_-./:@=".contains(it))
        && !text.ends_with(':')
        && !words.iter().any(|it| it.eq_ignore_ascii_case(text));
    if is_plain {
        text.to_owned()
    } else {
        Json::from(text).to_string()
    }
}
