//! Where the output of containers goes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A log driver by Docker's name, with its options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSpec {
    /// The name; `json-file` if it is empty.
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
}

/// Options of files, which are netd's own log in any case.
const FILE_OPTIONS: [&str; 3] = ["max-size", "max-file", "compress"];
/// Options that select attributes of lines, which are added when the log is read.
const ATTRIBUTES: [&str; 5] = ["labels", "labels-regex", "env", "env-regex", "tag"];
const SYSLOG_OPTIONS: [&str; 2] = ["syslog-address", "syslog-facility"];
/// The facilities of syslog.
const FACILITIES: [&str; 20] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];
/// Options of the way to a driver, which is always a blocking one.
const DELIVERY: [&str; 2] = ["mode", "max-buffer-size"];

impl LogSpec {
    /// The driver's name.
    #[must_use]
    pub fn driver(&self) -> &str {
        if self.driver.is_empty() {
            "json-file"
        } else {
            &self.driver
        }
    }

    /// Size in bytes at which a file of the log is put aside, if it is stated.
    #[must_use]
    pub fn max_bytes(&self) -> Option<u64> {
        self.options.get("max-size").and_then(|text| bytes(text))
    }

    /// Number of files that are kept, if it is stated.
    #[must_use]
    pub fn max_files(&self) -> Option<u32> {
        let text = self.options.get("max-file")?;
        text.parse().ok().filter(|count| *count > 0)
    }

    /// Whether there is such a driver with such options.
    ///
    /// # Errors
    /// When there is not.
    pub fn check(&self) -> Result<(), BadLog> {
        let driver = self.driver();
        let own: &[&str] = match driver {
            "json-file" | "local" => &FILE_OPTIONS,
            "journald" | "none" => &[],
            "syslog" => &SYSLOG_OPTIONS,
            _ => return Err(BadLog::Driver(driver.to_owned())),
        };
        for (option, value) in &self.options {
            let is_known = |list: &[&str]| list.contains(&option.as_str());
            if !is_known(own) && !is_known(&ATTRIBUTES) && !is_known(&DELIVERY) {
                let (driver, option) = (driver.to_owned(), option.clone());
                return Err(BadLog::Option { driver, option });
            }
            let is_fine = match option.as_str() {
                "max-size" => self.max_bytes().is_some(),
                "max-file" => self.max_files().is_some(),
                "syslog-address" => ["unix://", "unixgram://", "udp://", "tcp://"]
                    .iter()
                    .any(|scheme| value.starts_with(scheme)),
                "syslog-facility" => FACILITIES.contains(&value.as_str()),
                _ => true,
            };
            if !is_fine {
                let (option, value) = (option.clone(), value.clone());
                return Err(BadLog::Value { option, value });
            }
        }
        Ok(())
    }
}

/// `10m`: 10 · 2²⁰ bytes.
fn bytes(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let lower = lower.trim_end_matches('b');
    let digits = lower.trim_end_matches(['k', 'm', 'g']);
    let shift = match &lower[digits.len()..] {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        _ => return None,
    };
    let number: u64 = digits.parse().ok()?;
    number.checked_mul(1 << shift).filter(|size| *size > 0)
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
    fn drivers_have_dockers_names_and_options() {
        for fine in [
            log("", &[("max-size", "10m"), ("max-file", "5")]),
            log("local", &[("compress", "true")]),
            log("none", &[]),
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
        let text = refusal(log("fluentd", &[]));
        assert_eq!(text, "logger: no log driver named 'fluentd' is registered");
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
    }

    #[test]
    fn sizes_are_numbers() {
        let stated = log("", &[("max-size", "2kb"), ("max-file", "7")]);
        assert_eq!(
            (stated.max_bytes(), stated.max_files()),
            (Some(2048), Some(7))
        );
    }
}
