//! Search for live managers among addresses of which most may be stale.

use std::net::SocketAddr;
use std::time::Duration;

use control::ca::JoinToken;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Limit of simultaneous probes, each of which takes a socket and an entry of the neighbour table.
const AT_ONCE: usize = 256;
/// Time after which addresses that have not answered are given up.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Probes that are under way. Only probes run in parallel: each request for a certificate adds a node to the cluster.
pub(super) struct Search<'a> {
    token: &'a JoinToken,
    waiting: Vec<SocketAddr>,
    probes: JoinSet<(String, Result<(), rpc::Error>)>,
    deadline: Instant,
    /// The most telling failure: one of a node that has answered, if there is one.
    pub(super) failure: Option<(String, rpc::Error)>,
}

impl<'a> Search<'a> {
    pub(super) fn new(addresses: Vec<SocketAddr>, token: &'a JoinToken) -> Self {
        Self {
            token,
            waiting: addresses,
            probes: JoinSet::new(),
            deadline: Instant::now() + TIMEOUT,
            failure: None,
        }
    }

    /// The next address at which a manager of the token's cluster has answered.
    pub(super) async fn next(&mut self) -> Option<String> {
        loop {
            while self.probes.len() < AT_ONCE
                && let Some(address) = self.waiting.pop()
            {
                let (address, token) = (address.to_string(), self.token.clone());
                self.probes.spawn(async move {
                    let answer = rpc::probe(&address, &token).await;
                    (address, answer)
                });
            }
            let done = timeout_at(self.deadline, self.probes.join_next()).await;
            match done.ok()??.ok()? {
                (address, Ok(())) => return Some(address),
                (address, Err(error)) => {
                    use rpc::Error::{Io, Refused, Timeout};
                    if self.failure.is_none() || !matches!(error, Io(_) | Refused | Timeout) {
                        self.failure = Some((address, error));
                    }
                }
            }
        }
    }
}
