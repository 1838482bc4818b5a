//! A restriction ends only where it is named: the restricting labels of a service, and the rules of its ports.

pub(crate) mod firewall;
pub(crate) mod ports;

use model::route::Route;
use model::spec::policy::{ANY, FROM, MODE, RESTRICTING};
use model::spec::{NetworkSpec, ServiceSpec};

use crate::change::copy_label;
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
        let has_new_policy = !had_policy && kept.contains(&FROM);
        ports::guard_targets(present, earlier, has_new_policy);
        if opens_route(present, earlier, has_new_policy) {
            copy_label(&mut earlier.labels, &present.labels, ServiceSpec::HTTP);
            kept.push(ServiceSpec::HTTP);
        }
    }
    ports::restore(state, present, earlier);
    kept
}

/// Whether a route of the `earlier` spec would be a way around a restriction that the service has got since.
fn opens_route(present: &ServiceSpec, earlier: &ServiceSpec, has_new_policy: bool) -> bool {
    let open = present.routes();
    let is_new_way = |route: &Route| {
        open.iter().all(|other| other.port != route.port)
            && (has_new_policy || crate::routes::has_restricted_port(present, route))
    };
    !earlier.has_default_clients() && earlier.routes().iter().any(is_new_way)
}
