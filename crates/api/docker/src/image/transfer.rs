//! Pulls and pushes with their progress.

use api::body::{Channel, Sender};
use api::{Feed, Image, ImagePull, PullEvent};
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

use super::{JSON, failure, import, line, login, repository};
use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;

/// Lines that may wait for the client.
const QUEUE: usize = 16;
/// Characters of a digest that name a layer.
const SHORT: usize = 12;

pub(crate) async fn pull(
    State(engine): State<Engine>,
    parameters: Parameters,
    headers: HeaderMap,
    body: Body,
) -> Result<Response> {
    let Some(name) = parameters.get("fromImage") else {
        return import(&engine, &parameters, body).await;
    };
    let name = match parameters.get("tag") {
        Some(digest) if digest.contains(':') => format!("{}@{digest}", repository(name)),
        Some(tag) => format!("{}:{tag}", repository(name)),
        None => name.to_owned(),
    };
    let wanted = ImagePull {
        platform: parameters.get("platform").unwrap_or_default().to_owned(),
        all_tags: repository(&name) == name,
        ..with_login(name.clone(), &headers)?
    };
    let before = engine.client.image(&name).await.ok();
    let before = before.filter(|_| !wanted.all_tags).map(|it| it.digest);
    let mut events = engine.client.pull_image(&wanted).await?;
    // Libraries look at the status only.
    let first = events.next().await?;
    if let Some(PullEvent::Failed(error)) = first {
        let missing = [
            "manifest unknown",
            "pull access denied",
            "no matching manifest",
        ];
        let status = if missing.iter().any(|it| error.message.contains(it)) {
            StatusCode::NOT_FOUND
        } else {
            StatusCode::INTERNAL_SERVER_ERROR
        };
        return Err(Error::new(status, error.message));
    }
    let words = ("Downloading", "Pull complete");
    Ok(tell((first, events), words, move |image| {
        let result = if before.as_ref() == Some(&image.digest) {
            "Image is up to date"
        } else {
            "Downloaded newer image"
        };
        vec![
            json!({"status": format!("Digest: {}", image.digest)}),
            json!({"status": format!("Status: {result} for {name}")}),
        ]
    }))
}

pub(super) fn with_login(name: String, headers: &HeaderMap) -> Result<ImagePull> {
    let login = login::from_headers(headers)?.map(|it| (it.user, it.password));
    let (user, password) = login.unwrap_or_default();
    Ok(ImagePull {
        name,
        user,
        password,
        ..ImagePull::default()
    })
}

/// Pushes each tag of a repository.
pub(super) async fn push_all(
    engine: Engine,
    repository: &str,
    headers: HeaderMap,
) -> Result<Response> {
    let names = engine
        .client
        .images()
        .await?
        .into_iter()
        .flat_map(|it| it.names);
    let short = repository
        .trim_start_matches("docker.io/")
        .trim_start_matches("library/");
    let names: Vec<_> = names
        .filter(|it| it.rsplit_once(':').is_some_and(|it| it.0 == short))
        .collect();
    if names.is_empty() {
        return push(&engine, repository.to_owned(), &headers).await;
    }
    let (mut lines, body) = Channel::<Bytes>::new(QUEUE);
    let caller = api::Caller::current();
    tokio::spawn(async move {
        for name in names {
            let mut progress = match caller.clone().scope(push(&engine, name, &headers)).await {
                Ok(response) => response.into_body(),
                Err(error) => return fail(&mut lines, &error.to_string()).await,
            };
            while let Some(Ok(part)) = progress.frame().await {
                if lines
                    .send_data(part.into_data().unwrap_or_default())
                    .await
                    .is_err()
                {
                    return;
                }
            }
        }
    });
    Ok((JSON, Body::new(body)).into_response())
}

pub(super) async fn push(engine: &Engine, name: String, headers: &HeaderMap) -> Result<Response> {
    let events = engine
        .client
        .push_image(&with_login(name.clone(), headers)?)
        .await?;
    Ok(tell((None, events), ("Pushing", "Pushed"), move |image| {
        let (digest, size) = (&image.digest, image.size);
        let tag = name.rsplit(':').next().unwrap_or_default();
        vec![
            json!({"status": format!("{tag}: digest: {digest} size: {size}")}),
            json!({"progressDetail": {}, "aux": {"Tag": tag, "Digest": digest, "Size": size}}),
        ]
    }))
}

/// Sends the progress of a transfer in Docker's words for a layer that is under way, and for one that is there.
fn tell(
    (mut first, mut events): (Option<PullEvent>, Feed<PullEvent>),
    (going, gone): (&'static str, &'static str),
    last: impl FnOnce(&Image) -> Vec<Value> + Send + 'static,
) -> Response {
    let (mut lines, body) = Channel::<Bytes>::new(QUEUE);
    tokio::spawn(async move {
        loop {
            let next = match first.take() {
                Some(event) => Ok(Some(event)),
                None => events.next().await,
            };
            let sent = match next {
                Ok(Some(PullEvent::Progress(now))) => {
                    let id = now.blob.trim_start_matches("sha256:");
                    let id = id.get(..SHORT).unwrap_or(id);
                    let is_done = now.done >= now.total;
                    let event = if is_done {
                        json!({"status": gone, "progressDetail": {}, "id": id})
                    } else {
                        json!({"status": going, "progressDetail": {"current": now.done, "total": now.total}, "id": id})
                    };
                    lines.send_data(line(&event)).await.is_ok()
                }
                Ok(Some(PullEvent::Done(image))) => {
                    for event in last(&image) {
                        // The client may have gone.
                        let _ = lines.send_data(line(&event)).await;
                    }
                    return;
                }
                Ok(Some(PullEvent::Failed(error))) => {
                    return fail(&mut lines, &error.message).await;
                }
                Err(error) => return fail(&mut lines, &error.to_string()).await,
                Ok(None) => return fail(&mut lines, "the transfer has broken off").await,
            };
            if !sent {
                return;
            }
        }
    });
    (JSON, Body::new(body)).into_response()
}

async fn fail(lines: &mut Sender<Bytes>, message: &str) {
    // The client may have gone.
    let _ = lines.send_data(failure(message)).await;
}
