//! Containers of this node that belong to no service.

mod alter;
mod files;
mod tasks;

use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use api::body::{Channel, Sender};
use api::cluster::{LogEvent, LogLine, LogQuery, Reference};
use api::{ContainerSpec, Stop, path};
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest, Path, Query, Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use hyper_util::rt::TokioIo;
use runtime::{LogReader, Signal};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, sink, split};
use tokio::time::sleep;

use super::managed::read;
use super::refusal::Refusal;
use crate::Handle;
use node::containers::{Container, ContainerError, health_tests};
use node::images::blocking;

/// Parts of a log that may wait for the client.
const QUEUE: usize = 4;
/// Default grace period for stopping a task.
const GRACE: Duration = Duration::from_secs(10);
/// Time between two looks at a log.
const LOOK: Duration = Duration::from_millis(50);
/// Empty lines in a log that has nothing new: only sending detects a closed connection.
const KEEPALIVE: u32 = 100;

/// Bytes that a client may send before the process runs.
const EARLY: usize = 64 << 10;

type Answer<T> = Result<Json<T>, Refusal>;

pub(super) fn router() -> Router<Handle> {
    let of = |order: &str| format!("{}/{{name}}{order}", path::CONTAINERS);
    Router::new()
        .route(path::CONTAINERS, get(list).post(create))
        .route(&of(""), get(show))
        .route(&of(path::START), post(start))
        .route(&of(path::STOP), post(stop))
        .route(&of(path::SIGNAL), post(signal))
        .route(
            &of(path::PAUSE),
            post(async |agent, name| pause(agent, name, true)),
        )
        .route(
            &of(path::RESUME),
            post(async |agent, name| pause(agent, name, false)),
        )
        .route(&of(path::RESTART), post(restart))
        .route(&of(path::RENAME), post(alter::rename))
        .route(&of(path::RESTART_POLICY), post(alter::set_restart_policy))
        .route(&of(path::LIMITS), post(alter::limit))
        .route(&of(path::CONNECT), post(alter::connect))
        .route(&of(path::DISCONNECT), post(alter::disconnect))
        .route(&of(path::CHANGES), get(alter::changes))
        .route(&of(path::SIZE), get(alter::size))
        .route(&of(path::EXPORT), get(alter::export))
        .route(&of(path::COMMIT), post(alter::commit))
        .route(&of(path::FILE), get(files::stat))
        .route(
            &of(path::FILES),
            get(files::read)
                .post(files::write)
                .layer(DefaultBodyLimit::disable()),
        )
        .route(&of(path::WAIT), get(wait))
        .route(&of(path::REMOVE), post(remove))
        .route(&of(path::LOGS), get(logs))
        .route(&of(path::ATTACH), post(attach))
        .route(&of(path::EXEC), post(exec))
        .route(&of(path::PROCESSES), get(processes))
        .route(&of(path::USAGE), get(usage))
}

#[derive(Debug, Deserialize)]
struct Listing {
    /// Whether to include containers of tasks.
    #[serde(default)]
    tasks: bool,
    /// Whether to include those of ended tasks as well.
    #[serde(default)]
    ended: bool,
}

async fn list(
    State(agent): State<Handle>,
    Query(query): Query<Listing>,
) -> Answer<Vec<api::Container>> {
    let all = agent.containers.list();
    let mut all: Vec<_> = all.iter().map(|it| describe(&agent, it)).collect();
    if query.ended {
        all.extend(blocking(move || Ok(agent.containers.task_history())).await?);
    } else if query.tasks {
        all.extend(agent.containers.task_containers());
    }
    Ok(Json(all))
}

/// The name of a container, or task, that has the image with this digest.
pub(super) fn user_of(agent: &Handle, image: &str) -> Option<String> {
    let own = agent.containers.list().into_iter();
    let own = own.map(|it| it.record()).map(|it| (it.name, it.image));
    let tasks = agent.containers.task_containers().into_iter();
    let tasks = tasks.map(|it| (it.name, it.image_digest));
    let mut all = own.chain(tasks);
    all.find(|(_, used)| used == image).map(|(name, _)| name)
}

async fn show(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Container> {
    match agent.containers.find(&name) {
        Ok(container) => Ok(Json(describe(&agent, &container))),
        Err(ContainerError::NotFound(_)) => Ok(Json(agent.containers.task_container(&name)?.1)),
        Err(error) => Err(error.into()),
    }
}

fn describe(agent: &Handle, container: &Container) -> api::Container {
    let record = container.record();
    let phase = container.phase.borrow().clone();
    let task = &record.spec.task;
    let image = task.container.as_ref().map(|it| it.image.clone());
    let process = container.process().ok();
    let status = process.as_ref().and_then(|it| it.status().ok());
    let tests = process.and_then(|it| it.health());
    api::Container {
        id: container.id.container_id(),
        name: record.name,
        image: image.unwrap_or_default(),
        image_digest: record.image,
        command: task.command.clone(),
        created: record.created,
        state: phase.state,
        health: phase.health.to_owned(),
        health_tests: tests.map(health_tests).unwrap_or_default(),
        started: record.started,
        finished: record.finished,
        exit: record.exit,
        out_of_memory: record.out_of_memory,
        error: record.error,
        pid: status.and_then(|it| it.pid),
        restarts: record.restarts,
        addresses: agent.containers.addresses(container),
        ports: record.ports,
        spec: record.spec,
    }
}

async fn create(State(agent): State<Handle>, body: Bytes) -> Answer<Reference> {
    let spec: ContainerSpec = read(&body)?;
    let container = agent.containers.create(spec).await?;
    let id = container.id.container_id();
    Ok(Json(Reference { id }))
}

async fn start(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Container> {
    let container = agent.containers.own(&name)?;
    agent.containers.run(&container).await?;
    Ok(Json(describe(&agent, &container)))
}

/// Signal and time, in milliseconds, by which a container is to end.
fn read_stop(body: &Bytes) -> Result<(Option<Signal>, Option<u64>), Refusal> {
    let Stop { signal, grace_ms } = read(body)?;
    let signal = signal.as_deref().map(str::parse::<Signal>).transpose();
    Ok((signal.map_err(ContainerError::from)?, grace_ms))
}

async fn stop(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<api::Container> {
    let (signal, grace_ms) = read_stop(&body)?;
    let container = match agent.containers.find(&name) {
        Err(ContainerError::NotFound(_)) => {
            let how = how_to_end(signal, grace_ms);
            return Ok(Json(tasks::end(&agent, &name, how).await?));
        }
        found => found?,
    };
    let was_active = container.phase.borrow().state.is_active();
    container.stop(signal, grace_ms).await;
    if was_active {
        agent.containers.emit("stop", &container);
    }
    Ok(Json(describe(&agent, &container)))
}

/// Stop signal and grace period, with defaults.
fn how_to_end(signal: Option<Signal>, grace_ms: Option<u64>) -> (Signal, Duration) {
    let grace = grace_ms.map_or(GRACE, Duration::from_millis);
    (signal.unwrap_or(Signal::TERM), grace)
}

async fn restart(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<api::Container> {
    let (signal, grace_ms) = read_stop(&body)?;
    let container = match agent.containers.find(&name) {
        // Its service starts another one in its place.
        Err(ContainerError::NotFound(_)) => {
            agent.containers.task(&name)?;
            let how = how_to_end(signal, grace_ms);
            return Ok(Json(tasks::end(&agent, &name, how).await?));
        }
        found => found?,
    };
    agent
        .containers
        .restart(&container, (signal, grace_ms))
        .await?;
    agent.containers.emit("restart", &container);
    Ok(Json(describe(&agent, &container)))
}

#[derive(Debug, Deserialize)]
struct Signalling {
    signal: String,
}

async fn signal(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<Signalling>,
) -> Answer<api::Container> {
    let signal = query.signal.parse().map_err(ContainerError::Signal)?;
    let container = match agent.containers.find(&name) {
        Err(ContainerError::NotFound(_)) => {
            let (_, container) = agent.containers.task_container(&name)?;
            let running = agent.containers.process(&name)?;
            let sending = running.signal(signal).await;
            sending.map_err(ContainerError::from)?;
            return Ok(Json(container));
        }
        found => found?,
    };
    container.process()?;
    // SIGKILL stops the container, which has an event of its own.
    if signal != Signal::KILL {
        agent.containers.emit_kill(&container, signal);
    }
    container.signal(signal).await?;
    Ok(Json(describe(&agent, &container)))
}

fn pause(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    is_paused: bool,
) -> Answer<api::Container> {
    let container = match agent.containers.find(&name) {
        Err(ContainerError::NotFound(_)) => {
            return Ok(Json(tasks::freeze(&agent, &name, is_paused)?));
        }
        found => found?,
    };
    container.pause(is_paused)?;
    agent
        .containers
        .emit(if is_paused { "pause" } else { "unpause" }, &container);
    Ok(Json(describe(&agent, &container)))
}

#[derive(Debug, Deserialize)]
struct Waiting {
    /// Whether to wait until it has been removed, too.
    #[serde(default)]
    removed: bool,
}

async fn wait(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<Waiting>,
) -> Answer<api::Container> {
    let container = match agent.containers.find(&name) {
        Err(ContainerError::NotFound(_)) => {
            let ended = tasks::wait(&agent, &name).await?;
            if query.removed {
                tasks::gone(&agent, &ended.id).await;
            }
            return Ok(Json(ended));
        }
        found => found?,
    };
    if query.removed {
        container.gone().await;
    } else {
        container.ended().await;
    }
    Ok(Json(describe(&agent, &container)))
}

#[derive(Debug, Deserialize)]
struct Removal {
    #[serde(default)]
    force: bool,
}

async fn remove(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<Removal>,
) -> Answer<Reference> {
    let container = match agent.containers.find(&name) {
        Err(ContainerError::NotFound(_)) => {
            let id = tasks::remove(&agent, &name, query.force).await?;
            return Ok(Json(Reference { id }));
        }
        found => found?,
    };
    agent.containers.remove(&container, query.force).await?;
    let id = container.id.container_id();
    Ok(Json(Reference { id }))
}

async fn logs(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<LogQuery>,
) -> Result<Response, Refusal> {
    let node = agent.state.borrow().node.to_string();
    let (writer, reader) = match agent.containers.find(&name) {
        Ok(container) => {
            let reader = agent.containers.log(&container, query.tail)?;
            let writer = Writer {
                node,
                name: container.record().name,
                id: container.id.container_id(),
                is_active: Box::new(move || container.phase.borrow().state.is_active()),
            };
            (writer, reader)
        }
        Err(ContainerError::NotFound(_)) => {
            let (id, container) = agent.containers.task_container(&name)?;
            let running = agent.containers.task_process(id);
            let is_active = move || {
                let status = running.as_ref().and_then(|it| it.status().ok());
                status.is_some_and(|it| it.end.is_none())
            };
            let writer = Writer {
                node,
                name: container.name,
                id: container.id,
                is_active: Box::new(is_active),
            };
            (writer, agent.containers.task_log(id, query.tail)?)
        }
        Err(error) => return Err(error.into()),
    };
    let (chunks, body) = Channel::new(QUEUE);
    tokio::spawn(forward(writer, reader, query, chunks));
    Ok(Response::new(Body::new(body)))
}

/// The source of a log.
struct Writer {
    node: String,
    name: String,
    id: String,
    /// Whether more may follow.
    is_active: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Sends the lines of a log, with `follow` until the container has ended.
async fn forward(
    writer: Writer,
    mut reader: LogReader,
    query: LogQuery,
    mut chunks: Sender<Bytes>,
) {
    let since = query.since.map_or(UNIX_EPOCH, |it| it.0);
    let mut idle = 0;
    loop {
        // Nothing follows what is read after the end.
        let is_last = !query.follow || !(writer.is_active)();
        let Ok(lines) = reader.read() else { return };
        let mut text = Vec::new();
        let is_empty = lines.is_empty();
        for line in lines.into_iter().filter(|line| line.time >= since) {
            let event = LogEvent::Line(LogLine {
                time: line.time.into(),
                task: writer.name.clone(),
                task_id: writer.id.clone(),
                node: writer.node.clone(),
                stream: if line.is_stderr { "stderr" } else { "stdout" }.to_owned(),
                text: line.text,
            });
            // Strings always have a JSON form, and memory can always be written.
            let _ = serde_json::to_writer(&mut text, &event);
            text.push(b'\n');
        }
        if is_empty && is_last {
            return;
        }
        idle = if is_empty { idle + 1 } else { 0 };
        if idle == KEEPALIVE {
            idle = 0;
            text.push(b'\n');
        }
        if !text.is_empty() && chunks.send_data(text.into()).await.is_err() {
            return;
        }
        if is_empty {
            sleep(LOOK).await;
        }
    }
}

async fn attach(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Refusal> {
    let container = match agent.containers.find(&name) {
        Err(ContainerError::NotFound(_)) => {
            let (_, running) = agent.containers.task(&name)?;
            return upgrade(request, async move {
                let (output, input) = running.attach().await.ok()??.into_split();
                Some((input, output))
            });
        }
        found => found?,
    };
    // From here on its start waits for this client.
    let waiting = container.queue();
    upgrade(request, async move {
        let (output, input) = waiting.connect().await.ok()?.into_split();
        Some((input, output))
    })
}

async fn exec(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    mut request: Request,
) -> Result<Response, Refusal> {
    let body = std::mem::take(request.body_mut());
    let body = Bytes::from_request(Request::new(body), &agent).await;
    let exec: api::Exec = read(&body.map_err(|error| Refusal::Unusable(error.to_string()))?)?;
    if exec.command.is_empty() {
        return Err(Refusal::Unusable("No exec command specified".to_owned()));
    }
    let running = agent.containers.process(&name)?;
    if running.is_frozen() {
        return Err(ContainerError::Frozen(name).into());
    }
    let order = runtime::Exec {
        command: exec.command,
        environment: exec.environment,
        directory: exec.directory.map(Into::into),
        user: exec.user,
        has_terminal: exec.tty,
        process: None,
    };
    let mut process = running.exec(order).await.map_err(ContainerError::from)?;
    upgrade(request, async move {
        let streams = process.stdin.take().zip(process.stdout.take());
        // It is reaped when it has ended.
        tokio::spawn(async move { process.wait().await });
        streams
    })
}

async fn processes(
    State(agent): State<Handle>,
    Path(name): Path<String>,
) -> Answer<Vec<api::Process>> {
    let running = agent.containers.process(&name)?;
    let all = running.processes().map_err(ContainerError::from)?;
    let process = |it: runtime::Process| api::Process {
        pid: it.pid,
        uid: it.user,
        command: it.command,
    };
    Ok(Json(all.into_iter().map(process).collect()))
}

async fn usage(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Usage> {
    let running = agent.containers.process(&name)?;
    let usage = running.usage().map_err(ContainerError::from)?;
    let container = agent.containers.find(&name);
    Ok(Json(api::Usage {
        name: container.map_or(name, |it| it.record().name),
        cpu_ns: usage.cpu_ns,
        memory: usage.memory,
        memory_limit: usage.memory_limit,
        pids: usage.pids,
        disk_read: usage.disk.0,
        disk_written: usage.disk.1,
        interfaces: usage.interfaces.into_iter().map(traffic).collect(),
    }))
}

fn traffic((name, it): (String, runtime::Traffic)) -> (String, api::Traffic) {
    let traffic = api::Traffic {
        received_bytes: it.received.0,
        received_packets: it.received.1,
        sent_bytes: it.sent.0,
        sent_packets: it.sent.1,
    };
    (name, traffic)
}

/// Makes the connection of a request a stream between its client and a process.
fn upgrade<I, O>(
    mut request: Request,
    streams: impl Future<Output = Option<(I, O)>> + Send + 'static,
) -> Result<Response, Refusal>
where
    I: AsyncWrite + Unpin + Send + 'static,
    O: AsyncRead + Unpin + Send + 'static,
{
    let wanted = request.headers().get(UPGRADE);
    if wanted != Some(&HeaderValue::from_static(path::STREAM)) {
        let text = format!("the connection has to be upgraded to {}", path::STREAM);
        return Err(Refusal::Unusable(text));
    }
    let upgraded = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let Ok(client) = upgraded.await else { return };
        let (mut from_client, mut to_client) = split(TokioIo::new(client));
        let mut early = Vec::with_capacity(EARLY);
        let mut streams = pin!(streams);
        let connected = tokio::select! {
            connected = &mut streams => connected,
            // A client that has gone need not be connected.
            read = from_client.read_buf(&mut early) => match read {
                Ok(1..) => streams.await,
                _ => None,
            },
        };
        let Some((mut input, mut output)) = connected else {
            return;
        };
        let speak = async {
            let mut rest = early.as_slice().chain(&mut from_client);
            if copy(&mut rest, &mut input).await.is_err() {
                // The process has ended, and its last words are on their way.
                let _ = copy(&mut from_client, &mut sink()).await;
            }
        };
        // A client that sends nothing more has gone: the end of input is a frame.
        tokio::select! {
            () = speak => {}
            _ = copy(&mut output, &mut to_client) => drop(to_client.shutdown().await),
        }
    });
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(path::STREAM));
    Ok(response)
}
