//! The parts of Docker's answers that a takeover reads. Specifications stay JSON, so that no field is lost on the way.

use std::collections::BTreeMap;
use std::path::PathBuf;

use model::spec::clean_path;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

pub(crate) type Labels = BTreeMap<String, String>;

/// A service, node, secret or config.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Object {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) version: Value,
    pub(crate) updated_at: Value,
    #[serde(deserialize_with = "without_lock")]
    pub(crate) spec: Value,
    #[serde(deserialize_with = "without_lock")]
    pub(crate) previous_spec: Value,
    pub(crate) endpoint: Value,
    pub(crate) update_status: Value,
    pub(crate) description: Value,
    pub(crate) status: Value,
}

impl Object {
    /// The label with the stack of a parked service.
    pub(crate) const FORMER_STACK: &str = "netd.migrate.stack";
    /// The missing config for which the swarm refuses updates of a parked service. The refusal shows this name.
    pub(crate) const LOCK: &str = "service-has-moved-to-netd";

    pub(crate) fn name(&self) -> &str {
        text(&self.spec["Name"])
    }

    /// The stack of a service, or else its own name.
    pub(crate) fn stack(&self) -> &str {
        [model::spec::STACK_LABEL, Self::FORMER_STACK]
            .iter()
            .find_map(|it| self.spec["Labels"][it].as_str())
            .unwrap_or(self.name())
    }

    /// Whether a service has a port in the routing mesh.
    pub(crate) fn is_in_mesh(&self) -> bool {
        let mut ports = items(&self.endpoint["Ports"]).iter();
        ports.any(|port| port["PublishMode"] != "host")
    }

    /// Of a secret or config.
    pub(crate) fn is_template(&self) -> bool {
        self.spec["Templating"].is_object()
    }

    /// The path of a request that gives it another spec.
    pub(crate) fn update_path(&self, kind: &str) -> String {
        format!(
            "/{kind}/{}/update?version={}",
            self.id, self.version["Index"]
        )
    }
}

fn without_lock<'de, D: Deserializer<'de>>(input: D) -> Result<Value, D::Error> {
    let mut spec = Value::deserialize(input)?;
    if let Some(Value::Array(all)) = spec.pointer_mut("/TaskTemplate/ContainerSpec/Configs") {
        all.retain(|it| it["ConfigName"] != Object::LOCK);
    }
    Ok(spec)
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Container {
    pub(crate) id: String,
    #[serde(deserialize_with = "or_default")]
    pub(crate) names: Vec<String>,
    /// A name, or the ID once the name has passed to another image.
    pub(crate) image: String,
    #[serde(rename = "ImageID")]
    pub(crate) image_id: String,
    pub(crate) state: String,
    #[serde(deserialize_with = "or_default")]
    pub(crate) labels: Labels,
    #[serde(deserialize_with = "or_default")]
    pub(crate) mounts: Vec<MountPoint>,
    pub(crate) network_settings: Value,
    pub(crate) ports: Value,
}

impl Container {
    /// The label of a container that keeps the image or the volumes of a task, with the ID of the task's service.
    pub(crate) const HOLDER: &str = "netd.migrate.holds";

    /// A holder may have the label from an image that was committed from a task.
    pub(crate) fn service(&self) -> Option<&String> {
        let id = self.labels.get("com.docker.swarm.service.id");
        id.filter(|_| !self.labels.contains_key(Self::HOLDER))
    }

    pub(crate) fn name(&self) -> &str {
        self.names
            .first()
            .map_or(&self.id, |it| it.trim_start_matches('/'))
    }

    /// A holder only waits.
    pub(crate) fn runs(&self) -> bool {
        ["running", "paused", "restarting"].contains(&&*self.state)
            && !self.labels.contains_key(Self::HOLDER)
    }

    /// Whether it runs without a service, and has Docker's socket.
    pub(crate) fn is_watcher(&self) -> bool {
        let has_socket = self
            .mounts
            .iter()
            .any(|it| it.source.ends_with("/docker.sock"));
        has_socket && self.runs() && self.service().is_none()
    }

    pub(crate) fn volumes(&self) -> impl Iterator<Item = &MountPoint> {
        self.visible_mounts().filter(|it| !it.name.is_empty())
    }

    /// dockerd gives a relative `VOLUME` a volume even if the container states a mount for its place, and covers it.
    pub(crate) fn visible_mounts(&self) -> impl Iterator<Item = &MountPoint> {
        self.mounts.iter().filter(|mount| {
            let path = clean_path(&mount.destination);
            mount.destination == path || self.mounts.iter().all(|it| it.destination != path)
        })
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct MountPoint {
    /// That of a volume.
    pub(crate) name: String,
    pub(crate) source: String,
    pub(crate) destination: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) driver: String,
    pub(crate) mountpoint: PathBuf,
    #[serde(deserialize_with = "or_default")]
    pub(crate) labels: Labels,
    #[serde(deserialize_with = "or_default")]
    pub(crate) options: Labels,
    /// The node adds this, and the next ones.
    pub(crate) has_files: bool,
    /// Whether a move has set files aside as `_data.unused`.
    pub(crate) has_unused_files: bool,
    /// Whether it is a guard, and something has put files into its directory.
    pub(crate) has_late_files: bool,
    /// Whether a move has left nothing in its directory.
    pub(crate) is_vacated: bool,
    /// Whether its directory is that of another mount.
    pub(crate) is_mount_point: bool,
    /// The target, if its directory is a symbolic link.
    pub(crate) link: Option<PathBuf>,
    /// The size of a volume that rename(2) cannot move to netd's directory.
    pub(crate) copy_bytes: Option<u64>,
}

impl Volume {
    /// The device of a guard. It does not exist, and dockerd's error names it.
    pub(crate) const GUARD: &str = "/proc/this-volume-has-moved-to-netd";

    /// The target of a link that takes the place of `_data` where no guard can be made.
    pub(crate) const LOOP: &str = "_data";

    pub(crate) fn is_blocked(&self) -> bool {
        self.link
            .as_ref()
            .is_some_and(|it| it.as_os_str() == Self::LOOP)
    }

    pub(crate) fn is_guard(&self) -> bool {
        self.options
            .get("device")
            .is_some_and(|it| it == Self::GUARD)
    }

    /// Whether its options alone lead to its files.
    pub(crate) fn is_device(&self) -> bool {
        self.driver == "local" && self.options.contains_key("device") && !self.is_guard()
    }

    /// Whether it has a name, and may have files.
    pub(crate) fn holds_data(&self) -> bool {
        !is_unnamed(&self.name) && (self.has_files || self.is_device() || self.driver != "local")
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.options
            .get("device")
            .is_some_and(|it| names_server(it))
    }

    /// The directory of one with `o=bind`.
    pub(crate) fn bound_path(&self) -> Option<&str> {
        let is_bind = self.is_device() && self.options.get("o")?.contains("bind");
        Some(self.options.get("device").filter(|_| is_bind)?)
    }
}

/// Whether a device is like `:/export` or `//host/share`.
pub(crate) fn names_server(device: &str) -> bool {
    device.starts_with("//") || device.contains(':') && !device.starts_with('/')
}

/// Whether dockerd has made up the name of a volume.
pub(crate) fn is_unnamed(volume: &str) -> bool {
    volume.len() == 64 && volume.bytes().all(|it| it.is_ascii_hexdigit())
}

/// Go writes empty lists and maps as `null`.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    input: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The first part of `SERVICE.SLOT.ID`.
pub(crate) fn service_of_task(name: &str) -> Option<&str> {
    name.rsplitn(3, '.').nth(2)
}

/// Names for a message.
pub(crate) fn list(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(names.into_iter().map(|it| it.as_ref().to_owned())).join(", ")
}
