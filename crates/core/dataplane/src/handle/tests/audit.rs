//! Audits repair and report changes by other programs.

use std::time::Duration;

use tokio::time::timeout;

use super::in_recycled_node;
use super::{desired, settings};
use crate::kernel::netns::Netns;
use crate::kernel::testing::{Namespace, run};
use crate::{AuditOutcome, Dataplane};

/// The repairs reported by an audit without a new desired state; a second audit must find nothing.
async fn repaired(dataplane: &mut Dataplane, task: &Namespace) -> String {
    let full = desired(&[task]);
    let report = dataplane.audit(&full).await.unwrap();
    assert!(report.audited);
    let again = dataplane.audit(&full).await.unwrap();
    assert_eq!((again.changes, again.repaired.len()), (0, 0), "{again:?}");
    report.repaired.join("; ")
}

#[test]
fn repairs_are_reported_by_object() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let first = dataplane.apply(&desired(&[&task])).await.unwrap();
        assert!(first.changes > 0 && first.repaired.is_empty(), "{first:?}");
        let table = dataplane.names.table();
        let tunnel = dataplane.names.tunnel();
        let link = dataplane.reader().status().host_interfaces["web-1"].clone();
        let pins = dataplane.names.pins(&directory.join("bpf"));
        let pins = pins.display();
        let outside = [
            (format!("nft delete table inet {table}"), "nftables table"),
            (format!("ip link del {tunnel}"), "interface vx"),
            (format!("ip link del {link}"), "interface nd"),
            (
                "sysctl -q -w net.ipv4.ip_forward=0".to_owned(),
                "ip_forward",
            ),
            (
                format!("find {pins}/links -name from_uplink-* -delete"),
                "program from_uplink on eth0",
            ),
            (format!("rm {pins}/maps/FLOWS"), "pin of map FLOWS"),
            (format!("rm -r {pins}/maps"), "pin of map SERVICES"),
        ];
        for (damage, named) in outside {
            run(&damage);
            let reported = repaired(&mut dataplane, &task).await;
            assert!(reported.contains(named), "{damage}: {reported:?}");
        }
        let inside = [
            ("ip route flush table 28260", "route to"),
            ("ip rule del priority 100", "rule from"),
            ("ip address flush dev eth1", "address"),
            ("ip link set eth0 down", "state of eth0"),
            (
                "sysctl -q -w net.ipv4.conf.eth1.rp_filter=1",
                "setting ipv4/rp_filter",
            ),
        ];
        for (damage, named) in inside {
            task.run(damage);
            let reported = repaired(&mut dataplane, &task).await;
            assert!(reported.contains(named), "{damage}: {reported:?}");
        }
    });
}

#[test]
fn deleted_map_entries_are_restored() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired(&[&task])).await.unwrap();
        let maps = &dataplane.maps;
        let endpoints = maps.endpoints.entries().unwrap();
        maps.endpoints.remove(&endpoints[0].0).unwrap();
        maps.endpoints.remove(&endpoints[1].0).unwrap();
        let (key, value) = maps.services.entries().unwrap()[0];
        let spoilt = abi::Service {
            id: value.id + 1,
            ..value
        };
        maps.services.put(&key, &spoilt).unwrap();
        let (address, _) = maps.vtep_ids.entries().unwrap()[0];
        maps.vtep_ids.remove(&address).unwrap();
        let reported = repaired(&mut dataplane, &task).await;
        for named in [
            "2 entries of table endpoints",
            "1 entry of table frontends",
            "1 entry of table vteps",
        ] {
            assert!(reported.contains(named), "{reported:?}");
        }
        assert!(
            dataplane
                .maps
                .vtep_ids
                .entries()
                .unwrap()
                .iter()
                .any(|(applied, _)| *applied == address)
        );
    });
}

#[test]
fn a_new_address_in_the_same_subnet_outlives_the_old_one() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let mut wanted = desired(&[]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let [old, new] = [1, 4].map(|host| std::net::IpAddr::from([10, 255, 128, host]));
        wanted.node_addresses.remove(&old);
        wanted.node_addresses.insert(new, wanted.address);
        dataplane.apply(&wanted).await.unwrap();
        assert_eq!(dataplane.audit(&wanted).await.unwrap().repaired, [""; 0]);
    });
}

#[test]
fn requested_changes_are_no_repairs() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired(&[&one])).await.unwrap();
        let grown = dataplane.apply(&desired(&[&one, &two])).await.unwrap();
        assert!(!grown.audited && grown.changes > 0);
        assert_eq!(grown.repaired, Vec::<String>::new());
        run("ip address add 192.0.2.7/24 dev eth0");
        let moved = dataplane.audit(&desired(&[&one, &two])).await.unwrap();
        assert_eq!((moved.changes, moved.repaired.len()), (1, 0), "{moved:?}");

        // The edit does not look for the damage; the next audit does.
        run("sysctl -q -w net.ipv4.ip_forward=0");
        let mut edited = desired(&[&one, &two]);
        edited.backends.get_mut(&1).unwrap().weight = 3;
        let edit = dataplane.apply(&edited).await.unwrap();
        assert!(!edit.audited && edit.changes > 0, "{edit:?}");
        let audit = dataplane.audit(&edited).await.unwrap();
        assert_eq!(audit.repaired, ["setting net/ipv4/ip_forward"]);
    });
}

#[test]
fn foreign_changes_are_detected_and_own_passes_ignored() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let full = desired(&[&task]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut tampering = dataplane.tampering().unwrap();
        dataplane.apply(&full).await.unwrap();
        let link = dataplane.reader().status().host_interfaces["web-1"].clone();
        let pins = dataplane.names.pins(&directory.join("bpf"));
        let uplink = crate::watch::link_index("eth0").unwrap();
        for damage in [
            format!("nft delete table inet {}", dataplane.names.table()),
            format!("ip link set {link} down"),
            "sysctl -qw net.ipv4.ip_forward=0".to_owned(),
            format!("rm {}/links/from_uplink-{uplink}", pins.display()),
        ] {
            tampering.poll_in(0);
            let quiet = timeout(Duration::from_millis(1500), tampering.changed());
            assert!(quiet.await.is_err(), "before {damage}");
            run(&damage);
            // The kernel announces all other changes.
            tampering.poll_in(if damage.starts_with("rm ") { 0 } else { 3600 });
            let noticed = timeout(Duration::from_secs(10), tampering.changed());
            assert_eq!(noticed.await, Ok(Some(())), "{damage}");
            assert_eq!(dataplane.audit(&full).await.unwrap().repaired.len(), 1);
        }
    });
}

#[test]
fn new_and_removed_interfaces_are_no_repairs() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let full = desired(&[&task]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&full).await.unwrap();
        for others in [
            "ip link add theirs type bridge",
            "ip link set theirs up",
            "ip address add 10.90.0.1/24 dev theirs",
            "ip link del theirs",
        ] {
            run(others);
            let report = dataplane.audit(&full).await.unwrap();
            assert_eq!(report.repaired, Vec::<String>::new(), "{others}");
        }
        // The end of a task is no repair either: its interfaces disappear with its namespace, with
        // a delay.
        let namespace = Netns::open(task.path()).unwrap();
        drop(task);
        let report = dataplane.audit(&desired(&[])).await.unwrap();
        assert_eq!(report.repaired, Vec::<String>::new());
        drop(namespace);
    });
}

#[test]
fn flushed_routes_are_restored() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut tampering = dataplane.tampering().unwrap();
        let (tunnel, own) = (dataplane.names.encrypted(), dataplane.names.node_far());
        run(&format!("ip link add {tunnel} up type veth peer name far"));
        run(&format!("ip address add fd00:77::1/64 dev {tunnel} nodad"));
        dataplane.apply(&desired(&[&task])).await.unwrap();
        let routes = || {
            let lists = [
                run("ip route show 10.255.0.0/16"),
                run("ip route show 172.30.1.1"),
                run("ip -6 route show fd00:77::/64"),
                run(&format!("ip route show table local type local dev {own}")),
                task.run("ip route"),
                task.run("ip -6 route show fd00:1::/64"),
            ];
            assert!(lists.iter().all(|it| !it.is_empty()), "{lists:?}");
            lists
        };
        let before = routes();
        let quiet = timeout(Duration::from_millis(300), tampering.changed());
        assert!(quiet.await.is_err());
        run("ip route del 10.255.0.0/16");
        let noticed = timeout(Duration::from_secs(10), tampering.changed());
        assert_eq!(noticed.await, Ok(Some(())));
        for flush in ["ip route flush table main", "ip -6 route flush table main"] {
            run(flush);
            task.run(flush);
        }
        run(&format!("ip route flush table local dev {own}"));
        let reported = repaired(&mut dataplane, &task).await;
        assert!(reported.contains("route to 10.255.0.0/16"), "{reported}");
        assert_eq!(routes(), before);
    });
}

#[test]
fn an_audit_of_a_snapshot_ignores_later_edits_and_finds_all_else() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired(&[&one])).await.unwrap();
        for tasks in [&[&one][..], &[&one, &two], &[&one], &[], &[&one]] {
            let audit = dataplane.begin_audit().unwrap();
            assert!(!dataplane.apply(&desired(tasks)).await.unwrap().audited);
            assert_eq!(audit.run().await, AuditOutcome::Equal, "{}", tasks.len());
            assert_eq!(
                dataplane.begin_audit().unwrap().run().await,
                AuditOutcome::Equal,
                "{}",
                tasks.len()
            );
        }
        let audit = dataplane.begin_audit().unwrap();
        one.run("ip rule del priority 100");
        dataplane.apply(&desired(&[&one, &two])).await.unwrap();
        assert_eq!(audit.run().await, AuditOutcome::Different);
    });
}

#[test]
fn a_rejected_task_costs_no_full_pass() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired(&[&one])).await.unwrap();
        let mut both = desired(&[&one, &two]);
        drop(two);
        for weight in [2, 3] {
            both.backends[&1].weight = weight;
            assert_eq!(
                dataplane.apply(&both).await.unwrap_err().unattached,
                ["web-2".to_owned()].into()
            );
            assert_eq!(
                dataplane.maps.backends.get(&1).unwrap().unwrap().weight,
                weight
            );
        }
        dataplane.apply(&desired(&[&one])).await.unwrap();
        let status = dataplane.reader().status();
        assert_eq!(
            (status.full_passes, status.rejected.len(), status.problems),
            (1, 0, vec![])
        );
        assert_eq!(dataplane.audit(&desired(&[&one])).await.unwrap().changes, 0);
    });
}

#[test]
fn an_edit_hides_no_change_by_another_program() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        for damage in ["nft flush ruleset", "ip route del 10.255.0.0/16"] {
            dataplane.audit(&desired(&[&one])).await.unwrap();
            let mut tampering = dataplane.tampering().unwrap();
            assert!(
                timeout(Duration::from_millis(500), tampering.changed())
                    .await
                    .is_err()
            );
            run(damage);
            // It takes the notification, and waits for more.
            if timeout(Duration::from_millis(10), tampering.changed())
                .await
                .is_err()
            {
                assert!(
                    !dataplane
                        .apply(&desired(&[&one, &two]))
                        .await
                        .unwrap()
                        .audited
                );
                assert_eq!(
                    timeout(Duration::from_secs(10), tampering.changed()).await,
                    Ok(Some(())),
                    "{damage}"
                );
            }
        }
    });
}
