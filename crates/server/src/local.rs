//! Containers of this node: standalone ones, and those of tasks.

mod alter;
mod files;

use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use api::body::{Channel, Sender};
use api::cluster::{LogEvent, LogLine, LogQuery, Reference};
use api::{ContainerSpec, path};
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
use node::containers::{ContainerError, Log, Scope, Stop};
use node::images::blocking;

/// Parts of a log that may wait for the client.
const QUEUE: usize = 4;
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
    let scope = match (query.ended, query.tasks) {
        (true, _) => Scope::EndedTasks,
        (false, true) => Scope::Tasks,
        (false, false) => Scope::Standalone,
    };
    Ok(Json(
        blocking(move || Ok(agent.containers.describe_all(scope))).await?,
    ))
}

/// The name of a container, or task, that has the image with this digest.
pub(super) fn user_of(agent: &Handle, image: &str) -> Option<String> {
    let mut all = agent.containers.describe_all(Scope::Tasks).into_iter();
    all.find(|it| it.image_digest == image).map(|it| it.name)
}

async fn show(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Container> {
    Ok(Json(agent.containers.lookup(&name)?.describe()?))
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
    Ok(Json(agent.containers.describe(&container)))
}

fn read_stop(body: &Bytes) -> Result<Stop, Refusal> {
    let api::Stop { signal, grace_ms } = read(body)?;
    let signal = signal.as_deref().map(str::parse::<Signal>).transpose();
    Ok(Stop {
        signal: signal.map_err(ContainerError::from)?,
        grace: grace_ms.map(Duration::from_millis),
    })
}

async fn stop(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<api::Container> {
    let stop = read_stop(&body)?;
    Ok(Json(agent.containers.lookup(&name)?.stop(stop).await?))
}

async fn restart(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<api::Container> {
    let stop = read_stop(&body)?;
    Ok(Json(agent.containers.lookup(&name)?.restart(stop).await?))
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
    Ok(Json(agent.containers.lookup(&name)?.signal(signal).await?))
}

fn pause(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    is_paused: bool,
) -> Answer<api::Container> {
    Ok(Json(agent.containers.lookup(&name)?.set_paused(is_paused)?))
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
    let container = agent.containers.lookup(&name)?;
    Ok(Json(if query.removed {
        container.removed().await?
    } else {
        container.ended().await?
    }))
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
    let container = agent.containers.lookup(&name)?;
    container.remove(query.force).await?;
    let id = container.id();
    Ok(Json(Reference { id }))
}

async fn logs(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<LogQuery>,
) -> Result<Response, Refusal> {
    let node = agent.state.borrow().node.to_string();
    let container = agent.containers.lookup(&name)?;
    let api::Container { name, id, .. } = container.describe()?;
    let Log { reader, is_active } = container.log(query.tail)?;
    let writer = Writer {
        node,
        name,
        id,
        is_active,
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
    let connecting = agent.containers.lookup(&name)?.attach()?;
    upgrade(request, async move {
        let (output, input) = connecting.await?.into_split();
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
    let running = agent.containers.lookup(&name)?.process()?;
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
    let running = agent.containers.lookup(&name)?.process()?;
    let all = running.processes().map_err(ContainerError::from)?;
    let process = |it: runtime::Process| api::Process {
        pid: it.pid,
        uid: it.user,
        command: it.command,
    };
    Ok(Json(all.into_iter().map(process).collect()))
}

async fn usage(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Usage> {
    let container = agent.containers.lookup(&name)?;
    let usage = container.process()?.usage().map_err(ContainerError::from)?;
    Ok(Json(api::Usage {
        name: container.name().to_owned(),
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
