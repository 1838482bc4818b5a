//! Names resolve to the backends of the load balancer.

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;

use super::cluster::{self, Cluster};
use super::{BadNames, Saved, Verdict, ask, known, told};

#[test]
fn names_leave_a_task_that_drains_unless_it_is_the_last() {
    let mut cluster = Cluster::default();
    for service in ["web", "pool"] {
        cluster.drain(service, "web-2");
    }
    let asker = cluster.asker("probe");
    for name in ["tasks.web", "pool", "tasks.pool"] {
        let others = known(&["10.0.1.3", "10.0.1.5"]);
        assert_eq!(told(&asker, name, RecordType::A), others, "{name}");
    }
    // All services have drained it.
    for name in ["web-2", "second"] {
        assert_eq!(told(&asker, name, RecordType::A), known(&[]), "{name}");
    }
    for endpoint in ["web-1", "web-3"] {
        cluster.drain("pool", endpoint);
    }
    let last = known(&["10.0.1.3", "10.0.1.4", "10.0.1.5"]);
    let asker = cluster.asker("probe");
    assert_eq!(told(&asker, "pool", RecordType::A), last);
    assert_eq!(told(&asker, "web-2", RecordType::A), known(&["10.0.1.4"]));
}

#[test]
fn a_task_without_weight_is_found_by_its_own_name_only() {
    let mut cluster = Cluster::default();
    for service in &mut cluster.0.services {
        let web_1 = &mut service.value.backends[0].value;
        web_1.weight = topology::raw::Field::Given(topology::raw::Located { line: 1, value: 0 });
    }
    let asker = cluster.asker("probe");
    assert_eq!(
        told(&asker, "pool", RecordType::A),
        known(&["10.0.1.4", "10.0.1.5"])
    );
    assert_eq!(told(&asker, "web-1", RecordType::A), known(&["10.0.1.3"]));
}

#[test]
fn a_name_leads_to_the_network_on_which_its_own_service_has_tasks() {
    for (other, expected) in [("db.old", "10.0.2.99"), ("another", "10.0.1.99")] {
        let mut cluster = Cluster::default();
        cluster.service("db", &["web-1"]).vips = vec!["10.0.1.99".into()];
        cluster.drain("db", "web-1");
        let other = cluster.service(other, &["relic"]);
        (other.network, other.aliases, other.vips) =
            ("old".into(), vec!["db".into()], vec!["10.0.2.99".into()]);
        assert_eq!(
            told(&cluster.index().on_all_networks(), "db", RecordType::A),
            known(&[expected])
        );
    }
}

#[test]
fn services_that_share_a_name_are_found_by_it() {
    let mut cluster = Cluster::default();
    cluster.service("green", &["web-1"]).aliases = vec!["www".into(), "green".into()];
    for endpoint in [0, 1] {
        cluster.0.endpoints[endpoint].value.aliases = vec!["both".into(), "web".into()];
    }
    let asker = cluster.asker("probe");
    let vips = known(&["10.0.1.128", "10.0.1.130"]);
    assert_eq!(told(&asker, "www", RecordType::A), vips);
    assert_eq!(
        told(&asker, "both", RecordType::A),
        known(&["10.0.1.2", "10.0.1.3"])
    );
    // A name of a service is not that of a task, too.
    assert_eq!(told(&asker, "web", RecordType::A), known(&["10.0.1.128"]));
}

#[test]
fn a_service_without_tasks_is_known() {
    let mut cluster = Cluster::default();
    for service in &mut cluster.0.services {
        service.value.backends.clear();
    }
    let asker = cluster.asker("probe");
    assert_eq!(told(&asker, "web", RecordType::A), known(&["10.0.1.128"]));
    assert_eq!(told(&asker, "pool", RecordType::A), known(&[]));
}

#[test]
fn names_go_before_a_change_and_come_after_it() {
    let now = Cluster::default();
    let mut coming = Cluster::default();
    coming.drain("pool", "web-1");
    coming
        .0
        .services
        .retain(|it| it.value.name != "open".into());
    coming.endpoint("late", "app");
    coming.service("new", &["late"]);
    let (now, coming) = (now.index(), coming.index());
    let between = now.between(&coming);
    let ask_in = |index, name| ask(&cluster::asker(index, "probe"), name, RecordType::A);
    for name in ["late", "new", "tasks.new", "open"] {
        assert_eq!(ask_in(&between, name), Verdict::Forward, "{name}");
    }
    let asker = cluster::asker(&between, "probe");
    assert_eq!(
        told(&asker, "pool", RecordType::A),
        known(&["10.0.1.4", "10.0.1.5"])
    );
    assert_eq!(told(&asker, "web", RecordType::A), known(&["10.0.1.128"]));
    assert_eq!(
        told(&asker, "6.1.0.10.in-addr.arpa", RecordType::PTR),
        (ResponseCode::NXDomain, Vec::new())
    );
    assert!(matches!(ask_in(&coming, "late"), Verdict::Answer(_)));
}

#[test]
fn a_name_that_has_nothing_left_is_what_it_will_be() {
    let mut now = Cluster::default();
    let mut coming = now.clone();
    now.service("turn", &["web-1"]).endpoint_mode = "dnsrr".into();
    coming.service("turn", &["web-2"]).endpoint_mode = "dnsrr".into();
    let between = now.index().between(&coming.index());
    let asker = cluster::asker(&between, "probe");
    assert_eq!(told(&asker, "turn", RecordType::A), known(&["10.0.1.4"]));
}

#[test]
fn saved_names_are_answered_alike_and_only_for_the_nodes_own_tasks() {
    let index = Cluster::default().index();
    let saved = Saved::read(&index.save(&"n1".parse().unwrap())).unwrap();
    for endpoint in ["probe", "relic", "safe-1"] {
        let task =
            &index.topology().endpoints[&endpoint.parse::<model::EndpointName>().unwrap()].task;
        let (live, kept) = (
            index.asker(task).unwrap(),
            saved.asker(&task.namespace).unwrap(),
        );
        for name in [
            "web",
            "tasks.web.app",
            "relic",
            "_http._tcp.web",
            "example.org",
        ] {
            for kind in [RecordType::A, RecordType::AAAA, RecordType::SRV] {
                assert_eq!(ask(&kept, name, kind), ask(&live, name, kind), "{name}");
            }
        }
    }
    let others = Saved::read(&index.save(&"n2".parse().unwrap())).unwrap();
    let probe = &index.topology().endpoints[&"probe".parse::<model::EndpointName>().unwrap()].task;
    assert!(others.asker(&probe.namespace).is_none());
    assert_eq!(Saved::read(b"\x07").unwrap_err(), BadNames);
}
