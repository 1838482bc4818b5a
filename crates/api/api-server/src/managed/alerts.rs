//! The receivers of alerts. A receiver's URL is a credential: it is in no answer, error or log.

pub(crate) mod driver;
mod message;
mod output;
mod receiver;

use std::time::Duration;

use api::AlertSpec;
use control::alerts::{self, Owed};
use control::{Alert, AlertFormat, AlertMessages, AlertPurpose, Secret, State, Time, command};

use super::timestamp;
use crate::ThisNode;
use crate::refusal::Refusal;
use message::Message;
use receiver::Receiver;

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<api::Alert>, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let all = state.all::<Alert>();
    let mut all = Vec::from_iter(all.map(|alert| wire(&state, alert, manager.now())));
    all.sort_by(|one, other| one.spec.name.cmp(&other.spec.name));
    Ok(all)
}

pub(crate) async fn create(agent: &ThisNode, spec: &AlertSpec) -> Result<api::Alert, Refusal> {
    let manager = agent.manager()?;
    let secret = manager.latest().await?.find::<Secret>(&spec.url_secret)?;
    Receiver::of(&secret).map_err(Refusal::Unusable)?;
    let purpose = match spec.heartbeat_ms {
        Some(period) => AlertPurpose::Heartbeat(Duration::from_millis(period)),
        None => AlertPurpose::Problems(AlertMessages {
            format: match spec.format {
                api::AlertFormat::Json => AlertFormat::Json,
                api::AlertFormat::Slack => AlertFormat::Slack,
                api::AlertFormat::Ntfy => AlertFormat::Ntfy,
            },
            after: Duration::from_millis(spec.after_ms),
            has_output: spec.has_output,
        }),
    };
    let creating = manager.command(|draft| {
        command::create_alert(draft, &spec.name, secret.id, purpose)?;
        let created = wire(draft, &*draft.find(&spec.name)?, draft.time());
        Ok(api::Alert {
            since: timestamp(draft.time()),
            ..created
        })
    });
    Ok(creating.await?)
}

pub(crate) async fn remove(agent: &ThisNode, name: &str) -> Result<api::Alert, Refusal> {
    let manager = agent.manager()?;
    let removing = manager.command(|draft| {
        let alert = draft.find::<Alert>(name)?;
        let removed = wire(draft, &alert, draft.time());
        draft.remove::<Alert>(alert.id);
        Ok(removed)
    });
    Ok(removing.await?)
}

/// Sends a message without problems, or a heartbeat, from this manager.
pub(crate) async fn test(agent: &ThisNode, name: &str) -> Result<api::Alert, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let alert = state.find::<Alert>(name)?;
    let message = Message::empty(agent, &state, &alert, manager.now());
    let result = receiver::deliver(&state, &alert, &message).await;
    let result = result.as_ref().copied().map_err(|failure| &*failure.text);
    let noting = manager.command(|draft| {
        alerts::note_delivery(draft, alert.id, &Owed::default(), result);
        Ok(wire(draft, &*draft.find(name)?, draft.time()))
    });
    Ok(noting.await?)
}

fn wire(state: &State, alert: &Alert, now: Time) -> api::Alert {
    let millis = |time: Duration| Time(0).after(time).0;
    let secret = state.get::<Secret>(alert.url_secret);
    let mut spec = AlertSpec {
        name: alert.name.clone(),
        url_secret: secret.map_or_else(String::new, |secret| secret.spec.name.clone()),
        ..AlertSpec::default()
    };
    match alert.purpose {
        AlertPurpose::Heartbeat(period) => spec.heartbeat_ms = Some(millis(period)),
        AlertPurpose::Problems(messages) => {
            (spec.after_ms, spec.has_output) = (millis(messages.after), messages.has_output);
            spec.format = match messages.format {
                AlertFormat::Json => api::AlertFormat::Json,
                AlertFormat::Slack => api::AlertFormat::Slack,
                AlertFormat::Ntfy => api::AlertFormat::Ntfy,
            };
        }
    }
    let (word, since, error) = match &alert.delivery {
        None => ("untried", alert.meta.created, ""),
        Some(last) if alert.is_suspended => ("suspended", last.since, last.error.as_str()),
        Some(last) if last.error.is_empty() => ("ok", last.since, ""),
        Some(last) => ("failing", last.since, last.error.as_str()),
    };
    let owed = alerts::owed(state, alert, now);
    api::Alert {
        spec,
        delivery: word.to_owned(),
        since: timestamp(since),
        error: error.to_owned(),
        pending: (owed.open.len() + owed.ended.len()) as u64,
    }
}
