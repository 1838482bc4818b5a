//! An image of the store in the directory format that buildah reads as `dir:`. Layers are links to the store's blobs.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

use images::{Digest, Image, Store};
use serde_json::{Value, json};

use super::settings::Settings;

/// buildah keeps `HEALTHCHECK`, `ONBUILD` and `SHELL` of a base image only if that has Docker's media types.
const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG: &str = "application/vnd.docker.container.image.v1+json";
/// buildah tells the compression by the content.
const LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

/// Replaces the content of `directory`, and returns the ID that the image gets in buildah's storage.
pub(super) fn describe(store: &Store, image: &Image, directory: &Path) -> io::Result<Digest> {
    mounts::remove_tree(directory)?;
    fs::create_dir(directory)?;
    let mut config = fs::read(store.blob(&image.id))?;
    let original: serde_json::Map<String, Value> = serde_json::from_slice(&config)?;
    let mut fields = original.clone();
    if let Some(Value::Object(settings)) = fields.get_mut("config") {
        settings.retain(|name, it| it.is_null() || !Settings::WITHHELD.contains(&name.as_str()));
    }
    // buildah refuses a history without one step for each layer.
    if image.history.iter().filter(|it| !it.empty_layer).count() != image.layers.len() {
        // Without a time in each step, it never finds the steps of a build in its cache.
        let steps = vec![json!({"created": "1970-01-01T00:00:00Z"}); image.layers.len()];
        fields.insert("history".to_owned(), steps.into());
    }
    if fields != original {
        config = serde_json::to_vec(&fields)?;
    }
    let id = Digest::of(&config);
    let mut layers = Vec::new();
    for layer in &image.layers {
        let link = directory.join(layer.blob.hex());
        if !link.exists() {
            symlink(std::path::absolute(store.blob(&layer.blob))?, link)?;
        }
        layers.push(
            json!({"mediaType": LAYER, "digest": layer.blob.to_string(), "size": layer.size}),
        );
    }
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": {"mediaType": CONFIG, "digest": id.to_string(), "size": config.len()},
        "layers": layers,
    });
    fs::write(directory.join(id.hex()), config)?;
    fs::write(directory.join("manifest.json"), manifest.to_string())?;
    Ok(id)
}
