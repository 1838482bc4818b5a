//! Containers of the node: its own, and those of tasks.

mod create;
mod describe;
mod endpoints;
mod host_config;
mod list;
mod objects;
mod request;
mod resources;
mod stats;
mod update;

use std::time::Duration;

use api::body::Channel;
use api::cluster::MountKind;
use api::{ClientError, Commit, Container, ContainerSpec, ContainerState, FileChangeKind, Stop};
use axum::body::Body as ResponseBody;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::time::sleep;

pub(crate) use describe::summary;
pub(crate) use endpoints::EndpointSettings;
pub(crate) use list::list;
pub use list::unreachable;
pub(crate) use objects::Objects;
pub(crate) use request::Create;
pub(crate) use stats::{stats, top};
pub(crate) use update::update;

use crate::error::{Error, Result};
use crate::exec::size;
use crate::json::{read, receive};
use crate::query::Parameters;
use crate::server::Engine;
use crate::stream::{Streams, View, detach_keys, hijack, hijack_web_socket};
use crate::version::Version;
use crate::volume::is_anonymous;

/// Time between two looks at a container that is about to start.
const LOOK: Duration = Duration::from_millis(20);

/// Whether it is the container of a task that has ended, of which only description and log are left.
pub fn is_ended_task(it: &Container) -> bool {
    is_task(it) && it.state == ContainerState::Exited
}

/// Names of the volumes that ended tasks have had: their successors will need them.
pub(crate) fn volumes_of_ended_tasks(all: &[Container]) -> Vec<&String> {
    let ended = all.iter().filter(|it| is_ended_task(it));
    let mounts = ended
        .flat_map(|it| &it.spec.task.container)
        .flat_map(|it| &it.mounts);
    let volumes = mounts.filter(|it| it.kind == MountKind::Volume);
    volumes.filter_map(|it| it.source.as_ref()).collect()
}

fn is_task(it: &Container) -> bool {
    task_id(it).is_some()
}

fn task_id(it: &Container) -> Option<&String> {
    it.spec.task.labels.get("com.docker.swarm.task.id")
}

/// Adds the size of a container's changes, and that with its image, unless the container has gone.
pub(crate) async fn add_size(
    engine: &Engine,
    (container, objects): (&Container, &Objects),
    description: &mut Value,
) {
    if let Ok(changed) = engine.client.container_size(&container.id).await {
        let image = objects.image(container).map_or(0, |it| it.size);
        description["SizeRw"] = json!(changed.bytes);
        description["SizeRootFs"] = json!(changed.bytes.saturating_add(image));
    }
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let container = engine.client.container(&name).await?;
    // netd finds a container by its task's ID, too. `docker inspect` asks for a container first, and has to go on to the task.
    let is_own = container.name == name.trim_start_matches('/') || container.id.starts_with(&name);
    if !is_own && task_id(&container).is_some_and(|it| it.starts_with(&name)) {
        return Err(Error::not_found(format!("No such container: {name}")));
    }
    let objects = Objects::load(&engine, std::slice::from_ref(&container), &[]).await?;
    let mut detail = describe::detail(&container, &objects);
    if parameters.is_set("size") {
        add_size(&engine, (&container, &objects), &mut detail).await;
    }
    let execs = engine.execs.of(&container.id);
    detail["ExecIDs"] = json!((!execs.is_empty()).then_some(execs));
    version.adapt_container(&mut detail);
    Ok(Json(detail))
}

pub(crate) async fn create(
    State(engine): State<Engine>,
    parameters: Parameters,
    request: Request,
) -> Result<(StatusCode, Json<Value>)> {
    let body = receive(request).await?;
    let wanted: Create = read(&body)?;
    let stated: Value = read(&body)?;
    let name = parameters
        .get("name")
        .map(|it| it.trim_start_matches('/').to_owned());
    let mut spec = wanted.wire(name)?;
    add_volumes(&engine, &wanted, &mut spec).await?;
    // netd tells if there is none.
    let image = engine.client.image(wanted.image()).await.ok();
    if let (Some(image), Some(platform)) = (&image, parameters.get("platform")) {
        create::check_platform(wanted.image(), (image, platform))?;
    }
    wanted.add_image_settings(image.as_ref(), &mut spec)?;
    spec.list_directories();
    // Clients compare what they get with what they have sent.
    spec.docker = Some(host_config::kept(&stated));
    let created = engine.client.create_container(&spec).await?;
    let warnings = [wanted.warnings(), created.warnings].concat();
    let answer = json!({"Id": created.id, "Warnings": warnings});
    Ok((StatusCode::CREATED, Json(answer)))
}

/// Adds the volumes of other containers, as `--volumes-from NAME:ro` wants it.
async fn add_volumes(engine: &Engine, wanted: &Create, spec: &mut ContainerSpec) -> Result<()> {
    for text in wanted.volumes_from() {
        let (name, mode) = text.split_once(':').unwrap_or((text, "rw"));
        if !["ro", "rw", "z", "Z"]
            .iter()
            .any(|it| mode.split(',').any(|word| word == *it))
        {
            return Err(Error::invalid(format!("invalid mode: {mode}")));
        }
        let other = engine.client.container(name).await;
        // With status 404 clients would pull the image.
        let other = other.map_err(|error| Error::invalid(error.to_string()))?;
        let mounts = other.spec.task.container.map(|it| it.mounts);
        for mut mount in mounts.unwrap_or_default() {
            let own = spec.task.container.as_mut().map(|it| &mut it.mounts);
            if let Some(own) = own
                && mount.source.is_some()
                && !own.iter().any(|it| it.target == mount.target)
            {
                mount.read_only |= mode.split(',').any(|it| it == "ro");
                let mut made = other.spec.make_directories.iter();
                mount.create_source |= made.any(|it| mount.source.as_ref() == Some(it));
                own.push(mount);
            }
        }
    }
    Ok(())
}

pub(crate) async fn start(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    if parameters.get("checkpoint").is_some() {
        return Err(Error::unsupported("netd has no checkpoints"));
    }
    let container = engine.client.container(&name).await?;
    if container.state == ContainerState::Running {
        return Ok(StatusCode::NOT_MODIFIED);
    }
    let started = engine.client.start_container(&container.id).await;
    started.map_err(|error| Error::from(error).of_start())?;
    Ok(StatusCode::NO_CONTENT)
}

/// How long a container may take, in seconds; a negative number is for ever.
fn grace(parameters: &Parameters) -> Result<Stop> {
    let seconds = parameters.get("t").map(str::parse::<i64>).transpose();
    let seconds = seconds.map_err(|_| Error::invalid("invalid timeout"))?;
    Ok(Stop {
        signal: parameters.get("signal").map(str::to_owned),
        grace_ms: seconds
            .map(|it| u64::try_from(it).map_or(u64::MAX, |it| it.saturating_mul(1000))),
    })
}

pub(crate) async fn stop(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    let container = engine.client.container(&name).await?;
    if !container.state.is_active() {
        return Ok(StatusCode::NOT_MODIFIED);
    }
    engine
        .client
        .stop_container(&container.id, &grace(&parameters)?)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn restart(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    engine
        .client
        .restart_container(&name, &grace(&parameters)?)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn kill(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    let signal = parameters.get("signal").unwrap_or("KILL");
    engine.client.signal_container(&name, signal).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn rename(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    let new = parameters.get("name");
    let new = new.ok_or_else(|| Error::invalid("Neither old nor new names may be empty"))?;
    if engine.client.container(&name).await?.name == new.trim_start_matches('/') {
        let text = "Renaming a container with the same name as its current name";
        return Err(Error::invalid(text));
    }
    engine.client.rename_container(&name, new).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn changes(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>> {
    let changes = engine.client.container_changes(&name).await?;
    let changes = changes.iter().map(|it| {
        let kind = match it.kind {
            FileChangeKind::Modified => 0,
            FileChangeKind::Added => 1,
            FileChangeKind::Removed => 2,
        };
        json!({"Path": it.path, "Kind": kind})
    });
    Ok(Json(changes.collect()))
}

pub(crate) async fn export(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Response> {
    let archive = engine.client.export_container(&name).await?;
    let kind = [("content-type", "application/x-tar")];
    Ok((kind, ResponseBody::new(archive)).into_response())
}

pub(crate) async fn pause(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    engine.client.pause_container(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn unpause(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    engine.client.resume_container(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn no_links() -> Error {
    Error::unsupported("netd removes no links: create the container again")
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    if parameters.is_set("link") {
        return Err(no_links());
    }
    let container = engine.client.container(&name).await?;
    engine
        .client
        .remove_container(&container.id, parameters.is_set("force"))
        .await?;
    let names = anonymous_volumes(&container);
    if parameters.is_set("v") && !names.is_empty() {
        for volume in engine.client.volumes().await? {
            if names.contains(&&volume.name) && volume.is_unused() {
                // Another container may have taken it meanwhile.
                let _ = engine.client.remove_volume(&volume.name).await;
            }
        }
    }
    Ok(StatusCode::NO_CONTENT)
}

fn anonymous_volumes(it: &Container) -> Vec<&String> {
    // Release 0.8 has not labelled them.
    let is_old = it.spec.docker.is_some() && host_config::stated(it)["Config"].is_null();
    let mounts = it.spec.task.container.iter().flat_map(|it| &it.mounts);
    let names = mounts.filter_map(|mount| {
        let is_labelled = mount.volume_labels.contains_key(api::Volume::ANONYMOUS);
        let name = mount.source.as_ref();
        name.filter(|name| is_labelled || is_old && is_anonymous(name))
    });
    names.collect()
}

pub(crate) async fn prune(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let filters = parameters.filters(&["label", "label!", "until"])?;
    let until = filters.time("until")?;
    let (mut removed, mut freed) = (Vec::new(), 0_u64);
    let mut all = engine.client.container_history().await?;
    all.retain(|it| {
        !it.state.is_active()
            && until.is_none_or(|until| it.created.0 < until)
            && filters.labels("label", &it.spec.task.labels)
    });
    for Container { id, .. } in all {
        let size = engine.client.container_size(&id).await;
        // One that has been started meanwhile stays, and so does a task that is about to start.
        if engine.client.remove_container(&id, false).await.is_ok() {
            freed = freed.saturating_add(size.map_or(0, |it| it.bytes));
            removed.push(id);
        }
    }
    let answer =
        json!({"ContainersDeleted": crate::json::or_null(removed), "SpaceReclaimed": freed});
    Ok(Json(answer))
}

/// Answers when the container has ended. Clients wait for the headers before they start it.
pub(crate) async fn wait(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let container = engine.client.container(&name).await?;
    let condition = parameters
        .get("condition")
        .unwrap_or("not-running")
        .to_owned();
    if !["not-running", "next-exit", "removed"].contains(&condition.as_str()) {
        return Err(Error::invalid(format!(
            "invalid condition: \"{condition}\""
        )));
    }
    let (mut parts, body) = Channel::<Bytes>::new(1);
    tokio::spawn(async move {
        let ended = async {
            match condition.as_str() {
                "removed" => engine.client.wait_for_container(&container.id, true).await,
                "next-exit" => next_exit(&engine, &container).await,
                // It may be removed before a second look.
                _ if container.state == ContainerState::Exited => Ok(container.clone()),
                _ => engine.client.wait_for_container(&container.id, false).await,
            }
        };
        let ended = tokio::select! {
            ended = ended => ended,
            () = parts.closed() => return,
        };
        let answer = match ended {
            Ok(ended) => json!({"StatusCode": ended.exit.unwrap_or_default()}),
            Err(error) => json!({"StatusCode": 125, "Error": {"Message": error.to_string()}}),
        };
        // The client may have gone.
        let _ = parts.send_data(answer.to_string().into()).await;
    });
    let kind = [("content-type", "application/json")];
    Ok((kind, ResponseBody::new(body)).into_response())
}

/// Waits for an end after `before`.
async fn next_exit(
    engine: &Engine,
    before: &Container,
) -> std::result::Result<Container, ClientError> {
    let mut is_active = before.state.is_active();
    while !is_active {
        sleep(LOOK).await;
        let now = engine.client.container(&before.id).await?;
        let has_ended = matches!(
            now.state,
            ContainerState::Exited | ContainerState::Restarting
        );
        if has_ended && now.finished != before.finished {
            return Ok(now);
        }
        is_active = now.state.is_active();
    }
    engine.client.wait_for_container(&before.id, false).await
}

pub(crate) async fn resize(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    let container = engine.client.container(&name).await?;
    let (rows, columns) = size(&parameters)?;
    engine.terminals.resize(&container.id, rows, columns);
    Ok(StatusCode::OK)
}

pub(crate) async fn attach(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
    request: Request,
) -> Result<Response> {
    let container = engine.client.container(&name).await?;
    let is_raw = container
        .spec
        .task
        .container
        .as_ref()
        .is_some_and(|it| it.tty);
    let attached = attachment(&engine, &container, &parameters, is_raw).await?;
    Ok(hijack(request, engine.terminals, attached, |_| {}))
}

pub(crate) async fn attach_by_web_socket(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    Path(name): Path<String>,
    mut parameters: Parameters,
    request: Request,
) -> Result<Response> {
    let container = engine.client.container(&name).await?;
    if version.is_before(42) {
        for stream in ["stdin", "stdout", "stderr"] {
            parameters.set(stream, "1");
        }
    }
    let attached = attachment(&engine, &container, &parameters, true).await?;
    hijack_web_socket(request, engine.terminals, attached)
}

async fn attachment(
    engine: &Engine,
    container: &Container,
    parameters: &Parameters,
    is_raw: bool,
) -> Result<(Streams, View)> {
    let settings = container.spec.task.container.as_ref();
    let view = View {
        id: container.id.clone(),
        has_terminal: settings.is_some_and(|it| it.tty),
        is_raw,
        size: host_config::console_size(container).filter(|_| !container.state.is_active()),
        has_input: parameters.is_set("stdin") && container.spec.open_stdin,
        owns_input: false,
        ends_input: container.spec.stdin_once,
        has_output: parameters.is_set("stdout"),
        has_errors: parameters.is_set("stderr"),
        detach_keys: detach_keys(parameters.get("detachKeys").unwrap_or_default())?,
    };
    let log = if parameters.is_set("logs") && (view.has_output || view.has_errors) {
        crate::logs::so_far(&engine.client, container, parameters, is_raw).await?
    } else {
        ResponseBody::empty()
    };
    let live = if parameters.is_set("stream") {
        Some(engine.client.attach_container(&container.id).await?)
    } else {
        None
    };
    Ok((Streams { log, live }, view))
}

pub(crate) async fn commit(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<(StatusCode, Json<Value>)> {
    let name = parameters.get("container");
    let name = name.ok_or_else(|| Error::invalid("no container specified"))?;
    let text = |name: &str| parameters.get(name).unwrap_or_default().to_owned();
    let tag = parameters.get("tag").unwrap_or("latest");
    let wanted = Commit {
        name: parameters.get("repo").map(|it| format!("{it}:{tag}")),
        changes: parameters.changes(),
        author: text("author"),
        comment: text("comment"),
        no_pause: parameters.get("pause").is_some() && !parameters.is_set("pause"),
    };
    let image = engine.client.commit_container(name, &wanted).await?;
    Ok((StatusCode::CREATED, Json(json!({"Id": image.id}))))
}
