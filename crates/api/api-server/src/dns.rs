use api::{DnsAnswer, DnsCounts, DnsQuestion, DnsRecord, DnsStatus};
use dns::question::TextAnswer;
use topology::cluster::Wanted;

use super::endpoint;
use super::refusal::Refusal;
use super::snapshot::Snapshot;
use crate::Handle;
use dns::server::Unresolved;

/// The type of record that is asked for unless another is named.
const USUAL: &str = "A";

pub(crate) async fn counts(agent: &Handle) -> Result<DnsCounts, Refusal> {
    let counts = agent.names.counts();
    let refused = counts.refused.into_iter();
    Ok(DnsCounts {
        answered: counts.answered,
        forwarded: counts.forwarded,
        refused: refused.map(|(it, count)| (it.to_owned(), count)).collect(),
    })
}

pub(crate) async fn show(agent: &Handle, question: &DnsQuestion) -> Result<DnsAnswer, Refusal> {
    let from = match &question.from[..] {
        "" => String::new(),
        wanted => endpoint::named(agent, wanted).await?.name,
    };
    let kind = match &question.r#type[..] {
        "" => USUAL,
        kind => kind,
    };
    let names = match Snapshot::of(agent) {
        Ok(snapshot) if from.is_empty() => snapshot
            .with(candidates(&question.name))
            .await?
            .names(agent),
        Ok(snapshot) => snapshot.around(&from, Vec::new()).await?.names(agent),
        // The name server says so itself.
        Err(_) => agent.names.clone(),
    };
    let told = names.resolve(&question.name, kind, from.parse().ok().as_ref());
    let told = told.map_err(|error| match error {
        Unresolved::NothingInForce => Refusal::NoTopology(error.to_string()),
        Unresolved::BadQuestion => Refusal::Unusable(error.to_string()),
        Unresolved::UnknownEndpoint => Refusal::NotFound {
            noun: "endpoint",
            name: from.clone(),
        },
    })?;
    Ok(DnsAnswer {
        status: told.as_ref().map_or(DnsStatus::Forwarded, status),
        records: told.map(records).unwrap_or_default(),
        name: question.name.clone(),
        r#type: kind.to_owned(),
        from,
    })
}

/// The objects that can answer for a name. Their own name may begin at any label, as in `tasks.web` or `_http._tcp.web`.
fn candidates(name: &str) -> Vec<Wanted> {
    let labels = name.trim_end_matches('.').split('.');
    let is_reverse = labels
        .clone()
        .next_back()
        .is_some_and(|last| last.eq_ignore_ascii_case("arpa"));
    if is_reverse {
        return vec![Wanted::All];
    }
    labels
        .map(|label| Wanted::Named(label.to_owned()))
        .collect()
}

const fn status(told: &TextAnswer) -> DnsStatus {
    match told.code {
        0 => DnsStatus::NoError,
        2 => DnsStatus::ServFail,
        3 => DnsStatus::NxDomain,
        _ => DnsStatus::Refused,
    }
}

fn records(told: TextAnswer) -> Vec<DnsRecord> {
    let record = |line: dns::question::Line| DnsRecord {
        name: line.name,
        ttl: line.ttl,
        r#type: line.kind,
        data: line.data,
    };
    told.records.into_iter().map(record).collect()
}
