//! Images in Docker's form.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use api::{Image, ImageOutline};
use serde_json::{Value, json};

use crate::version::Version;

/// When an image was built; long ago if it does not say so.
pub(super) fn built(image: &Image) -> SystemTime {
    let time = image.created.as_ref();
    let time = time.and_then(|it| humantime::parse_rfc3339_weak(it).ok());
    time.unwrap_or(UNIX_EPOCH)
}

pub(super) fn seconds(image: &Image) -> u64 {
    let age = built(image).duration_since(UNIX_EPOCH);
    age.map_or(0, |it| it.as_secs())
}

/// `nginx@sha256:…` for each repository.
fn digests(image: &Image) -> Vec<String> {
    let repository = |name: &String| {
        let name = name.split('@').next().unwrap_or_default();
        let end = name.rfind(':').filter(|end| !name[*end..].contains('/'));
        let repository = end.map_or(name, |end| &name[..end]);
        format!("{repository}@{}", image.digest)
    };
    let mut all: Vec<_> = image.names.iter().map(repository).collect();
    all.dedup();
    all
}

/// Names without a digest.
fn tags(image: &Image) -> Vec<&String> {
    image.names.iter().filter(|it| !it.contains('@')).collect()
}

pub(crate) fn summary(image: &Image, version: Version) -> Value {
    let mut summary = json!({
        "Id": image.id,
        "ParentId": "",
        "RepoTags": tags(image),
        "RepoDigests": digests(image),
        "Created": seconds(image),
        "Size": image.size,
        "SharedSize": -1,
        "Labels": image.labels,
        "Containers": -1,
    });
    version.adapt_image_summary(&mut summary);
    summary
}

/// An object with these keys.
fn set(keys: &[String]) -> BTreeMap<&str, Value> {
    keys.iter().map(|key| (key.as_str(), json!({}))).collect()
}

pub(super) fn detail(image: &Image, version: Version) -> Value {
    let (os, architecture) = image
        .platform
        .split_once('/')
        .unwrap_or((&image.platform, ""));
    let created = image.created.clone();
    let mut detail = json!({
        "Id": image.id,
        "RepoTags": tags(image),
        "RepoDigests": digests(image),
        "Parent": "",
        "Comment": "",
        "Created": created.unwrap_or_else(|| "1970-01-01T00:00:00Z".to_owned()),
        "DockerVersion": "",
        "Author": "",
        "Config": {
            "User": image.user,
            "ExposedPorts": set(&image.ports),
            "Env": image.environment,
            "Cmd": image.command,
            "Entrypoint": (!image.entrypoint.is_empty()).then_some(&image.entrypoint),
            "Volumes": set(&image.volumes),
            "WorkingDir": image.directory,
            "Labels": image.labels,
        },
        "Architecture": architecture,
        "Os": os,
        "Size": image.size,
        "GraphDriver": {"Name": "overlay2", "Data": {}},
        "RootFS": {"Type": "layers", "Layers": image.layers},
        "Metadata": {"LastTagTime": "0001-01-01T00:00:00Z"},
    });
    if let Some(signal) = &image.stop_signal {
        detail["Config"]["StopSignal"] = json!(signal);
    }
    version.adapt_image(&mut detail);
    detail
}

/// The steps of a build, the last one first. Only that one has the ID and the names of the image.
pub(super) fn history(image: &Image) -> Value {
    if image.history.is_empty() {
        return json!([{"Id": image.id, "Created": seconds(image), "CreatedBy": "", "Tags": image.names, "Size": image.size,
            "Comment": ""}]);
    }
    let steps = image.history.iter().rev().enumerate();
    let steps = steps.map(|(number, step)| {
        let created = step.created.as_deref();
        let created = created.and_then(|text| humantime::parse_rfc3339_weak(text).ok());
        let created = created.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        json!({
            "Id": if number == 0 { image.id.as_str() } else { "<missing>" },
            "Created": created.unwrap_or_default().as_secs(),
            "CreatedBy": step.command,
            "Tags": (number == 0).then_some(&image.names),
            "Size": step.size,
            "Comment": step.comment,
        })
    });
    steps.collect()
}

/// The answer to `GET /distribution/…`.
pub(super) fn distribution(outline: &ImageOutline) -> Value {
    let platform = |text: &String| -> Value {
        let fields = ["os", "architecture", "variant"].into_iter();
        fields.zip(text.split('/')).collect()
    };
    let media_type = match outline.media_type.as_str() {
        "" => "application/vnd.oci.image.manifest.v1+json",
        known => known,
    };
    json!({
        "Descriptor": {"mediaType": media_type, "digest": outline.id, "size": outline.size},
        "Platforms": outline.platforms.iter().map(platform).collect::<Vec<_>>(),
    })
}
