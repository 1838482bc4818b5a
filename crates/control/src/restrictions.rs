//! A restriction ends only where it is named: the restricting labels of a service, and the rules of its ports.

pub(crate) mod firewall;
pub(crate) mod ports;

use model::spec::policy::{ANY, FROM, MODE, RESTRICTING};
use model::spec::{NetworkSpec, ServiceSpec};

use crate::object::Service;
use crate::state::State;

/// Removes the labels that a request has stated as [`ANY`], and returns their names.
pub(crate) fn take_lifted(spec: &mut ServiceSpec) -> Vec<&'static str> {
    let mut lifted = Vec::from(RESTRICTING);
    lifted.retain(|name| spec.any_label(name).map(str::trim) == Some(ANY));
    for name in &lifted {
        spec.labels.remove(*name);
        spec.task.process.labels.remove(*name);
    }
    lifted
}

/// The same for the list of a network. Returns whether the request has stated [`ANY`].
pub(crate) fn take_lifted_list(spec: &mut NetworkSpec) -> bool {
    let stated = spec.driver_options.get(FROM).or(spec.labels.get(FROM));
    let is_lifted = stated.is_some_and(|list| list.trim() == ANY);
    if is_lifted {
        spec.driver_options.remove(FROM);
        spec.labels.remove(FROM);
    }
    is_lifted
}

/// Gives the `earlier` spec of a rollback the present restrictions. Returns the labels that it has changed.
pub(crate) fn keep(
    state: &State,
    present: Option<&Service>,
    earlier: &mut ServiceSpec,
) -> Vec<&'static str> {
    let (mut kept, had_policy) = (Vec::new(), earlier.any_label(FROM).is_some());
    if let Some(present) = present.map(|service| &service.spec) {
        // A service without the mode enforces its lists.
        let mode = present
            .any_label(MODE)
            .or(earlier.any_label(MODE).map(|_| "enforce"));
        let labels = RESTRICTING.map(|name| (name, present.any_label(name)));
        for (name, value) in labels.into_iter().chain([(MODE, mode)]) {
            if let Some(value) = value.filter(|value| earlier.any_label(name) != Some(value)) {
                earlier.labels.insert(name.to_owned(), value.to_owned());
                kept.push(name);
            }
        }
        ports::guard_targets(present, earlier, !had_policy && kept.contains(&FROM));
    }
    ports::restore(state, present, earlier);
    kept
}
