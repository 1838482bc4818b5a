//! Manages the node's gossip keys, and rotates those of all members.
//!
//! A rotation has three steps, each confirmed by every live member before the next: all accept the
//! new key; all use it; all forget the keys before the previous one. So any two members can always
//! decrypt each other's messages. A member that was away still uses the old key: it gets messages
//! in both until it has the new one, which is sent to it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::NodeName;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::control::{Control, Step, StepName};
use crate::keys::{Key, KeyRing, KeyRingError, random};
use crate::member_table::{Presence, Roster};
use crate::message_queue::{Lane, MessageQueue};
use crate::wire::Wire;

/// Timeout of one step.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before members that have not confirmed a step are asked again.
const REPEAT: Duration = Duration::from_millis(500);
/// How long a node follows one rotation before it accepts another.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which members that use an old key are sent the new one.
const LOOK_BEHIND: Duration = Duration::from_millis(500);
/// Address for a member that has missed a key.
const NO_ROTATION: u64 = 0;

/// Result of a rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Number of other members that use the new key.
    pub members: usize,
    /// Live members that have not confirmed all steps. They accept the new key, or get it as soon as they answer; no
    /// key was forgotten because of them.
    pub missing: Vec<NodeName>,
}

/// The keys were not rotated. The old key stays in use.
#[derive(Debug, thiserror::Error)]
pub enum RotateError {
    /// Some live members do not accept the new key.
    #[error(
        "the new key is not used, because it is not accepted by {}",
        list(missing)
    )]
    NotAccepted { missing: Vec<NodeName> },
    /// Another node is rotating the keys.
    #[error("node `{by}` is rotating the keys")]
    Busy { by: String },
    /// This node's key file cannot be written.
    #[error(transparent)]
    Ring(#[from] KeyRingError),
    /// Only managers can rotate the keys.
    #[error("the gossip keys are managed by the cluster")]
    Managed,
    /// This node has ended.
    #[error("gossip has stopped on this node")]
    Ended,
}

fn list(names: &[NodeName]) -> String {
    let names: Vec<&str> = names.iter().map(NodeName::as_str).collect();
    names.join(", ")
}

/// Requests to the manager of keys.
#[derive(Debug)]
pub(crate) enum KeyRequest {
    Rotate(oneshot::Sender<Result<Rotation, RotateError>>),
    /// Reads the key file again.
    Reload,
    Control(Control),
}

/// The only task that changes the key ring.
#[derive(Debug)]
pub(crate) struct KeyManager {
    pub(crate) node: NodeName,
    pub(crate) ring: KeyRing,
    pub(crate) wire: Arc<Wire>,
    pub(crate) queue: Arc<MessageQueue>,
    pub(crate) roster: watch::Receiver<Arc<Roster>>,
    pub(crate) key_requests: mpsc::Receiver<KeyRequest>,
    /// The node whose rotation is in progress, and the time of its last message.
    pub(crate) following: Option<(String, Instant)>,
}

impl KeyManager {
    /// Runs until all senders are dropped.
    pub(crate) async fn run(mut self) {
        let mut look = Instant::now() + LOOK_BEHIND;
        loop {
            let behind = async {
                self.wire.any_behind().await;
                sleep_until(look).await;
            };
            let request = tokio::select! {
                request = self.key_requests.recv() => Ok(request),
                // Managers bring their nodes' keys up to date.
                () = behind, if !self.ring.is_managed => Err(()),
            };
            match request {
                Ok(None) => return,
                Ok(Some(KeyRequest::Control(control))) => self.handle(control).await,
                Ok(Some(KeyRequest::Reload)) => self.reload().await,
                Ok(Some(KeyRequest::Rotate(answer))) => {
                    let result = self.rotate().await;
                    if !matches!(result, Err(RotateError::Busy { .. })) {
                        self.following = None;
                    }
                    let _ = answer.send(result);
                }
                Err(()) => {
                    self.bring_on();
                    look = Instant::now() + LOOK_BEHIND;
                }
            }
        }
    }

    /// Reads the key file again.
    async fn reload(&mut self) {
        let Some(file) = self.ring.file().map(ToOwned::to_owned) else {
            return;
        };
        let loaded = tokio::task::spawn_blocking(move || KeyRing::load(&file)).await;
        match loaded.expect("a key ring does not panic") {
            Ok(ring) => {
                self.ring = ring;
                self.wire.seals.set(&self.ring);
            }
            Err(error) => tracing::error!(error = %chain(&error), "read new gossip keys"),
        }
    }

    async fn handle(&mut self, control: Control) {
        match control {
            // Managers do not rotate keys by gossip: the sender is a removed node.
            Control::Keys { .. } if self.ring.is_managed => {}
            Control::Keys {
                from,
                rotation,
                step,
            } => {
                let name = step.name();
                let may_follow = match &step {
                    Step::CatchUp { key, older } => self.ring.is_behind(key, older),
                    Step::Announce(_) | Step::Use(_) | Step::Keep(_) => self.may_follow(&from),
                };
                let done = may_follow && self.try_follow(step, &from).await;
                if done && name == StepName::Keep {
                    self.following = None;
                }
                let followed = Control::Followed {
                    from: self.node.to_string(),
                    rotation,
                    step: name,
                    done,
                };
                if let Some(address) = self.address(&from) {
                    let lane = Lane::default();
                    self.queue.reliable(address, &lane, followed.encode());
                }
            }
            Control::Followed {
                from, done: true, ..
            } => {
                if let Some(address) = self.address(&from) {
                    self.wire.is_up_to_date(address);
                }
            }
            Control::Followed { .. } | Control::Leave { .. } => {}
        }
    }

    /// Only one rotation at a time: two would remove each other's keys.
    fn may_follow(&mut self, from: &str) -> bool {
        if self.leader().is_some_and(|by| by != from) {
            return false;
        }
        self.following = Some((from.to_owned(), Instant::now()));
        true
    }

    /// The node whose rotation is in progress.
    fn leader(&self) -> Option<&str> {
        let following = self.following.as_ref();
        let current = following.filter(|(_, since)| since.elapsed() < TIMEOUT);
        current.map(|(by, _)| by.as_str())
    }

    async fn try_follow(&mut self, step: Step, from: &str) -> bool {
        let followed = self.follow(step).await;
        if let Err(error) = &followed {
            tracing::error!(error = %chain(error), by = from, "rotate gossip keys");
        }
        followed.is_ok()
    }

    /// Applies a step to this node's key ring.
    async fn follow(&mut self, step: Step) -> Result<(), KeyRingError> {
        let mut ring = self.ring.clone();
        // Writing the file waits for the disk.
        let changed = tokio::task::spawn_blocking(move || {
            match &step {
                Step::Announce(key) => ring.announce(key),
                Step::Use(key) | Step::CatchUp { key, .. } => ring.promote(key),
                Step::Keep(keys) => ring.keep(keys),
            }
            .map(|()| ring)
        });
        self.ring = changed.await.expect("a key ring does not panic")?;
        self.wire.seals.set(&self.ring);
        Ok(())
    }

    async fn rotate(&mut self) -> Result<Rotation, RotateError> {
        if self.ring.is_managed {
            return Err(RotateError::Managed);
        }
        let rotation = u64::from_be_bytes(random());
        if !self.may_follow(&self.node.to_string()) {
            let by = self.leader().unwrap_or_default().to_owned();
            return Err(RotateError::Busy { by });
        }
        let key = Key::random();
        let keep = vec![key.clone(), self.ring.keys[0].clone()];

        let missing = self.all(rotation, Step::Announce(key.clone())).await?;
        if !missing.is_empty() {
            return Err(RotateError::NotAccepted { missing });
        }
        let mut missing = self.all(rotation, Step::Use(key)).await?;
        if missing.is_empty() {
            missing = self.all(rotation, Step::Keep(keep)).await?;
        }
        let live = self.live().into_keys();
        let members = live.filter(|member| !missing.contains(member)).count();
        Ok(Rotation { members, missing })
    }

    /// Applies a step here and on all live members; returns those that have not confirmed it.
    async fn all(&mut self, rotation: u64, step: Step) -> Result<Vec<NodeName>, KeyRingError> {
        self.follow(step.clone()).await?;
        let name = step.name();
        let message = Control::Keys {
            from: self.node.to_string(),
            rotation,
            step,
        };
        let message = message.encode();
        let deadline = Instant::now() + STEP_TIMEOUT;
        let mut answers = BTreeMap::new();
        loop {
            let mut silent = self.live();
            silent.retain(|member, _| !answers.contains_key(member));
            if silent.is_empty() || Instant::now() >= deadline {
                let live = self.live().into_keys();
                return Ok(live
                    .filter(|member| answers.get(member) != Some(&true))
                    .collect());
            }
            for address in silent.values() {
                let lane = Lane::default();
                self.queue.reliable(*address, &lane, message.clone());
            }
            let repeat = Instant::now() + REPEAT;
            while !silent.is_empty()
                && let Ok(Some(key_request)) = timeout_at(repeat, self.key_requests.recv()).await
            {
                if let Some((from, done)) = self.answer(key_request, (rotation, name)).await {
                    silent.remove(&from);
                    answers.insert(from, done);
                }
            }
            // Nodes that have joined since the last step do not know the new key.
            silent
                .values()
                .for_each(|address| self.wire.may_be_behind(*address));
        }
    }

    /// Handles a request during a rotation; returns the answer to the step if it is one.
    async fn answer(
        &mut self,
        key_request: KeyRequest,
        awaited: (u64, StepName),
    ) -> Option<(NodeName, bool)> {
        match key_request {
            KeyRequest::Rotate(answer) => {
                let by = self.node.to_string();
                let _ = answer.send(Err(RotateError::Busy { by }));
                None
            }
            KeyRequest::Control(Control::Followed {
                from,
                rotation,
                step,
                done,
            }) if (rotation, step) == awaited => Some((from.parse().ok()?, done)),
            KeyRequest::Reload => {
                self.reload().await;
                None
            }
            KeyRequest::Control(other) => {
                self.handle(other).await;
                None
            }
        }
    }

    /// Sends the present key to members that have missed it.
    fn bring_on(&self) {
        if self.leader().is_some() || self.ring.is_managed {
            return;
        }
        let behind = self.wire.behind();
        let members = self.live().into_values();
        for member in members.filter(|member| behind.contains(member)) {
            let message = Control::Keys {
                from: self.node.to_string(),
                rotation: NO_ROTATION,
                step: Step::CatchUp {
                    key: self.ring.keys[0].clone(),
                    older: self.ring.keys[1..].to_vec(),
                },
            };
            let lane = Lane::default();
            self.queue.reliable(member, &lane, message.encode());
        }
    }

    fn live(&self) -> BTreeMap<NodeName, SocketAddr> {
        let roster = self.roster.borrow();
        let live = roster
            .iter()
            .filter(|(_, peer)| peer.presence == Presence::Alive);
        live.map(|(name, peer)| (name.clone(), peer.address))
            .collect()
    }

    fn address(&self, member: &str) -> Option<SocketAddr> {
        let member: NodeName = member.parse().ok()?;
        self.roster.borrow().get(&member).map(|peer| peer.address)
    }
}

fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let causes: Vec<String> = causes.map(ToString::to_string).collect();
    causes.join(": ")
}
