//! Problems reported to the operator.

use std::fmt;

/// A problem that affects the data plane, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The kind, for programs.
    pub code: ProblemCode,
    /// The problem, lowercase.
    pub message: String,
    /// The remedy, lowercase; empty if the message implies it.
    pub needed: String,
}

/// The kinds of [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemCode {
    /// A capability is missing.
    Privileges,
    /// The kernel is too old.
    Kernel,
    /// The kernel was built without a required option.
    Feature,
    /// A required program is not installed.
    Tool,
    /// Another firewall drops the packets that tasks send to the outside.
    ForeignFirewall,
    /// Another process has bound one of netd's ports.
    PortTaken,
    /// No interface has the node's underlay address, or it cannot carry the tunnel.
    Underlay,
    /// A task's namespace does not exist, or the path is not a namespace.
    Namespace,
    /// The socket hooks cannot be attached: VIPs are translated per packet, and published ports do
    /// not answer on loopback.
    SocketHooks,
    /// The underlay does not allow direct server return: replies go through this node.
    DirectReturn,
    /// The desired state is inconsistent or exceeds the capacity of a map.
    Desired,
    /// A map is nearly full. A warning: everything was applied.
    Capacity,
    /// The kernel rejected a change or a query.
    Refused,
    /// The running data plane has maps of another layout, with its flows.
    Layout,
    /// Another process runs the instance.
    Busy,
    /// The record on disk cannot be read or written.
    Record,
}

impl Problem {
    pub(crate) fn new(code: ProblemCode, message: String, needed: impl Into<String>) -> Self {
        Self {
            code,
            message,
            needed: needed.into(),
        }
    }

    /// The running data plane has one of these layouts, given by pin directory name.
    pub(crate) fn layout(others: &[String]) -> Self {
        let message = format!(
            "the data plane that runs has tables of layout {}, this netd knows layout v{}",
            others.join(" and "),
            abi::LAYOUT
        );
        let needed = "the previous release of netd; or --replace-layout, which starts with empty maps and loses existing connections";
        Self::new(ProblemCode::Layout, message, needed)
    }

    /// Formats an error with its causes.
    pub(crate) fn from_error(code: ProblemCode, error: &dyn std::error::Error) -> Self {
        let mut message = error.to_string();
        let mut cause = error.source();
        while let Some(error) = cause {
            message = format!("{message}: {error}");
            cause = error.source();
        }
        Self::new(code, message, "")
    }
}

impl ProblemCode {
    /// The code's name in output: lowercase words joined by hyphens.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Privileges => "privileges",
            Self::Kernel => "kernel",
            Self::Feature => "feature",
            Self::Tool => "tool",
            Self::ForeignFirewall => "foreign-firewall",
            Self::PortTaken => "port-taken",
            Self::Underlay => "underlay",
            Self::Namespace => "namespace",
            Self::SocketHooks => "socket-hooks",
            Self::DirectReturn => "direct-return",
            Self::Desired => "desired",
            Self::Capacity => "capacity",
            Self::Refused => "refused",
            Self::Layout => "layout",
            Self::Busy => "busy",
            Self::Record => "record",
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if !self.needed.is_empty() {
            write!(f, "; needed: {}", self.needed)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_is_part_of_the_text() {
        let reported = |needed: &str| {
            Problem::new(ProblemCode::Record, "lock /x: denied".to_owned(), needed).to_string()
        };
        assert_eq!(
            reported("a directory that can be written"),
            "lock /x: denied; needed: a directory that can be written"
        );
        assert_eq!(reported(""), "lock /x: denied");
    }
}
