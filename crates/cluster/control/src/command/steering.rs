//! Warnings for a label of ports or balancing that has no effect.

use model::EndpointMode;
use model::spec::ServiceSpec;
use model::steering::{Prefer, ZONE_LABEL};

use crate::object::Node;
use crate::state::State;

pub(super) fn warnings(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let (prefer, has_ports) = (spec.prefer(), !spec.endpoint.ports.is_empty());
    let (prefers, has_rate) = (prefer != Prefer::default(), spec.has_default_rate());
    let is_balanced = spec.endpoint.mode == EndpointMode::Vip;
    let lacks_zones = prefer.zone && state.all::<Node>().all(|it| it.zone().is_none());
    let is_on_host = spec
        .task
        .process
        .container
        .as_ref()
        .is_some_and(|it| it.host_access.has_host_network);
    let is_unlisted = !is_on_host
        && spec.labels.get(ServiceSpec::MAIN_PORT).is_some_and(|main| {
            spec.endpoint
                .ports
                .iter()
                .all(|it| it.target.to_string() != *main)
        });
    let no_zones = format!(
        "for zones until nodes have the label `{ZONE_LABEL}`: see `netctl node update --label-add`"
    );
    let own_ports = spec
        .endpoint
        .ports
        .iter()
        .filter(|port| !port.is_within_labels);
    let cases = [
        (
            has_rate && !has_ports,
            ServiceSpec::RATE,
            "without a published port",
        ),
        (
            spec.has_default_clients() && !has_ports && !spec.has_routes(),
            ServiceSpec::PORTS_FROM,
            "without a published port",
        ),
        (
            spec.has_default_clients() && own_ports.clone().any(|port| !port.from.is_empty()),
            ServiceSpec::PORTS_FROM,
            "on ports with a list of their own from before the upgrade, until either list changes",
        ),
        (
            has_rate && own_ports.clone().any(|port| port.rate.is_some()),
            ServiceSpec::RATE,
            "on ports with a rate of their own from before the upgrade, until either rate changes",
        ),
        (
            prefers && !is_balanced,
            ServiceSpec::PREFER,
            "with the endpoint mode dnsrr: use vip",
        ),
        (lacks_zones, ServiceSpec::PREFER, &no_zones),
        (
            is_unlisted,
            ServiceSpec::MAIN_PORT,
            "in a catalog of nodes' addresses: that port is not published",
        ),
    ];
    let cases = cases.into_iter().filter(|it| it.0);
    cases
        .map(|(_, label, when)| format!("{label} of {} has no effect {when}", spec.name))
        .collect()
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::testing::{World, port, service};

    #[test]
    fn each_warning_ends_with_its_cause() {
        let (mut world, mut spec) = (World::with_nodes(1), service(1, "web", 1).spec);
        assert!(warnings(&world.state, &spec).is_empty());
        for (label, value) in [(ServiceSpec::RATE, "10/s"), (ServiceSpec::PREFER, "zone")] {
            spec.labels.insert(label.to_owned(), value.to_owned());
        }
        spec.endpoint.mode = EndpointMode::RoundRobin;
        let count = |world: &World, spec: &ServiceSpec, text: &str| {
            let all = warnings(&world.state, spec);
            all.iter().filter(|it| it.contains(text)).count()
        };
        let causes = ["published port", "dnsrr", "label `zone`"];
        assert_eq!(causes.map(|it| count(&world, &spec, it)), [1, 1, 1]);
        world.decide(|draft| {
            draft.change(Id::new(1), |node: &mut Node| {
                node.spec
                    .labels
                    .insert(ZONE_LABEL.to_owned(), "west".to_owned());
            });
        });
        spec.endpoint.mode = EndpointMode::Vip;
        spec.endpoint.ports.push(port(80));
        assert!(warnings(&world.state, &spec).is_empty());
    }
}
