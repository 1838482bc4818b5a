//! Devices by the Container Device Interface: a vendor's file lists the changes that a container needs for each of them.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use images::Tree;
use regex::Regex;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use yaml_rust2::{Yaml, YamlLoader};

use super::exec::{GROUPS_KEY, set_all};
use super::volumes::resolve;
use super::{BadContainer, devices, to};

/// The directories with specifications. A device of a later one replaces one of the same name.
pub const CDI_DIRECTORIES: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Specification {
    kind: String,
    devices: Vec<Device>,
    /// For containers with any of its devices.
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Device {
    /// YAML may have a number here.
    name: Value,
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Edits {
    env: Vec<String>,
    device_nodes: Vec<Map<String, Value>>,
    mounts: Vec<Mount>,
    hooks: Vec<Hook>,
    additional_gids: Vec<u32>,
    /// Edits such as `intelRdt`, which make their device unusable.
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: PathBuf,
    container_path: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Hook {
    hook_name: String,
    /// As in the runtime specification.
    #[serde(flatten)]
    command: Map<String, Value>,
}

/// Adds devices to a container's specification.
pub(super) fn add(spec: &mut Value, names: &[String], tree: &Tree) -> Result<(), BadContainer> {
    if names.is_empty() {
        return Ok(());
    }
    let (all, damaged) = load(&CDI_DIRECTORIES.map(Path::new));
    let edits = select(&all, names).map_err(|name| BadContainer::Cdi {
        name: name.to_owned(),
        reason: format!(
            "no file in {} has it{damaged}",
            CDI_DIRECTORIES.join(" or ")
        ),
    })?;
    if let Some(edit) = edits.iter().find_map(|it| it.unsupported()) {
        return Err(BadContainer::Cdi {
            name: names.join(", "),
            reason: format!("netd does not apply the edit {edit}"),
        });
    }
    edits.into_iter().try_for_each(|it| it.apply(spec, tree))
}

/// All specifications, and a text about the files that cannot be read.
fn load(directories: &[&Path]) -> (Vec<Specification>, String) {
    let (mut all, mut damaged) = (Vec::new(), Vec::new());
    for directory in directories {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let mut files: Vec<_> = entries.map(|it| it.path()).collect();
        files.retain(|it| {
            it.extension()
                .is_some_and(|it| it == "json" || it == "yaml")
        });
        files.sort();
        for file in files {
            match read(&file) {
                Ok(specification) => all.push(specification),
                Err(error) => damaged.push(format!("; {}: {error}", file.display())),
            }
        }
    }
    (all, damaged.concat())
}

fn read(file: &Path) -> io::Result<Specification> {
    let text = fs::read_to_string(file)?;
    if file.extension().is_some_and(|it| it == "json") {
        return Ok(serde_json::from_str(&text)?);
    }
    // The reference library reads YAML 1.1, where a leading zero means octal.
    let octal = Regex::new(r"\bfileMode:\s+0([0-7])").map_err(io::Error::other)?;
    let text = octal.replace_all(&text, "fileMode: 0o$1");
    let documents = YamlLoader::load_from_str(&text).map_err(io::Error::other)?;
    let first = documents.first().map(to_json).unwrap_or_default();
    Ok(serde_json::from_value(first)?)
}

fn to_json(yaml: &Yaml) -> Value {
    match yaml {
        Yaml::String(text) | Yaml::Real(text) => json!(text),
        Yaml::Integer(number) => json!(number),
        Yaml::Boolean(flag) => json!(flag),
        Yaml::Array(items) => items.iter().map(to_json).collect(),
        Yaml::Hash(pairs) => {
            let pairs = pairs.iter().filter(|(_, value)| !value.is_null());
            let pairs = pairs.filter_map(|(key, value)| Some((key.as_str()?, to_json(value))));
            pairs.collect()
        }
        Yaml::Alias(_) | Yaml::Null | Yaml::BadValue => Value::Null,
    }
}

/// The edits for these devices, each once; the error is a name that is unknown. Unless a file defines `KIND=all`, that stands
/// for all devices of the kind.
fn select<'a>(all: &'a [Specification], names: &'a [String]) -> Result<Vec<&'a Edits>, &'a str> {
    let mut known = BTreeMap::new();
    for file in all {
        for device in &file.devices {
            let name = format!("{}={}", file.kind, device.name).replace('"', "");
            known.insert(name, [&file.container_edits, &device.container_edits]);
        }
    }
    let mut selected: Vec<&Edits> = Vec::new();
    for name in names {
        let kind = name.strip_suffix("all");
        let kind = kind.filter(|it| it.ends_with('=') && !known.contains_key(name));
        let is_meant = |it: &String| it == name || kind.is_some_and(|kind| it.starts_with(kind));
        if !known.keys().any(is_meant) {
            return Err(name);
        }
        let found = known.iter().filter(|(name, _)| is_meant(name));
        for edits in found.flat_map(|(_, edits)| *edits) {
            if !selected.iter().any(|it| std::ptr::eq(*it, edits)) {
                selected.push(edits);
            }
        }
    }
    Ok(selected)
}

impl Edits {
    fn unsupported(&self) -> Option<&String> {
        let mut stated = self
            .others
            .iter()
            .filter(|(_, it)| !it.is_null() && **it != json!([]));
        Some(stated.next()?.0)
    }

    fn apply(&self, spec: &mut Value, tree: &Tree) -> Result<(), BadContainer> {
        let mut variables: Vec<String> =
            serde_json::from_value(spec["process"]["env"].take()).unwrap_or_default();
        set_all(&mut variables, &self.env)?;
        spec["process"]["env"] = json!(variables);
        for node in &self.device_nodes {
            let (device, rule) =
                device(node, &spec["process"]["user"]).map_err(to("look at a CDI device"))?;
            if let Some(all) = spec["linux"]["devices"].as_array_mut() {
                all.retain(|it| it["path"] != device["path"]);
            }
            push(&mut spec["linux"]["devices"], device);
            if rule["access"] != "none" && rule["type"] != "p" {
                push(&mut spec["linux"]["resources"]["devices"], rule);
            }
        }
        for mount in &self.mounts {
            let entry = json!({
                "destination": resolve(tree, &mount.container_path)?,
                "source": mount.host_path,
                "type": mount.kind.as_deref().unwrap_or("bind"),
                "options": mount.options,
            });
            add_mount(&mut spec["mounts"], entry);
        }
        for hook in &self.hooks {
            push(&mut spec["hooks"][&hook.hook_name], json!(hook.command));
        }
        for group in self.additional_gids.iter().filter(|it| **it != 0) {
            push(&mut spec["process"]["user"]["additionalGids"], json!(group));
            push(&mut spec[GROUPS_KEY], json!(group.to_string()));
        }
        Ok(())
    }
}

/// A device node and its rule. The host's node has what the file does not state, but the owner is the container's `user`.
fn device(node: &Map<String, Value>, user: &Value) -> io::Result<(Value, Value)> {
    let text = |key: &str| node.get(key)?.as_str().filter(|it| !it.is_empty());
    let path = text("path").ok_or_else(|| io::Error::other("a device node has no path"))?;
    let source = text("hostPath").unwrap_or(path);
    let mut device = match devices::device(Path::new(source), Path::new(path)) {
        Ok((device, _)) => device,
        Err(_) if node.contains_key("type") && node.contains_key("major") => {
            json!({"path": path, "minor": 0, "fileMode": 0o666})
        }
        Err(error) => return Err(io::Error::other(format!("{source}: {error}"))),
    };
    for key in ["uid", "gid"] {
        if user[key].as_u64().is_some_and(|it| it > 0) {
            device[key] = user[key].clone();
        }
    }
    for key in ["type", "major", "minor", "fileMode", "uid", "gid"] {
        if let Some(value) = node.get(key) {
            device[key] = value.clone();
        }
    }
    let rule = json!({
        "allow": true,
        "type": device["type"],
        "major": device["major"],
        "minor": device["minor"],
        "access": text("permissions").unwrap_or("rwm"),
    });
    Ok((device, rule))
}

/// Replaces a mount at the same place. Parents come first, so that none hides another.
fn add_mount(mounts: &mut Value, mount: Value) {
    let mut all: Vec<Value> = serde_json::from_value(mounts.take()).unwrap_or_default();
    all.retain(|it| it["destination"] != mount["destination"]);
    all.push(mount);
    all.sort_by_key(|it| {
        it["destination"]
            .as_str()
            .map(|it| Path::new(it).components().count())
    });
    *mounts = all.into();
}

/// Adds an item to a list, which may be missing, unless it is there.
fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) if items.contains(&item) => {}
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YAML: &str = "
cdiVersion: 0.7.0
kind: example.org/gpu
containerEdits:
  env: [SHARED=1]
  hooks:
  - {hookName: createContainer, path: /bin/hook, args: [hook, link]}
  mounts:
  - {hostPath: /opt/lib, containerPath: /lib/gpu, options: [ro, bind]}
devices:
- name: 0
  containerEdits:
    deviceNodes: [{path: /dev/gpu0, hostPath: /dev/null, permissions: rw, fileMode: 0660}, {path: /dev/zero, permissions: none}]
    additionalGids: [44]
- name: '1'
  containerEdits: {env: [OLD=1], netDevices: [{name: eth1}]}
";
    const JSON: &str = r#"{"kind": "example.org/gpu", "devices": [{"name": "1", "containerEdits": {"env": ["NEW=1"]}}]}"#;

    #[test]
    fn a_container_gets_the_edits_of_its_devices() {
        let places = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let places = places.each_ref().map(|it| it.path());
        fs::write(places[0].join("gpu.yaml"), YAML).unwrap();
        fs::write(places[0].join("bad.yaml"), "[").unwrap();
        fs::write(places[1].join("gpu.json"), JSON).unwrap();
        let (all, damaged) = load(&places);
        assert!(damaged.contains("bad.yaml") && all.len() == 2, "{damaged}");
        assert!(select(&all, &["example.org/gpu=2".to_owned()]).is_err());

        let (mut spec, tree) = (
            json!({"process": {"user": {"uid": 1000}}, "mounts": [{"destination": "/lib/gpu/a"}, {"destination": "/lib/gpu"}]}),
            Tree::open(places[0]).unwrap(),
        );
        let names = ["example.org/gpu=all", "example.org/gpu=0"].map(String::from);
        for edits in select(&all, &names).unwrap() {
            edits.apply(&mut spec, &tree).unwrap();
        }
        assert_eq!(spec["process"]["env"], json!(["SHARED=1", "NEW=1"]));
        assert_eq!(spec["process"]["user"]["additionalGids"], json!([44]));
        let hook = json!({"path": "/bin/hook", "args": ["hook", "link"]});
        assert_eq!(spec["hooks"], json!({"createContainer": [hook]}));
        assert_eq!(spec["mounts"][0]["destination"], "/lib/gpu");
        assert_eq!(spec["mounts"][0]["source"], "/opt/lib");
        assert_eq!(spec["linux"]["devices"][0]["fileMode"], 0o660);
        assert_eq!(
            all[0].devices[1].container_edits.unsupported().unwrap(),
            "netDevices"
        );
        assert_eq!(spec["linux"]["devices"][0]["path"], "/dev/gpu0");
        assert_eq!(spec["linux"]["devices"][0]["uid"], 1000);
        let rule = json!({"allow": true, "type": "c", "major": 1, "minor": 3, "access": "rw"});
        assert_eq!(spec["linux"]["resources"]["devices"], json!([rule]));
    }
}
