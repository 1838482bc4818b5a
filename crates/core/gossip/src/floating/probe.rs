//! Asks the network what gossip cannot tell in a partition. A probe runs beside the rounds, since silence takes time.

use std::collections::VecDeque;
use std::net::IpAddr;

use model::edge::Interface;

use super::Stance;
use super::effect::{Effect, Effects, Question, RequestId};
use super::input::Answer;

/// The reason of a node that may be cut off, and does not know yet.
pub(super) const UNHEARD: &str = "its peers do not answer";
/// The reason of a node that could serve no client.
pub(super) const STRANDED: &str = "it reaches no node with tasks";

/// A condition for having an address.
#[derive(Debug)]
pub(super) enum Check {
    /// A live member of gossip answers.
    Heard,
    /// One of these nodes answers a ping.
    ReachesTasks(Vec<IpAddr>),
    /// No other machine on the link answers for the address.
    FreeOnLink(Interface),
    /// The address answers no ping. Clouds answer ARP for all addresses.
    FreeByPing,
}

/// Makes some checks one after the other, until one fails.
#[derive(Debug)]
pub(super) struct Probe {
    request: RequestId,
    /// The check that runs, and the later ones.
    checks: VecDeque<Check>,
    /// The stance of a node that must not have the address.
    refusal: Option<Stance>,
    /// Whether the last step has waited for the result.
    pub(super) is_awaited: bool,
}

impl Probe {
    pub(super) fn start(address: IpAddr, checks: Vec<Check>, effects: &mut Effects) -> Self {
        let probe = Self {
            request: effects.new_request(address),
            checks: checks.into(),
            refusal: None,
            is_awaited: true,
        };
        probe.ask(effects);
        probe
    }

    /// Returns whether the probe has ended with this answer.
    pub(super) fn handle(
        &mut self,
        request: RequestId,
        answer: Answer,
        effects: &mut Effects,
    ) -> bool {
        if request != self.request {
            return false;
        }
        self.refusal = self
            .checks
            .pop_front()
            .and_then(|check| check.judge(answer));
        if self.refusal.is_some() {
            self.checks.clear();
        }
        self.ask(effects);
        self.checks.is_empty()
    }

    /// The result, once the probe has ended.
    pub(super) fn result(&self) -> Option<Result<(), Stance>> {
        let result = || self.refusal.clone().map_or(Ok(()), Err);
        self.checks.is_empty().then(result)
    }

    fn ask(&self, effects: &mut Effects) {
        let question = match self.checks.front() {
            None => return,
            Some(Check::Heard) => Question::Members,
            Some(Check::ReachesTasks(nodes)) => Question::Ping(nodes.clone()),
            Some(Check::FreeOnLink(interface)) => Question::Owner(interface.clone()),
            Some(Check::FreeByPing) => Question::Ping(vec![self.request.address]),
        };
        effects.push(Effect::Probe(self.request, question));
    }
}

impl Check {
    fn judge(&self, answer: Answer) -> Option<Stance> {
        match (self, answer) {
            (_, Answer::Failed(error)) => {
                Some(Stance::Unfit(format!("ask the neighbours: {error}")))
            }
            (Self::Heard, Answer::Silence) => Some(Stance::Unfit(UNHEARD.to_owned())),
            (Self::ReachesTasks(_), Answer::Silence) => Some(Stance::Unfit(STRANDED.to_owned())),
            (Self::Heard | Self::ReachesTasks(_), _) | (_, Answer::Silence) => None,
            (_, Answer::ReplyFrom(machine)) => Some(Stance::Conflict(machine)),
            (_, Answer::Reply) => Some(Stance::Conflict("a machine that answers pings".to_owned())),
        }
    }
}
