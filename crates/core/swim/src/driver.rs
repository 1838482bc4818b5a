//! The driver of the engine and the detector: input, decisions, effects, snapshot, sleep.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::detector::Detector;
use gossip::{Channel, Confirmers, Effect, Gossip, Mark, OwnerState, Ticket, WriteError};
use model::NodeName;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::control::{self, Arrived, Control};
use crate::key_manager::KeyRequest;
use crate::member_table::{MemberTable, Peer, Presence};
use crate::membership::{MemberEvent, Membership};
use crate::message_queue::MessageQueue;
use crate::probes::Signal;
use crate::refusal::Reason;
use crate::snapshot::{Acknowledgement, Change, Snapshot};
use crate::wire::Wire;

mod detect;
#[cfg(test)]
mod tests;

/// Maximum number of events that are handled before their effects.
const BATCH: usize = 256;
/// How long dead and departed members are listed: as long as the engine keeps their tables.
const REMEMBER: Duration = Duration::from_secs(24 * 3600);

/// Channel for the result of a write.
pub(crate) type Written<T> = oneshot::Sender<Result<T, WriteError>>;

/// Requests of handles.
#[derive(Debug)]
pub(crate) enum Request {
    Write {
        changes: Vec<Change>,
        written: Written<()>,
    },
    /// Writes, and answers when the confirmers have applied the changes.
    WriteAndWait {
        changes: Vec<Change>,
        confirmers: Confirmers,
        written: Written<Acknowledgement>,
    },
    /// Asks all members for their versions.
    Survey,
    /// Returns their answers.
    Convergence(oneshot::Sender<Vec<OwnerState>>),
    /// Returns the members that the detector suspects.
    Suspects(oneshot::Sender<BTreeSet<NodeName>>),
    End(End),
}

/// How the driver ends, with a channel that reports the end.
#[derive(Debug)]
pub(crate) enum End {
    /// Leave gracefully, notifying the other members.
    Leave(oneshot::Sender<()>),
    /// The other members consider the node dead.
    Stop(oneshot::Sender<()>),
}

#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) node: NodeName,
    /// Random number of this process.
    pub(crate) process: u64,
    pub(crate) gossip: Gossip,
    pub(crate) detector: Detector,
    pub(crate) tickets: BTreeMap<Ticket, Written<Acknowledgement>>,
    pub(crate) membership: Membership,
    pub(crate) queue: Arc<MessageQueue>,
    pub(crate) wire: Arc<Wire>,
    pub(crate) inputs: Inputs,
    pub(crate) key_requests: mpsc::Sender<KeyRequest>,
    pub(crate) register: MemberTable,
    pub(crate) snapshots: watch::Sender<Arc<Snapshot>>,
    /// Tasks that end with the loop.
    pub(crate) helpers: JoinSet<()>,
}

/// Inputs of the driver.
#[derive(Debug)]
pub(crate) struct Inputs {
    pub(crate) events: mpsc::Receiver<MemberEvent>,
    /// Apart from the events, so that no answer waits behind records.
    pub(crate) signals: mpsc::Receiver<Signal>,
    pub(crate) requests: mpsc::Receiver<Request>,
    /// Closed when all handles are dropped.
    pub(crate) applied: watch::Receiver<Mark>,
}

enum Input {
    Events(Vec<MemberEvent>),
    Signal(Signal),
    Request(Request),
    Applied(Mark),
    Due,
    Abandoned,
}

impl Inputs {
    async fn next(&mut self, due: Option<Instant>) -> Input {
        let due = async {
            match due {
                Some(due) => tokio::time::sleep_until(due.into()).await,
                None => std::future::pending().await,
            }
        };
        let mut events = Vec::new();
        tokio::select! {
            _ = self.events.recv_many(&mut events, BATCH) => Input::Events(events),
            Some(signal) = self.signals.recv() => Input::Signal(signal),
            Some(request) = self.requests.recv() => Input::Request(request),
            applied = self.applied.changed() => match applied {
                Ok(()) => Input::Applied(*self.applied.borrow_and_update()),
                Err(_) => Input::Abandoned,
            },
            () = due => Input::Due,
        }
    }
}

impl Driver {
    /// Runs until it is stopped, or all handles are dropped.
    pub(crate) async fn run(mut self) {
        self.publish();
        let end = loop {
            let due = [self.gossip.poll_timeout(), self.detector.poll_timeout()];
            let input = self.inputs.next(due.into_iter().flatten().min()).await;
            let now = Instant::now();
            let mut seen = false;
            match input {
                Input::Events(all) => {
                    for event in all {
                        seen |= self.handle_event(event, now);
                    }
                }
                Input::Signal(signal) => self.handle_signal(signal, now),
                Input::Request(Request::End(end)) => break Some(end),
                Input::Request(request) => self.serve(request, now),
                Input::Applied(mark) => self.gossip.applied(mark, now),
                Input::Due => seen = self.due(now),
                Input::Abandoned => break None,
            }
            seen |= self.detect(now);
            if self.act() || seen {
                self.publish();
            }
        };
        // memberlist blocks until its events are received, and with it all its messages.
        self.inputs.events.close();
        self.helpers.shutdown().await;
        if let Some(End::Leave(_)) = end {
            self.announce_leave().await;
        }
        self.membership.stop().await;
        if let Some(End::Leave(ended) | End::Stop(ended)) = end {
            let _ = ended.send(());
        }
    }

    /// Handles timeouts; returns whether a member was removed from the list.
    fn due(&mut self, now: Instant) -> bool {
        self.gossip.handle_timeout(now);
        let mut has_forgotten = false;
        while let Some(name) = self.register.forget_one(REMEMBER, now) {
            self.detector.remove(&name);
            has_forgotten = true;
        }
        has_forgotten
    }

    fn serve(&mut self, request: Request, now: Instant) {
        match request {
            Request::Write { changes, written } => {
                let _ = written.send(self.gossip.write(changes, now));
            }
            Request::WriteAndWait {
                changes,
                confirmers,
                written,
            } => match self.gossip.write_and_ask(changes, confirmers, now) {
                Ok(ticket) => drop(self.tickets.insert(ticket, written)),
                Err(error) => drop(written.send(Err(error))),
            },
            Request::Survey => self.gossip.survey(now),
            Request::Convergence(answer) => drop(answer.send(self.gossip.convergence(now))),
            Request::Suspects(answer) => drop(answer.send(self.detector.suspected())),
            Request::End(_) => {}
        }
    }

    /// Handles an event of a member; returns whether the set of live members has changed.
    fn handle_event(&mut self, event: MemberEvent, now: Instant) -> bool {
        match event {
            MemberEvent::Up { name, peer } => self.up(name, peer, now),
            MemberEvent::Down(name) => {
                self.detector.accused(&name, now);
                false
            }
            MemberEvent::Message(message) => match control::read(&message) {
                Some(Arrived::Engine(message)) => {
                    if let Err(violation) = self.gossip.handle_message(message, now) {
                        let sender = violation.sender.as_ref();
                        self.refuse(Reason::Violation, sender, &violation);
                    }
                    false
                }
                Some(Arrived::Control(Control::Leave {
                    node,
                    process,
                    life,
                })) => {
                    let name = node.parse().ok();
                    name.is_some_and(|name| self.left(&name, process, life, now))
                }
                Some(Arrived::Control(control)) => {
                    if self
                        .key_requests
                        .try_send(KeyRequest::Control(control))
                        .is_err()
                    {
                        self.wire.traffic.passed_over();
                    }
                    false
                }
                None => {
                    self.refuse(Reason::Malformed, None, &"a message");
                    false
                }
            },
        }
    }

    fn refuse(&self, reason: Reason, sender: Option<&NodeName>, detail: &dyn std::fmt::Display) {
        let sender = sender.and_then(|sender| self.register.get(sender));
        let unknown = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let from = sender.map_or(unknown, |peer| peer.address.ip());
        self.wire.refusals.count(reason, from, detail);
    }

    fn up(&mut self, name: NodeName, peer: Peer, now: Instant) -> bool {
        if let Some(before) = self.register.get(&name) {
            if before.process == peer.process && before.presence != Presence::Dead {
                // Known already, or a late report from before it left.
                self.detector.refuted(&name);
                return false;
            }
            if before.presence == Presence::Alive {
                // The process was restarted before its death was detected.
                self.gossip.member_down(&name, now);
            }
        }
        self.register.set(&name, peer);
        self.detector.member_up(&name, now);
        self.gossip.member_up(name, now);
        true
    }

    /// Handles the confirmed death of a member.
    fn dead(&mut self, name: &NodeName, now: Instant) -> bool {
        let peer = self.register.get(name);
        let Some(peer) = peer.filter(|peer| peer.presence == Presence::Alive) else {
            return false;
        };
        self.register.set(name, peer.gone(Presence::Dead, now));
        self.gossip.member_down(name, now);
        true
    }

    /// Handles a node that leaves. It may be unknown here: other members may still send its records.
    fn left(&mut self, name: &NodeName, process: u64, life: u64, now: Instant) -> bool {
        let peer = self.register.get(name);
        if peer.as_ref().is_some_and(|peer| peer.process != process) {
            return false;
        }
        self.gossip.member_left(name, life, now);
        let Some(peer) = peer.filter(|peer| peer.presence != Presence::Left) else {
            return false;
        };
        self.register.set(name, peer.gone(Presence::Left, now));
        self.detector.remove(name);
        true
    }

    /// Executes the engine's effects; returns whether a new snapshot is due.
    fn act(&mut self) -> bool {
        let mut changed = false;
        while let Some(effect) = self.gossip.poll_effect() {
            match effect {
                Effect::Send {
                    to,
                    message,
                    channel,
                } => self.send(&to, &message, channel),
                Effect::Changed => changed = true,
                Effect::Acknowledged {
                    ticket,
                    members,
                    missing,
                    after,
                } => {
                    let acknowledgement = Acknowledgement {
                        members,
                        missing,
                        after,
                    };
                    if let Some(written) = self.tickets.remove(&ticket) {
                        let _ = written.send(Ok(acknowledgement));
                    }
                }
            }
        }
        changed
    }

    fn send(&self, to: &NodeName, message: &[u8], channel: Channel) {
        let Some(peer) = self.register.get(to) else {
            return;
        };
        let message = control::engine(message);
        match channel {
            Channel::Datagram => self.queue.datagram(peer.address, message),
            Channel::Reliable => self.queue.reliable(peer.address, &peer.lane, message),
        }
    }

    fn publish(&self) {
        self.snapshots.send_replace(Arc::new(Snapshot {
            tables: self.gossip.snapshot(),
            liveness: self.register.liveness(),
            mark: self.gossip.mark(),
        }));
    }

    /// Tells each live member that this node leaves.
    async fn announce_leave(&self) {
        let message = Control::leave(&self.node, self.process, self.gossip.life()).encode();
        let roster = self.register.all();
        let mut sending = JoinSet::new();
        for peer in roster
            .values()
            .filter(|peer| peer.presence == Presence::Alive)
        {
            let (membership, to, message) =
                (self.membership.clone(), peer.address, message.clone());
            sending.spawn(async move { membership.send_reliable(to, message).await });
        }
        while sending.join_next().await.is_some() {}
        self.membership.leave().await;
    }
}
