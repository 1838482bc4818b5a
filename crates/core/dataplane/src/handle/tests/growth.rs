//! Maps that grow or appear, and programs that are loaded, when they are needed.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use abi::Rate;
use model::persistent::Persistent as _;

use super::connections::{connect, listen};
use super::program_cache::programs;
use super::{desired, settings, vip};
use crate::kernel::bpf::MOST_PICKS;
use crate::kernel::testing::{Namespace, in_node, run};
use crate::policy::Enforcement;
use crate::{Dataplane, Desired};

/// A server and a client, which is no backend.
fn pair(tasks: &[&Namespace; 2]) -> Desired {
    let mut wanted = desired(tasks);
    for client in [2, 102] {
        wanted.backends.get_mut(&client).unwrap().weight = 0;
    }
    wanted
}

#[test]
fn maps_grow_under_load_with_the_same_programs_and_exact_counts() {
    in_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = pair(&[&server, &client]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let (listener, before) = (listen(&server), programs(&directory));
        let (small, backend) = (dataplane.maps.loads.capacity(), wanted.backends[&2].clone());
        let more = (1000..1000 + small / 2).map(|id| (id, backend.clone()));
        wanted.backends.extend(more);

        let has_grown = std::sync::Arc::new(AtomicBool::new(false));
        let is_done = has_grown.clone();
        let load = std::thread::spawn(move || {
            let mut connections = 0;
            while connections < 10_000 && !is_done.load(Ordering::Relaxed) {
                connect(&client, "10.0.1.100:80", &listener);
                connections += 1;
            }
            (connections, client, listener)
        });
        dataplane.apply(&wanted).await.unwrap();
        has_grown.store(true, Ordering::Relaxed);
        let (connections, client, listener) = load.join().unwrap();
        connect(&client, "10.0.1.100:80", &listener);

        assert!(dataplane.maps.loads.capacity() > small);
        assert_eq!(programs(&directory), before);
        let counted = dataplane.maps.loads.get(&1).unwrap().unwrap();
        assert_eq!(counted.sockets_opened, connections + 1);
    });
}

#[test]
fn replaced_tables_make_room_in_an_array_that_cannot_grow() {
    in_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = pair(&[&server, &client]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.picks_capacity = MOST_PICKS;
        dataplane.apply(&wanted).await.unwrap();
        let (listener, backend) = (listen(&server), wanted.backends[&1].clone());

        for (added, is_full_pass) in [(10..20, false), (20..30, true)] {
            let much_later = Instant::now() + Duration::from_secs(3600);
            dataplane.quarantine.push((much_later, 0..MOST_PICKS));
            for id in added {
                wanted.backends.insert(id, backend.clone());
                wanted.services.get_mut(&vip(80)).unwrap().backends.push(id);
            }
            let report = if is_full_pass {
                dataplane.audit(&wanted).await
            } else {
                dataplane.apply(&wanted).await
            };
            assert_eq!(report.unwrap().audited, is_full_pass);
            connect(&client, "10.0.1.100:80", &listener);
        }
    });
}

#[test]
fn optional_maps_and_programs_appear_at_their_first_use() {
    in_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = pair(&[&server, &client]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let maps = dataplane.programs.pins().maps();
        let optional = ["AFFINITIES", "RATES", "REPLIES", "DENIALS"];
        let present = || optional.map(|name| maps.join(name).exists());
        dataplane.apply(&wanted).await.unwrap();
        assert_eq!(present(), [false; 4]);

        wanted.services.get_mut(&vip(80)).unwrap().affinity_seconds = 60;
        assert!(!dataplane.apply(&wanted).await.unwrap().audited);
        assert_eq!(present(), [true, false, false, false]);
        connect(&client, "10.0.1.100:80", &listen(&server));
        let affinities = crate::recycling::entries(&maps.join("AFFINITIES"));
        assert_eq!(affinities.unwrap().len(), 1);

        let rate = Rate {
            count: 10,
            is_per_minute: false,
        };
        wanted.published.for_each_mut(|port| port.rate = Some(rate));
        dataplane.apply(&wanted).await.unwrap();
        assert_eq!(present(), [true, true, false, false]);

        let guarded = &mut wanted.policy.attachments;
        guarded.insert("web-1".to_owned(), Enforcement::Enforce);
        dataplane.apply(&wanted).await.unwrap();
        assert_eq!(present(), [true; 4]);

        let is_loaded = || (programs(&directory).keys()).any(|pin| pin.ends_with("from_uplink_ip"));
        assert!(!is_loaded());
        run("ip tuntap add tun0 mode tun");
        run("ip link set tun0 up");
        dataplane.audit(&wanted).await.unwrap();
        assert!(is_loaded());
    });
}

#[test]
fn maps_of_nodes_grow_for_ten_thousand() {
    in_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = pair(&[&server, &client]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let before = dataplane.maps.vteps.range(0..3).unwrap();
        assert_eq!(dataplane.maps.vteps.capacity(), 4096);

        // This namespace has no route to them.
        let first = Ipv4Addr::new(198, 18, 0, 0).to_bits();
        let nodes = (first..first + 10_000).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits)));
        wanted.vteps.extend(nodes);
        dataplane.apply(&wanted).await.unwrap();
        assert_eq!(dataplane.maps.vteps.range(0..3).unwrap(), before);
        let (last, node) = dataplane.status.vteps.last_key_value().unwrap();
        assert_eq!(*last, 10_002);
        connect(&client, "10.0.1.100:80", &listen(&server));

        // The task that measures paths has the new map, too.
        let (paths, start) = (&dataplane.maps.routing.paths, Instant::now());
        while paths.get(last).unwrap().unwrap().address != (*node).into() {
            assert!(start.elapsed() < Duration::from_secs(120));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
}
