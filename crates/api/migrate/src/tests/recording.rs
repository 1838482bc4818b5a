//! The recorded answers of a lab, and the edits that stand for an operator's commands.
//!
//! A path has a word for each level. In a list that word is an index, or the name of an entry.

use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::objects::{Object, items, text};
use crate::spec;

/// `swarm` has dockerd's answers, `netd` those of netd in Docker's form, `api` those in its own, and each node those to its steps.
#[derive(Clone)]
pub(super) struct Recording(pub(super) Value);

static RECORDED: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("recording.json")).unwrap());

/// Tasks and their containers go by the names of their services.
pub(super) fn is_called(entry: &Value, name: &str) -> bool {
    let names = [
        "/Spec/Name",
        "/Name",
        "/Description/Hostname",
        "/Names/0",
        "/task",
    ];
    names
        .into_iter()
        .filter_map(|pointer| entry.pointer(pointer))
        .any(|own| text(own).trim_start_matches('/').split('.').next() == Some(name))
}

impl Recording {
    pub(super) fn new() -> Self {
        Self(RECORDED.clone())
    }

    fn at(&mut self, path: &str) -> &mut Value {
        path.split_whitespace().fold(&mut self.0, |value, word| {
            if !value.is_array() {
                return &mut value[word];
            }
            let named = || items(value).iter().position(|entry| is_called(entry, word));
            let index = word.parse().ok().or_else(named);
            &mut value[index.unwrap_or_else(|| panic!("{path}: no {word}"))]
        })
    }

    pub(super) fn get(&mut self, path: &str) -> Value {
        self.at(path).clone()
    }

    pub(super) fn set(&mut self, path: &str, value: impl Into<Value>) {
        *self.at(path) = value.into();
    }

    pub(super) fn push(&mut self, path: &str, entry: impl Into<Value>) {
        let list = self.at(path);
        *list = [items(list), &[entry.into()]].concat().into();
    }

    pub(super) fn remove(&mut self, path: &str, name: &str) {
        self.at(path)
            .as_array_mut()
            .unwrap()
            .retain(|entry| !is_called(entry, name));
    }

    /// Adds a copy of an entry of a list, with another name. That is its ID, too.
    pub(super) fn copy(&mut self, path: &str, original: &str, name: &str) {
        let mut entry = self.get(&format!("{path} {original}"));
        for pointer in ["/Spec/Name", "/Name", "/ID", "/Id"] {
            if let Some(field) = entry.pointer_mut(pointer) {
                *field = name.into();
            }
        }
        self.push(path, entry);
    }

    /// Sets a field in the spec of a service of the swarm.
    pub(super) fn spec(&mut self, service: &str, path: &str, value: impl Into<Value>) {
        self.set(&format!("swarm /services {service} Spec {path}"), value);
    }

    pub(super) fn container(&mut self, service: &str, field: &str, value: impl Into<Value>) {
        self.spec(
            service,
            &format!("TaskTemplate ContainerSpec {field}"),
            value,
        );
    }

    pub(super) fn constrain(&mut self, service: &str, constraints: &[&str]) {
        self.spec(service, "TaskTemplate Placement Constraints", constraints);
    }

    pub(super) fn mode(&mut self, service: &str, mode: &str) {
        self.spec(service, "Mode", json!({mode: {}}));
    }

    pub(super) fn stack(&mut self, service: &str, stack: &str) {
        self.spec(service, "Labels com.docker.stack.namespace", stack);
    }

    pub(super) fn mount(&mut self, service: &str, kind: &str, source: &str) {
        let path = format!("swarm /services {service} Spec TaskTemplate ContainerSpec Mounts");
        self.push(
            &path,
            json!({"Type": kind, "Source": source, "Target": "/more"}),
        );
    }

    /// Gives a service of a cluster its only port.
    pub(super) fn publish(
        &mut self,
        cluster: &str,
        service: &str,
        (number, protocol, mode): (u16, &str, &str),
    ) {
        let ports = json!([{"Protocol": protocol, "TargetPort": 8080, "PublishedPort": number, "PublishMode": mode}]);
        for place in ["Spec EndpointSpec", "Endpoint"] {
            self.set(
                &format!("{cluster} /services {service} {place} Ports"),
                ports.clone(),
            );
        }
    }

    /// Adds a service without tasks, mounts or constraints to the swarm.
    pub(super) fn create(&mut self, service: &str) {
        self.copy("swarm /services", "db", service);
        self.spec(service, "Mode Replicated Replicas", 0);
        self.container(service, "Mounts", json!([]));
        self.constrain(service, &[]);
    }

    /// Adds a service without mounts or labels to netd.
    pub(super) fn create_in_netd(&mut self, service: &str, mounts: Value) {
        self.copy("netd /services", "store", service);
        self.set(&format!("netd /services {service} Spec Labels"), json!({}));
        self.set(
            &format!("netd /services {service} Spec TaskTemplate ContainerSpec Mounts"),
            mounts,
        );
    }

    /// Adds a task without a container to a service of the swarm.
    pub(super) fn task(&mut self, service: &str, state: &str) {
        let id = self.get(&format!("swarm /services {service} ID"));
        self.push(
            "swarm /tasks",
            json!({"ServiceID": id, "DesiredState": "running", "Status": {"State": state}}),
        );
    }

    /// Scales a service of the swarm up by a task that listens on port 80, and has its named volumes, with files.
    pub(super) fn start(&mut self, service: &str, node: &str) {
        let object: Object =
            serde_json::from_value(self.get(&format!("swarm /services {service}"))).unwrap();
        let slot = spec::replicas(&object.spec).map_or(0, |replicas| replicas + 1);
        if slot > 0 {
            self.spec(service, "Mode Replicated Replicas", slot);
        }
        let mut mounts = Vec::new();
        for mount in spec::named_volumes(&object.spec) {
            let name = text(&mount["Source"]).replace("{{.Task.Slot}}", &slot.to_string());
            self.volume(node, &name);
            mounts.push(json!({"Name": name, "Destination": mount["Target"]}));
        }
        self.task(service, "running");
        let name = format!("{service}.{slot}.task");
        self.run(node, &name, mounts.into());
        self.set(
            &format!(
                "{node} Facts containers {} Labels com.docker.swarm.service.id",
                self.last_container(node)
            ),
            object.id,
        );
        let mut listener = self.get("n2 Listeners store");
        (listener["task"], listener["is_in_netd"], listener["ports"]) =
            (name.into(), false.into(), json!([80]));
        self.push(&format!("{node} Listeners"), listener);
    }

    fn last_container(&self, node: &str) -> usize {
        items(&self.0[node]["Facts"]["containers"]).len() - 1
    }

    /// Scales a service of the swarm to 0.
    pub(super) fn stop(&mut self, service: &str) {
        let id = self.get(&format!("swarm /services {service} ID"));
        self.spec(service, "Mode Replicated Replicas", 0);
        self.at("swarm /tasks")
            .as_array_mut()
            .unwrap()
            .retain(|task| task["ServiceID"] != id);
        for node in ["n1", "n2"] {
            self.remove(&format!("{node} Facts containers"), service);
        }
    }

    /// Adds a container without a service to a dockerd.
    pub(super) fn run(&mut self, node: &str, name: &str, mounts: Value) {
        let image = self.get("n1 images 0 Id");
        let container = json!({"Names": [format!("/{name}")], "State": "running", "Image": "web:1", "ImageID": image, "Mounts": mounts});
        self.push(&format!("{node} Facts containers"), container);
    }

    /// Gives a dockerd a volume with files.
    pub(super) fn volume(&mut self, node: &str, name: &str) {
        let (path, directory) = (
            format!("{node} Facts volumes"),
            format!("/var/lib/docker/volumes/{name}/_data"),
        );
        self.remove(&path, name);
        self.push(
            &path,
            json!({"Name": name, "Driver": "local", "Mountpoint": directory, "HasFiles": true}),
        );
    }

    /// Gives the task of a service on a node an unnamed volume with files.
    pub(super) fn unnamed_volume(&mut self, service: &str, node: &str) {
        let name = "a".repeat(64);
        self.volume(node, &name);
        self.push(
            &format!("{node} Facts containers {service} Mounts"),
            json!({"Name": name, "Destination": "/data/unnamed"}),
        );
    }

    pub(super) fn fail_doctor(&mut self, check: &str) {
        self.copy("n2 Doctor", "forwarding", check);
        self.set(&format!("n2 Doctor {check} Verdict"), "fail");
        self.set(&format!("n2 Doctor {check} Message"), "it fails");
    }

    /// Sets the availability of a node in netd.
    pub(super) fn availability(&mut self, node: &str, availability: &str) {
        self.set(
            &format!("api /nodes {node} Spec Availability"),
            availability,
        );
    }

    /// Has n2 leave the swarm, after `db` and `store` have been removed.
    pub(super) fn leave_swarm(&mut self) {
        self.stop("db");
        self.remove("swarm /services", "db");
        self.remove("swarm /nodes", "n2");
        self.set(
            "n2 Facts info Swarm",
            json!({"NodeID": "", "LocalNodeState": "inactive"}),
        );
    }

    /// Removes `web` and `db` with their objects, so that all has moved.
    pub(super) fn remove_unmoved(&mut self) {
        for service in ["web", "db"] {
            self.stop(service);
            self.remove("swarm /services", service);
        }
        self.remove("swarm /networks", "front");
        self.remove("swarm /configs", "conf");
        self.remove("n2 Facts volumes", "rows");
    }

    /// Sets a field in the journal's record of the group `site` or `store`.
    pub(super) fn group(&mut self, stack: &str, path: &str, value: impl Into<Value>) {
        let index = usize::from(stack == "store");
        self.set(&format!("journal groups {index} {path}"), value);
    }

    /// Has the journal say that `site` or `store` has moved with the specs that both clusters have now.
    pub(super) fn moved_as_is(&mut self, service: &str) {
        let [swarm, netd] = ["swarm", "netd"].map(|cluster| {
            serde_json::from_value::<Object>(self.get(&format!("{cluster} /services {service}")))
                .unwrap()
                .spec
        });
        self.group(
            service,
            &format!("services {service} origin"),
            spec::origin(&swarm),
        );
        self.group(
            service,
            &format!("services {service} fingerprint"),
            spec::fingerprint(&netd),
        );
    }
}
