//! The values of Docker's option `syslog-format`.

use std::fmt::Display;
use std::io::Write;
use std::time::SystemTime;

use syslog::{Facility, Formatter3164, LogFormat, Severity};

/// The text before each line.
#[derive(Clone, Debug)]
pub(crate) struct Header {
    fields: Formatter3164,
    /// The form of the time in RFC 5424; `None` for RFC 3164.
    time: Option<fn(SystemTime) -> humantime::Rfc3339Timestamp>,
}

impl Header {
    pub(crate) fn new(format: &str, facility: Facility, tag: &str) -> Self {
        let hostname = || {
            rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned()
        };
        Self {
            fields: Formatter3164 {
                facility,
                hostname: (!format.is_empty()).then(hostname),
                process: tag.to_owned(),
                pid: std::process::id(),
            },
            time: match format {
                "rfc5424" => Some(humantime::format_rfc3339_seconds),
                "rfc5424micro" => Some(humantime::format_rfc3339_micros),
                _ => None,
            },
        }
    }
}

impl<T: Display> LogFormat<T> for Header {
    fn format<W: Write>(&self, out: &mut W, severity: Severity, line: T) -> syslog::Result<()> {
        let Some(time) = self.time else {
            return self.fields.format(out, severity, line);
        };
        let Formatter3164 {
            facility,
            hostname,
            process: tag,
            pid,
        } = &self.fields;
        let (priority, host) = (
            *facility as u8 | severity as u8,
            hostname.as_deref().unwrap_or("-"),
        );
        write!(
            out,
            "<{priority}>1 {} {host} {tag} {pid} {tag} - {line}",
            time(SystemTime::now())
        )
        .map_err(syslog::Error::Io)
    }
}
