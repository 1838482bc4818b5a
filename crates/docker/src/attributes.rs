//! Labels and variables that the log options `labels`, `env` and their `-regex` forms put in front of a log's lines.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use api::cluster::TaskSpec;
use regex::Regex;
use templates::LogOrigin;

/// The selected attributes as `name=value`, sorted and escaped as in a query string.
pub(crate) fn of(task: &TaskSpec) -> Vec<String> {
    selected(task).iter().map(pair).collect()
}

/// The same with the tag, which the driver `json-file` adds.
pub(crate) fn of_container(it: &api::Container) -> Vec<String> {
    let (task, mut all) = (&it.spec.task, selected(&it.spec.task));
    if let Some(settings) = task
        .container
        .as_ref()
        .filter(|it| it.log_driver.as_deref().is_none_or(|it| it == "json-file"))
    {
        let origin = LogOrigin {
            id: it.id.clone(),
            name: it.name.clone(),
            image: it.image.clone(),
            image_id: it.image_digest.clone(),
            command: settings
                .entrypoint
                .iter()
                .flatten()
                .chain(&task.command)
                .cloned()
                .collect(),
            environment: task.environment.clone(),
            labels: task.labels.clone(),
            options: settings.log_options.clone(),
            attributes: all.clone(),
            hostname: rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
        };
        all.extend(
            origin
                .tag("")
                .ok()
                .filter(|it| !it.is_empty())
                .map(|it| ("tag".to_owned(), it)),
        );
    }
    all.iter().map(pair).collect()
}

fn pair((name, value): (&String, &String)) -> String {
    format!("{}={}", escape(name), escape(value))
}

fn selected(task: &TaskSpec) -> BTreeMap<String, String> {
    let Some(container) = &task.container else {
        return BTreeMap::new();
    };
    let options = &container.log_options;
    let labels = task.labels.iter().map(|(name, value)| (&**name, &**value));
    let variables = task.environment.iter().filter_map(|it| it.split_once('='));
    let (is_label, is_variable) = (selector(options, "labels"), selector(options, "env"));
    let labels = labels.filter(|(name, _)| is_label(name));
    let variables = variables.filter(|(name, _)| is_variable(name));
    labels
        .chain(variables)
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Whether a name is in the list of `option`, or matches its expression.
fn selector<'a>(
    options: &'a BTreeMap<String, String>,
    option: &str,
) -> impl Fn(&str) -> bool + use<'a> {
    let list = options.get(option);
    let expression = options.get(&format!("{option}-regex"));
    let expression = expression.and_then(|it| Regex::new(it).ok());
    move |name| {
        list.is_some_and(|list| list.split(',').any(|it| it == name))
            || expression.as_ref().is_some_and(|it| it.is_match(name))
    }
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
            escaped.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
}
