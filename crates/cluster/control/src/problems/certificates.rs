//! Certificates that the CA does not issue, and certificates in use that are near their end.

use std::time::Duration;

use super::{Code, Problem};
use crate::certificates::{in_use, wanted_hosts};
use crate::command_line::netctl;
use crate::object::{Certificate, IssuedCertificate};
use crate::state::State;
use crate::time::Time;

/// The warning about an expiry comes this early, or with a quarter of the lifetime left if that is later.
const NOTICE: Duration = Duration::from_hours(14 * 24);

/// The problems, and the next time at which they change in the same state.
pub(super) fn all(state: &State, now: Time) -> (Vec<Problem>, Option<Time>) {
    let (wanted, used) = (wanted_hosts(state), in_use(state));
    let (mut problems, mut times) = (Vec::new(), Vec::new());
    for certificate in state.all::<Certificate>() {
        let served = certificate.issued.as_ref();
        let served = served.filter(|_| used.contains(&certificate.id));
        if let Some(issued) = served {
            times.extend([warning_time(issued), issued.not_after]);
        }
        let failed = of_failure(certificate).filter(|_| wanted.contains(&certificate.name));
        let problem = failed.or_else(|| of_expiry(certificate, served?, now));
        problems.extend(problem.map(|problem| Problem {
            is_critical: served.is_none_or(|issued| issued.not_after <= now),
            ..problem
        }));
    }
    (problems, times.into_iter().filter(|time| *time > now).min())
}

fn warning_time(issued: &IssuedCertificate) -> Time {
    let lifetime = issued.not_after.since(issued.not_before);
    issued.not_after.before(NOTICE.min(lifetime / 4))
}

fn of_failure(certificate: &Certificate) -> Option<Problem> {
    let (failure, name) = (certificate.renewal.failure.as_ref()?, &certificate.name);
    let cause = format!(
        "{}; `netctl certificate renew {name}` tries again at once",
        failure.error
    );
    let code = Code::CertificateFails;
    Some(Problem::new(code, name, &cause, failure.since, list()))
}

fn of_expiry(certificate: &Certificate, issued: &IssuedCertificate, now: Time) -> Option<Problem> {
    let since = Some(warning_time(issued)).filter(|since| *since <= now)?;
    let (code, name) = (Code::CertificateExpires, &certificate.name);
    let seconds = i64::try_from(issued.not_after.0 / 1000).unwrap_or(i64::MAX);
    let end = jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX);
    let remedy = if certificate.is_added {
        format!("replace it with `netctl certificate add {name}`, or remove it")
    } else {
        "a renewal needs a CA and a running task in `netctl proxy inspect`".to_owned()
    };
    let cause = format!("a route uses the certificate, which is valid until {end}; {remedy}");
    // An added and an automatic certificate may have the same name.
    let source = if certificate.is_added {
        "added"
    } else {
        "acme"
    };
    Some(Problem {
        key: code.key(format_args!("{source}/{name}")),
        ..Problem::new(code, name, &cause, since, list())
    })
}

fn list() -> String {
    netctl(&["certificate", "ls", "--no-trunc"])
}
