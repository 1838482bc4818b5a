//! Certificates of the proxy. The caller has checked their contents.

use std::sync::Arc;

use model::Id;
use model::spec::check_data_name;

use super::{CommandError, ProxyRefusal};
use crate::certificates::wanted_hosts;
use crate::draft::Draft;
use crate::object::{Certificate, IssuedCertificate, Kind, Meta, Renewal};
use crate::state::{FindError, State};

const MAX_ADDED: u64 = 1000;

/// Adds a certificate, or replaces the added one with this name. Returns its identifier.
///
/// # Errors
/// When the name is invalid, or the cluster has too many.
pub fn add_certificate(
    draft: &mut Draft,
    name: &str,
    hosts: Vec<String>,
    issued: IssuedCertificate,
) -> Result<Id, CommandError> {
    check_data_name(name).map_err(ProxyRefusal::Name)?;
    let present = draft
        .named::<Certificate>(name)
        .map(|old| (old.id, old.meta));
    let (id, meta) = present.unwrap_or_else(|| (draft.new_id(), Meta::default()));
    draft.check_name((Kind::Certificate, id), name)?;
    let all = draft.all::<Certificate>();
    let wanted = all.filter(|other| other.is_added && other.id != id).count() as u64 + 1;
    if wanted > MAX_ADDED {
        return Err(CommandError::Limit {
            owner: "a cluster",
            limit: MAX_ADDED,
            what: "added certificates",
            wanted,
        });
    }
    draft.put(Certificate {
        id,
        meta,
        name: name.to_owned(),
        hosts,
        is_added: true,
        issued: Some(issued),
        directory: String::new(),
        renewal: Renewal::default(),
    });
    Ok(id)
}

/// Has the leader order a host's certificate now, also during the pause after a failure. Returns its identifier.
///
/// # Errors
/// When the leader orders no certificate with this name.
pub fn renew_certificate(draft: &mut Draft, name: &str) -> Result<Id, CommandError> {
    let certificate = match (automatic(draft, name), draft.named::<Certificate>(name)) {
        (Err(_), Some(_)) => return Err(ProxyRefusal::Added(name.to_owned()).into()),
        (found, _) => found?,
    };
    if !wanted_hosts(draft).contains(&certificate.name) {
        return Err(ProxyRefusal::Unwanted(name.to_owned()).into());
    }
    let now = draft.time();
    draft.change(certificate.id, |changed: &mut Certificate| {
        (changed.renewal.is_requested, changed.renewal.next_attempt) = (true, now);
    });
    Ok(certificate.id)
}

/// Removes the added certificate with this name, or else the automatic one. Returns its identifier.
///
/// # Errors
/// When there is none, or the leader would order it again.
pub fn remove_certificate(draft: &mut Draft, name: &str) -> Result<Id, CommandError> {
    let added = draft.named::<Certificate>(name).cloned();
    let certificate = added.map_or_else(|| automatic(draft, name), Ok)?;
    if !certificate.is_added && wanted_hosts(draft).contains(&certificate.name) {
        return Err(ProxyRefusal::Wanted(name.to_owned()).into());
    }
    draft.remove::<Certificate>(certificate.id);
    Ok(certificate.id)
}

fn automatic(state: &State, host: &str) -> Result<Arc<Certificate>, FindError> {
    let mut all = state.all::<Certificate>();
    let found = all.find(|one| !one.is_added && one.name.eq_ignore_ascii_case(host));
    found.cloned().ok_or_else(|| FindError::NotFound {
        kind: Kind::Certificate,
        text: host.to_owned(),
    })
}
