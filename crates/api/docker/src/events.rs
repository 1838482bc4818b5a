//! Events: `docker events`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::body::Channel;
use api::{Event, Timestamp};
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::error::Result;
use crate::query::{Filters, Parameters, time};
use crate::server::Engine;

/// Events that may wait for the client.
pub const QUEUE: usize = 64;

/// Time without an event after which all past ones have arrived.
const PAUSE: Duration = Duration::from_millis(200);

const FILTERS: [&str; 15] = [
    "config",
    "container",
    "daemon",
    "event",
    "id",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];

const fn scope(event: &Event) -> &'static str {
    if event.is_shared { "swarm" } else { "local" }
}

fn is_wanted(event: &Event, filters: &Filters) -> bool {
    // Only clients that ask for these types know what to do with them.
    if Event::OWN_KINDS.contains(&event.kind.as_str()) && filters.values("type").is_empty() {
        return false;
    }
    let name = event.attributes.get("name").map_or("", String::as_str);
    let kinds = [
        "config",
        "container",
        "network",
        "node",
        "secret",
        "service",
        "volume",
    ];
    let of_kind = kinds.iter().all(|kind| {
        filters.any(kind, |wanted| {
            event.kind == *kind && (name == wanted || event.id.starts_with(wanted))
        })
    });
    let image = if event.kind == "image" {
        name
    } else {
        event.attributes.get("image").map_or("", String::as_str)
    };
    of_kind
        && filters.any("type", |kind| event.kind == kind)
        && filters.any("event", |action| {
            event.action == action || event.action.split(':').next() == Some(action)
        })
        && filters.any("scope", |wanted| scope(event) == wanted)
        && filters.any("image", |wanted| {
            image == wanted || image.starts_with(&format!("{wanted}:"))
        })
        && filters.labels("label", &event.attributes)
}

fn describe(event: &Event) -> Value {
    let time = event.time.0.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut all = json!({
        "Type": event.kind,
        "Action": event.action,
        "Actor": {"ID": event.id, "Attributes": event.attributes},
        "scope": scope(event),
        "time": time.as_secs(),
        "timeNano": u64::try_from(time.as_nanos()).unwrap_or(u64::MAX),
    });
    if Event::OWN_KINDS.contains(&event.kind.as_str()) && !event.message.is_empty() {
        all["Actor"]["Attributes"]["message"] = json!(event.message);
    }
    if event.kind == "container" {
        // Clients of earlier versions read these.
        all["status"] = json!(event.action);
        all["id"] = json!(event.id);
        all["from"] = json!(event.attributes.get("image"));
    }
    all
}

/// The events that a client wants.
#[derive(Debug)]
pub struct Wanted {
    filters: Filters,
    since: Option<SystemTime>,
    until: Option<SystemTime>,
}

pub(crate) async fn stream(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Response> {
    let wanted = Wanted::new(&parameters)?;
    let mut events = engine.client.events(wanted.since()).await?;
    let (sender, queue) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        loop {
            let next = tokio::select! {
                next = events.next() => next,
                () = sender.closed() => return,
            };
            let Ok(Some(event)) = next else {
                return;
            };
            if sender.send(event).await.is_err() {
                return;
            }
        }
    });
    Ok(wanted.answer(queue))
}

impl Wanted {
    pub fn new(parameters: &Parameters) -> Result<Self> {
        let moment = |name: &str| parameters.get(name).map(time).transpose();
        Ok(Self {
            filters: parameters.filters(&FILTERS)?,
            since: moment("since")?,
            until: moment("until")?,
        })
    }

    pub fn since(&self) -> Option<Timestamp> {
        self.since.map(Into::into)
    }

    /// Tells the client those of these events.
    pub fn answer(self, mut events: mpsc::Receiver<Event>) -> Response {
        let Self { filters, until, .. } = self;
        let (mut parts, body) = Channel::<Bytes>::new(QUEUE);
        tokio::spawn(async move {
            let rest = until.map(|it| it.duration_since(SystemTime::now()).unwrap_or_default());
            let mut end = rest.and_then(|it| Instant::now().checked_add(it.max(PAUSE)));
            loop {
                let next = tokio::select! {
                    biased;
                    () = parts.closed() => return,
                    next = events.recv() => next,
                    () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => return,
                };
                let Some(event) = next else {
                    return;
                };
                if until.is_some_and(|until| event.time.0 > until) {
                    continue;
                }
                if is_wanted(&event, &filters) {
                    let line = format!("{}\n", describe(&event));
                    if parts.send_data(line.into()).await.is_err() {
                        return;
                    }
                }
                end = end.map(|it| it.max(Instant::now() + PAUSE));
            }
        });
        let kind = [("content-type", "application/json")];
        (kind, Body::new(body)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn filters_select_events() {
        let event = |kind: &str| Event {
            attributes: BTreeMap::from([("name".to_owned(), "web".to_owned())]),
            ..Event::now(kind, "start", "abc")
        };
        let wanted = |kind: &str, filters: &str| {
            let parameters = Parameters::of(&[("filters", filters)]);
            is_wanted(&event(kind), &parameters.filters(&FILTERS).unwrap())
        };
        assert!(wanted("container", "{}") && !wanted("task", "{}"));
        assert!(wanted("task", r#"{"type":["task"]}"#));
        assert!(wanted(
            "container",
            r#"{"container":["web"],"event":["start","die"]}"#
        ));
        assert!(!wanted("service", r#"{"container":["web"]}"#));
        assert!(!wanted("container", r#"{"scope":["swarm"]}"#));
    }
}
