//! Records the results of work with the CA. A result is dropped if the CA or the account has changed since its work began.

use std::time::Duration;

use model::Id;

use super::{Work, acme, answering_since, automatic, order_time, wanted_hosts};
use crate::draft::Draft;
use crate::object::{
    AcmeAccount, AcmeOrder, Certificate, IssuedCertificate, Meta, OrderFailure, Proxy, Renewal,
};
use crate::state::State;
use crate::time::Time;

/// Pauses after failures double between these. Let's Encrypt allows five failed validations an hour.
const FIRST_PAUSE: Duration = Duration::from_mins(2);
const LONGEST_PAUSE: Duration = Duration::from_hours(6);
/// The longest `Retry-After` that is obeyed.
const LONGEST_DEMAND: Duration = Duration::from_hours(7 * 24);
/// While proxies have answered for less than this, a slow node may lack the thumbprint. A first failure then has a short pause.
const YOUTH: Duration = Duration::from_mins(1);
const SHORT_PAUSE: Duration = Duration::from_secs(15);
/// The failures in a row after which an order is given up, although the CA has not refused it.
const MAX_RESUMPTIONS: u32 = 3;
/// Bounds of the time between two requests for a renewal window.
const SHORTEST_INQUIRY: Duration = Duration::from_hours(1);
const LONGEST_INQUIRY: Duration = Duration::from_hours(24);
/// Maximum length of a stored error in characters.
const MAX_ERROR: usize = 600;

/// A failed piece of work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub kind: FailureKind,
    pub text: String,
    /// The pause that the CA has asked for.
    pub retry_after: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The CA is unreachable or busy; the order may still succeed.
    Transient,
    /// The order cannot succeed.
    Refused,
    /// The CA does not know the account.
    UnknownAccount,
}

/// The CA's answer about a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// The CA has no ARI.
    Unsupported,
    Window {
        start: Time,
        end: Time,
        retry_after: Duration,
    },
}

/// Whether the draft has the CA and the account of the state in which some work has begun.
fn is_current(draft: &Draft, begun: &State) -> bool {
    let account = |state: &State| state.all::<AcmeAccount>().next().map(|found| found.id);
    acme(draft).is_some() && acme(draft) == acme(begun) && account(draft) == account(begun)
}

/// Stores a new account.
pub fn note_account(draft: &mut Draft, begun: &State, credentials: &str, thumbprint: &str) {
    if !is_current(draft, begun) {
        return;
    }
    let id = draft.new_id();
    draft.put(AcmeAccount {
        id,
        meta: Meta::default(),
        credentials: credentials.to_owned(),
    });
    draft.change(Proxy::ID, |proxy: &mut Proxy| {
        thumbprint.clone_into(&mut proxy.thumbprint);
    });
}

/// Removes the account, with its thumbprint and its orders.
pub(crate) fn forget_account(draft: &mut Draft) {
    let state = State::clone(draft);
    for account in state.all::<AcmeAccount>() {
        draft.remove::<AcmeAccount>(account.id);
    }
    draft.change(Proxy::ID, |proxy: &mut Proxy| proxy.thumbprint.clear());
    for certificate in automatic(&state) {
        draft.change(certificate.id, |changed: &mut Certificate| {
            changed.renewal.order = None;
        });
    }
}

/// Stores an order before its challenge is answered. Returns whether the order is still needed.
pub fn note_order(draft: &mut Draft, begun: &State, id: Id, order: &AcmeOrder) -> bool {
    let is_needed = is_current(draft, begun) && draft.get::<Certificate>(id).is_some();
    if is_needed {
        draft.change(id, |certificate: &mut Certificate| {
            certificate.renewal.order = Some(order.clone());
        });
    }
    is_needed
}

/// Stores the result of an order.
pub fn note_issued(draft: &mut Draft, begun: &State, id: Id, issued: &IssuedCertificate) {
    let Some(acme) = acme(begun).filter(|_| is_current(draft, begun)) else {
        return;
    };
    let now = draft.time();
    draft.change(id, |certificate: &mut Certificate| {
        certificate.issued = Some(issued.clone());
        certificate.directory.clone_from(&acme.directory);
        // These pauses prevent a loop with a CA whose new certificates are due at once.
        certificate.renewal = Renewal {
            next_attempt: now.after(FIRST_PAUSE),
            next_inquiry: Some(now.after(SHORTEST_INQUIRY)),
            ..Renewal::default()
        };
    });
}

/// Stores the time of a renewal, and that of the next inquiry.
pub fn note_advice(draft: &mut Draft, begun: &State, id: Id, advice: Advice) {
    if !is_current(draft, begun) {
        return;
    }
    let now = draft.time();
    draft.change(id, |certificate: &mut Certificate| {
        let renewal = &mut certificate.renewal;
        (renewal.suggested, renewal.next_inquiry) = match advice {
            Advice::Unsupported => (None, None),
            Advice::Window {
                start,
                end,
                retry_after,
            } => {
                // The identifier is random, and picks the same time in the same window.
                let width = end.since(start).as_millis().max(1);
                let offset = u64::try_from(id.get() % width).unwrap_or_default();
                let pause = retry_after.clamp(SHORTEST_INQUIRY, LONGEST_INQUIRY);
                let time = start.after(Duration::from_millis(offset));
                (Some(time), Some(now.after(pause)))
            }
        };
    });
}

/// Schedules the next attempt. A failed registration counts for all certificates that have waited for it.
pub fn note_failure(draft: &mut Draft, begun: &State, work: Work, failure: &Failure) {
    let Some(acme) = acme(begun).filter(|_| is_current(draft, begun)) else {
        return;
    };
    let now = draft.time();
    let failed = match work {
        Work::Order(id) => vec![id],
        Work::Register => {
            let wanted = wanted_hosts(draft);
            automatic(draft)
                .filter(|certificate| wanted.contains(&certificate.name))
                .filter(|certificate| order_time(certificate, &acme.directory) <= now)
                .map(|certificate| certificate.id)
                .collect()
        }
        // The renewal does not depend on an answer.
        Work::Inquire(id) => {
            return draft.change(id, |certificate: &mut Certificate| {
                certificate.renewal.next_inquiry = Some(now.after(LONGEST_PAUSE));
            });
        }
    };
    let is_young = answering_since(draft).is_some_and(|since| now.since(since) < YOUTH);
    for id in failed {
        draft.change(id, |certificate: &mut Certificate| {
            postpone(&mut certificate.renewal, failure, now, is_young);
        });
    }
    if failure.kind == FailureKind::UnknownAccount {
        forget_account(draft);
    }
}

fn postpone(renewal: &mut Renewal, failure: &Failure, now: Time, is_young: bool) {
    let earlier = renewal.failure.take();
    let (before, since) = earlier.map_or((0, now), |earlier| (earlier.count, earlier.since));
    let count = before.saturating_add(1);
    let pause = if before == 0 && is_young {
        SHORT_PAUSE
    } else {
        FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(before))
    };
    let demanded = failure.retry_after.min(LONGEST_DEMAND);
    renewal.next_attempt = now.after(pause.min(LONGEST_PAUSE).max(demanded));
    renewal.order.take_if(|order| {
        order.failures += 1;
        failure.kind != FailureKind::Transient || order.failures >= MAX_RESUMPTIONS
    });
    // The text is the CA's, and may quote any server.
    let letters = failure.text.chars().take(MAX_ERROR);
    let error = letters
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect();
    renewal.failure = Some(OrderFailure {
        count,
        since,
        error,
    });
}
