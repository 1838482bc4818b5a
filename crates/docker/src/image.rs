//! Images of the node.

mod describe;

use std::collections::BTreeSet;

use api::body::{Channel, Sender};
use api::{Feed, Image, ImagePull, ImageTag, Pruned, PullEvent};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;
use crate::service::login;
use crate::system::architecture;
use crate::version::Version;
pub(crate) use describe::summary;
use describe::{built, detail, history, seconds};

/// Lines that may wait for the client.
const QUEUE: usize = 16;
/// Characters of a digest that name a layer.
const SHORT: usize = 12;
const BUILD: &str = "netd does not build images by itself. Use \"docker buildx create --use --driver docker-container\", then \
     \"docker buildx build --load\"";

pub(crate) async fn list(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let known = ["before", "dangling", "label", "reference", "since", "until"];
    let filters = parameters.filters(&known)?;
    let mut images = engine.client.images().await?;
    let mut bounds = [("before", None), ("since", None)];
    for (word, bound) in &mut bounds {
        if let Some(name) = filters.values(word).first() {
            *bound = Some(seconds(&engine.client.image(name).await?));
        }
    }
    let [(_, before), (_, since)] = bounds;
    let until = filters.time("until")?;
    images.retain(|it| {
        let has = |reference: &str| {
            let mut names = it.names.iter();
            names.any(|name| is_reference(reference, name))
        };
        before.is_none_or(|before| seconds(it) < before)
            && since.is_none_or(|since| seconds(it) > since)
            && until.is_none_or(|until| built(it) < until)
            && filters.any("reference", has)
            && filters.any("dangling", |wanted| {
                ["true", "1"].contains(&wanted) == it.names.is_empty()
            })
            && filters.labels("label", &it.labels)
    });
    for image in &mut images {
        // Of its names, only those that were asked for are listed.
        image
            .names
            .retain(|name| filters.any("reference", |reference| is_reference(reference, name)));
    }
    images.sort_by_key(|it| std::cmp::Reverse(seconds(it)));
    let entry = |image| {
        let mut entry = summary(image, version);
        if parameters.is_set("shared-size") {
            entry["SharedSize"] = json!(image.shared_size());
        }
        entry
    };
    Ok(Json(images.iter().map(entry).collect()))
}

/// Whether a name is meant by `nginx`, `nginx:1` or a pattern with `*` and `?`, as in Docker.
fn is_reference(pattern: &str, name: &str) -> bool {
    let repository = name
        .rsplit_once(':')
        .map_or(name, |(repository, _)| repository);
    is_match(pattern, name) || is_match(pattern, repository)
}

/// Neither `*` nor `?` stands for a slash.
fn is_match(pattern: &str, text: &str) -> bool {
    let patterns = pattern.split('/');
    patterns.clone().count() == text.split('/').count()
        && patterns
            .zip(text.split('/'))
            .all(|(pattern, text)| is_part(pattern.as_bytes(), text.as_bytes()))
}

fn is_part(pattern: &[u8], text: &[u8]) -> bool {
    let (mut at, mut from) = (0, 0);
    // The last `*`, and where the text goes on that it does not stand for.
    let mut star = None;
    while from < text.len() {
        match pattern.get(at) {
            Some(b'*') => {
                star = Some((at, from));
                at += 1;
                continue;
            }
            Some(byte) if *byte == b'?' || *byte == text[from] => {
                (at, from) = (at + 1, from + 1);
                continue;
            }
            Some(_) | None => {}
        }
        let Some((place, end)) = star else {
            return false;
        };
        star = Some((place, end + 1));
        (at, from) = (place + 1, end + 1);
    }
    pattern[at..].iter().all(|byte| *byte == b'*')
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    Path(path): Path<String>,
) -> Result<Response> {
    if let Some(name) = path.strip_suffix("/json") {
        let image = engine.client.image(name).await?;
        return Ok(Json(detail(&image, version)).into_response());
    }
    if let Some(name) = path.strip_suffix("/get") {
        return archive(&engine, &[name.to_owned()]).await;
    }
    if let Some(name) = path.strip_suffix("/history") {
        let image = engine.client.image(name).await?;
        return Ok(Json(history(&image)).into_response());
    }
    Err(Error::not_found("page not found"))
}

pub(crate) async fn change(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    parameters: Parameters,
    headers: HeaderMap,
) -> Result<Response> {
    if let Some(name) = path.strip_suffix("/tag") {
        let repository = parameters.get("repo").unwrap_or_default();
        let tag = parameters.get("tag").unwrap_or("latest");
        let tag = ImageTag {
            name: format!("{repository}:{tag}"),
        };
        engine.client.tag_image(name, &tag).await?;
        return Ok(StatusCode::CREATED.into_response());
    }
    if let Some(name) = path.strip_suffix("/push") {
        return match parameters.get("tag") {
            Some(tag) => push(&engine, format!("{name}:{tag}"), &headers).await,
            None => push_all(engine, name, headers).await,
        };
    }
    Err(Error::not_found("page not found"))
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let image = engine.client.image(&name).await?;
    let force = parameters.is_set("force");
    engine.client.remove_image(&name, force).await?;
    let names = image.names.iter();
    let mut gone = Vec::new();
    let is_gone = engine.client.image(&image.id).await.is_err();
    for known in names.filter(|it| is_gone || is_reference(&name, it)) {
        gone.push(json!({"Untagged": known}));
    }
    if is_gone {
        gone.push(json!({"Deleted": image.id}));
    }
    Ok(Json(gone.into()))
}

pub(crate) async fn prune(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let filters = parameters.filters(&["dangling", "label", "label!", "until"])?;
    let mut has_all = filters
        .values("dangling")
        .iter()
        .any(|it| ["false", "0"].contains(&it.as_str()));
    let before = engine.client.images().await?;
    let until = filters.time("until")?;
    if until.is_some()
        || ["label", "label!"]
            .iter()
            .any(|it| !filters.values(it).is_empty())
    {
        let containers = engine.client.all_containers().await?;
        let used: BTreeSet<_> = containers.iter().map(|it| &it.image_digest).collect();
        let is_meant = |it: &&Image| {
            (has_all || it.names.is_empty())
                && !used.contains(&it.digest)
                && until.is_none_or(|until| built(it) < until)
                && filters.labels("label", &it.labels)
        };
        for image in before.iter().filter(is_meant) {
            // One that is used meanwhile stays.
            let _ = engine.client.remove_image(&image.id, true).await;
        }
        has_all = false;
    }
    let Pruned { freed } = engine.client.prune_images(has_all).await?;
    let after = engine.client.images().await?;
    let is_gone = |it: &&Image| !after.iter().any(|other| other.id == it.id);
    let gone = before.iter().filter(is_gone).flat_map(|image| {
        let names = image.names.iter().map(|it| json!({"Untagged": it}));
        names.chain([json!({"Deleted": image.id})])
    });
    Ok(Json(
        json!({"ImagesDeleted": gone.collect::<Vec<_>>(), "SpaceReclaimed": freed}),
    ))
}

pub(crate) async fn save(State(engine): State<Engine>, parameters: Parameters) -> Result<Response> {
    archive(&engine, &parameters.all("names")).await
}

async fn archive(engine: &Engine, names: &[String]) -> Result<Response> {
    let archive = engine.client.save_images(names).await?;
    let kind = [("content-type", "application/x-tar")];
    Ok((kind, Body::new(archive)).into_response())
}

pub(crate) async fn load(State(engine): State<Engine>, archive: Body) -> Result<Response> {
    let images = engine.client.load_images(api::archive(archive)).await?;
    let names = images.into_iter().flat_map(|it| it.names);
    let lines = names.map(|name| line(&json!({"stream": format!("Loaded image: {name}\n")})));
    let text: Vec<Bytes> = lines.collect();
    Ok((JSON, text.concat()).into_response())
}

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

fn line(event: &Value) -> Bytes {
    format!("{event}\r\n").into()
}

/// Makes an image of the files of a root directory.
async fn import(engine: &Engine, parameters: &Parameters, archive: Body) -> Result<Response> {
    if parameters.get("fromSrc") != Some("-") {
        return Err(Error::unsupported(
            "netd downloads no archives: curl URL | docker import - NAME",
        ));
    }
    let own = format!("linux/{}", architecture());
    let platform = parameters.get("platform").unwrap_or(&own);
    if !platform
        .split('/')
        .zip(own.split('/'))
        .all(|(one, other)| one == other)
    {
        let text = format!("netd imports images for the node's platform only, which is {own}");
        return Err(Error::unsupported(text));
    }
    let tag = parameters.get("tag").map(|it| format!(":{it}"));
    let name = parameters
        .get("repo")
        .map(|it| it.to_owned() + &tag.unwrap_or_default());
    let (changes, archive) = (parameters.all("changes"), api::archive(archive));
    let image = engine.client.import_image(name, &changes, archive).await?;
    Ok((JSON, line(&json!({"status": image.id}))).into_response())
}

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
        Some(digest) if digest.contains(':') => format!("{name}@{digest}"),
        Some(tag) => format!("{name}:{tag}"),
        None => name.to_owned(),
    };
    let wanted = with_login(name.clone(), &headers)?;
    let events = engine.client.pull_image(&wanted).await?;
    let words = ("Downloading", "Pull complete");
    Ok(tell(events, words, move |image| {
        vec![
            json!({"status": format!("Digest: {}", image.digest)}),
            json!({"status": format!("Status: Downloaded newer image for {name}")}),
        ]
    }))
}

fn with_login(name: String, headers: &HeaderMap) -> Result<ImagePull> {
    let login = login(headers)?.map(|it| (it.user, it.password));
    let (user, password) = login.unwrap_or_default();
    Ok(ImagePull {
        name,
        user,
        password,
        is_copy: false,
    })
}

/// Pushes each tag of a repository.
async fn push_all(engine: Engine, repository: &str, headers: HeaderMap) -> Result<Response> {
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
    tokio::spawn(async move {
        for name in names {
            let mut progress = match push(&engine, name, &headers).await {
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

async fn push(engine: &Engine, name: String, headers: &HeaderMap) -> Result<Response> {
    let events = engine
        .client
        .push_image(&with_login(name.clone(), headers)?)
        .await?;
    Ok(tell(events, ("Pushing", "Pushed"), move |image| {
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
    mut events: Feed<PullEvent>,
    (going, gone): (&'static str, &'static str),
    last: impl FnOnce(&Image) -> Vec<Value> + Send + 'static,
) -> Response {
    let (mut lines, body) = Channel::<Bytes>::new(QUEUE);
    tokio::spawn(async move {
        loop {
            let sent = match events.next().await {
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
                Ok(None) => return,
            };
            if !sent {
                return;
            }
        }
    });
    (JSON, Body::new(body)).into_response()
}

async fn fail(lines: &mut Sender<Bytes>, message: &str) {
    let event = json!({"errorDetail": {"message": message}, "error": message});
    // The client may have gone.
    let _ = lines.send_data(line(&event)).await;
}

/// Digest and platforms of an image: clients write them down in services.
pub(crate) async fn distribution(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    headers: HeaderMap,
) -> Result<Json<Value>> {
    let name = path.strip_suffix("/json");
    let name = name.ok_or_else(|| Error::not_found("page not found"))?;
    let wanted = with_login(name.to_owned(), &headers)?;
    let outline = engine.client.image_digest(&wanted).await?;
    Ok(Json(describe::distribution(&outline)))
}

pub(crate) async fn search() -> Error {
    Error::unsupported("netd does not search registries: their web pages do")
}

pub(crate) async fn build(mut context: Body) -> Error {
    // Clients read the answer when they have sent all files.
    while let Some(Ok(_)) = context.frame().await {}
    Error::unsupported(BUILD)
}

pub(crate) async fn prune_build() -> Json<Value> {
    Json(json!({"CachesDeleted": null, "SpaceReclaimed": 0}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_names_repositories_and_patterns() {
        for pattern in [
            "nginx",
            "nginx:1.2",
            "ngi*",
            "*",
            "nginx:1*",
            "?ginx",
            "*n*x*",
        ] {
            assert!(is_reference(pattern, "nginx:1.2"), "{pattern}");
        }
        for pattern in ["ngin", "nginx:1", "*x:2", "*/nginx", "nginx?"] {
            assert!(!is_reference(pattern, "nginx:1.2"), "{pattern}");
        }
        assert!(is_reference("*/app", "team/app:old") && !is_reference("*:old", "team/app:old"));
        // It takes no longer than the product of both lengths.
        let long = "a".repeat(1000);
        assert!(!is_reference(&("*a".repeat(500) + "b"), &long));
    }
}
