//! Asks the network what gossip cannot tell in a partition. Probes run beside the rounds, since silence takes time.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

use dataplane::floating::{Interface, reaches_any};
use gossip::floating::Stance;
use swim::Cluster;
use tokio::sync::{Notify, oneshot};

/// The reason of a node that may be cut off, and does not know yet.
pub(super) const UNHEARD: &str = "its peers do not answer";

/// The questions of one probe.
#[derive(Default)]
pub(super) struct Probe {
    /// Gossip, of whose live members one has to answer.
    pub(super) witnesses: Option<Cluster>,
    /// Nodes of which one has to answer a ping.
    pub(super) needed: Option<Vec<IpAddr>>,
    pub(super) owner: Option<Question>,
}

/// The way to ask whether another machine has the address.
pub(super) enum Question {
    /// By ARP or neighbour discovery, ignoring the node's own Ethernet addresses.
    Link(Interface, Arc<[[u8; 6]]>),
    /// Clouds answer ARP for all addresses.
    Ping,
}

pub(super) type Pending = oneshot::Receiver<Result<(), Stance>>;

impl Probe {
    /// The answer is the stance of a node that must not have the address. Notifies `done` once that is there.
    pub(super) fn start(mut self, address: IpAddr, done: Arc<Notify>) -> Pending {
        let (sender, pending) = oneshot::channel();
        tokio::spawn(async move {
            let answer = if let Some(gossip) = self.witnesses.take()
                && !gossip.is_heard().await
            {
                Err(Stance::Unfit(UNHEARD.to_owned()))
            } else {
                let asked = tokio::task::spawn_blocking(move || self.ask(address)).await;
                asked.unwrap_or_else(|error| Err(failed(error)))
            };
            drop(sender.send(answer));
            done.notify_one();
        });
        pending
    }

    fn ask(self, address: IpAddr) -> Result<(), Stance> {
        if let Some(needed) = &self.needed
            && !reaches_any(needed).map_err(failed)?
        {
            return Err(Stance::Unfit("it reaches no node with tasks".to_owned()));
        }
        let owner = match &self.owner {
            None => None,
            Some(Question::Link(interface, own)) => {
                let mac = interface.probe(address, own).map_err(failed)?;
                mac.map(dataplane::floating::machine_name)
            }
            Some(Question::Ping) => reaches_any(&[address])
                .map_err(failed)?
                .then(|| "a machine that answers pings".to_owned()),
        };
        owner.map_or(Ok(()), |it| Err(Stance::Conflict(it)))
    }
}

pub(super) fn failed(error: impl Display) -> Stance {
    Stance::Unfit(format!("ask the neighbours: {error}"))
}
