//! Images of the node.

mod describe;
pub(crate) mod login;
mod transfer;

use std::collections::BTreeSet;

use api::{Image, ImageTag};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;
use crate::system::architecture;
use crate::version::Version;
pub(crate) use describe::summary;
use describe::{built, detail, history, repository, seconds};
pub(crate) use transfer::pull;
use transfer::{push, push_all, with_login};

/// Values of the filter `dangling`.
const TRUTH: [&str; 4] = ["true", "1", "false", "0"];

pub(crate) async fn list(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let known = ["before", "dangling", "label", "reference", "since", "until"];
    let filters = parameters.filters(&known)?.restrict("dangling", &TRUTH)?;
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
            // The form of that filter before 1.25.
            && parameters.get("filter").is_none_or(has)
            && filters.any("dangling", |wanted| {
                ["true", "1"].contains(&wanted) == it.tags().next().is_none()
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
    let containers = if version.is_before(51) {
        None
    } else {
        Some(engine.client.all_containers().await?)
    };
    let entry = |image: &Image| {
        let mut entry = summary(image, version);
        if let Some(all) = &containers {
            let users = all.iter().filter(|it| it.image_digest == image.digest);
            entry["Containers"] = json!(users.count());
        }
        if parameters.is_set("shared-size") {
            entry["SharedSize"] = json!(image.shared_size());
        }
        entry
    };
    Ok(Json(images.iter().map(entry).collect()))
}

/// Whether a name is meant by `nginx`, `nginx:1` or a pattern with `*` and `?`, as in Docker.
fn is_reference(pattern: &str, name: &str) -> bool {
    is_match(pattern, name) || is_match(pattern, repository(name))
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
    parameters: Parameters,
) -> Result<Response> {
    let (name, verb) = path.rsplit_once('/').unwrap_or_default();
    let image = || find(&engine, name, &parameters);
    Ok(match verb {
        "json" => Json(detail(&image().await?, version)).into_response(),
        "history" => Json(history(&image().await?)).into_response(),
        // Attestations are not pulled.
        "attestations" => image().await.map(|_| Json(json!([])))?.into_response(),
        "get" => archive(&engine, &[name.to_owned()], &parameters).await?,
        _ => return Err(Error::not_found("page not found")),
    })
}

/// An image, if it has the platforms of a request. A node keeps one platform of each image.
async fn find(engine: &Engine, name: &str, parameters: &Parameters) -> Result<Image> {
    let image = engine.client.image(name).await?;
    match other_platform(parameters, &image.platform)? {
        None => Ok(image),
        Some(other) => Err(Error::not_found(format!(
            "image {name} was found but does not provide the specified platform ({other})"
        ))),
    }
}

/// A platform of a request that is not `known`. Requests have them as JSON or as `linux/arm64`.
fn other_platform(parameters: &Parameters, known: &str) -> Result<Option<String>> {
    let stated = ["platform", "platforms"]
        .map(|it| parameters.all(it))
        .concat();
    for mut text in stated.into_iter().filter(|it| !it.is_empty()) {
        if text.starts_with('{') {
            let object = serde_json::from_str::<Value>(&text);
            let object = object.map_err(|_| Error::invalid(format!("invalid platform {text}")))?;
            let words = ["os", "architecture", "variant"].map(|it| object[it].as_str());
            text = words.into_iter().flatten().collect::<Vec<_>>().join("/");
        }
        let mut pairs = text.split('/').zip(known.split('/'));
        if pairs.any(|(wanted, known)| !wanted.is_empty() && wanted != known) {
            return Ok(Some(text));
        }
    }
    Ok(None)
}

fn check_own_platform(parameters: &Parameters) -> Result<()> {
    let own = format!("linux/{}", architecture());
    match other_platform(parameters, &own)? {
        None => Ok(()),
        Some(other) => Err(Error::unsupported(format!(
            "netd reads archives for the node's platform only, which is {own} and not {other}"
        ))),
    }
}

pub(crate) async fn change(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    parameters: Parameters,
    headers: HeaderMap,
) -> Result<Response> {
    if let Some(name) = path.strip_suffix("/tag") {
        let tag = ImageTag {
            name: new_name(&parameters).unwrap_or_default(),
        };
        engine.client.tag_image(name, &tag).await?;
        return Ok(StatusCode::CREATED.into_response());
    }
    if let Some(name) = path.strip_suffix("/push") {
        if parameters.get("platform").is_some() {
            let tag = parameters.get("tag").unwrap_or("latest");
            find(&engine, &format!("{}:{tag}", repository(name)), &parameters).await?;
        }
        return match parameters.get("tag") {
            Some(tag) => push(&engine, format!("{}:{tag}", repository(name)), &headers).await,
            None => push_all(engine, name, headers).await,
        };
    }
    Err(Error::not_found("page not found"))
}

/// The name in `repo` and `tag`. The first may have a tag of its own.
fn new_name(parameters: &Parameters) -> Option<String> {
    let name = parameters.get("repo")?;
    let tag = parameters.get("tag").filter(|_| !name.contains('@'));
    Some(tag.map_or_else(
        || name.to_owned(),
        |it| format!("{}:{it}", repository(name)),
    ))
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let image = find(&engine, &name, &parameters).await?;
    let force = parameters.is_set("force");
    engine.client.remove_image(&name, force).await?;
    let left = engine.client.image(&image.digest).await.ok();
    Ok(Json(removed(&image, left.as_ref()).into()))
}

/// Docker's report of a removal, after which `left` is there.
fn removed(image: &Image, left: Option<&Image>) -> Vec<Value> {
    let is_gone = |name: &&String| left.is_none_or(|it| !it.names.contains(name));
    let names = describe::names(image).filter(is_gone);
    let deleted = left.is_none().then(|| json!({"Deleted": image.id}));
    names
        .map(|it| json!({"Untagged": it}))
        .chain(deleted)
        .collect()
}

pub(crate) async fn prune(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let filters = parameters.filters(&["dangling", "label", "label!", "until"])?;
    let filters = filters.restrict("dangling", &TRUTH)?;
    let has_all = !filters.any("dangling", |it| ["true", "1"].contains(&it));
    let before = engine.client.images().await?;
    let until = filters.time("until")?;
    let mut freed = 0;
    if ["label", "label!", "until"]
        .iter()
        .all(|it| filters.values(it).is_empty())
    {
        freed = engine.client.prune_images(has_all).await?.freed;
    } else {
        let containers = engine.client.all_containers().await?;
        let used: BTreeSet<_> = containers.iter().map(|it| &it.image_digest).collect();
        let is_meant = |it: &&Image| {
            (has_all || it.tags().next().is_none())
                && !used.contains(&it.digest)
                && until.is_none_or(|until| built(it) < until)
                && filters.labels("label", &it.labels)
        };
        let names: Vec<_> = before
            .iter()
            .filter(is_meant)
            .flat_map(|it| &it.names)
            .collect();
        for name in names {
            // One that is used meanwhile stays.
            let removed = engine.client.remove_image(name, false).await;
            freed += removed.map_or(0, |it| it.freed);
        }
    }
    let after = engine.client.images().await?;
    let is_gone = |it: &&Image| !after.iter().any(|other| other.id == it.id);
    let gone = before
        .iter()
        .filter(is_gone)
        .flat_map(|it| removed(it, None));
    Ok(Json(
        json!({"ImagesDeleted": crate::json::or_null(gone.collect()), "SpaceReclaimed": freed}),
    ))
}

pub(crate) async fn save(State(engine): State<Engine>, parameters: Parameters) -> Result<Response> {
    archive(&engine, &parameters.all("names"), &parameters).await
}

async fn archive(engine: &Engine, names: &[String], parameters: &Parameters) -> Result<Response> {
    for name in names {
        find(engine, name, parameters).await?;
    }
    let archive = engine.client.save_images(names).await?;
    let kind = [("content-type", "application/x-tar")];
    Ok((kind, Body::new(archive)).into_response())
}

pub(crate) async fn load(
    State(engine): State<Engine>,
    parameters: Parameters,
    archive: Body,
) -> Result<Response> {
    check_own_platform(&parameters)?;
    let images = match engine.client.load_images(api::archive(archive)).await {
        Ok(images) => images,
        // Clients expect it in the stream.
        Err(error) => return Ok((JSON, failure(&Error::from(error).to_string())).into_response()),
    };
    let lines = images.iter().map(|image| {
        let text = match image.tags().next() {
            Some(name) => format!("Loaded image: {name}\n"),
            None => format!("Loaded image ID: {}\n", image.id),
        };
        line(&json!({"stream": text}))
    });
    Ok((JSON, lines.collect::<Vec<_>>().concat()).into_response())
}

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

fn line(event: &Value) -> Bytes {
    format!("{event}\r\n").into()
}

fn failure(message: &str) -> Bytes {
    line(&json!({"errorDetail": {"message": message}, "error": message}))
}

/// Makes an image of the files of a root directory.
async fn import(engine: &Engine, parameters: &Parameters, archive: Body) -> Result<Response> {
    if parameters.get("fromSrc") != Some("-") {
        return Err(Error::unsupported(
            "netd downloads no archives: use `curl URL | docker import - NAME`",
        ));
    }
    check_own_platform(parameters)?;
    let name = new_name(parameters);
    let (changes, archive) = (parameters.changes(), api::archive(archive));
    let message = parameters.get("message").map(str::to_owned);
    let importing = engine.client.import_image(name, message, &changes, archive);
    let image = importing.await?;
    Ok((JSON, line(&json!({"status": image.id}))).into_response())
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
    Error::unsupported("netd does not search registries: use the registry's web page")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_are_json_or_words() {
        let other = |text| other_platform(&Parameters::of(&[("platform", text)]), "linux/arm/v7");
        for same in [
            "",
            "linux",
            "linux/arm",
            r#"{"os":"linux","architecture":"arm"}"#,
        ] {
            assert_eq!(other(same).unwrap(), None, "{same}");
        }
        let older = r#"{"os":"linux","architecture":"arm","variant":"v6"}"#;
        assert_eq!(other(older).unwrap().unwrap(), "linux/arm/v6");
        assert!(other("{").is_err());
    }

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
