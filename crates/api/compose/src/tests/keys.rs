//! Every key of the schema has the effect that its row and the manual state.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use super::oracle::testdata;
use super::{DIRECTORY, Memory, files, options};
use crate::schema::PROJECT;
use crate::shape::{Scalar, Shape, Support};
use crate::{Options, load};

/// Keys that loading consumes, which the oracle's cases cover.
const OF_LOADING: [&str; 7] = [
    "name",
    "version",
    "include",
    "extends",
    "env_file",
    "label_file",
    "profiles",
];
/// Keys for which only values are accepted that hold anyway.
const ALWAYS_TRUE: [&str; 8] = [
    "services.expose",
    "services.userns_mode",
    "services.gpus.capabilities",
    "services.deploy.resources.reservations.devices.capabilities",
    "networks.driver",
    "networks.enable_ipv4",
    "networks.ipam.config.gateway",
    "networks.ipam.driver",
];
/// Keys that [`super::sites`] tests.
const OF_SITES: [&str; 2] = [
    "services.networks.ipv4_address",
    "services.networks.ipv6_address",
];

#[test]
fn every_applied_key_changes_the_deployment() {
    let (mut files, project) = applied();
    let original = outcome(&mut files, &project);
    assert!(
        original.starts_with("Ok") && original.ends_with("warnings: [] })"),
        "{original}"
    );
    let mut idle = Vec::new();
    for (path, _, support) in rows(PROJECT, "") {
        let keys: Vec<_> = path.split('.').collect();
        let is_of_loading =
            OF_LOADING.contains(&keys[usize::from(keys[0] == "services" && keys.len() > 1)]);
        if support != Support::Applied
            || is_of_loading
            || ALWAYS_TRUE.contains(&path.as_str())
            || OF_SITES.contains(&path.as_str())
        {
            continue;
        }
        let mut changed = project.clone();
        edit(&mut changed, PROJECT, &keys, None);
        if path == "volumes.driver" {
            edit(&mut changed, PROJECT, &keys, Some(&json!("plugin")));
        }
        idle.extend((outcome(&mut files, &changed) == original).then_some(path));
    }
    assert_eq!(idle, [""; 0]);
}

#[test]
fn every_other_key_is_warned_of_or_refused() {
    let (mut files, project) = applied();
    for (path, shape, support) in rows(PROJECT, "") {
        let keys: Vec<_> = path.split('.').collect();
        let name = keys[keys.len() - 1];
        let (start, text) = match support {
            Support::Applied => continue,
            // Unused models are dropped like unused volumes.
            Support::Refused(_) if path == "models" => continue,
            Support::Warned(_) => ("Ok", format!("{name} is ignored: ")),
            Support::Refused(_) => ("Err", format!("{name} is not supported: ")),
        };
        let mut changed = project.clone();
        let value = if name == "volumes_from" {
            json!(["container:x"])
        } else {
            example(shape)
        };
        edit(&mut changed, PROJECT, &keys, Some(&value));
        let outcome = outcome(&mut files, &changed);
        assert!(
            outcome.starts_with(start) && outcome.contains(&text),
            "{path}: {outcome:.300}"
        );
    }
}

#[test]
fn the_manual_has_every_key_under_its_effect() {
    let manual =
        fs::read_to_string(testdata("../../../../docs/reference/compose-keys.md")).unwrap();
    for (path, _, support) in rows(PROJECT, "") {
        let name = path.rsplit('.').next().unwrap();
        let start = match support {
            Support::Applied => "| applied |".to_owned(),
            Support::Warned(reason) => format!("| warned | {reason} |"),
            Support::Refused(reason) => format!("| refused | {reason} |"),
        };
        let rows = manual.lines().filter(|it| it.starts_with(&start));
        let words: BTreeSet<_> = rows.flat_map(|it| it.split(['`', '.'])).collect();
        assert!(words.contains(name), "{start} {path}");
    }
}

/// The project with all applied keys, in its long forms.
fn applied() -> (Memory, Value) {
    let files = files(&fs::read_to_string(testdata("applied.txt")).unwrap());
    let project = load(&all_profiles(), &files).unwrap().to_json();
    (files, project)
}

fn all_profiles() -> Options {
    Options {
        profiles: vec!["*".to_owned()],
        ..options()
    }
}

fn outcome(files: &mut Memory, project: &Value) -> String {
    files.insert(
        format!("{DIRECTORY}/compose.yaml").into(),
        project.to_string().into(),
    );
    let deployment =
        load(&all_profiles(), files).and_then(|it| it.deployment(files, &crate::Site::default()));
    format!("{:?}", deployment.map_err(|it| it.to_string()))
}

/// The keys below a shape by their paths, without those that share the effect of their parent.
fn rows(shape: Shape, prefix: &str) -> Vec<(String, Shape, Support)> {
    let mut all = shape.element().map_or_else(Vec::new, |it| rows(it, prefix));
    for key in shape.keys() {
        let path = format!("{prefix}{}", key.name);
        if key.support == Support::Applied {
            all.extend(rows(key.shape, &format!("{path}.")));
        }
        all.push((path, key.shape, key.support));
    }
    all
}

/// Sets or removes a key in all places that have its parent.
fn edit(value: &mut Value, shape: Shape, keys: &[&str], new: Option<&Value>) {
    if let Some(element) = shape.element() {
        let children: Vec<_> = match value {
            Value::Array(items) => items.iter_mut().collect(),
            Value::Object(entries) => entries.values_mut().collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
        };
        return children
            .into_iter()
            .for_each(|it| edit(it, element, keys, new));
    }
    let Some(entries) = value
        .as_object_mut()
        .filter(|it| new.is_none() || !it.contains_key("external"))
    else {
        return;
    };
    match (keys, new) {
        ([key], Some(new)) => drop(entries.insert((*key).to_owned(), new.clone())),
        ([key], None) => drop(entries.remove(*key)),
        _ => {
            if let Some(child) = entries.get_mut(keys[0]) {
                edit(child, shape.child(keys[0]), &keys[1..], new);
            }
        }
    }
}

fn example(shape: Shape) -> Value {
    match shape.long() {
        Shape::Named(inner) => json!({"a": example(*inner)}),
        Shape::List(inner) | Shape::Set(inner, _) => json!([example(*inner)]),
        Shape::Fields(keys) => keys.iter().map(|it| (it.name, example(it.shape))).collect(),
        Shape::Scalar(Scalar::Flag) => json!(true),
        Shape::Scalar(Scalar::Choice(words)) => json!(words[0]),
        Shape::Scalar(_)
        | Shape::Any
        | Shape::Short(..)
        | Shape::Whole(_)
        | Shape::Required(_)
        | Shape::IntegerOr(_) => json!("1"),
    }
}
