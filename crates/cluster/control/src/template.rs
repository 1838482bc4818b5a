//! Go templates in the specs of tasks, `{{.Service.Name}}-{{.Task.Slot}}`, and in secrets and configs: `{{secret "key"}}`.
//!
//! Plain placeholders are substituted here: stored specs have them in forms that Go refuses, and the
//! leader expands names of volumes in each pass. Any other template goes to the engine in [`go`].

mod go;

use std::collections::BTreeMap;

use model::spec::{Labels, Process, ServiceSpec, Source};

use crate::object::{Node, Service, Slot, Task};

/// Fields of a template by their paths, with examples that are as long as their values can be.
const EXAMPLES: [(&str, &str); 9] = [
    (".Service.ID", EXAMPLE_ID),
    (".Service.Name", EXAMPLE_NAME),
    (".Node.ID", EXAMPLE_ID),
    (".Node.Hostname", EXAMPLE_NAME),
    (".Node.Platform.OS", "linux"),
    (".Node.Platform.Architecture", "amd64"),
    (".Task.ID", EXAMPLE_ID),
    (".Task.Name", EXAMPLE_NAME),
    (".Task.Slot", EXAMPLE_ID),
];
const EXAMPLE_ID: &str = "0123456789abcdefghijklmno";
const EXAMPLE_NAME: &str = "0123456789abcdefghijklmnopqrstuvwxyz0123456789abcdefghijklmnopq";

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

/// A text is not a template, or refers to something unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("template {name:?}: {reason}")]
pub struct BadTemplate {
    /// The whole text, or the name of a secret or config.
    name: String,
    reason: String,
}

impl BadTemplate {
    fn new(name: &str, reason: String) -> Self {
        let name = name.to_owned();
        Self { name, reason }
    }
}

impl Facts<'_> {
    /// Expands a template.
    ///
    /// # Errors
    /// When the text is not a template.
    pub fn fill(&self, text: &str) -> Result<String, BadTemplate> {
        self.scope(None).expand(text)
    }

    /// Expands the templates of a process: in its variables, its host name and its mounts.
    ///
    /// # Errors
    /// When one is not a template.
    pub fn fill_process(&self, process: &Process) -> Result<Process, BadTemplate> {
        let (scope, mut process) = (self.scope(None), process.clone());
        for text in templates(&mut process) {
            *text = scope.expand(text)?;
        }
        Ok(process)
    }

    /// Expands a template in a secret or config. The error holds the text.
    ///
    /// # Errors
    /// When the text is not a template.
    pub fn expand(&self, text: &str, files: &Files<'_>) -> Result<String, BadTemplate> {
        self.scope(Some(files)).expand(text)
    }

    fn scope(&self, files: Option<&Files<'_>>) -> Scope<'_> {
        let (node, name) = (&self.node.description, self.service.spec.name.as_str());
        let mut scope = Scope::of_slot(self.service, self.task.slot);
        let architecture = &node.platform.architecture;
        scope.fields.extend([
            (".Node.ID", self.node.id.to_string()),
            (".Node.Hostname", node.hostname.clone()),
            (".Node.Platform.OS", node.platform.os.clone()),
            (".Node.Platform.Architecture", architecture.clone()),
            (".Task.ID", self.task.id.to_string()),
            (".Task.Name", self.task.full_name(name)),
        ]);
        scope.functions = files.map(Files::functions);
        scope
    }
}

/// Checks the templates that nodes expand for the tasks of a service, with examples for the values of task and node.
pub(crate) fn check(spec: &ServiceSpec) -> Result<(), BadTemplate> {
    let scope = Scope::example(&spec.labels);
    for text in templates(&mut spec.task.process.clone()) {
        scope.expand(text)?;
    }
    Ok(())
}

/// Checks the syntax of a secret or config. Its values depend on the service that uses it.
pub(crate) fn check_data(name: &str, data: &[u8]) -> Result<(), BadTemplate> {
    let bad = |reason| BadTemplate::new(name, reason);
    let text = str::from_utf8(data).map_err(|_| bad("not UTF-8 text".to_owned()))?;
    let labels = Labels::new();
    let scope = Scope::example(&labels);
    let is_plain = |action: &str| {
        let is_known = call(action).is_some() || scope.find(action).is_some();
        is_known.then_some("")
    };
    if substitute(text, is_plain).is_some() {
        return Ok(());
    }
    go::check(text).map_err(bad)
}

/// Expands a template that has one value for all tasks of a slot; `None` for any other.
pub(crate) fn fill_for_slot(text: &str, service: &Service, slot: Slot) -> Option<String> {
    let scope = Scope::of_slot(service, slot);
    // Spares the engine the common cases.
    let is_of_task = |path: &str| !scope.fields.contains_key(path) && text.contains(path);
    if EXAMPLES.iter().any(|(path, _)| is_of_task(path)) {
        return None;
    }
    scope.expand(text).ok()
}

/// The texts of a process that have actions.
fn templates(process: &mut Process) -> Vec<&mut String> {
    let mut texts: Vec<_> = process.environment.iter_mut().collect();
    texts.extend(&mut process.hostname);
    for mount in process.container.iter_mut().flat_map(|it| &mut it.mounts) {
        texts.push(&mut mount.target);
        match &mut mount.source {
            Source::Bind { path, .. } => texts.push(path),
            Source::Volume {
                name,
                options,
                labels,
                ..
            } => {
                texts.extend(name);
                texts.extend(options.values_mut().chain(labels.values_mut()));
            }
            Source::Memory { .. } => {}
        }
    }
    texts.retain(|text| text.contains("{{"));
    texts
}

/// The values that a template can refer to.
#[derive(Debug)]
struct Scope<'a> {
    /// By their paths: `.Task.Slot`.
    fields: BTreeMap<&'static str, String>,
    labels: &'a Labels,
    /// Only in secrets and configs.
    functions: Option<go::Functions>,
}

impl<'a> Scope<'a> {
    fn of_slot(service: &'a Service, slot: Slot) -> Self {
        let fields = [
            (".Service.ID", service.id.to_string()),
            (".Service.Name", service.spec.name.to_string()),
            (".Task.Slot", slot.to_string()),
        ];
        Self {
            fields: fields.into(),
            labels: &service.spec.labels,
            functions: None,
        }
    }

    fn example(labels: &'a Labels) -> Self {
        let fields = EXAMPLES.map(|(path, value)| (path, value.to_owned()));
        Self {
            fields: fields.into(),
            labels,
            functions: None,
        }
    }

    fn expand(&self, text: &str) -> Result<String, BadTemplate> {
        if let Some(filled) = substitute(text, |action| self.find(action)) {
            return Ok(filled);
        }
        go::render(text, (&self.fields, self.labels), self.functions.clone())
            .map_err(|reason| BadTemplate::new(text, reason))
    }

    /// The value of a placeholder.
    fn find(&self, action: &str) -> Option<&str> {
        if let Some(value) = self.fields.get(action) {
            return Some(value);
        }
        if let Some(name) = label_name(action) {
            return Some(self.labels.get(name).map_or("", String::as_str));
        }
        let (function, name) = call(action)?;
        self.functions.as_ref()?.call(function, name)
    }
}

impl Files<'_> {
    fn functions(&self) -> go::Functions {
        let texts = |files: &BTreeMap<&str, &[u8]>| {
            let text = |(name, data): (&&str, &&[u8])| {
                Some(((*name).to_owned(), str::from_utf8(data).ok()?.to_owned()))
            };
            files.iter().filter_map(text).collect()
        };
        let variables = self.environment.iter().filter_map(|it| it.split_once('='));
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        go::Functions {
            environment: variables.collect(),
            secrets: texts(&self.secrets),
            configs: texts(&self.configs),
        }
    }
}

/// Replaces each action by its value; `None` if one has none, or the result is too large. `-` beside the braces removes
/// white space, as in Go.
fn substitute<'a>(text: &str, value: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, action)) = rest.split_once("{{") {
        let (action, after) = action.split_once("}}")?;
        let (trims_before, trims_after) = (action.starts_with("- "), action.ends_with(" -"));
        filled.push_str(if trims_before {
            before.trim_end()
        } else {
            before
        });
        let action = action.trim_start_matches('-').trim_end_matches('-').trim();
        filled.push_str(value(action)?);
        if filled.len() > templates::MAX_OUTPUT_BYTES {
            return None;
        }
        rest = if trims_after {
            after.trim_start()
        } else {
            after
        };
    }
    filled.push_str(rest);
    Some(filled)
}

/// The name in `.Service.Labels.NAME` or `index .Service.Labels "NAME"`.
fn label_name(action: &str) -> Option<&str> {
    match action.strip_prefix(".Service.Labels.") {
        Some(name) => word(name),
        None => quoted(action.strip_prefix("index .Service.Labels")?.trim()),
    }
}

/// Function and argument of `secret "NAME"`, `config "NAME"` or `env "NAME"`.
fn call(action: &str) -> Option<(&str, &str)> {
    let (function, name) = action.split_once(char::is_whitespace)?;
    let name = quoted(name.trim()).or_else(|| word(name.trim()))?;
    let is_known = ["secret", "config", "env"].contains(&function);
    is_known.then_some((function, name))
}

/// The content of one string without escapes.
fn quoted(text: &str) -> Option<&str> {
    let inner = text.strip_prefix(['"', '`'])?.strip_suffix(['"', '`'])?;
    (!inner.contains(['"', '`', '\\'])).then_some(inner)
}

/// A name without quotes, unless it is an expression.
fn word(text: &str) -> Option<&str> {
    let is_syntax = |it: char| it.is_whitespace() || "\"`|($".contains(it);
    (!text.starts_with('.') && !text.contains(is_syntax)).then_some(text)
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
    fn conditions_loops_and_pipelines_are_those_of_go() {
        let variables = ["LEVEL=loud".to_owned(), "FILE=/key".to_owned()];
        let files = Files {
            environment: &variables,
            secrets: BTreeMap::from([("key", b"s3".as_slice())]),
            ..Files::default()
        };
        for (text, filled) in [
            (r#"{{if env "LEVEL"}}a{{else}}b{{end}}"#, "a"),
            (r#"{{with env "NONE"}}{{.}}{{else}}quiet{{end}}"#, "quiet"),
            (
                r#"{{if and (eq .Task.Slot "3") (not (ne 1 1))}}y{{end}}"#,
                "y",
            ),
            (
                "{{range $k, $v := .Service.Labels}}{{$k}}={{$v}}{{end}}",
                "a.b=c",
            ),
            (r#"{{or (index .Service.Labels "x") "none"}}"#, "none"),
            (r#"{{index .Service.Labels "x" | printf "<%s>"}}"#, "<>"),
            (r#"{{join "-" .Service.Name .Node.Hostname}}"#, "web-n1"),
            (r#"{{env "FILE" | secret | printf "%q"}}"#, "\"s3\""),
            ("a {{- /* }} */ -}}\n b{{\"{{\"}}", "ab{{"),
            ("{{.Service.Labels.a.b}}", "c"),
        ] {
            assert_eq!(expand(text, &files).as_deref(), Ok(filled), "{text}");
        }
    }

    #[test]
    fn what_cannot_be_filled_in_is_refused() {
        let unclosed = fill("{{.Task.ID").unwrap_err();
        assert!(unclosed.contains("unclosed action"), "{unclosed}");
        let unknown = fill("{{.Task.Colour}}").unwrap_err();
        assert!(unknown.ends_with("no field `Colour`"), "{unknown}");
        let deep = "{{if 1}}".repeat(1000) + &"{{end}}".repeat(1000);
        let brackets = format!("{{{{{}1{}}}}}", "(".repeat(1000), ")".repeat(1000));
        let quoted = format!("{{{{{}", r#"(print ")}}" "#.repeat(1000));
        let chain = "{{if 0}}".to_owned() + &"{{else if 0}}".repeat(1000) + "{{end}}";
        assert!(fill(&"((( {{if (1)}}{{else}}{{end}}".repeat(100)).is_ok());
        for text in [
            &deep,
            &brackets,
            &quoted,
            &chain,
            r#"{{range 5000}}{{printf "%5000d" 1}}{{end}}"#,
            "{{range 5000}}{{range 5000}}{{end}}{{end}}",
            r#"{{define "a"}}{{template "a"}}{{end}}{{template "a"}}"#,
        ] {
            assert!(fill(text).is_err(), "{text}");
        }
    }

    #[test]
    fn data_is_only_parsed_when_it_is_created() {
        let check = |text: &str| check_data("site", text.as_bytes());
        assert_eq!(check(r#"{{secret "a"}}"#), Ok(()));
        assert_eq!(check(r#"{{if secret "a"}}{{end}}"#), Ok(()));
        let error = check("password {{if 1}}").unwrap_err().to_string();
        assert!(!error.contains("password"), "{error}");
    }

    #[test]
    fn a_name_for_a_slot_does_not_depend_on_task_or_node() {
        let web = service(10, "web", 1);
        let fill = |text| fill_for_slot(text, &web, Slot::Number(2));
        let name = fill(r#"{{join "-" .Service.Name .Task.Slot}}"#);
        assert_eq!(name.as_deref(), Some("web-2"));
        assert_eq!(fill("{{with .Task}}{{.ID}}{{end}}"), None);
    }
}
