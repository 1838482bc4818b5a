//! Updates by difference. A client reads a spec, changes some fields and sends all of it back, but Docker's form cannot express
//! every setting of netd. So only the fields in which its spec differs from the one that it has read are applied.

use std::collections::BTreeSet;

use api::cluster as wire;
use serde_json::{Value, json};

use super::ServiceSpec;
use super::stated::Stated;
use crate::error::{Error, Result};
use crate::names::Names;

const AFFINITY: &str = wire::ServiceSpec::AFFINITY_LABEL;
/// Lists that Docker's client sorts in an update. Their order has no meaning, and must replace no task.
const SORTED: [&str; 2] = ["Mounts", "Ports"];

impl ServiceSpec {
    /// `current` with the changes that this spec asks for.
    pub(crate) fn apply_to(
        &self,
        current: &wire::ServiceSpec,
        login: Option<wire::RegistryLogin>,
    ) -> Result<wire::ServiceSpec> {
        let sent = self.wire(login)?;
        // Without IDs, references to other objects count as changed; their translation loses nothing.
        let mut shown = Self::show(current, &Names::default());
        // netctl accepts two things that Docker's form does not: a command of the host, and any text in this label.
        if current.task.container.is_none() {
            "<none>".clone_into(&mut shown.task_template.container_spec.image);
        }
        let labels = &mut shown.labels;
        labels.retain(|name, text| name != AFFINITY || text.parse::<u32>().is_ok());
        let shown = shown.wire(None)?;
        let mut merged = merge(&json!(current), &json!(shown), json!(sent));
        if std::mem::discriminant(&sent.mode) != std::mem::discriminant(&current.mode) {
            merged["Mode"] = json!(sent.mode);
        } else if self.leaves_replicas_alone() {
            merged["Mode"] = json!(current.mode);
        }
        let merged = serde_json::from_value(merged);
        let mut merged: wire::ServiceSpec =
            merged.map_err(|error| Error::invalid(error.to_string()))?;
        if sent.task.health != shown.task.health {
            // The defaults of its times depend on its test.
            merged.task.health = sent.task.health;
        }
        // `shown` lacks the options of a network that was named by its ID, so their removal is no difference.
        if Stated::has_networks(current.docker.as_deref()) {
            merged.docker = sent.docker;
        }
        Ok(merged)
    }

    /// Whether this is `docker stack deploy` of a file without `replicas`. Other updates without a number mean 1, as in Swarm.
    fn leaves_replicas_alone(&self) -> bool {
        let replicated = self.mode.replicated.as_ref();
        self.labels.contains_key(api::STACK_LABEL)
            && replicated.is_some_and(|mode| mode.replicas.is_none())
    }
}

/// `current`, except where `sent` differs from `shown`, which is `current` after its translation to Docker's form and back.
fn merge(current: &Value, shown: &Value, sent: Value) -> Value {
    match (current, shown, sent) {
        (_, _, sent) if sent == *shown => current.clone(),
        (Value::Object(current), Value::Object(shown), Value::Object(mut sent)) => {
            let mut merged = current.clone();
            let names: BTreeSet<String> = shown.keys().chain(sent.keys()).cloned().collect();
            for name in names {
                // An object without settings is left out.
                let none = || {
                    current
                        .get(&name)
                        .filter(|it| it.is_object())
                        .map(|_| json!({}))
                };
                let shown = shown.get(&name).cloned().or_else(none);
                match (current.get(&name), shown, sent.remove(&name).or_else(none)) {
                    (_, shown, sent) if shown == sent => None,
                    (_, Some(shown), Some(sent))
                        if SORTED.contains(&&*name) && has_same_items(&shown, &sent) =>
                    {
                        None
                    }
                    (Some(current), Some(shown), Some(sent)) => {
                        merged.insert(name, merge(current, &shown, sent))
                    }
                    (_, _, Some(sent)) => merged.insert(name, sent),
                    (_, _, None) => merged.remove(&name),
                };
            }
            merged.into()
        }
        // Objects keep their order in the translation. Texts may not: managers normalise constraints.
        (Value::Array(current), Value::Array(shown), Value::Array(sent))
            if current.len() == shown.len() =>
        {
            let mut known: Vec<_> = shown.iter().zip(current).collect();
            let element = |sent: Value| {
                let same = known
                    .iter()
                    .position(|(it, _)| it.is_object() && **it == sent);
                same.map_or(sent, |index| known.remove(index).1.clone())
            };
            sent.into_iter().map(element).collect()
        }
        (_, _, sent) => sent,
    }
}

fn has_same_items(one: &Value, other: &Value) -> bool {
    let [one, other] = [one, other].map(|list| {
        let mut items = Vec::from_iter(list.as_array()?.iter().map(Value::to_string));
        items.sort();
        Some(items)
    });
    one.is_some() && one == other
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::read;

    /// A service with settings that Docker's form cannot express.
    fn current() -> wire::ServiceSpec {
        let publish = |port, from: &[&str]| wire::Publish {
            firewall: None,
            port: Some(port),
            target: 80,
            protocol: api::Protocol::Tcp,
            mode: api::PortMode::Ingress,
            algorithm: None,
            affinity: 0,
            direct_return: false,
            from: from.iter().map(|it| (*it).to_owned()).collect(),
            rate: None,
            addresses: Vec::new(),
        };
        let mut spec = wire::ServiceSpec {
            ports: vec![publish(79, &[]), publish(80, &["192.0.2.0/24"])],
            algorithm: Some("lc".to_owned()),
            affinity: 5,
            labels: [("a".to_owned(), "1".to_owned())].into(),
            ..wire::ServiceSpec::default()
        };
        spec.task.environment = vec!["A=1".to_owned()];
        spec.task.container = Some(wire::Container {
            image: "web".to_owned(),
            entrypoint: Some(Vec::new()),
            privileged: true,
            apparmor: "own".to_owned(),
            log_options: [("max-size".to_owned(), "1m".to_owned())].into(),
            ..wire::Container::default()
        });
        spec
    }

    fn updated(change: impl FnOnce(&mut Value)) -> wire::ServiceSpec {
        let mut shown = json!(ServiceSpec::show(&current(), &Names::default()));
        change(&mut shown);
        let sent: ServiceSpec = read(shown.to_string().as_bytes()).unwrap();
        sent.apply_to(&current(), None).unwrap()
    }

    #[test]
    fn the_last_options_of_a_network_can_be_removed() {
        let with = |options: Value| {
            let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web"}, "Networks": [{"Target": "id", "DriverOpts": options}]}});
            read::<ServiceSpec>(spec.to_string().as_bytes()).unwrap()
        };
        let mut before = with(json!({"a": "b"})).wire(None).unwrap();
        before.task.networks[0].network = "name".to_owned();
        let after = with(json!({})).apply_to(&before, None).unwrap();
        assert_eq!(
            [before, after].map(|it| Stated::has_networks(it.docker.as_deref())),
            [true, false]
        );
    }

    #[test]
    fn one_network_loses_its_options_while_another_keeps_them() {
        let with = |options: Value| {
            let networks = json!([{"Target": "id", "DriverOpts": options}, {"Target": "other", "DriverOpts": {"c": "d"}}]);
            let spec =
                json!({"TaskTemplate": {"ContainerSpec": {"Image": "web"}, "Networks": networks}});
            read::<ServiceSpec>(spec.to_string().as_bytes()).unwrap()
        };
        let mut before = with(json!({"gone": "b"})).wire(None).unwrap();
        before.task.networks[0].network = "name".to_owned();
        let after = with(json!({})).apply_to(&before, None).unwrap();
        assert!(!after.docker.unwrap().contains("gone"));
    }

    #[test]
    fn a_deploy_without_replicas_leaves_their_number_alone() {
        let mode = wire::Mode::Replicated { replicas: 4 };
        let before = wire::ServiceSpec { mode, ..current() };
        for (label, stated, replicas) in [
            (api::STACK_LABEL, json!({}), 4),
            (api::STACK_LABEL, json!({"Replicas": 1}), 1),
            ("other", json!({}), 1),
        ] {
            let spec = json!({"Labels": {label: "shop"}, "Mode": {"Replicated": stated}, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}});
            let sent: ServiceSpec = read(spec.to_string().as_bytes()).unwrap();
            let after = sent.apply_to(&before, None).unwrap();
            assert_eq!(after.mode, wire::Mode::Replicated { replicas });
        }
    }

    #[test]
    fn scaling_changes_nothing_else() {
        let scaled = updated(|it| it["Mode"]["Replicated"]["Replicas"] = json!(7));
        let mode = wire::Mode::Replicated { replicas: 7 };
        assert_eq!(scaled, wire::ServiceSpec { mode, ..current() });
    }

    #[test]
    fn another_mode_is_left_to_managers_to_refuse() {
        let changed = updated(|it| it["Mode"] = json!({"ReplicatedJob": {}}));
        assert!(matches!(changed.mode, wire::Mode::ReplicatedJob { .. }));
    }

    #[test]
    fn changed_and_removed_settings_are_applied() {
        let changed = updated(|it| {
            it["Labels"] = json!({AFFINITY: "9"});
            it["TaskTemplate"]["ContainerSpec"] = json!({"Image": "web", "Command": ["sh"]});
            it["TaskTemplate"]["LogDriver"] = Value::Null;
        });
        let mut expected = current();
        expected.labels = [(AFFINITY.to_owned(), "9".to_owned())].into();
        expected.affinity = 9;
        expected.task.environment.clear();
        let container = expected.task.container.as_mut().unwrap();
        container.entrypoint = Some(vec!["sh".to_owned()]);
        container.log_options.clear();
        assert_eq!(changed, expected);
    }

    #[test]
    fn swap_changes_without_the_other_settings_of_the_cgroup() {
        let mut before = current();
        before.task.resources.limit_memory_bytes = 9;
        before.task.container.as_mut().unwrap().cgroup.cpu_shares = 2;
        let with_swap = |spec: &wire::ServiceSpec, swap: Value| {
            let mut shown = json!(ServiceSpec::show(spec, &Names::default()));
            shown["TaskTemplate"]["Resources"]["SwapBytes"] = swap;
            let sent: ServiceSpec = read(shown.to_string().as_bytes()).unwrap();
            sent.apply_to(spec, None).unwrap()
        };
        let after = with_swap(&before, json!(5));
        let cgroup = &after.task.container.as_ref().unwrap().cgroup;
        assert_eq!((cgroup.cpu_shares, cgroup.swap_bytes), (2, Some(5)));
        assert_eq!(with_swap(&after, Value::Null), before);
    }

    #[test]
    fn an_empty_health_check_keeps_no_defaults_of_the_one_before() {
        let with = |health: Value| -> ServiceSpec {
            let spec =
                json!({"TaskTemplate": {"ContainerSpec": {"Image": "a", "Healthcheck": health}}});
            read(spec.to_string().as_bytes()).unwrap()
        };
        let mut before = with(json!({"Test": ["CMD", "true"]})).wire(None).unwrap();
        before.task.health.as_mut().unwrap().retries = Some(3);
        let after = with(json!({})).apply_to(&before, None).unwrap();
        assert_eq!(after.task.health, Some(wire::Health::default()));
    }

    #[test]
    fn sorted_mounts_and_limits_are_no_change() {
        let with = |names: [&str; 2]| {
            let mounts =
                names.map(|it| json!({"Type": "volume", "Source": it, "Target": format!("/{it}")}));
            let limits = names.map(|it| json!({"Name": it, "Soft": 1, "Hard": 1}));
            let spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": "a", "Mounts": mounts, "Ulimits": limits}}});
            read::<ServiceSpec>(spec.to_string().as_bytes()).unwrap()
        };
        let before = with(["nproc", "core"]).wire(None).unwrap();
        assert_eq!(
            with(["core", "nproc"])
                .apply_to(&before, None)
                .unwrap()
                .task,
            before.task
        );
    }
}
