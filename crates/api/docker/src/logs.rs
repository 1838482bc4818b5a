//! Logs of containers, services and tasks.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use api::body::Channel;
use api::cluster::{LogEvent, LogLine, LogQuery, TaskSpec};
use api::{Feed, SharedApi, Timestamp};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tokio::time::sleep;

use crate::attributes;
use crate::error::{Error, Result};
use crate::query::{Parameters, time};
use crate::server::Engine;
use crate::stream::{content_type, frame};

/// Parts that may wait for the client.
const QUEUE: usize = 4;
/// The stream of messages that are not of a process.
const SYSTEM: u8 = 3;
/// Time for a followed log with missing lines to have another.
const FIRST_LINE: Duration = Duration::from_secs(10);

/// How lines are selected and written.
struct Options {
    query: LogQuery,
    until: Option<SystemTime>,
    has_output: bool,
    has_errors: bool,
    has_time: bool,
    /// Attributes in front of each line, if the client wants details.
    attributes: Option<Vec<String>>,
    has_terminal: bool,
}

impl Options {
    fn read(parameters: &Parameters, task: &TaskSpec) -> Result<Self> {
        let moment = |name: &str| match parameters.get(name) {
            None | Some("0") => Ok(None),
            Some(text) => time(text).map(Some),
        };
        let tail = match parameters.get("tail") {
            None | Some("all") => None,
            Some(text) => {
                let invalid = |_| Error::invalid(format!("invalid tail: {text}"));
                // A negative number is all, too.
                text.parse::<i64>().map_err(invalid)?.try_into().ok()
            }
        };
        let (has_output, has_errors) = (parameters.is_set("stdout"), parameters.is_set("stderr"));
        if !has_output && !has_errors {
            let text = "Bad parameters: you must choose at least one stream";
            return Err(Error::invalid(text));
        }
        let until = moment("until")?;
        Ok(Self {
            query: LogQuery {
                follow: parameters.is_set("follow")
                    && until.is_none_or(|it| it > SystemTime::now()),
                tail,
                since: moment("since")?.map(Timestamp),
            },
            until,
            has_output,
            has_errors,
            has_time: parameters.is_set("timestamps"),
            attributes: parameters.is_set("details").then(|| attributes::of(task)),
            has_terminal: task.container.as_ref().is_some_and(|it| it.tty),
        })
    }

    /// Returns when a followed log has no further lines that are wanted.
    async fn end(&self) {
        /// Time for a line to get here.
        const DELAY: Duration = Duration::from_secs(1);
        match self.until.filter(|_| self.query.follow) {
            Some(until) => {
                sleep(
                    until
                        .duration_since(SystemTime::now() - DELAY)
                        .unwrap_or_default(),
                )
                .await
            }
            None => std::future::pending().await,
        }
    }

    /// `None` for a line that is not wanted.
    fn write(&self, line: &LogLine, details: Option<String>) -> Option<Vec<u8>> {
        let is_error = line.stream == "stderr";
        let is_wanted = if is_error {
            self.has_errors
        } else {
            self.has_output
        };
        if !is_wanted || self.until.is_some_and(|until| line.time.0 > until) {
            return None;
        }
        let mut text = String::new();
        if self.has_time {
            text = format!("{} ", humantime::format_rfc3339_nanos(line.time.0));
        }
        if let Some(attributes) = &self.attributes {
            text.push_str(&details.unwrap_or_else(|| attributes.join(",")));
            text.push(' ');
        }
        text.push_str(&line.text);
        Some(if self.has_terminal {
            text.into_bytes()
        } else {
            frame(is_error, text.as_bytes())
        })
    }
}

pub(crate) async fn of_container(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let container = engine.client.container(&name).await?;
    let mut options = Options::read(&parameters, &container.spec.task)?;
    options.attributes = options
        .attributes
        .map(|_| attributes::of_container(&container));
    let settings = container.spec.task.container;
    if settings.is_some_and(|it| {
        it.log_driver.as_deref() == Some("none")
            || (it
                .log_driver
                .as_deref()
                .is_some_and(|it| !["json-file", "local"].contains(&it))
                && it
                    .log_options
                    .get("cache-disabled")
                    .is_some_and(|it| it == "true"))
    }) {
        return Err(Error::unsupported(
            "configured logging driver does not support reading",
        ));
    }
    let logs = engine.client.container_logs(&name, &options.query).await?;
    Ok(send(logs, options, None))
}

/// A container's log so far, for a client that attaches.
pub(crate) async fn so_far(
    client: &SharedApi,
    container: &api::Container,
    parameters: &Parameters,
    is_raw: bool,
) -> Result<Body> {
    let options = Options {
        has_terminal: is_raw,
        ..Options::read(parameters, &container.spec.task)?
    };
    let logs = client.container_logs(&container.id, &options.query).await?;
    Ok(send(logs, options, None).into_body())
}

pub(crate) async fn of_service(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let service = engine.client.service(&name).await?;
    let options = Options::read(&parameters, &service.spec.task)?;
    let logs = engine
        .client
        .service_logs(&service.id, &options.query)
        .await?;
    let details = Details::new(&engine.client, &options, &service.spec.task);
    Ok(send(logs, options, details))
}

pub(crate) async fn of_task(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let task = engine.client.task(&name).await?;
    let service = engine.client.service(&task.service_id).await;
    let spec = service.map(|it| it.spec.task).unwrap_or_default();
    let options = Options::read(&parameters, &spec)?;
    let logs = engine.client.task_logs(&task.id, &options.query).await?;
    let details = Details::new(&engine.client, &options, &spec);
    Ok(send(logs, options, details))
}

/// The identifiers in front of a task's lines, which clients read, and its attributes.
struct Details {
    client: SharedApi,
    /// The attributes of the service's spec.
    common: Vec<String>,
    /// Whether each task's node is asked for them.
    asks_nodes: bool,
    /// By task.
    known: BTreeMap<String, String>,
}

impl Details {
    fn new(client: &SharedApi, options: &Options, spec: &TaskSpec) -> Option<Self> {
        options.attributes.clone().map(|common| Self {
            common,
            asks_nodes: attributes::differ(spec),
            client: client.clone(),
            known: BTreeMap::new(),
        })
    }

    async fn of(&mut self, line: &LogLine) -> String {
        /// Services get new tasks while their logs are followed.
        const MAX_KNOWN: usize = 10_000;
        let id = &line.task_id;
        if let Some(text) = self.known.get(id) {
            return text.clone();
        }
        let task = self.client.task(id).await.ok();
        let ids = task.as_ref().map(|it| (&*it.node_id, &*it.service_id));
        let (node, service) = ids.unwrap_or_default();
        let text = format!(
            "com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={id}"
        );
        let mut own = self.common.clone();
        if self.asks_nodes
            && task.is_some()
            && let Ok(container) = self.client.task_container(id).await
        {
            own = attributes::of_container(&container);
        }
        own.insert(0, text);
        let text = own.join(",");
        if self.known.len() == MAX_KNOWN {
            self.known.clear();
        }
        if task.is_some() {
            self.known.insert(id.clone(), text.clone());
        }
        text
    }
}

/// Sends lines until the log ends or the client disconnects.
fn send(mut logs: Feed<LogEvent>, options: Options, mut details: Option<Details>) -> Response {
    let kind = [("content-type", content_type(options.has_terminal))];
    let (mut parts, body) = Channel::<Bytes>::new(QUEUE);
    tokio::spawn(async move {
        // Docker's client ends at a message of the system, so those come last.
        let (mut text, mut missing, mut last) = (
            Vec::new(),
            Vec::<String>::new(),
            None::<(LogLine, Option<String>)>,
        );
        loop {
            let next = tokio::select! {
                biased;
                next = logs.next() => next,
                () = parts.closed() => return,
                () = options.end() => break,
                // Without a line, only the end can tell the client.
                () = sleep(FIRST_LINE), if options.query.follow && last.is_none() && !missing.is_empty() => break,
            };
            // A followed log has no end: there they are lines of the last task, too.
            let notice = |(line, details): &(LogLine, Option<String>), message: &String| {
                let line = LogLine {
                    stream: "stderr".to_owned(),
                    text: format!("netd: {message}\n"),
                    ..line.clone()
                };
                options
                    .write(&line, details.clone())
                    .filter(|_| options.query.follow)
                    .unwrap_or_default()
            };
            match next {
                Ok(Some(LogEvent::Line(line))) => {
                    let details = match &mut details {
                        Some(details) => Some(details.of(&line).await),
                        None => None,
                    };
                    text.extend(options.write(&line, details.clone()).into_iter().flatten());
                    let (is_first, last) = (last.is_none(), last.insert((line, details)));
                    if is_first {
                        text.extend(missing.iter().flat_map(|it| notice(last, it)));
                    }
                }
                Ok(Some(LogEvent::Missing(reason))) => {
                    text.extend(last.iter().flat_map(|it| notice(it, &reason.message)));
                    missing.retain(|it| *it != reason.message);
                    missing.push(reason.message);
                }
                Ok(None) => break,
                Err(error) => {
                    missing.push(format!("the log is cut short: {error}"));
                    break;
                }
            }
            if !logs.has_next() && !text.is_empty() {
                let part = std::mem::take(&mut text);
                if parts.send_data(part.into()).await.is_err() {
                    return;
                }
            }
        }
        if !missing.is_empty() {
            let message = missing.join("; ") + "\n";
            let mut framed = frame(true, message.as_bytes());
            framed[0] = SYSTEM;
            text.extend(if options.has_terminal {
                message.into_bytes()
            } else {
                framed
            });
        }
        let _ = parts.send_data(text.into()).await;
    });
    (StatusCode::OK, kind, Body::new(body)).into_response()
}
