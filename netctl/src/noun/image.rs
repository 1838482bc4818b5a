//! Images: their table and their long form.

use std::collections::BTreeMap;
use std::time::SystemTime;

use api::{Image, ImageStep, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

/// Digits of a shortened ID, as in Docker.
const ID: usize = 12;

impl Shown for Image {
    fn example() -> Self {
        Self {
            id: format!("sha256:{:064}", 1),
            names: vec!["nginx:latest".to_owned()],
            digest: format!("sha256:{:064}", 2),
            created: Some("2026-12-22T10:00:00Z".to_owned()),
            size: 1 << 20,
            platform: "linux/amd64".to_owned(),
            entrypoint: vec!["/entrypoint.sh".to_owned()],
            command: vec!["nginx".to_owned()],
            environment: vec!["A=1".to_owned()],
            user: "web".to_owned(),
            directory: "/".to_owned(),
            ports: vec!["80/tcp".to_owned()],
            volumes: vec!["/data".to_owned()],
            labels: BTreeMap::new(),
            stop_signal: Some("SIGQUIT".to_owned()),
            layers: vec![format!("sha256:{:064}", 3)],
            config: Some(serde_json::json!({"Cmd": ["nginx"]})),
            author: "me".to_owned(),
            comment: "a note".to_owned(),
            parent: format!("sha256:{:064}", 5),
            history: vec![ImageStep::default()],
            shared_layers: BTreeMap::from([(format!("sha256:{:064}", 4), 1 << 19)]),
        }
    }
}

impl Row for Image {
    const HEADERS: &'static [&'static str] = &["NAME", "IMAGE ID", "CREATED", "SIZE"];

    fn cells(&self, width: Width) -> Vec<String> {
        let id = self.id.trim_start_matches("sha256:");
        let id = match width {
            Width::Short => &id[..id.len().min(ID)],
            Width::Full => id,
        };
        vec![
            cell::list(&self.names),
            id.to_owned(),
            created(self),
            cell::bytes(self.size),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

fn created(image: &Image) -> String {
    let time = image
        .created
        .as_deref()
        .and_then(|it| it.parse::<Timestamp>().ok());
    let age = time.and_then(|it| SystemTime::now().duration_since(it.0).ok());
    age.map_or_else(|| "-".to_owned(), |age| format!("{} ago", cell::span(age)))
}

/// Everything about one image.
pub(crate) fn describe(image: &Image) -> Vec<String> {
    let labels = image
        .labels
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    align(&[
        format!("ID:\t{}", image.id),
        format!("Names:\t{}", cell::list(&image.names)),
        format!("Digest:\t{}", image.digest),
        format!(
            "Created:\t{}",
            cell::text(image.created.as_deref().unwrap_or_default())
        ),
        format!("Size:\t{}", cell::bytes(image.size)),
        format!("Platform:\t{}", image.platform),
        format!("Entrypoint:\t{}", cell::text(&image.entrypoint.join(" "))),
        format!("Command:\t{}", cell::text(&image.command.join(" "))),
        format!("User:\t{}", cell::text(&image.user)),
        format!("Directory:\t{}", cell::text(&image.directory)),
        format!("Environment:\t{}", cell::list(&image.environment)),
        format!("Ports:\t{}", cell::list(&image.ports)),
        format!("Volumes:\t{}", cell::list(&image.volumes)),
        format!("Labels:\t{}", cell::list(&labels.collect::<Vec<_>>())),
    ])
}
