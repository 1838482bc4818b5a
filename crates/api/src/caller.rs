//! The client of a request. A listener knows it, and the history of changes needs it several layers below.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

tokio::task_local! {
    static CURRENT: Caller;
}

/// The identity of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// A process on a Unix socket.
    Process {
        /// Its user.
        uid: u32,
        /// Its number; `None` outside netd's PID namespace.
        pid: Option<u32>,
    },
    /// A client with the token of this name.
    Token(Arc<str>),
    /// A client whose certificate has this subject.
    Certificate(Arc<str>),
    /// Any other.
    #[default]
    Unknown,
}

impl Caller {
    /// The client of the request that the current task answers.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// The time since a process on a Unix socket has started.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        let Self::Process { pid: Some(pid), .. } = self else {
            return None;
        };
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // Field 22, in hundredths of a second since the boot. Field 2 is a name in parentheses.
        let start: u64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
        let uptime = fs::read_to_string("/proc/uptime").ok()?;
        let now: u64 = uptime.split(' ').next()?.replace('.', "").parse().ok()?;
        Some(Duration::from_millis((now + 1).checked_sub(start)? * 10))
    }

    /// Makes this the [current](Self::current) client while `answer` is polled.
    pub fn scope<F: Future>(self, answer: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, answer)
    }
}
