use super::*;
use crate::Protocol;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

fn service(pairs: &[(&str, &str)]) -> ServiceSpec {
    ServiceSpec {
        labels: labels(pairs),
        ..ServiceSpec::new("db".parse().unwrap(), &["serve"])
    }
}

fn network(name: &str, options: &[(&str, &str)]) -> NetworkSpec {
    NetworkSpec {
        driver_options: labels(options),
        ..NetworkSpec::named(name.parse().unwrap())
    }
}

#[test]
fn names_are_relative_to_the_stack_and_containers_cannot_pose_as_services() {
    let all = [
        "api",
        "shop_api",
        "edge_proxy",
        "container:api",
        "shop_cron",
    ];
    for (rule, expected) in [
        ("API:80", &["shop_api"][..]),
        ("service:api:80", &["api"]),
        ("edge_*", &["edge_proxy"]),
        ("c*", &["shop_cron"]),
        ("service:c*", &[]),
        ("container:api", &["container:api"]),
        ("*:53/udp", &all),
    ] {
        let policy = Policy::of_service(&service(&[(FROM, rule), (STACK_LABEL, "shop")]));
        let clients = policy.unwrap().from.unwrap().remove(0).peer;
        let matched: Vec<_> = all.into_iter().filter(|it| clients.matches(it)).collect();
        assert_eq!(matched, expected, "{rule}");
    }
}

#[test]
fn destinations_are_prefixes_of_both_families() {
    let text = "192.0.2.7:443, 10.0.0.0/8:53-54/udp\n[2001:db8::/32]:443,::/0";
    let rules = Policy::of_service(&service(&[(TO, text)]))
        .unwrap()
        .to
        .unwrap();
    let read = rules.iter().map(|it| {
        let ports = it.ports.map(|it| (it.protocol, it.first, it.last));
        (it.peer.clone(), ports)
    });
    let expected = [
        ("192.0.2.7/32", Some((Protocol::Tcp, 443, 443))),
        ("10.0.0.0/8", Some((Protocol::Udp, 53, 54))),
        ("2001:db8::/32", Some((Protocol::Tcp, 443, 443))),
        ("::/0", None),
    ];
    assert!(
        read.eq(
            expected.map(|(prefix, ports)| (Destination::Prefix(prefix.parse().unwrap()), ports))
        )
    );
}

#[test]
fn a_wildcard_stands_for_whole_labels_before_a_dns_name() {
    let spec = service(&[(TO, "API.example.com.:443, *.example.org")]);
    let rules = Policy::of_service(&spec).unwrap().to.unwrap();
    let allows = |name| rules.iter().any(|it| it.peer.has_name(name));
    assert!(
        ["api.example.com", "a.example.org", "a.b.example.org"]
            .into_iter()
            .all(allows)
    );
    assert!(
        !["a.api.example.com", "example.org", "badexample.org"]
            .into_iter()
            .any(allows)
    );
}

#[test]
fn mistakes_are_refused_and_never_open_a_service() {
    let long = "api,".repeat(MAX_RULES + 1);
    for (label, value, reason) in [
        (FROM, " ", "is empty"),
        (FROM, "api,none", "the only one"),
        (FROM, "api:0", "ports are"),
        (FROM, "api:90-80", "ports are"),
        (FROM, "api:80/sctp", "ports are"),
        (FROM, "10.0.0.0/8", "a client is"),
        (FROM, "a*b", "a client is"),
        (FROM, &long, "more than 256"),
        (TO, "db:443", "DNS name"),
        (TO, "*", "DNS name"),
        (TO, "a*.example.com", "DNS name"),
        (TO, "192.0.2.1/24", "host bits"),
        (MODE, "strict", "or `audit`"),
        ("netd.allow", "api", "unknown label"),
        ("netd.alow.from", "api", "unknown label"),
        ("netd.allow.form", "api", "unknown label"),
        ("netd.allow-from", "api", "unknown label"),
        ("Netd.Allow.From", "api", "unknown label"),
        ("ntd.allow.from", "api", "unknown label"),
    ] {
        let error = service(&[(label, value)]).check().unwrap_err().to_string();
        assert!(error.contains(reason), "{label}={value}: {error}");
    }
    for other in ["netdata.allow.from", "com.example.allow.from", "netd.tags"] {
        assert_eq!(service(&[(other, "x")]).check(), Ok(()));
    }
    assert!(network("app", &[(TO, "none")]).check().is_err());
    assert!(network("app", &[(ICC, "no")]).check().is_err());
}

#[test]
fn a_service_adds_to_the_default_of_each_network() {
    let networks = [
        network("closed", &[(ICC, "false")]),
        network("edge", &[(FROM, "proxy")]),
        network("open", &[]),
    ];
    let counts = |pairs: &[(&str, &str)]| {
        let policy = TaskPolicy::new("db".to_owned(), Some(&service(pairs)), &networks.each_ref());
        let policy = policy.unwrap();
        let from: Vec<_> = policy.from.values().map(Vec::len).collect();
        (from, policy.to.map(|it| it.len()))
    };
    assert_eq!(counts(&[]), (vec![0, 1], None));
    assert_eq!(counts(&[(FROM, "api")]), (vec![1, 2, 1], None));
    assert_eq!(counts(&[(MODE, "audit")]), (vec![0, 1, 0], Some(0)));
    assert_eq!(counts(&[(FROM, "api:x")]), (vec![0, 1, 0], Some(0)));
    assert_eq!(TaskPolicy::new(String::new(), None, &[&networks[2]]), None);
    let stored = network("old", &[(ICC, "no")]);
    assert_eq!(TaskPolicy::new(String::new(), None, &[&stored]), None);
}
