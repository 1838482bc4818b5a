//! Applying states, with and without errors.

use std::path::PathBuf;
use std::time::Duration;

use super::in_recycled_node;
use super::{desired, settings};
use crate::kernel::testing::{Namespace, run};
use crate::{Attachment, Dataplane, Object, ProblemCode};

#[test]
fn state_is_reached_kept_and_removed() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let full = desired(&[&one, &two]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let report = dataplane.apply(&full).await.unwrap();
        assert!(report.changes > 40, "{report:?}");
        assert_eq!(dataplane.apply(&full).await.unwrap().changes, 0);
        let status = dataplane.reader().status();
        assert_eq!(status.overlay_mtu, Some(1450));
        assert_eq!(status.programs["from_task"].len(), 5);
        assert_eq!(status.programs["to_task"].len(), 2);

        // Another process takes over the present state.
        dataplane.close();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        assert_eq!(dataplane.apply(&full).await.unwrap().changes, 0);

        // Removing one task changes nothing else.
        let half = desired(&[&one]);
        dataplane.apply(&half).await.unwrap();
        assert_eq!(dataplane.apply(&half).await.unwrap().changes, 0);
        assert_eq!(dataplane.reader().status().programs["from_task"].len(), 3);
        assert!(!two.run("ip rule list").contains("100:"));

        let none = desired(&[]);
        dataplane.apply(&none).await.unwrap();
        assert_eq!(dataplane.apply(&none).await.unwrap().changes, 0);
        let links = run("ip -o link");
        assert!(
            !links.contains(": nd") && !links.contains(": ng"),
            "{links}"
        );
        assert!(!run("nft list ruleset").contains("masquerade"));
    });
}

#[test]
fn addresses_move_to_another_task_in_one_pass() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let [one, two, three] = std::array::from_fn(|_| Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        // A task replaces another; then two exchange their addresses.
        for tasks in [[&one, &two], [&three, &two], [&two, &three]] {
            dataplane.apply(&desired(&tasks)).await.unwrap();
            assert_eq!(dataplane.apply(&desired(&tasks)).await.unwrap().changes, 0);
        }
    });
}

#[test]
fn events_report_new_addresses_but_not_tasks() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut events = dataplane.events().unwrap();
        let quiet = Duration::from_millis(300);
        assert!(tokio::time::timeout(quiet, events.changed()).await.is_err());
        dataplane.apply(&desired(&[&task])).await.unwrap();
        assert!(tokio::time::timeout(quiet, events.changed()).await.is_err());

        run("ip address add 192.0.2.7/24 dev eth0");
        let patient = Duration::from_secs(5);
        assert_eq!(
            tokio::time::timeout(patient, events.changed()).await,
            Ok(Some(()))
        );
        assert_eq!(
            dataplane.audit(&desired(&[&task])).await.unwrap().changes,
            1
        );

        run("ip link add extra type veth peer name extra2");
        run("ip link set extra up");
        run("ip address add 198.51.100.1/24 dev extra");
        assert_eq!(
            tokio::time::timeout(patient, events.changed()).await,
            Ok(Some(()))
        );
        dataplane.audit(&desired(&[&task])).await.unwrap();
        assert!(dataplane.reader().status().programs["from_uplink"].contains("extra"));
        drop(tokio::time::timeout(quiet, events.changed()).await);
        let host = dataplane.reader().status().host_interfaces["web-1"].clone();
        run(&format!("ip link del {host}"));
        assert_eq!(
            tokio::time::timeout(patient, events.changed()).await,
            Ok(Some(()))
        );
        assert!(dataplane.audit(&desired(&[&task])).await.unwrap().changes > 0);

        run("ip link del extra");
        dataplane.audit(&desired(&[&task])).await.unwrap();
        assert!(!dataplane.reader().status().programs["from_uplink"].contains("extra"));
        assert_eq!(
            dataplane.audit(&desired(&[&task])).await.unwrap().changes,
            0
        );
    });
}

#[test]
fn dropping_chains_are_reported() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        // Not a table of iptables, where netd would add its rules.
        run("nft add table ip own");
        run("nft add chain ip own FORWARD { type filter hook forward priority 0; policy drop; }");
        // This policy is what a host's firewall should have.
        run("nft add chain ip own INPUT { type filter hook input priority 0; policy drop; }");
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired(&[])).await.unwrap();
        let problems = dataplane.reader().status().problems;
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert_eq!(problems[0].code, ProblemCode::ForeignFirewall);
        assert!(
            problems[0].message.contains("ip own FORWARD"),
            "{}",
            problems[0]
        );
    });
}

#[test]
fn damage_is_repaired() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let full = desired(&[&task]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&full).await.unwrap();
        let names = dataplane.reader().status().host_interfaces;
        for damage in [
            "ip link del eth0",
            "ip route flush table 28260",
            "ip rule del priority 100",
            "ip address flush dev eth1",
            "ip neighbour flush nud permanent dev eth1",
            "ip link set eth0 down",
            "sysctl -q -w net.ipv4.conf.eth1.rp_filter=1",
        ] {
            task.run(damage);
            assert!(
                dataplane.audit(&full).await.unwrap().changes > 0,
                "{damage}"
            );
            assert_eq!(dataplane.audit(&full).await.unwrap().changes, 0, "{damage}");
        }
        let table = format!("nft flush table inet {}", dataplane.names.table());
        let tunnel = dataplane.names.tunnel();
        for damage in [
            format!("ip link del {}", names["web-1"]),
            format!("ip link del {tunnel}"),
            format!("ip link set {tunnel} down"),
            "sysctl -q -w net.ipv4.ip_forward=0".to_owned(),
            table,
        ] {
            run(&damage);
            assert!(
                dataplane.audit(&full).await.unwrap().changes > 0,
                "{damage}"
            );
            assert_eq!(dataplane.audit(&full).await.unwrap().changes, 0, "{damage}");
        }
    });
}

#[test]
fn failed_pairs_are_removed_and_the_rest_is_applied() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        // The interface name is taken, so the pair cannot be created; the route exists, so the
        // other pair cannot be completed.
        one.run("ip link add eth0 type veth peer name other");
        two.run("ip link add other type veth peer name another");
        two.run("ip link set other up");
        two.run("ip link set another up");
        two.run("ip route add default dev other");
        let wanted = desired(&[&one, &two]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let error = dataplane.apply(&wanted).await.unwrap_err();
        assert!(error.applied);
        assert_eq!(error.unattached.len(), 2, "{error:?}");
        assert!(
            error
                .problems
                .iter()
                .any(|p| p.message.contains("create veth")),
            "{error}"
        );
        assert!(
            error
                .problems
                .iter()
                .any(|p| p.message.contains("add route 0.0.0.0/0")),
            "{error}"
        );
        assert!(
            !two.run("ip -o link").contains("eth1"),
            "a half-made pair stays"
        );
        assert!(
            two.run("ip -o link").contains("eth0"),
            "the other pair is made"
        );
        assert!(!dataplane.reader().status().problems.is_empty());

        // A pass without further changes succeeds as well.
        dataplane.close();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        assert!(dataplane.apply(&wanted).await.unwrap_err().applied);

        one.run("ip link del eth0");
        two.run("ip route del default dev other");
        dataplane.apply(&wanted).await.unwrap();
        assert_eq!(dataplane.apply(&wanted).await.unwrap().changes, 0);
        assert_eq!(dataplane.reader().status().problems, []);
    });
}

#[test]
fn invalid_namespace_fails_its_endpoint_only() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        for path in ["/run/netns/netd-does-not-exist", "/proc/thread-self/ns/net"] {
            let mut wanted = desired(&[&one, &two]);
            let attachment = wanted.attachments.get_mut("web-1").unwrap();
            attachment.namespace = PathBuf::from(path);
            let error = dataplane.apply(&wanted).await.unwrap_err();
            assert!(error.applied && error.maps_current, "{error:?}");
            assert_eq!(Vec::from_iter(error.unattached), ["web-1"]);
            let rejected = Vec::from_iter(dataplane.reader().status().rejected);
            let [(object, problem)] = &rejected[..] else {
                panic!("{rejected:?}");
            };
            assert_eq!(*object, Object::Endpoint("web-1".to_owned()));
            assert_eq!(problem.code, ProblemCode::Namespace);
            assert!(problem.message.contains(path), "{problem}");
            assert!(two.run("ip -o link").contains("eth0"));
        }
    });
}

#[test]
fn full_map_is_announced_and_blocks_no_removal() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let capacity = dataplane.maps.networks.capacity();
        let with = |numbers: std::ops::Range<u32>| {
            let mut wanted = desired(&[]);
            let network = crate::Network {
                subnets: Vec::new(),
                ..wanted.networks[&super::NET].clone()
            };
            let networks = numbers.map(|it| (abi::NetId(10_000 + it), network.clone()));
            wanted.networks.extend(networks);
            wanted
        };
        dataplane.apply(&with(0..capacity * 9 / 10)).await.unwrap();
        let problems = dataplane.reader().status().problems;
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert_eq!(problems[0].code, ProblemCode::Capacity);

        let error = dataplane.apply(&with(0..capacity - 1)).await.unwrap_err();
        assert!(error.applied && error.maps_current, "{error:?}");
        let last = Object::Network(abi::NetId(10_000 + capacity - 2));
        assert_eq!(
            Vec::from_iter(dataplane.reader().status().rejected.into_keys()),
            [last]
        );

        // The first pass makes room.
        dataplane.apply(&with(1..capacity - 1)).await.unwrap_err();
        dataplane.apply(&with(1..capacity - 1)).await.unwrap();
        assert!(dataplane.reader().status().rejected.is_empty());
    });
}

#[test]
fn missing_underlay_address_is_a_problem() {
    in_recycled_node("198.51.100.1/24", |directory| async move {
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let error = dataplane.apply(&desired(&[])).await.unwrap_err();
        assert!(!error.applied);
        assert_eq!(error.problems.len(), 1);
        assert_eq!(error.problems[0].code, ProblemCode::Underlay);
    });
}

#[test]
fn interface_name_moves_between_attachment_and_gateway() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let one = desired(&[&task]);
        let mut two = one.clone();
        let second = Attachment {
            interface: "eth1".to_owned(),
            addresses: vec!["10.0.1.99/24".parse().unwrap()],
            ..one.attachments["web-1"].clone()
        };
        two.attachments.insert("web-1b".to_owned(), second);
        two.gateways.get_mut(task.path()).unwrap().interface = "eth2".to_owned();
        for desired in [&one, &two, &one] {
            dataplane.apply(desired).await.unwrap();
            assert_eq!(dataplane.apply(desired).await.unwrap().changes, 0);
        }
    });
}
