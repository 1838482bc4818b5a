//! The calls of the operator's program that tells a cloud where a floating address is: `HOOK take|release ADDRESS`.

use std::mem::{replace, take};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::effect::{Effect, Effects, HookVerb, RequestId};
use super::{Claim, Stance};

/// Time after which a call is killed.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// Pause after a failed `take`.
const RETRY: Duration = Duration::from_secs(5);
/// Failed calls after which a new holder makes way.
const ATTEMPTS: u32 = 3;

/// Has the program run for one address, one call at a time.
#[derive(Debug)]
pub(super) struct Hook {
    program: String,
    address: IpAddr,
    /// The verb of the next call.
    verb: HookVerb,
    /// Whether that call starts as soon as no other runs.
    is_due: bool,
    /// The time at which a failed `take` is repeated.
    retry: Option<Instant>,
    running: Option<Call>,
    outcome: Outcome,
}

#[derive(Debug)]
struct Call {
    request: RequestId,
    verb: HookVerb,
    deadline: Instant,
}

/// The calls of `take` since the node has got the address.
#[derive(Debug, Default)]
struct Outcome {
    /// Whether the node has had the address before a restart, with an unknown outcome.
    is_inherited: bool,
    has_succeeded: bool,
    is_resting: bool,
    failures: u32,
    /// The error of the last call.
    fault: String,
    /// Why the last `release` has not succeeded.
    unreleased: Option<String>,
}

impl Hook {
    pub(super) fn new(program: String, address: IpAddr, is_leased: bool) -> Self {
        Self {
            program,
            address,
            verb: HookVerb::Release,
            is_due: false,
            retry: None,
            running: None,
            outcome: Outcome {
                is_inherited: is_leased,
                ..Outcome::default()
            },
        }
    }

    /// Has `take` run until it succeeds, unless it has.
    pub(super) fn take(&mut self) {
        self.is_due |= replace(&mut self.verb, HookVerb::Take) != HookVerb::Take;
    }

    /// Has `take` run again: the call of another node may have ended later.
    pub(super) const fn repeat(&mut self) {
        self.outcome.is_resting = false;
        (self.verb, self.is_due) = (HookVerb::Take, true);
    }

    /// Ends the attempts of a former holder without a `release`, which might overtake the `take` of its successor.
    pub(super) const fn rest(&mut self) {
        (self.outcome.is_resting, self.outcome.failures) = (true, 0);
    }

    /// Has `release` run once, if the address was taken.
    pub(super) fn release(&mut self) {
        let was_taken = self.verb == HookVerb::Take || self.outcome.is_inherited;
        self.outcome = Outcome {
            unreleased: was_taken.then(|| Stance::HOOK_RUNS.to_owned()),
            ..Outcome::default()
        };
        if was_taken {
            (self.verb, self.is_due) = (HookVerb::Release, true);
        }
    }

    /// Kills and starts calls as they are due.
    pub(super) fn proceed(&mut self, effects: &mut Effects, now: Instant) {
        // A slow `take` would overtake that of the next holder.
        let is_outdated =
            |call: &mut Call| (call.verb, self.verb) == (HookVerb::Take, HookVerb::Release);
        if self.running.take_if(is_outdated).is_some() {
            effects.push(Effect::KillHook(self.address));
        }
        if let Some(call) = self.running.take_if(|call| now >= call.deadline) {
            effects.push(Effect::KillHook(self.address));
            let error = format!("no end after {} s", TIMEOUT.as_secs());
            // The next step may give the address up, so no further call starts before it.
            return self.note_end(&call, Err(error), effects, now);
        }
        let is_retry = self.retry.is_some_and(|due| now >= due) && !self.outcome.is_resting;
        if self.running.is_none() && (take(&mut self.is_due) || is_retry) {
            let request = effects.new_request(self.address);
            effects.push(Effect::RunHook(request, self.verb));
            self.retry = None;
            self.running = Some(Call {
                request,
                verb: self.verb,
                deadline: now + TIMEOUT,
            });
        }
    }

    pub(super) fn handle_end(
        &mut self,
        request: RequestId,
        result: Result<(), String>,
        effects: &mut Effects,
        now: Instant,
    ) {
        if let Some(call) = self.running.take_if(|call| call.request == request) {
            self.note_end(&call, result, effects, now);
        }
    }

    fn note_end(
        &mut self,
        call: &Call,
        result: Result<(), String>,
        effects: &mut Effects,
        now: Instant,
    ) {
        let (program, verb, address) = (&self.program, call.verb.as_str(), self.address);
        let fault = result
            .err()
            .map(|error| format!("{program} {verb} {address}: {error}"));
        let outcome = &mut self.outcome;
        if let Some(fault) = fault.as_ref().filter(|fault| **fault != outcome.fault) {
            effects.push(Effect::LogHookFault(fault.clone()));
        }
        if call.verb == HookVerb::Release {
            outcome.unreleased = fault;
            return;
        }
        self.retry = fault.is_some().then(|| now + RETRY);
        outcome.has_succeeded |= fault.is_none();
        outcome.failures += if now >= call.deadline {
            ATTEMPTS
        } else {
            fault.is_some().into()
        };
        outcome.fault = fault.unwrap_or_default();
    }

    /// The claim for a removed address, until `release` has succeeded.
    pub(super) fn last_claim(&self) -> Option<Claim> {
        let fault = self.outcome.unreleased.as_ref()?;
        Some(Claim {
            term: 0,
            stance: Stance::Unfit(format!("{}{fault}", Stance::UNRELEASED)),
        })
    }

    /// The error of the last call; empty after a success.
    pub(super) fn fault(&self) -> String {
        if self.outcome.has_succeeded || self.outcome.failures > 0 {
            self.outcome.fault.clone()
        } else {
            Stance::HOOK_RUNS.to_owned()
        }
    }

    /// Whether the cloud may route the address here.
    pub(super) const fn may_be_routed(&self) -> bool {
        self.outcome.has_succeeded || self.outcome.is_inherited
    }

    /// Whether the cloud has never been told of this holder, in several attempts.
    pub(super) const fn is_broken(&self) -> bool {
        !self.outcome.has_succeeded && self.outcome.failures >= ATTEMPTS
    }
}
