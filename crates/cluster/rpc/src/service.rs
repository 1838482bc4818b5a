//! Services of a manager, one for each connection.

use formats::Format;
use model::spec::Role;

use crate::error::Denied;

/// Service of a connection. ALPN (RFC 7301) negotiates it with the format of all messages: `netd-session/10`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    /// Joining nodes request their first certificate, others the next one: one request, one answer.
    Certificate,
    /// Managers exchange requests and answers of the log.
    Log,
    /// A node and the leader exchange messages in both directions.
    Session,
    /// Nodes send logs of tasks to the leader, and managers query them there.
    TaskLogs,
    /// Nodes query parts of images, and send them to the leader.
    Blobs,
    /// Managers reach the API of any node by the leader.
    Tunnels,
    /// Nodes use a part of a manager's API.
    Api,
}

impl Service {
    pub(crate) const ALL: [Self; 7] = [
        Self::Certificate,
        Self::Log,
        Self::Session,
        Self::TaskLogs,
        Self::Blobs,
        Self::Tunnels,
        Self::Api,
    ];

    const fn word(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Log => "log",
            Self::Session => "session",
            Self::TaskLogs => "task-logs",
            Self::Blobs => "blobs",
            Self::Tunnels => "tunnels",
            Self::Api => "api",
        }
    }

    /// The protocol name for messages of this format.
    pub(crate) fn name(self, format: Format) -> Vec<u8> {
        format!("netd-{}/{format}", self.word()).into_bytes()
    }

    /// Service and format of a protocol name.
    pub(crate) fn of(name: &[u8]) -> Option<(Self, Format)> {
        let (word, number) = str::from_utf8(name)
            .ok()?
            .strip_prefix("netd-")?
            .split_once('/')?;
        let service = Self::ALL.into_iter().find(|it| it.word() == word)?;
        Some((service, Format::new(number.parse().ok()?)))
    }

    /// Protocol names that a manager accepts in a cluster of this format, the newest format first. Nodes that know only
    /// earlier formats are refused, except by the log: a manager that was away learns the new format from it.
    pub(crate) fn names(cluster: Format) -> Vec<Vec<u8>> {
        let names = Self::ALL.into_iter().flat_map(|service| {
            let allowed = move |it: &Format| *it >= cluster || service == Self::Log;
            let formats = Format::spoken().filter(allowed);
            formats.map(move |format| service.name(format))
        });
        names.collect()
    }

    /// Checks whether a client may use the service; `None` is one without a certificate.
    pub(crate) const fn admits(self, role: Option<Role>) -> Result<(), Denied> {
        match (self, role) {
            (Self::Certificate, _)
            | (Self::Session | Self::TaskLogs | Self::Blobs | Self::Tunnels | Self::Api, Some(_))
            | (Self::Log, Some(Role::Manager)) => Ok(()),
            (Self::Session | Self::TaskLogs | Self::Blobs | Self::Tunnels | Self::Api, None)
            | (Self::Log, None | Some(Role::Worker)) => Err(Denied::Role),
        }
    }

    /// Maximum length of a message to a manager; in a stream, of the first one, which states its purpose.
    pub(crate) const fn question_limit(self) -> usize {
        match self {
            // Nodes send descriptions and statuses.
            Self::Session => 128 << 10,
            Self::TaskLogs | Self::Blobs | Self::Tunnels => 4 << 10,
            Self::Certificate | Self::Log | Self::Api => self.limit(),
        }
    }

    /// Maximum length of a message.
    pub(crate) const fn limit(self) -> usize {
        match self {
            Self::Certificate => 64 << 10,
            // One part of a tunnel.
            Self::Api => 128 << 10,
            Self::TaskLogs | Self::Blobs | Self::Tunnels => 4 << 20,
            Self::Log | Self::Session => 256 << 20,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_names_are_read_as_they_are_written() {
        let names = Service::names(Format::FIRST);
        assert!(names.contains(&b"netd-session/10".to_vec()));
        for name in names {
            let (service, format) = Service::of(&name).unwrap();
            assert_eq!(service.name(format), name);
        }
        for name in [&b"h2"[..], b"netd-session", b"netd-log/x", b"netd-x/1"] {
            assert_eq!(Service::of(name), None);
        }
    }
}
