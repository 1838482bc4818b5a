//! The destination of a container's output, by Docker's log drivers. All but `none` keep the log in the task's directory, so
//! that it can be read here; `journald`, `syslog`, `fluentd` and `gelf` get each line besides.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use model::spec::{BadLog, LogSpec};
use regex::Regex;
use shim::{Collector, LogCopy, Logging, Protocol};
use templates::LogOrigin;

use crate::executor::TaskFiles;

/// Characters of a container's ID that stand for it.
const SHORT: usize = 12;

type Fields = BTreeMap<String, String>;

/// The settings of a container on a node with this default.
pub(crate) fn complete(stated: &LogSpec, default: &LogSpec) -> Result<LogSpec, BadLog> {
    let spec = stated.or(default);
    spec.check_complete()?;
    check_log_patterns(&spec)?;
    Ok(spec)
}

/// Checks the regular expressions in log options.
///
/// # Errors
/// When one is invalid.
pub fn check_log_patterns(spec: &LogSpec) -> Result<(), BadLog> {
    for option in ["labels-regex", "env-regex"] {
        if let Some(value) = spec.option(option).filter(|it| Regex::new(it).is_err()) {
            let (option, value) = (option.to_owned(), value.to_owned());
            return Err(BadLog::Value { option, value });
        }
    }
    Ok(())
}

/// `link` is Docker's path of the file.
pub(crate) fn of(spec: &LogSpec, task: &TaskFiles, link: PathBuf) -> Logging {
    let origin = origin(spec, task);
    let mut logging = Logging {
        max_bytes: spec.max_bytes(),
        max_files: spec.max_files(),
        buffer_bytes: spec.number("max-buffer-size"),
        buffer_lines: spec.number("fluentd-buffer-limit"),
        ..Logging::default()
    };
    match spec.driver() {
        "json-file" => {
            let tag = spec.option("tag").map(|_| ("tag".into(), tag(&origin, "")));
            logging.attributes = origin.attributes();
            logging.attributes.extend(tag);
            logging.link = Some(link);
        }
        "journald" => logging.copy = Some(journal(&origin)),
        "syslog" => {
            logging.copy = Some(LogCopy::Syslog {
                address: spec.option("syslog-address").map(str::to_owned),
                facility: spec.option("syslog-facility").unwrap_or("daemon").into(),
                tag: tag(&origin, "{{.Name}}"),
                format: spec.option("syslog-format").unwrap_or_default().to_owned(),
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

fn origin(spec: &LogSpec, task: &TaskFiles) -> LogOrigin {
    let (process, container) = (&task.process, task.process.container.as_ref());
    let entrypoint = container
        .into_iter()
        .flat_map(|it| &it.entrypoint)
        .flatten();
    LogOrigin {
        id: task.id.container_id(),
        name: task.name.clone(),
        image: container.map(|it| it.image.clone()).unwrap_or_default(),
        image_id: task
            .root
            .as_ref()
            .map(|it| it.image.to_string())
            .unwrap_or_default(),
        command: entrypoint.chain(&process.command).cloned().collect(),
        environment: process.environment.clone(),
        labels: process.labels.clone(),
        options: spec.options.clone(),

        hostname: rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned(),
    }
}

/// Earlier releases have accepted any tag, so an invalid one does not keep a container from starting.
fn tag(origin: &LogOrigin, default: &str) -> String {
    origin.tag(default).unwrap_or_else(|error| {
        tracing::warn!(
            container = origin.name,
            error,
            "the log tag is sent as it stands"
        );
        origin.options.get("tag").cloned().unwrap_or_default()
    })
}

/// Checks the log tag of a new container.
///
/// # Errors
/// When its template is invalid.
pub fn check_log_tag(spec: &LogSpec) -> Result<(), BadLog> {
    spec.option("tag")
        .map_or(Ok(()), templates::check_log_tag)
        .map_err(BadLog::Tag)
}

fn fields<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Fields {
    let pairs = pairs.into_iter();
    pairs.map(|(name, it)| (name.into(), it.into())).collect()
}

fn journal(origin: &LogOrigin) -> LogCopy {
    let tag = tag(origin, "{{.Name}}");
    let field = |name: String| {
        let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        name.trim_start_matches('_').to_ascii_uppercase()
    };
    let selected = origin.attributes().into_iter();
    let mut all: Fields = selected.map(|(name, it)| (field(name), it)).collect();
    all.extend(fields([
        ("CONTAINER_ID", &origin.id[..SHORT]),
        ("CONTAINER_ID_FULL", &origin.id),
        ("CONTAINER_NAME", &origin.name),
        ("CONTAINER_TAG", &tag),
        ("IMAGE_NAME", &origin.image),
        ("SYSLOG_IDENTIFIER", &tag),
    ]));
    LogCopy::Journal(all.into_iter().collect())
}

fn fluentd(spec: &LogSpec, origin: &LogOrigin) -> Collector {
    let mut fields = origin.attributes();
    fields.insert("container_id".into(), origin.id.clone());
    fields.insert("container_name".into(), format!("/{}", origin.name));
    let wait = spec.duration("fluentd-retry-wait");
    let time = |option| spec.duration(option).filter(|it| !it.is_zero());
    Collector {
        address: forward_address(spec.option("fluentd-address").unwrap_or_default()),
        protocol: Protocol::Forward {
            tag: tag(origin, "{{.ID}}"),
            is_precise: spec.is_on("fluentd-sub-second-precision"),
            wants_ack: spec.is_on("fluentd-request-ack"),
        },
        fields,
        is_optional: spec.is_on("fluentd-async") || spec.is_on("fluentd-async-connect"),
        retries: count(spec, "fluentd-max-retries").unwrap_or(u64::MAX),
        retry_wait: wait.unwrap_or(Duration::from_secs(1)),
        timeout: time("fluentd-write-timeout"),
        read_timeout: time("fluentd-read-timeout"),
        reconnect: time("fluentd-async-reconnect-interval"),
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

fn gelf(spec: &LogSpec, origin: &LogOrigin) -> Collector {
    let created = humantime::format_rfc3339_nanos(SystemTime::now()).to_string();
    let field = |name: String| format!("_{}", name.strip_prefix('_').unwrap_or(&name));
    let selected = origin.attributes().into_iter();
    let mut all: Fields = selected.map(|(name, it)| (field(name), it)).collect();
    let tag = tag(origin, "{{.ID}}");

    all.extend(fields([
        ("host", &*origin.hostname),
        ("_container_id", &origin.id),
        ("_container_name", &origin.name),
        ("_image_id", &origin.image_id),
        ("_image_name", &origin.image),
        ("_command", &origin.command.join(" ")),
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
        read_timeout: None,
        reconnect: None,
    }
}

fn count(spec: &LogSpec, option: &str) -> Option<u64> {
    spec.option(option)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_pattern_is_refused() {
        let check = |pattern: &str| {
            check_log_patterns(&LogSpec {
                options: fields([("env-regex", pattern)]),
                ..LogSpec::default()
            })
        };
        assert!(check("^A").is_ok() && check("*A(").is_err());
    }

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
