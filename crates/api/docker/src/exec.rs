//! Further processes in containers: `docker exec`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use api::{Exec, InputStream, Output, OutputStream};
use axum::Json;
use axum::body::Body as RequestBody;
use axum::extract::{FromRequest as _, Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::Body;
use crate::query::Parameters;
use crate::server::Engine;
use crate::stream::{End, Streams, View, detach_keys, failure, hijack};

/// Processes that are remembered after their end.
const MOST: usize = 1000;
/// Exit codes of Docker for a command that cannot be started.
const NO_COMMAND: i32 = 126;
const NO_PROGRAM: i32 = 127;
/// Exit code of a process whose end is not known.
const LOST: i32 = 255;

/// Processes by their identifiers.
#[derive(Debug, Default)]
pub(crate) struct Execs(Mutex<BTreeMap<String, Process>>);

#[derive(Clone, Debug)]
struct Process {
    /// The order in which they were made.
    number: usize,
    container: String,
    config: Arc<Config>,
    is_running: bool,
    exit: Option<i32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Config {
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach_keys: String,
    tty: bool,
    env: Vec<String>,
    cmd: Vec<String>,
    user: String,
    working_dir: String,
    privileged: bool,
    console_size: Option<(u16, u16)>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Start {
    detach: bool,
    /// Whether the client reads output without frames. The process has a terminal as it was created.
    tty: bool,
    console_size: Option<(u16, u16)>,
}

impl Execs {
    fn add(&self, container: String, config: Config) -> String {
        let id = format!(
            "{:016x}{:016x}{:016x}{:016x}",
            fastrand::u64(..),
            fastrand::u64(..),
            fastrand::u64(..),
            fastrand::u64(..)
        );
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= MOST {
            let ended = all.iter().filter(|(_, it)| !it.is_running);
            let oldest = ended
                .min_by_key(|(_, it)| it.number)
                .map(|(id, _)| id.clone());
            oldest.map(|id| all.remove(&id));
        }
        let number = all
            .values()
            .map(|it| it.number + 1)
            .max()
            .unwrap_or_default();
        let process = Process {
            number,
            container,
            config: Arc::new(config),
            is_running: false,
            exit: None,
        };
        all.insert(id.clone(), process);
        id
    }

    /// Identifiers of a container's processes that have not ended.
    pub(crate) fn of(&self, container: &str) -> Vec<String> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = all
            .iter()
            .filter(|(_, it)| it.container == container && it.exit.is_none());
        own.map(|(id, _)| id.clone()).collect()
    }

    fn find(&self, id: &str) -> Result<Process> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = all.get(id).cloned();
        found.ok_or_else(|| Error::not_found(format!("No such exec instance: {id}")))
    }

    fn set(&self, id: &str, is_running: bool, exit: Option<i32>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(process) = all.get_mut(id) {
            process.is_running = is_running;
            process.exit = exit;
        }
    }
}

fn code(end: &End) -> Option<i32> {
    match end {
        End::Exit(code) => Some(*code),
        End::Failed(reason) if reason.contains("not found") || reason.contains("no such file") => {
            Some(NO_PROGRAM)
        }
        End::Failed(_) => Some(NO_COMMAND),
        End::Detached => None,
        End::Lost => Some(LOST),
    }
}

pub(crate) async fn create(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    Body(config): Body<Config>,
) -> Result<(StatusCode, Json<Value>)> {
    if config.cmd.is_empty() {
        return Err(Error::invalid("No exec command specified"));
    }
    detach_keys(&config.detach_keys)?;
    let container = engine.client.container(&name).await?;
    if container.state == api::ContainerState::Paused {
        let text = format!("Container {name} is paused, unpause the container before exec");
        return Err(Error::new(StatusCode::CONFLICT, text));
    }
    if container.state != api::ContainerState::Running {
        let text = format!("container {} is not running", container.id);
        return Err(Error::new(StatusCode::CONFLICT, text));
    }
    let id = engine.execs.add(container.id, config);
    Ok((StatusCode::CREATED, Json(json!({"Id": id}))))
}

pub(crate) async fn start(
    State(engine): State<Engine>,
    Path(id): Path<String>,
    mut request: Request,
) -> Result<Response> {
    let body = std::mem::replace(request.body_mut(), RequestBody::empty());
    let Body(start) = Body::<Start>::from_request(Request::new(body), &()).await?;
    let detach = start.detach;
    let process = engine.execs.find(&id)?;
    if process.is_running || process.exit.is_some() {
        let text = format!("exec command {id} is already running");
        if !detach && !request.headers().contains_key(axum::http::header::UPGRADE) {
            // As dockerd, in the stream: `docker compose watch` starts each command twice.
            return Ok(failure(&text, start.tty).into_response());
        }
        return Err(Error::new(StatusCode::CONFLICT, text));
    }
    let config = process.config;
    let stated = |text: &String| (!text.is_empty()).then(|| text.clone());
    let order = Exec {
        command: config.cmd.clone(),
        environment: config.env.clone(),
        directory: stated(&config.working_dir),
        user: stated(&config.user),
        tty: config.tty,
        privileged: config.privileged,
        id: Some(id.clone()),
    };
    let view = View {
        id: id.clone(),
        has_terminal: config.tty,
        is_raw: start.tty,
        size: start.console_size.or(config.console_size),
        has_input: config.attach_stdin,
        owns_input: true,
        ends_input: true,
        has_output: config.attach_stdout,
        has_errors: config.attach_stderr,
        detach_keys: detach_keys(&config.detach_keys)?,
    };
    let started = engine.client.exec(&process.container, &order).await;
    let execs = engine.execs.clone();
    let streams = match started.map_err(Error::from) {
        Ok(live) if detach => {
            execs.set(&id, true, None);
            tokio::spawn(async move { execs.set(&id, false, code(&discard(live).await)) });
            return Ok(StatusCode::OK.into_response());
        }
        Ok(live) => {
            execs.set(&id, true, None);
            Streams {
                log: RequestBody::empty(),
                live: Some(live),
            }
        }
        // Clients do not read the answer to an upgrade that is refused.
        Err(error) if !detach && error.status().is_server_error() => {
            execs.set(&id, false, Some(NO_COMMAND));
            Streams {
                log: failure(&error.to_string(), start.tty).into(),
                live: None,
            }
        }
        Err(error) => return Err(error),
    };
    let ended = move |end: &End| execs.set(&id, false, code(end));
    Ok(hijack(request, engine.terminals, (streams, view), ended))
}

/// Waits for the end of a process that has no client.
async fn discard((mut input, mut output): (InputStream, OutputStream)) -> End {
    // The process may have ended.
    let _ = input.end().await;
    loop {
        match output.next().await {
            Ok(Some(Output::End(code))) => return End::Exit(code),
            Ok(Some(Output::Failed(reason))) => return End::Failed(reason),
            Ok(Some(Output::Output(_) | Output::Error(_))) => {}
            Ok(None) | Err(_) => return End::Lost,
        }
    }
}

pub(crate) async fn resize(
    State(engine): State<Engine>,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    engine.execs.find(&id)?;
    let (rows, columns) = size(&parameters)?;
    engine.terminals.resize(&id, rows, columns);
    Ok(StatusCode::OK)
}

/// Rows and columns.
pub(crate) fn size(parameters: &Parameters) -> Result<(u16, u16)> {
    let number = |name: &str| {
        let number = parameters.number(name)?.unwrap_or_default();
        u16::try_from(number).map_err(|_| Error::invalid(format!("invalid size: {number}")))
    };
    Ok((number("h")?, number("w")?))
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Path(id): Path<String>,
) -> Result<Json<Value>> {
    let process = engine.execs.find(&id)?;
    let config = &process.config;
    let command = config.cmd.split_first();
    Ok(Json(json!({
        "ID": id,
        "Running": process.is_running,
        "ExitCode": process.exit,
        "ProcessConfig": {
            "tty": config.tty,
            "entrypoint": command.map(|(program, _)| program),
            "arguments": command.map(|(_, arguments)| arguments),
            "privileged": config.privileged,
            "user": config.user,
        },
        "OpenStdin": config.attach_stdin,
        "OpenStderr": config.attach_stderr,
        "OpenStdout": config.attach_stdout,
        "CanRemove": !process.is_running,
        "ContainerID": process.container,
        "DetachKeys": "",
        "Pid": 0,
    })))
}
