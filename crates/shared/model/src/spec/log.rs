//! Where the output of containers goes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{DurationSyntax, parse_duration, parse_size};

/// A log driver by Docker's name, with its options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSpec {
    /// The name; the node's default driver if it is empty.
    pub driver: String,
    /// Its options.
    pub options: BTreeMap<String, String>,
}

/// A log driver that netd does not have, or an option that it does not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadLog {
    /// There is no such driver.
    #[error("logger: no log driver named '{0}' is registered")]
    Driver(String),
    /// The driver has no such option.
    #[error("unknown log opt '{option}' for {driver} log driver")]
    Option {
        /// The driver.
        driver: String,
        /// The option.
        option: String,
    },
    /// An option has a value that means nothing.
    #[error("invalid value '{value}' for log opt '{option}'")]
    Value {
        /// The option.
        option: String,
        /// Its value.
        value: String,
    },
    /// An option asks for TLS.
    #[error(
        "log opt '{0}' is not supported: log drivers have no TLS; send the logs to a relay on the node"
    )]
    Tls(String),
    /// The template in the option `tag` is invalid.
    #[error("invalid template for log opt 'tag': {0}")]
    Tag(String),
    /// The driver cannot do without this option.
    #[error("{0} is a required parameter")]
    Missing(&'static str),
}

/// Options of files, which are netd's own log in any case.
const FILE_OPTIONS: &str = "max-size max-file compress";
/// The drivers with their own options.
const OPTIONS: [(&str, &str); 7] = [
    ("json-file", FILE_OPTIONS),
    ("local", FILE_OPTIONS),
    ("none", ""),
    ("journald", ""),
    ("syslog", "syslog-address syslog-facility syslog-format"),
    (
        "fluentd",
        "fluentd-address fluentd-async fluentd-async-connect fluentd-buffer-limit fluentd-max-retries fluentd-retry-wait
         fluentd-request-ack fluentd-sub-second-precision fluentd-write-timeout fluentd-read-timeout fluentd-async-reconnect-interval",
    ),
    (
        "gelf",
        "gelf-address gelf-compression-type gelf-compression-level gelf-tcp-max-reconnect gelf-tcp-reconnect-delay",
    ),
];
/// Options of all drivers: attributes of lines, delivery, and the files that are kept beside another log.
const COMMON: &str = "labels labels-regex env env-regex tag mode max-buffer-size cache-disabled cache-max-size cache-max-file cache-compress";
/// Options that have no effect when they are true, and why.
const WARNED: [(&str, &str); 2] = [("compress", UNCOMPRESSED), ("cache-compress", UNCOMPRESSED)];
const UNCOMPRESSED: &str = "rotated files are not compressed";
/// The facilities of syslog.
const FACILITIES: [&str; 20] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];

impl LogSpec {
    /// The names of all drivers.
    pub const DRIVERS: [&str; OPTIONS.len()] = [
        "fluentd",
        "gelf",
        "journald",
        "json-file",
        "local",
        "none",
        "syslog",
    ];

    /// The driver's name; `json-file` if none is stated.
    #[must_use]
    pub fn driver(&self) -> &str {
        if self.driver.is_empty() {
            "json-file"
        } else {
            &self.driver
        }
    }

    /// These settings on a node with that default, whose options count only for its own driver. The result names its driver.
    #[must_use]
    pub fn or(&self, default: &Self) -> Self {
        if !self.driver.is_empty() && self.driver != default.driver() {
            return self.clone();
        }
        let mut options = default.options.clone();
        options.extend(self.options.clone());
        let driver = default.driver().to_owned();
        Self { driver, options }
    }

    /// The value of an option.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Whether an option is stated and true.
    #[must_use]
    pub fn is_on(&self, name: &str) -> bool {
        self.option(name).and_then(boolean) == Some(true)
    }

    /// The value of an option that is a duration.
    #[must_use]
    pub fn duration(&self, name: &str) -> Option<Duration> {
        self.option(name).and_then(duration)
    }

    /// The value of an option that is a count or a size.
    #[must_use]
    pub fn number(&self, name: &str) -> Option<u64> {
        self.option(name).and_then(bytes)
    }

    /// Size in bytes at which a file of the log is put aside, if it is stated.
    #[must_use]
    pub fn max_bytes(&self) -> Option<u64> {
        self.number("max-size").or(self.number("cache-max-size"))
    }

    /// Number of files that are kept, if it is stated.
    #[must_use]
    pub fn max_files(&self) -> Option<u32> {
        let text = self.option("max-file").or(self.option("cache-max-file"));
        text?.parse().ok().filter(|count| *count > 0)
    }

    /// A warning for each option that has no effect.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let blocks = self.option("mode") == Some("blocking")
            && ["fluentd", "gelf", "journald", "syslog"].contains(&self.driver());
        let mode = blocks.then_some((
            "mode",
            "a slow server never blocks the container, and loses the lines beyond max-buffer-size",
        ));
        let all = WARNED
            .into_iter()
            .filter(|(option, _)| self.is_on(option))
            .chain(mode);
        all.map(|(option, reason)| format!("log opt '{option}' is not applied: {reason}"))
            .collect()
    }

    /// Whether there is such a driver with such options. Without a driver, the options of all drivers pass: only the node
    /// knows its default, and checks the result of [`Self::or`].
    ///
    /// # Errors
    /// When there is not.
    pub fn check(&self) -> Result<(), BadLog> {
        let is_meant = |name: &str| self.driver.is_empty() || self.driver == name;
        let drivers = || OPTIONS.iter().filter(|(name, _)| is_meant(name));
        if drivers().next().is_none() {
            return Err(BadLog::Driver(self.driver.clone()));
        }
        for (option, value) in &self.options {
            if option.starts_with("syslog-tls-")
                || option.ends_with("-address") && value.contains("tls://")
            {
                return Err(BadLog::Tls(option.clone()));
            }
            let lists = drivers().map(|(_, own)| *own).chain([COMMON]);
            if !lists.flat_map(str::split_whitespace).any(|it| it == option) {
                let (driver, option) = (self.driver().to_owned(), option.clone());
                return Err(BadLog::Option { driver, option });
            }
            if !is_valid(option, value) {
                let (option, value) = (option.clone(), value.clone());
                return Err(BadLog::Value { option, value });
            }
        }
        Ok(())
    }

    /// [`Self::check`] for settings that no default completes.
    ///
    /// # Errors
    /// Also when a required option is missing.
    pub fn check_complete(&self) -> Result<(), BadLog> {
        const ADDRESS: &str = "gelf-address";
        self.or(&Self::default()).check()?;
        if self.driver == "gelf" && self.option(ADDRESS).is_none() {
            return Err(BadLog::Missing(ADDRESS));
        }
        Ok(())
    }
}

fn is_valid(option: &str, value: &str) -> bool {
    let (scheme, place) = value.split_once("://").unwrap_or(("", value));
    let port = place.rsplit_once(':').map(|(_, port)| port);
    let port = port.filter(|it| !it.ends_with(']')).map(str::parse::<u16>);
    match option {
        "max-size" | "cache-max-size" | "max-buffer-size" | "fluentd-buffer-limit" => {
            bytes(value).is_some()
        }
        "max-file" | "cache-max-file" => value.parse::<u32>().is_ok_and(|it| it > 0),
        "mode" => ["", "blocking", "non-blocking"].contains(&value),
        "syslog-address" => ["unix", "unixgram", "udp", "tcp"].contains(&scheme),
        "syslog-facility" => FACILITIES.contains(&value),
        "fluentd-address" if scheme == "unix" => place.starts_with('/'),
        "fluentd-address" => {
            ["", "tcp"].contains(&scheme) && !place.contains('/') && !matches!(port, Some(Err(_)))
        }
        "gelf-address" => ["udp", "tcp"].contains(&scheme) && matches!(port, Some(Ok(_))),
        "gelf-compression-type" => ["gzip", "zlib", "none"].contains(&value),
        "gelf-compression-level" => value.parse::<i8>().is_ok_and(|it| (-1..=9).contains(&it)),
        "fluentd-max-retries" | "gelf-tcp-max-reconnect" | "gelf-tcp-reconnect-delay" => {
            value.parse::<u32>().is_ok()
        }
        "syslog-format" => ["", "rfc3164", "rfc5424", "rfc5424micro"].contains(&value),
        "fluentd-read-timeout"
        | "fluentd-async-reconnect-interval"
        | "fluentd-retry-wait"
        | "fluentd-write-timeout" => duration(value).is_some(),
        "compress"
        | "cache-compress"
        | "cache-disabled"
        | "fluentd-async"
        | "fluentd-async-connect"
        | "fluentd-request-ack"
        | "fluentd-sub-second-precision" => boolean(value).is_some(),
        _ => true,
    }
}

fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

fn bytes(text: &str) -> Option<u64> {
    // Managers accept only what all nodes of a mixed cluster read, and 0.11.0 refuses a sign and petabytes.
    let size = parse_size(text).ok()?;
    (size > 0 && !text.contains(['+', 'p', 'P'])).then_some(size)
}

fn duration(text: &str) -> Option<Duration> {
    parse_duration(text, DurationSyntax::Go).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(driver: &str, options: &[(&str, &str)]) -> LogSpec {
        let options = options.iter();
        LogSpec {
            driver: driver.to_owned(),
            options: options
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        }
    }

    #[test]
    fn values_that_nodes_of_the_release_before_refuse_are_refused() {
        assert_eq!(
            ["1t", "1p", "1PiB", "+1m"].map(bytes),
            [Some(1 << 40), None, None, None]
        );
        assert_eq!(
            ["5µs", "5μs"].map(duration),
            [Some(Duration::from_micros(5)), None]
        );
    }

    #[test]
    fn drivers_have_dockers_names_and_options() {
        for fine in [
            log("", &[("max-size", "10m"), ("max-file", "5")]),
            log("local", &[("compress", "true")]),
            log("none", &[]),
            log("fluentd", &[("fluentd-address", "[::1]")]),
            log("gelf", &[("gelf-address", "udp://graylog:12201")]),
            log("journald", &[("tag", "{{.Name}}"), ("mode", "blocking")]),
            log(
                "syslog",
                &[
                    ("syslog-address", "udp://192.0.2.1:514"),
                    ("syslog-facility", "local3"),
                ],
            ),
        ] {
            assert_eq!(fine.check(), Ok(()), "{fine:?}");
        }
        let refusal = |it: LogSpec| it.check().unwrap_err().to_string();
        let text = refusal(log("splunk", &[]));
        assert_eq!(text, "logger: no log driver named 'splunk' is registered");
        let text = refusal(log("journald", &[("max-size", "1m")]));
        assert_eq!(text, "unknown log opt 'max-size' for journald log driver");
        for (option, value) in [("max-size", "x"), ("max-size", "0"), ("max-file", "0")] {
            let text = refusal(log("json-file", &[(option, value)]));
            assert_eq!(
                text,
                format!("invalid value '{value}' for log opt '{option}'")
            );
        }
        assert!(refusal(log("syslog", &[("syslog-address", "host")])).contains("'host'"));
        assert!(refusal(log("fluentd", &[("fluentd-address", "tls://a")])).contains("no TLS"));
        let warnings = |value| log("gelf", &[("cache-compress", value)]).warnings().len();
        assert_eq!(["true", "false"].map(warnings), [1, 0]);
        assert!(refusal(log("gelf", &[("gelf-address", "udp://a")])).contains("udp"));
        assert!(log("gelf", &[]).check_complete().is_err());
    }

    #[test]
    fn options_without_a_driver_are_for_the_nodes_default() {
        let stated = log("", &[("fluentd-async", "true")]);
        assert_eq!(stated.check(), Ok(()));
        assert!(stated.or(&LogSpec::default()).check().is_err());
        let default = log("fluentd", &[("fluentd-async", "false"), ("tag", "a")]);
        let both = log("fluentd", &[("fluentd-async", "true"), ("tag", "a")]);
        assert_eq!(stated.or(&default), both);
        assert_eq!(log("none", &[]).or(&default), log("none", &[]));
    }

    #[test]
    fn sizes_are_numbers() {
        let stated = log("", &[("max-size", "2kb"), ("max-file", "7")]);
        assert_eq!(
            (stated.max_bytes(), stated.max_files()),
            (Some(2048), Some(7))
        );
        assert_eq!(bytes("10MiB"), Some(10 << 20));
        assert_eq!(bytes("1.5g"), Some(3 << 29));
        assert_eq!(duration("1m0.5s"), Some(Duration::from_millis(60_500)));
        for bad in ["", ".", "1.2.3s", "-1s", "1x"] {
            assert_eq!((bytes(bad), duration(bad)), (None, None), "{bad}");
        }
    }
}
