//! The destination of a container's output, by Docker's log drivers. All but `none` keep the log in the task's directory, so
//! that it can be read here; `journald`, `syslog`, `fluentd` and `gelf` get each line besides.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use model::spec::{BadLog, LogSpec, Process};
use regex::Regex;
use shim::{Collector, LogCopy, Logging, Protocol};

use crate::executor::TaskFiles;

/// Characters of a container's ID that stand for it.
const SHORT: usize = 12;

type Fields = BTreeMap<String, String>;

/// The names of a container in its log.
struct Origin<'a> {
    id: String,
    name: &'a str,
    image: &'a str,
    image_id: String,
    process: &'a Process,
}

/// The settings of a container on a node with this default.
pub(crate) fn complete(stated: &LogSpec, default: &LogSpec) -> Result<LogSpec, BadLog> {
    let spec = stated.or(default);
    spec.check_complete()?;
    for option in ["labels-regex", "env-regex"] {
        if let Some(value) = spec.option(option).filter(|it| Regex::new(it).is_err()) {
            let (option, value) = (option.to_owned(), value.to_owned());
            return Err(BadLog::Value { option, value });
        }
    }
    Ok(spec)
}

/// `link` is Docker's path of the file.
pub(crate) fn of(spec: &LogSpec, task: &TaskFiles, link: PathBuf) -> Logging {
    let image_id = task.root.as_ref().map(|it| it.image.to_string());
    let origin = Origin {
        id: task.id.container_id(),
        name: &task.name,
        image: task.process.container.as_ref().map_or("", |it| &it.image),
        image_id: image_id.unwrap_or_default(),
        process: &task.process,
    };
    let mut logging = Logging {
        max_bytes: spec.max_bytes(),
        max_files: spec.max_files(),
        buffer_bytes: spec.number("max-buffer-size"),
        buffer_lines: spec.number("fluentd-buffer-limit"),
        ..Logging::default()
    };
    match spec.driver() {
        "json-file" => {
            let tag = spec.option("tag").map(|it| ("tag".into(), origin.fill(it)));
            logging.attributes = attributes(spec, &task.process);
            logging.attributes.extend(tag);
            logging.link = Some(link);
        }
        "journald" => logging.copy = Some(journal(spec, &origin)),
        "syslog" => {
            logging.copy = Some(LogCopy::Syslog {
                address: spec.option("syslog-address").map(str::to_owned),
                facility: spec.option("syslog-facility").unwrap_or("daemon").into(),
                tag: origin.fill(spec.option("tag").unwrap_or("{{.Name}}")),
            });
        }
        "fluentd" => logging.collector = Some(fluentd(spec, &origin)),
        "gelf" => logging.collector = Some(gelf(spec, &origin)),
        driver => logging.is_off = driver == "none",
    }
    let is_cache = logging.copy.is_some() || logging.collector.is_some();
    logging.is_off |= is_cache && spec.is_on("cache-disabled");
    logging
}

impl Origin<'_> {
    /// Fills in the template of a tag.
    fn fill(&self, template: &str) -> String {
        let digits = self.image_id.rsplit(':').next().unwrap_or_default();
        let values = [
            ("{{.Name}}", self.name),
            ("{{.ID}}", &self.id[..SHORT]),
            ("{{.FullID}}", &self.id),
            ("{{.ImageName}}", self.image),
            ("{{.ImageID}}", digits.get(..SHORT).unwrap_or_default()),
            ("{{.ImageFullID}}", &self.image_id),
            ("{{.DaemonName}}", "netd"),
        ];
        let template = template.replace("{{ ", "{{").replace(" }}", "}}");
        let fill = |text: String, (name, value): &(&str, &str)| text.replace(name, value);
        values.iter().fold(template, fill)
    }
}

/// The labels and variables that the options select.
fn attributes(spec: &LogSpec, process: &Process) -> Fields {
    let select = |option: &str, all: Vec<(&str, &str)>| {
        let names = spec.option(option).unwrap_or_default();
        let pattern = spec.option(&format!("{option}-regex"));
        let pattern = pattern.and_then(|it| Regex::new(it).ok());
        let mut selected = fields(all);
        selected.retain(|name, _| {
            names.split(',').any(|it| it == name)
                || pattern.as_ref().is_some_and(|it| it.is_match(name))
        });
        selected
    };
    let labels = process.labels.iter().map(|(name, it)| (&**name, &**it));
    let variables = process.environment.iter();
    let variables = variables.filter_map(|it| it.split_once('='));
    let mut all = select("labels", labels.collect());
    all.extend(select("env", variables.collect()));
    all
}

fn fields<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Fields {
    let pairs = pairs.into_iter();
    pairs.map(|(name, it)| (name.into(), it.into())).collect()
}

fn journal(spec: &LogSpec, origin: &Origin<'_>) -> LogCopy {
    let tag = origin.fill(spec.option("tag").unwrap_or("{{.Name}}"));
    let field = |name: String| {
        let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        name.trim_start_matches('_').to_ascii_uppercase()
    };
    let selected = attributes(spec, origin.process).into_iter();
    let mut all: Fields = selected.map(|(name, it)| (field(name), it)).collect();
    all.extend(fields([
        ("CONTAINER_ID", &origin.id[..SHORT]),
        ("CONTAINER_ID_FULL", &origin.id),
        ("CONTAINER_NAME", origin.name),
        ("CONTAINER_TAG", &tag),
        ("IMAGE_NAME", origin.image),
        ("SYSLOG_IDENTIFIER", &tag),
    ]));
    LogCopy::Journal(all.into_iter().collect())
}

fn fluentd(spec: &LogSpec, origin: &Origin<'_>) -> Collector {
    let mut fields = attributes(spec, origin.process);
    fields.insert("container_id".into(), origin.id.clone());
    fields.insert("container_name".into(), format!("/{}", origin.name));
    let wait = spec.duration("fluentd-retry-wait");
    let timeout = spec.duration("fluentd-write-timeout");
    Collector {
        address: forward_address(spec.option("fluentd-address").unwrap_or_default()),
        protocol: Protocol::Forward {
            tag: origin.fill(spec.option("tag").unwrap_or("{{.ID}}")),
            is_precise: spec.is_on("fluentd-sub-second-precision"),
            wants_ack: spec.is_on("fluentd-request-ack"),
        },
        fields,
        is_optional: spec.is_on("fluentd-async") || spec.is_on("fluentd-async-connect"),
        retries: count(spec, "fluentd-max-retries").unwrap_or(u64::MAX),
        retry_wait: wait.unwrap_or(Duration::from_secs(1)),
        timeout: timeout.filter(|it| !it.is_zero()),
    }
}

/// Adds the default scheme, host and port.
fn forward_address(text: &str) -> String {
    if text.starts_with("unix://") {
        return text.to_owned();
    }
    let place = text.trim_start_matches("tcp://");
    let parts = place.rsplit_once(':').filter(|_| !place.ends_with(']'));
    let (host, port) = parts.unwrap_or((place, "24224"));
    let host = if host.is_empty() { "127.0.0.1" } else { host };
    format!("tcp://{host}:{port}")
}

fn gelf(spec: &LogSpec, origin: &Origin<'_>) -> Collector {
    let process = origin.process;
    let entrypoint = process.container.iter().flat_map(|it| &it.entrypoint);
    let command = entrypoint.flatten().chain(&process.command);
    let command = command.map(String::as_str).collect::<Vec<_>>().join(" ");
    let created = humantime::format_rfc3339_nanos(SystemTime::now()).to_string();
    let field = |name: String| format!("_{}", name.strip_prefix('_').unwrap_or(&name));
    let selected = attributes(spec, process).into_iter();
    let mut all: Fields = selected.map(|(name, it)| (field(name), it)).collect();
    let tag = origin.fill(spec.option("tag").unwrap_or("{{.ID}}"));
    let host = rustix::system::uname();
    all.extend(fields([
        ("host", &*host.nodename().to_string_lossy()),
        ("_container_id", &origin.id),
        ("_container_name", origin.name),
        ("_image_id", &origin.image_id),
        ("_image_name", origin.image),
        ("_command", &command),
        ("_created", &created),
        ("_tag", &tag),
    ]));
    let address = spec.option("gelf-address").unwrap_or_default();
    let retries = count(spec, "gelf-tcp-max-reconnect").unwrap_or(3);
    // -1 is zlib's default.
    let level = spec.option("gelf-compression-level");
    let level = level.map_or(1, |it| it.parse().unwrap_or(6));
    let compression = spec.option("gelf-compression-type").unwrap_or("gzip");
    Collector {
        address: address.to_owned(),
        protocol: Protocol::Gelf {
            compression: compression.to_owned(),
            level,
        },
        fields: all,
        is_optional: false,
        retries: if address.starts_with("tcp:") {
            retries
        } else {
            0
        },
        retry_wait: Duration::from_secs(count(spec, "gelf-tcp-reconnect-delay").unwrap_or(1)),
        timeout: None,
    }
}

fn count(spec: &LogSpec, option: &str) -> Option<u64> {
    spec.option(option)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fluentds_address_has_defaults() {
        for (text, expected) in [
            ("", "tcp://127.0.0.1:24224"),
            (":7", "tcp://127.0.0.1:7"),
            ("tcp://logs", "tcp://logs:24224"),
            ("[::1]", "tcp://[::1]:24224"),
            ("[::1]:7", "tcp://[::1]:7"),
            ("unix:///run/a", "unix:///run/a"),
        ] {
            assert_eq!(forward_address(text), expected);
        }
    }
}
