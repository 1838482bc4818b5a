//! Labels and variables that the log options `labels`, `env` and their `-regex` forms put in front of a log's lines.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use api::cluster::TaskSpec;
use regex::Regex;

/// The selected attributes as `name=value`, sorted and escaped as in a query string.
pub(crate) fn of(task: &TaskSpec) -> Vec<String> {
    let Some(container) = &task.container else {
        return Vec::new();
    };
    let options = &container.log_options;
    let labels = task.labels.iter().map(|(name, value)| (&**name, &**value));
    let variables = task.environment.iter().filter_map(|it| it.split_once('='));
    let (is_label, is_variable) = (selector(options, "labels"), selector(options, "env"));
    let labels = labels.filter(|(name, _)| is_label(name));
    let variables = variables.filter(|(name, _)| is_variable(name));
    let all: BTreeMap<_, _> = labels.chain(variables).collect();
    let pair = |(name, value)| format!("{}={}", escape(name), escape(value));
    all.into_iter().map(pair).collect()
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
