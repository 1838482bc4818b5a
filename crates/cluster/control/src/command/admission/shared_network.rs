//! The limits of services that share one network namespace.

use model::spec::ServiceSpec;
use model::spec::policy::{FROM, TO};

use crate::command::finding::{Code, Finding};
use crate::object::Service;
use crate::shared_network::Guests;
use crate::state::State;

/// Refuses a guest, or a change of its provider, that cannot work. A provider that does not exist may come later.
pub(super) fn refusal(state: &State, spec: &ServiceSpec) -> Option<Finding> {
    let (name, label) = (&spec.name, ServiceSpec::NETWORK_OF);
    if spec.labels.contains_key(label) {
        return Some(Code::SharedNetwork.with(format!(
            "{label} of {name} has to be a label of its containers: use --container-label"
        )));
    }
    let as_guest = spec.task.network_provider().and_then(|provider| {
        let of_provider = || {
            let is_itself = provider.eq_ignore_ascii_case(name.as_str());
            let spec = if is_itself {
                spec
            } else {
                &state.named::<Service>(provider)?.spec
            };
            Some((provider, provider_fault(spec)?))
        };
        let (culprit, fault) = guest_fault(spec)
            .map(|fault| (name.as_str(), fault))
            .or_else(of_provider)?;
        Some(format!(
            "{name} cannot share the network of {provider}, since {culprit} {fault}"
        ))
    });
    let as_provider = || {
        let fault = provider_fault(spec)?;
        let guest = Guests::of(state)
            .get(name.as_str())
            .first()?
            .spec
            .name
            .clone();
        Some(format!(
            "{guest} could no longer share the network of {name}, since {name} {fault}"
        ))
    };
    as_guest
        .or_else(as_provider)
        .map(|text| Code::SharedNetwork.with(text))
}

fn common_fault(spec: &ServiceSpec) -> Option<&'static str> {
    let container = spec.task.process.container.as_ref();
    if spec.mode.is_global() || spec.mode.tasks_at_a_time(0) > 1 {
        Some("has more than one task")
    } else {
        container
            .filter(|container| container.host_access.has_host_network)
            .map(|_| "is on the host's network")
    }
}

fn provider_fault(spec: &ServiceSpec) -> Option<&'static str> {
    common_fault(spec).or(spec
        .task
        .network_provider()
        .map(|_| "shares another service's network itself"))
}

fn guest_fault(spec: &ServiceSpec) -> Option<&'static str> {
    let has_own = !spec.task.networks.is_empty()
        || !spec.endpoint.ports.is_empty()
        || [FROM, TO]
            .iter()
            .any(|label| spec.any_label(label).is_some());
    common_fault(spec).or(has_own
        .then_some("has networks, ports or a policy of its own; move these settings to the service that provides the network"))
}
