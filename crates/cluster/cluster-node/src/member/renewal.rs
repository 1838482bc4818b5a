//! Renewal of the node's certificate. The request runs beside the membership's task, which continues to handle events.

use std::time::Duration;

use anyhow::{Context as _, Result};
use control::{Time, ca};
use model::spec::Role;
use rpc::Credentials;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::{MemberTask, RETRY};
use crate::state_dir::LocalNode;
use model::chain;
use workloads::host::{now, random};

/// Delay before the next renewal, after the log could not be encrypted anew.
const REKEY_RETRY: Duration = Duration::from_secs(3600);

pub(super) struct Renewal {
    /// When to request the next certificate.
    due: Time,
    /// The running request, if there is one.
    request: JoinSet<Option<Credentials>>,
}

impl Renewal {
    pub(super) fn new(node: &LocalNode) -> Self {
        Self {
            due: if node.record.needs_new_key {
                now()
            } else {
                due(&node.credentials)
            },
            request: JoinSet::new(),
        }
    }

    pub(super) const fn due(&self) -> Time {
        self.due
    }

    pub(super) fn is_running(&self) -> bool {
        !self.request.is_empty()
    }

    /// Requests a certificate from one manager after the other, unless a request is running.
    pub(super) fn start(&mut self, node: &LocalNode) {
        if !self.is_running() {
            self.due = now().after(RETRY);
            self.request.spawn(request(node.clone()));
        }
    }

    /// Returns when the request is done: with `None` if no manager has issued a certificate.
    pub(super) async fn finished(&mut self) -> Option<Credentials> {
        match self.request.join_next().await {
            Some(finished) => finished.ok().flatten(),
            None => std::future::pending().await,
        }
    }

    pub(super) fn cancel(&mut self) {
        self.request.abort_all();
    }
}

async fn request(node: LocalNode) -> Option<Credentials> {
    for address in &node.record.managers {
        match rpc::renew(address, &node.tls, &node.credentials).await {
            Ok(next) if next.certificate().until > now() => return Some(next),
            Ok(_) => warn!(
                address,
                "this manager has issued an expired certificate: check its clock"
            ),
            Err(error) => warn!(address, %error, "this manager has issued no certificate"),
        }
    }
    None
}

impl MemberTask {
    pub(super) async fn finish_renewal(&mut self, next: Option<Credentials>) {
        let Some(next) = next else {
            return;
        };
        if let Err(error) = self.take_credentials(next) {
            return error!("the certificate is not renewed: {error:#}");
        }
        self.renewal.due = due(&self.node.credentials);
        self.node.record.needs_new_key = false;
        self.take_role().await;
        self.forget_former_keys().await;
    }

    /// Encrypts the log with the present key, and removes all others from the disk.
    pub(super) async fn forget_former_keys(&mut self) {
        let Some(next) = self.node.credentials.without_former_keys() else {
            return;
        };
        if self.role() == Role::Manager {
            // This is done again when the log has been opened.
            let Some(log) = self.manager.log() else {
                return;
            };
            if let Err(error) = log.rekey(self.node.credentials.log_key()).await {
                self.renewal.due = self.renewal.due.min(now().after(REKEY_RETRY));
                return warn!(
                    error = chain(&error),
                    "the node's former key still opens older parts of the log"
                );
            }
        }
        self.node.credentials = next;
        if let Err(error) = self.dir.save_credentials(&self.node) {
            warn!(%error, "the node's former key stays on disk");
        }
    }

    /// Trusts the CA that the managers trust, and requests a certificate from the CA that signs now.
    pub(super) fn handle_ca(&mut self) {
        let Some((root, signer)) = self.received.ca.borrow_and_update().clone() else {
            return;
        };
        if self.node.credentials.root() != root {
            info!("the cluster has a new CA");
            let next = self.node.credentials.clone().trusting(root);
            if let Err(error) = self.take_credentials(next) {
                error!("this node still trusts the cluster's old CA: {error:#}");
            }
        }
        if self.node.credentials.certificate().issuer != signer {
            self.renewal.start(&self.node);
        }
    }

    fn take_credentials(&mut self, next: Credentials) -> Result<()> {
        let is_manager = next.certificate().identity.role == Role::Manager;
        let next = LocalNode {
            credentials: next,
            // Only managers are locked.
            lock: self.node.lock.clone().filter(|_| is_manager),
            ..self.node.clone()
        };
        let saved = self.dir.save_credentials(&next);
        saved.context("save the new certificate")?;
        self.node.tls.exchange(&next.credentials)?;
        self.node = next;
        Ok(())
    }
}

/// Sleeps until a time of the wall clock, which may be set, and advances while the host is suspended.
pub(super) async fn until(time: Time) {
    const POLL: Duration = Duration::from_secs(60);
    loop {
        let left = time.since(now());
        if left.is_zero() {
            return;
        }
        sleep(left.min(POLL)).await;
    }
}

fn due(credentials: &Credentials) -> Time {
    let certificate = credentials.certificate();
    let random = u64::try_from(random() >> 64).unwrap_or_default();
    ca::renewal(certificate.from, certificate.until, random)
}
