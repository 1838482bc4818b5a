//! The certificates of the proxy: which one serves a host, and which work with the CA is due when.
//!
//! A driver beside the leader calls [`follow_routes`] and [`plan`] whenever [`have_changed`] says so, does the [`Work`], and
//! records each result by a `note_` function. The cost depends on the number of routes, and is constant without a proxy.

mod results;
#[cfg(test)]
pub(crate) mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::route::PROXY_SERVICE;
use model::spec::ServiceSpec;

use crate::draft::Draft;
use crate::object::{AcmeAccount, AcmeSettings, Certificate, Meta, Proxy, Renewal, Service, Task};
use crate::state::{Key, State};
use crate::time::Time;
pub(crate) use results::forget_account;
pub use results::{
    Advice, Failure, FailureKind, note_account, note_advice, note_failure, note_issued, note_order,
};

/// Maximum number of pieces of work at a time.
const MAX_RUNNING: usize = 4;
/// Time for the nodes to get a new route or thumbprint, and to forward port 80 to a new proxy.
const SETTLING: Duration = Duration::from_secs(3);

/// A conversation with the CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Creates the account.
    Register,
    /// Orders this certificate, or resumes its order.
    Order(Id),
    /// Asks when this certificate should be renewed.
    Inquire(Id),
}

/// The next steps of the driver.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub start: Vec<Work>,
    /// The time at which an unchanged state needs another look.
    pub wake: Option<Time>,
}

/// The service of the proxy. `netctl service rm` removes it and leaves the settings, which then have no effect.
#[must_use]
pub fn proxy_service(state: &State) -> Option<&Arc<Service>> {
    state.get::<Proxy>(Proxy::ID)?;
    let service = state.named::<Service>(PROXY_SERVICE)?;
    Some(service).filter(|service| service.spec.runs_proxy(&service.spec.task))
}

/// The CA, if the cluster has a proxy that orders certificates.
#[must_use]
pub fn acme(state: &State) -> Option<&AcmeSettings> {
    proxy_service(state)?;
    state.get::<Proxy>(Proxy::ID)?.acme.as_ref()
}

/// The hosts of all HTTPS routes; none without a proxy.
#[must_use]
pub fn https_hosts(state: &State) -> BTreeSet<String> {
    if proxy_service(state).is_none() {
        return BTreeSet::new();
    }
    let services = state.candidates::<Service>(Key::Routed);
    let routes = services.flat_map(|service| service.spec.routes());
    let secure = routes.filter(|route| !route.is_plain);
    secure.map(|route| route.host).collect()
}

/// The hosts for which the leader orders certificates: those that no added one covers.
#[must_use]
pub fn wanted_hosts(state: &State) -> BTreeSet<String> {
    if acme(state).is_none() {
        return BTreeSet::new();
    }
    let all = state.all::<Certificate>();
    let added = Vec::from_iter(all.filter(|certificate| certificate.is_added));
    let mut hosts = https_hosts(state);
    hosts.retain(|host| !added.iter().any(|certificate| certificate.covers(host)));
    hosts
}

/// The certificate that the proxy presents for a host. It may have expired.
#[must_use]
pub fn covering<'a>(state: &'a State, host: &str) -> Option<&'a Arc<Certificate>> {
    state
        .all::<Certificate>()
        .filter(|certificate| certificate.issued.is_some() && certificate.covers(host))
        .min_by_key(|certificate| rank(certificate))
}

/// Drops the certificates that are not issued yet, and sorts the others so that the first that covers a host is the one to serve.
pub fn serving_order(certificates: &mut Vec<&Arc<Certificate>>) {
    certificates.retain(|certificate| certificate.issued.is_some());
    certificates.sort_by_key(|certificate| rank(certificate));
}

fn rank(certificate: &Certificate) -> (bool, Reverse<Option<Time>>, Id) {
    (
        !certificate.is_added,
        Reverse(expiry(certificate)),
        certificate.id,
    )
}

fn expiry(certificate: &Certificate) -> Option<Time> {
    certificate.issued.as_ref().map(|issued| issued.not_after)
}

/// The certificates that the proxy presents for some route.
#[must_use]
pub fn in_use(state: &State) -> BTreeSet<Id> {
    let (mut hosts, mut used) = (https_hosts(state), BTreeSet::new());
    let mut all = Vec::from_iter(state.all::<Certificate>());
    serving_order(&mut all);
    for certificate in all {
        let before = hosts.len();
        if certificate.is_added {
            hosts.retain(|host| !certificate.covers(host));
        } else {
            hosts.remove(&certificate.name);
        }
        if hosts.len() < before {
            used.insert(certificate.id);
        }
    }
    used
}

/// Whether the cluster has settings of a proxy, or a certificate.
#[must_use]
pub fn exist(state: &State) -> bool {
    state.get::<Proxy>(Proxy::ID).is_some() || state.all::<Certificate>().next().is_some()
}

/// Whether two states differ in anything that this module reads.
#[must_use]
pub fn have_changed(old: &State, new: &State) -> bool {
    if !exist(old) && !exist(new) {
        return false;
    }
    let proxy = proxy_service(new).map(|service| service.id);
    let matters = |spec: &ServiceSpec| {
        spec.labels.contains_key(ServiceSpec::HTTP) || spec.name.as_str() == PROXY_SERVICE
    };
    new.changed_since::<Proxy>(old).next().is_some()
        || new.changed_since::<Certificate>(old).next().is_some()
        || new
            .changed_since::<Service>(old)
            .any(|service| matters(&service.spec))
        || new
            .changed_since::<Task>(old)
            .any(|task| Some(task.service) == proxy)
}

fn automatic(state: &State) -> impl Iterator<Item = &Arc<Certificate>> {
    let all = state.all::<Certificate>();
    all.filter(|certificate| !certificate.is_added)
}

/// Gives each wanted host a record. The certificate of another host stays until it expires, since CAs limit duplicates.
pub fn follow_routes(draft: &mut Draft) {
    let (state, now) = (State::clone(draft), draft.time());
    let mut missing = wanted_hosts(&state);
    for certificate in automatic(&state) {
        if missing.remove(&certificate.name) {
            continue;
        }
        if removal_time(certificate).is_none_or(|end| end <= now) {
            draft.remove::<Certificate>(certificate.id);
        } else if certificate.issued.is_some()
            && (certificate.renewal.failure.is_some() || certificate.renewal.order.is_some())
        {
            draft.change(certificate.id, |unused: &mut Certificate| {
                (unused.renewal.failure, unused.renewal.order) = (None, None);
            });
        }
    }
    for host in missing {
        let id = draft.new_id();
        draft.put(Certificate {
            id,
            meta: Meta::default(),
            name: host.clone(),
            hosts: vec![host],
            is_added: false,
            issued: None,
            directory: String::new(),
            renewal: Renewal {
                next_attempt: now.after(SETTLING),
                ..Renewal::default()
            },
        });
    }
}

/// The time until which the record of a host without a route stays. A route that returns must not skip the pause after a failure.
fn removal_time(certificate: &Certificate) -> Option<Time> {
    let renewal = &certificate.renewal;
    let pause = renewal.failure.as_ref().map(|_| renewal.next_attempt);
    expiry(certificate).max(pause)
}

/// The time of the next order of a wanted certificate from the CA with this directory. It may be in the past.
#[must_use]
pub fn order_time(certificate: &Certificate, directory: &str) -> Time {
    let renewal = &certificate.renewal;
    let is_begun = renewal.is_requested || renewal.order.is_some() || renewal.failure.is_some();
    let current = certificate.issued.as_ref();
    let current = current.filter(|_| !is_begun && certificate.directory == directory);
    let due = current.map_or(Time(0), |issued| {
        let lifetime = issued.not_after.since(issued.not_before);
        let latest = issued.not_after.before(lifetime / 3);
        renewal.suggested.map_or(latest, |time| time.min(latest))
    });
    due.max(renewal.next_attempt)
}

/// The time since which proxies can answer challenges; `None` while no task runs.
fn answering_since(state: &State) -> Option<Time> {
    let tasks = state.tasks_of(proxy_service(state)?.id);
    let serving = tasks.filter(|task| task.is_serving());
    let first = serving.map(|task| task.status.since).min()?;
    let changed = state.get::<Proxy>(Proxy::ID)?.meta.updated;
    Some(first.max(changed).after(SETTLING))
}

/// Picks the work that begins now, besides that which is `running`.
#[must_use]
pub fn plan(state: &State, running: &[Work], now: Time) -> Plan {
    let wanted = wanted_hosts(state);
    let (used, unused): (Vec<_>, Vec<_>) =
        automatic(state).partition(|certificate| wanted.contains(&certificate.name));
    let mut times = BTreeMap::new();
    if let Some((acme, ready)) = acme(state).zip(answering_since(state)) {
        let has_account = state.all::<AcmeAccount>().next().is_some();
        for certificate in used {
            let (id, order) = (certificate.id, order_time(certificate, &acme.directory));
            let inquiry = certificate.renewal.next_inquiry;
            let inquiry = inquiry.filter(|time| has_account && *time < order && now < order);
            let (time, work) = match inquiry {
                Some(time) => (time, Work::Inquire(id)),
                None if has_account => (order.max(ready), Work::Order(id)),
                None => (order, Work::Register),
            };
            if !running.contains(&Work::Order(id)) && !running.contains(&Work::Inquire(id)) {
                times.insert((time, id), work);
            }
        }
    }
    let mut start = Vec::new();
    for ((time, _), work) in &times {
        let has_room = running.len() + start.len() < MAX_RUNNING;
        if *time <= now && has_room && !running.contains(work) && !start.contains(work) {
            start.push(*work);
        }
    }
    let removals = unused
        .iter()
        .filter_map(|certificate| removal_time(certificate));
    let all = times.keys().map(|(time, _)| *time).chain(removals);
    let wake = all.filter(|time| *time > now).min();
    Plan { start, wake }
}
