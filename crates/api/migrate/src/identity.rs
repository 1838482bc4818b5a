//! The identity of an image. Its ID is the digest of its settings in one of dockerd's stores, and that of its manifest in the other.

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_128;

use crate::objects::{items, text};

/// By dockerd's description.
pub(crate) fn of_dockerd(image: &Value) -> String {
    let settings = ["Env", "Entrypoint", "Cmd"].map(|name| items(&image["Config"][name]));
    let platform = [text(&image["Os"]), text(&image["Architecture"])];
    hash(&json!([
        items(&image["RootFS"]["Layers"]),
        platform,
        seconds(text(&image["Created"])),
        settings
    ]))
}

/// By netd's description.
pub(crate) fn of_netd(image: &api::Image) -> String {
    let settings = [&image.environment, &image.entrypoint, &image.command];
    let platform = Vec::from_iter(image.platform.split('/').take(2));
    hash(&json!([
        image.layers,
        platform,
        seconds(image.created.as_deref().unwrap_or_default()),
        settings
    ]))
}

/// Daemons print the fraction of a second in different ways. For an image without a time, some print the year 1.
fn seconds(time: &str) -> &str {
    time.get(.."2000-01-01T00:00:00".len())
        .filter(|time| !time.starts_with("0001"))
        .unwrap_or_default()
}

fn hash(parts: &Value) -> String {
    format!("{:032x}", xxh3_128(parts.to_string().as_bytes()))
}
