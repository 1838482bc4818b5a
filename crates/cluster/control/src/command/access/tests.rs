use std::collections::BTreeMap;
use std::net::IpAddr;

use model::Id;
use model::spec::NetworkUse;
use model::spec::policy::TO;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;

use super::*;
use crate::testing::port;

/// The networks 0 to 2: an open one, and two with lists.
fn networks() -> Vec<NetworkSpec> {
    let network = |(name, list): (&str, Option<&str>)| {
        let mut spec = NetworkSpec::named(name.parse().unwrap());
        spec.driver_options
            .extend(list.map(|it| (FROM.to_owned(), it.to_owned())));
        spec
    };
    [
        ("open", None),
        ("narrow", Some("api")),
        ("wide", Some("api, job")),
    ]
    .map(network)
    .into()
}

fn access<'a>(spec: &'a ServiceSpec, all: &'a [NetworkSpec]) -> Access<'a> {
    let used = |number: &u128| {
        spec.task
            .networks
            .iter()
            .any(|used| used.network == Id::new(*number))
    };
    let networks = (0..).zip(all).filter(|(number, _)| used(number));
    Access {
        spec,
        networks: networks.map(|(_, network)| network).collect(),
    }
}

fn service(labels: &[(&str, &str)], joined: &[u128], ports: &[(i64, &str)]) -> ServiceSpec {
    let mut spec = ServiceSpec::new("web".parse().unwrap(), &["serve"]);
    spec.labels
        .extend(labels.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
    spec.task.networks = joined
        .iter()
        .map(|it| NetworkUse {
            network: Id::new(*it),
            aliases: Vec::new(),
        })
        .collect();
    let published = |(number, from): &(i64, &str)| PublishSpec {
        from: from.parse().unwrap_or_default(),
        ..port(*number)
    };
    spec.endpoint.ports = ports.iter().map(published).collect();
    spec
}

fn warnings(old: &ServiceSpec, new: &ServiceSpec, replaces_all: bool) -> String {
    let all = networks();
    access(old, &all)
        .changes(&access(new, &all), replaces_all)
        .join("; ")
}

#[test]
fn a_wider_list_is_warned_of_unless_the_command_has_named_it() {
    let [old, new] = ["a", "a,c"].map(|it| service(&[(FROM, it)], &[0], &[]));
    assert_eq!(
        warnings(&old, &new, true),
        "service web admits more clients: c"
    );
    assert_eq!(warnings(&old, &new, false), "");
    assert_eq!(warnings(&new, &old, false), "");
    assert!(warnings(&new, &old, true).ends_with("rules that allow: c"));
}

#[test]
fn a_service_that_falls_back_to_the_list_of_its_network_names_the_clients_that_it_loses() {
    let old = service(&[(FROM, "job")], &[1], &[]);
    assert!(warnings(&old, &service(&[], &[1], &[]), false).ends_with("rules that allow: job"));
}

#[test]
fn an_audit_lifts_the_list_of_a_network() {
    let audited = service(&[(MODE, "audit")], &[1], &[]);
    assert!(warnings(&service(&[], &[1], &[]), &audited, false).ends_with("no longer enforced"));
}

#[test]
fn a_network_is_measured_against_the_one_that_it_replaces() {
    let on = |joined| service(&[], joined, &[]);
    assert!(warnings(&on(&[1]), &on(&[0]), false).ends_with("of network narrow: open has none"));
    assert!(warnings(&on(&[1]), &on(&[2]), true).ends_with("more clients: job"));
    assert!(warnings(&on(&[2]), &on(&[1]), true).ends_with("rules that allow: job"));
}

#[test]
fn a_port_that_admits_more_clients_is_warned_of() {
    let with = |from| service(&[], &[], &[(80, from)]);
    let warnings = |from| warnings(&with("192.0.2.0/25"), &with(from), true);
    assert_eq!(
        warnings(""),
        "port 80 of web loses its list of clients, and is open to all"
    );
    assert!(warnings("192.0.2.0/24").ends_with("in place of 192.0.2.0/25"));
    assert!(warnings("192.0.2.0/26").ends_with("in place of 192.0.2.0/25"));
    assert!(warnings("203.0.113.0/24").ends_with("in place of 192.0.2.0/25"));
}

const SOURCES: [&str; 3] = ["192.0.2.0/24", "192.0.2.0/25", "198.51.100.0/24"];

fn any_service() -> impl Strategy<Value = ServiceSpec> {
    let label = |name, values: &[&'static str]| {
        proptest::option::of(select(values.to_vec()).prop_map(move |it| (name, it)))
    };
    let labels = vec![
        label(FROM, &["none", "api", "j*", "*"]),
        label(TO, &["none", "192.0.2.0/25", "192.0.2.0/24"]),
        label(MODE, &["enforce", "enforce", "audit"]),
        label(ServiceSpec::PORTS_FROM, &SOURCES),
    ];
    let ports = proptest::collection::btree_map(
        80..83_i64,
        (80..82_u16, select([&SOURCES[..], &[""]].concat())),
        0..3,
    );
    (labels, subsequence(vec![0, 1, 2], 0..3), ports).prop_map(|(labels, joined, ports)| {
        let mut spec = service(
            &Vec::from_iter(labels.into_iter().flatten()),
            &joined,
            &Vec::from_iter(ports.iter().map(|(number, it)| (*number, it.1))),
        );
        for (port, (target, _)) in spec.endpoint.ports.iter_mut().zip(ports.values()) {
            port.target = i64::from(*target).try_into().unwrap();
        }
        spec
    })
}

/// Whether each probe gets through: of a client to a network or a port, and of the service to the outside.
fn probe(access: &Access<'_>) -> BTreeMap<String, bool> {
    let (policy, mut all) = (access.enforced(), BTreeMap::new());
    for network in &access.networks {
        let rules = policy.as_ref().and_then(|it| it.from.get(&network.name));
        for client in ["api", "job", "other"] {
            all.insert(
                format!("{client} on {}", network.name),
                rules.is_none_or(|all| all.iter().any(|it| it.peer.matches(client))),
            );
        }
    }
    for address in
        ["192.0.2.1", "192.0.2.200", "198.51.100.1"].map(|it| it.parse::<IpAddr>().unwrap())
    {
        let rules = policy.as_ref().and_then(|it| it.to.as_ref());
        let has_it = |it: &Rule<_>| matches!(it.peer, model::policy::Destination::Prefix(prefix) if prefix.contains(address));
        all.insert(
            format!("to {address}"),
            rules.is_none_or(|all| all.iter().any(has_it)),
        );
        for port in &access.spec.endpoint.ports {
            let list = access.spec.clients(port);
            let passes = list.is_empty() || list.iter().any(|it| it.contains(address));
            all.insert(format!("{address} to {:?}", port.published), passes);
        }
    }
    all
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4000, rng_seed: RngSeed::Fixed(52), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_refused_probe_gets_through_without_a_note(old in any_service(), new in any_service()) {
        let all = networks();
        let (old, new) = (access(&old, &all), access(&new, &all));
        let before = probe(&old);
        let lifted = probe(&new).into_iter().find(|(name, passes)| *passes && before.get(name) == Some(&false));
        prop_assert!(lifted.is_none() || !old.changes(&new, true).is_empty(), "{lifted:?}");
    }

    #[test]
    fn an_unchanged_service_has_no_warning(spec in any_service()) {
        prop_assert_eq!(warnings(&spec, &spec, true), "");
    }
}

#[test]
fn a_deploy_names_the_audit_that_it_ends() {
    let audited = service(&[(MODE, "audit")], &[1], &[]);
    assert!(
        warnings(&audited, &service(&[], &[1], &[]), true).contains("audit of service web ends")
    );
    let open = service(&[(MODE, "audit")], &[0], &[]);
    assert!(warnings(&open, &service(&[], &[0], &[]), true).contains("ends, and it has no lists"));
    assert_eq!(
        warnings(&audited, &service(&[(MODE, "enforce")], &[1], &[]), true),
        ""
    );
}

#[test]
fn a_port_that_refuses_clients_whom_no_command_has_named_is_warned_of() {
    let [wide, narrow] = ["192.0.2.0/24", "192.0.2.0/25"].map(|list| {
        let mut spec = service(&[(ServiceSpec::PORTS_FROM, list)], &[], &[]);
        spec.endpoint.ports.push(port(8080));
        spec
    });
    assert!(warnings(&wide, &narrow, true).ends_with("in place of 192.0.2.0/24"));
    assert_eq!(warnings(&wide, &narrow, false), "");
}
