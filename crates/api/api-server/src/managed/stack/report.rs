//! The differences of a stack between two states, as clients see them: without contents of secrets and configs, or logins.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::{FieldChange, StackAction, StackChange, StackObject};
use control::command::{StackMember, stack_members};
use control::{Config, Network, Secret, Service, State};
use serde_json::{Value, json};

use crate::managed::spec;

/// Whether a report has the values of variables: pipelines log it, and env files have passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Values {
    Hidden,
    Shown,
}

impl Values {
    pub(super) const fn of(are_shown: bool) -> Self {
        if are_shown { Self::Shown } else { Self::Hidden }
    }
}

/// The place of a task's variables.
const VARIABLES: &str = "Task.Environment";
/// The fields by which entries of lists are matched: mounts and files, networks, ports.
const KEYS: [&str; 3] = ["Target", "Network", "Source"];

/// The changed objects of a stack.
pub(super) fn changes(
    before: &State,
    after: &State,
    stack: &str,
    values: Values,
) -> Vec<StackChange> {
    let states = (before, after);
    let all = [
        of_kind::<Network>(states, stack, StackObject::Network, network),
        of_kind::<Secret>(states, stack, StackObject::Secret, labels),
        of_kind::<Config>(states, stack, StackObject::Config, labels),
        of_kind::<Service>(states, stack, StackObject::Service, service),
    ];
    let mut all = all.concat();
    let fields = all.iter_mut().flat_map(|it| &mut it.fields);
    let variables = fields.filter(|it| values == Values::Hidden && it.path.starts_with(VARIABLES));
    variables.for_each(FieldChange::hide);
    all
}

/// Removals come first. `view` returns the compared fields of a version of an object; it gets the old one, too.
fn of_kind<T: StackMember>(
    (before, after): (&State, &State),
    stack: &str,
    kind: StackObject,
    view: fn(&State, &T, &T) -> Value,
) -> Vec<StackChange> {
    let change = |object: &T, action, fields| StackChange {
        kind,
        name: object.name().unwrap_or_default().to_owned(),
        action,
        fields,
    };
    let old = stack_members::<T>(before, stack);
    let has_versions = matches!(kind, StackObject::Secret | StackObject::Config);
    let (mut changes, mut rotated) = (Vec::new(), BTreeSet::new());
    for now in stack_members::<T>(after, stack) {
        let mut fields = Vec::new();
        let action = if let Some(was) = before.get::<T>(now.id()) {
            if !Arc::ptr_eq(was, &now) {
                let (old, new) = (view(before, was, was), view(after, &now, was));
                compare("", &old, &new, &mut fields);
            }
            if fields.is_empty() {
                continue;
            }
            StackAction::Update
        } else if let Some(was) = newest_version(&old, &*now).filter(|_| has_versions) {
            compare("Name", &json!(was.name()), &json!(now.name()), &mut fields);
            rotated.insert(was.id());
            StackAction::Rotate
        } else {
            StackAction::Create
        };
        changes.push(change(&now, action, fields));
    }
    let is_removed =
        |it: &&Arc<T>| after.get::<T>(it.id()).is_none() && !rotated.contains(&it.id());
    let removed = old.iter().filter(is_removed);
    let removals = removed.map(|it| change(it, StackAction::Remove, Vec::new()));
    removals.chain(changes).collect()
}

fn newest_version<'a, T: StackMember>(all: &'a [Arc<T>], of: &T) -> Option<&'a Arc<T>> {
    let versions = all.iter().filter(|it| it.plain_name() == of.plain_name());
    versions.max_by_key(|it| it.meta().created)
}

/// Lists the leaves that differ. A list is one leaf, unless its entries have keys.
fn compare(path: &str, old: &Value, new: &Value, fields: &mut Vec<FieldChange>) {
    if old == new {
        return;
    }
    if let Some((old, new)) = entries(path, old)
        .zip(entries(path, new))
        .filter(|(old, new)| old != new)
    {
        for key in BTreeSet::from_iter(old.keys().chain(new.keys())) {
            let [old, new] = [&old, &new].map(|it| it.get(key).unwrap_or(&Value::Null));
            compare(&format!("{path}[{key}]"), old, new, fields);
        }
        return;
    }
    let Some((old_fields, new_fields)) = old.as_object().zip(new.as_object()) else {
        return fields.push(FieldChange {
            path: path.to_owned(),
            old: old.clone(),
            new: new.clone(),
        });
    };
    let separator = if path.is_empty() { "" } else { "." };
    for key in BTreeSet::from_iter(old_fields.keys().chain(new_fields.keys())) {
        compare(
            &format!("{path}{separator}{key}"),
            &old[key],
            &new[key],
            fields,
        );
    }
}

/// The entries of a list by their keys, if each has one of its own.
fn entries(path: &str, list: &Value) -> Option<BTreeMap<String, Value>> {
    let entry = |item: &Value| {
        if path == VARIABLES {
            let text = item.as_str()?;
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            return Some((name.to_owned(), value.into()));
        }
        let key = KEYS.iter().map(|it| &item[it]).find(|it| !it.is_null())?;
        let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
        let mut fields = item.as_object()?.clone();
        fields.retain(|_, it| is_stated(it));
        if let Some(mode) = fields.get_mut("Mode").filter(|it| it.is_u64()) {
            *mode = format!("{:04o}", mode.as_u64()?).into();
        }
        Some((key, fields.into()))
    };
    let list = list.as_array()?;
    let entries: BTreeMap<_, _> = list.iter().map(entry).collect::<Option<_>>()?;
    Some(entries).filter(|it| it.len() == list.len())
}

/// Whether a field of an entry differs from its usual default.
fn is_stated(value: &Value) -> bool {
    ![
        Value::Null,
        json!(false),
        json!(0),
        json!(""),
        json!([]),
        json!({}),
    ]
    .contains(value)
}

fn service(state: &State, service: &Service, old: &Service) -> Value {
    let mut spec = service.spec.clone();
    if !old.spec.docker.is_empty() {
        spec.task.process.normalise();
        if let Some(container) = &mut spec.task.process.container {
            container.clear_volume_labels();
        }
    }
    let mut spec = spec::wire_service(state, &spec);
    spec.docker = None;
    spec.labels.remove(model::spec::ServiceSpec::DEPENDS_ON);
    let mut view = json!(spec);
    view["Iteration"] = service.iteration.into();
    view
}

fn network(_: &State, network: &Network, _: &Network) -> Value {
    let spec = &network.spec;
    json!({"Labels": spec.labels, "Attachable": spec.attachable, "DriverOptions": spec.driver_options})
}

fn labels<T: StackMember>(_: &State, object: &T, _: &T) -> Value {
    json!({"Labels": object.labels()})
}
