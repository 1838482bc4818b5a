//! Feeds the detector, and executes its effects.

use std::net::SocketAddr;
use std::time::Instant;

use gossip::detector::Effect;
use model::NodeName;

use super::Driver;
use crate::member_table::Presence;
use crate::probes::Signal;

impl Driver {
    pub(super) fn handle_signal(&mut self, signal: Signal, now: Instant) {
        let answer = match signal {
            Signal::Probe(member) => return self.detector.handle_probe(&member, now),
            Signal::Doubt(member) => return self.detector.doubted(&member, now),
            Signal::Answer { number, digest } => {
                self.detector.handle_answer(number, now).zip(digest)
            }
            Signal::Digest { member, digest } => Some((member, digest)),
        };
        match answer {
            Some((member, digest)) if digest == self.register.digest() => {
                self.detector.lists_agree(&member);
            }
            Some((member, _)) => self.detector.lists_differ(member, now),
            None => {}
        }
    }

    /// Lets the detector decide, after all answers that have arrived. Returns whether a member has died.
    pub(super) fn detect(&mut self, now: Instant) -> bool {
        while let Ok(signal) = self.inputs.signals.try_recv() {
            self.handle_signal(signal, now);
        }
        self.detector.handle_timeout(now);
        let mut has_died = false;
        while let Some(effect) = self.detector.poll_effect() {
            match effect {
                Effect::Probe {
                    member,
                    number,
                    is_silent,
                } => {
                    let Some(address) = self.address(&member) else {
                        continue;
                    };
                    if is_silent {
                        self.wire.may_be_behind(address);
                    }
                    self.membership.probe(&member, address, number);
                }
                Effect::ProbeThrough {
                    helper,
                    member,
                    number,
                } => {
                    if let Some((helper, address)) =
                        self.address(&helper).zip(self.address(&member))
                    {
                        self.membership
                            .probe_through(helper, &member, address, number);
                    }
                }
                Effect::Accuse { member, told } => {
                    let told: Vec<_> = told.iter().filter_map(|name| self.address(name)).collect();
                    let membership = self.membership.clone();
                    self.spawn(async move { membership.accuse(&member, &told).await });
                }
                Effect::Dead(member) => has_died |= self.dead(&member, now),
                Effect::Exchange(member) => self.exchange(&member),
            }
        }
        has_died
    }

    fn exchange(&mut self, member: &NodeName) {
        let Some(peer) = self.register.get(member) else {
            return;
        };
        // Nodes that hold each other for dead refute that in the first exchange, and learn of it in the second.
        let times = if peer.presence == Presence::Dead {
            2
        } else {
            1
        };
        let membership = self.membership.clone();
        self.spawn(async move {
            for _ in 0..times {
                if let Err(error) = membership.join(peer.address).await {
                    return tracing::debug!(%error, "exchange members");
                }
            }
        });
    }

    fn address(&self, member: &NodeName) -> Option<SocketAddr> {
        Some(self.register.get(member)?.address)
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        while self.helpers.try_join_next().is_some() {}
        self.helpers.spawn(task);
    }
}
