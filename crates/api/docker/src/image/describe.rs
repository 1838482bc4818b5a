//! Images in Docker's form.

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use api::{Image, ImageOutline, Timestamp};
use serde_json::{Value, json};

use crate::version::Version;

/// When an image was built; long ago if it does not say so.
pub(super) fn built(image: &Image) -> SystemTime {
    time(image.created.as_deref())
}

fn time(text: Option<&str>) -> SystemTime {
    let time = text.and_then(|it| it.parse::<Timestamp>().ok());
    time.map_or(UNIX_EPOCH, |it| it.0)
}

pub(super) fn seconds(image: &Image) -> u64 {
    let age = built(image).duration_since(UNIX_EPOCH);
    age.map_or(0, |it| it.as_secs())
}

/// A name without tag and digest.
pub(super) fn repository(name: &str) -> &str {
    let name = name.split('@').next().unwrap_or_default();
    let end = name.rfind(':').filter(|end| !name[*end..].contains('/'));
    end.map_or(name, |end| &name[..end])
}

/// The names of an image, without netd's placeholder for none.
pub(super) fn names(image: &Image) -> impl Iterator<Item = &String> {
    image.names.iter().filter(|it| !it.starts_with("none@"))
}

/// `nginx@sha256:…` for each repository.
fn digests(image: &Image) -> BTreeSet<String> {
    let digest = |name: &String| format!("{}@{}", repository(name), image.digest);
    names(image).map(digest).collect()
}

fn tags(image: &Image) -> Vec<&String> {
    image.tags().collect()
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

pub(super) fn detail(image: &Image, version: Version) -> Value {
    let mut platform = image.platform.split('/');
    let (os, architecture) = (platform.next(), platform.next());
    let created = image.created.clone();
    let mut detail = json!({
        "Id": image.id,
        "RepoTags": tags(image),
        "RepoDigests": digests(image),
        "Parent": image.parent,
        "Comment": image.comment,
        "Created": created.unwrap_or_else(|| "1970-01-01T00:00:00Z".to_owned()),
        "DockerVersion": "",
        "Author": image.author,
        "Config": {"User": "", "Env": [], "ExposedPorts": null, "Cmd": null, "Entrypoint": null, "Volumes": null, "WorkingDir": "", "Labels": null},
        "Architecture": architecture,
        "Os": os,
        "Size": image.size,
        "GraphDriver": {"Name": "overlay2", "Data": {}},
        "RootFS": {"Type": "layers", "Layers": image.layers},
        "Metadata": {"LastTagTime": "0001-01-01T00:00:00Z"},
    });
    if let Some(variant) = platform.next() {
        detail["Variant"] = json!(variant);
    }
    version.adapt_image(&mut detail);
    let stated = image.config.iter().filter_map(Value::as_object).flatten();
    for (name, value) in stated.filter(|(_, value)| !value.is_null()) {
        detail["Config"][name] = value.clone();
    }
    detail
}

/// The steps of a build, the last one first. Only that one has the ID and the names of the image.
pub(super) fn history(image: &Image) -> Value {
    if image.history.is_empty() {
        return json!([{"Id": image.id, "Created": seconds(image), "CreatedBy": "", "Tags": tags(image), "Size": image.size,
            "Comment": ""}]);
    }
    let steps = image.history.iter().rev().enumerate();
    let steps = steps.map(|(number, step)| {
        let created = time(step.created.as_deref()).duration_since(UNIX_EPOCH);
        json!({
            "Id": if number == 0 { image.id.as_str() } else { "<missing>" },
            "Created": created.unwrap_or_default().as_secs(),
            "CreatedBy": step.command,
            "Tags": (number == 0).then(|| tags(image)),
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
