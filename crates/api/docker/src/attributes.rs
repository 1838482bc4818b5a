//! Labels and variables that the log options `labels`, `env` and their `-regex` forms put in front of a log's lines.

use std::fmt::Write as _;

use api::cluster::TaskSpec;
use templates::LogOrigin;

/// The selected attributes as `name=value`, sorted and escaped as in a query string.
pub(crate) fn of(task: &TaskSpec) -> Vec<String> {
    origin(task).attributes().iter().map(pair).collect()
}

/// The same with the tag, which the driver `json-file` adds.
pub(crate) fn of_container(it: &api::Container) -> Vec<String> {
    let origin = LogOrigin {
        id: it.id.clone(),
        name: it.name.clone(),
        image: it.image.clone(),
        image_id: it.image_digest.clone(),
        hostname: rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned(),
        ..origin(&it.spec.task)
    };
    let driver = it
        .spec
        .task
        .container
        .as_ref()
        .and_then(|it| it.log_driver.as_deref());
    let tag = origin
        .tag("")
        .ok()
        .filter(|it| !it.is_empty() && driver.is_none_or(|it| it == "json-file"));
    let mut all = origin.attributes();
    all.extend(tag.map(|it| ("tag".to_owned(), it)));
    all.iter().map(pair).collect()
}

/// Whether they may differ between the tasks of a service.
pub(crate) fn differ(task: &TaskSpec) -> bool {
    let mut options = task.container.iter().flat_map(|it| it.log_options.keys());
    options.any(|it| it == "tag" || it.starts_with("labels"))
}

fn origin(task: &TaskSpec) -> LogOrigin {
    let container = task.container.as_ref();
    let entrypoint = container
        .into_iter()
        .flat_map(|it| &it.entrypoint)
        .flatten();
    LogOrigin {
        command: entrypoint.chain(&task.command).cloned().collect(),
        environment: task.environment.clone(),
        labels: task.labels.clone(),
        options: container
            .map(|it| it.log_options.clone())
            .unwrap_or_default(),
        ..LogOrigin::default()
    }
}

fn pair((name, value): (&String, &String)) -> String {
    format!("{}={}", escape(name), escape(value))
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
