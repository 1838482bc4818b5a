//! Hashes that show whether a spec has changed. Docker's client and netctl spell the same file differently.

use std::collections::BTreeSet;
use std::path::Path;

use model::spec::{Capabilities, ServiceSpec, clean_path};
use model::steering::Handover;
use serde_json::{Value, json};

use super::{PINS, constraints, gives_up, is_job, may_finish, rejoin_stack, set_label};
use crate::objects::{items, text};

const SECOND_NS: u64 = 1_000_000_000;
/// The settings of a container that netctl fills in.
const DEFAULTS: [(&str, u64); 5] = [
    ("/StopGracePeriod", 10 * SECOND_NS),
    ("/Healthcheck/Interval", 30 * SECOND_NS),
    ("/Healthcheck/Timeout", 30 * SECOND_NS),
    ("/Healthcheck/StartInterval", 5 * SECOND_NS),
    ("/Healthcheck/Retries", 3),
];

/// A hash of a spec in the swarm, whether it is parked, returning or neither.
pub(crate) fn origin(spec: &Value) -> u64 {
    let mut spec = spec.clone();
    rejoin_stack(&mut spec);
    // A forced update brings a new image with the same name.
    let forced = spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
    spec["Mode"] = json!((BTreeSet::from_iter(constraints(&spec)), forced));
    spec["TaskTemplate"]["Placement"]["Constraints"] = Value::Null;
    set_label(&mut spec, PINS, None);
    fingerprint(&spec)
}

/// A hash of a spec in netd, but for restarts and the labels that moves and deploys add.
pub(crate) fn fingerprint(spec: &Value) -> u64 {
    let mut spec = spec.clone();
    for label in [
        Handover::LABEL,
        ServiceSpec::DATA_DIRS,
        ServiceSpec::DEPENDS_ON,
    ] {
        set_label(&mut spec, label, None);
    }
    normalise_container(&mut spec["TaskTemplate"]["ContainerSpec"]);
    let placement = &mut spec["TaskTemplate"]["Placement"];
    // Docker's client fills these in.
    placement["Platforms"] = Value::Null;
    let compact = items(&placement["Constraints"])
        .iter()
        .map(|it| text(it).replace(' ', "").to_lowercase());
    placement["Constraints"] = json!(BTreeSet::from_iter(compact));
    let task = &spec["TaskTemplate"];
    let mut parts = json!([
        task["ContainerSpec"],
        task["Networks"],
        task["Resources"],
        task["Placement"],
        spec["EndpointSpec"],
        spec["Labels"],
        task["LogDriver"],
        // Deploys fill in the defaults of restarts and updates.
        gives_up(&spec),
        task["RestartPolicy"]["Condition"] == "none",
        may_finish(&spec) && !is_job(&spec),
        spec["Mode"]
    ]);
    normalise(&mut parts);
    xxhash_rust::xxh3::xxh3_64(parts.to_string().as_bytes())
}

fn normalise_container(container: &mut Value) {
    for (path, default) in DEFAULTS {
        if let Some(value) = container.pointer_mut(path).filter(|it| **it == default) {
            value.take();
        }
    }
    if let Some(mounts) = container["Mounts"].as_array_mut() {
        // Release 0.10.0 has stated the volumes of the image in a move, and journals have hashes without them.
        mounts.retain(|it| it["Type"] != "volume" || !text(&it["Source"]).is_empty());
        for mount in mounts {
            mount["Target"] = json!(clean_path(text(&mount["Target"])));
            mount["BindOptions"]["CreateMountpoint"] = Value::Null;
            // netd has only the driver `local`.
            mount["VolumeOptions"]["DriverConfig"]["Name"] = Value::Null;
        }
    }
    for (kind, directory) in [("Secrets", "/run/secrets"), ("Configs", "/")] {
        for reference in container[kind].as_array_mut().into_iter().flatten() {
            let name = &mut reference["File"]["Name"];
            *name = json!(Path::new(directory).join(text(name)));
        }
    }
    container["Hosts"] = json!(BTreeSet::from_iter(
        items(&container["Hosts"]).iter().map(text)
    ));
    let [add, drop] = ["CapabilityAdd", "CapabilityDrop"].map(|it| {
        Vec::from_iter(
            items(&container[it].take())
                .iter()
                .map(|it| text(it).to_owned()),
        )
    });
    container["Capabilities"] = json!(Capabilities::read(&add, &drop).ok());
}

/// Docker's client writes fields without a value that netctl leaves out, and sorts mounts and other objects in an update.
fn normalise(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.values_mut().for_each(normalise);
        fields.retain(|_, it| ![Value::Null, json!(false), json!({}), json!([])].contains(it));
    } else if let Value::Array(all) = value {
        all.iter_mut().for_each(normalise);
        if all.iter().all(Value::is_object) {
            all.sort_by_cached_key(Value::to_string);
        }
    }
}
