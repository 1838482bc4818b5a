//! Open connections while addresses move and tasks are lost.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use abi::DropReason;
use model::persistent::Persistent as _;

use super::in_recycled_node;
use super::{desired, settings};
use crate::kernel::testing::{Namespace, run};
use crate::{Dataplane, Location};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A client on the node's link.
fn client() -> Namespace {
    let client = Namespace::new();
    run(&format!(
        "ip link set wire netns {}",
        client.path().display()
    ));
    client.run("ip address add 192.0.2.100/24 dev wire");
    client.run("ip link set wire up");
    client
}

pub(super) fn listen(task: &Namespace) -> TcpListener {
    task.enter(|| TcpListener::bind("0.0.0.0:8080").unwrap())
}

/// Both ends of a new connection.
pub(super) fn connect(
    from: &Namespace,
    to: &str,
    listener: &TcpListener,
) -> (TcpStream, TcpStream) {
    let near = from.enter(|| TcpStream::connect_timeout(&to.parse().unwrap(), TIMEOUT).unwrap());
    let (far, _) = listener.accept().unwrap();
    for end in [&near, &far] {
        end.set_read_timeout(Some(TIMEOUT)).unwrap();
    }
    (near, far)
}

#[test]
fn connections_survive_until_a_moved_address_is_known() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (task, client) = (Namespace::new(), client());
        run("ip address add 192.0.2.50/32 dev eth0");
        let wanted = desired(&[&task]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let (mut near, mut far) = connect(&client, "192.0.2.50:8080", &listen(&task));

        // The maps of a node that has just got the address.
        let maps = &dataplane.maps;
        let floating = IpAddr::from([192, 0, 2, 50]).into();
        assert!(maps.addresses.remove(&floating).unwrap());
        for flows in [&maps.flows, &maps.embryos] {
            for (key, _) in flows.entries().unwrap() {
                flows.remove(&key).unwrap();
            }
        }
        near.write_all(b"x").unwrap();
        let deadline = Instant::now() + TIMEOUT;
        let dropped = || maps.dropped(DropReason::NoFlow).unwrap();
        while dropped().iter().all(|cpu| cpu.count == 0) {
            assert!(near.take_error().unwrap().is_none() && Instant::now() < deadline);
            std::thread::yield_now();
        }
        dataplane.audit(&wanted).await.unwrap();
        far.read_exact(&mut [0]).unwrap();
        far.write_all(b"y").unwrap();
        near.read_exact(&mut [0]).unwrap();
    });
}

#[test]
pub(super) fn listeners_on_routed_local_addresses_keep_their_packets() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (task, client) = (Namespace::new(), client());
        run("ip route add local 198.51.100.0/24 dev lo");
        client.run("ip route add default via 192.0.2.1");
        let listener = TcpListener::bind("0.0.0.0:8080").unwrap();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired(&[&task])).await.unwrap();
        let mut near = client.enter(|| TcpStream::connect("198.51.100.7:8080").unwrap());
        near.write_all(b"x").unwrap();
        listener.set_nonblocking(true).unwrap();
        let deadline = Instant::now() + TIMEOUT;
        while listener.accept().is_err() {
            assert!(Instant::now() < deadline, "the handshake does not complete");
            std::thread::yield_now();
        }
    });
}

#[test]
fn connections_outlast_a_silent_task_and_end_with_its_endpoint() {
    for socket_lb in [true, false] {
        in_recycled_node("192.0.2.1/24", move |directory| async move {
            let (lost, other, client) = (Namespace::new(), Namespace::new(), client());
            let mut wanted = desired(&[&lost, &other]);
            wanted.networks.for_each_mut(|it| it.socket_lb = socket_lb);
            let weigh = |wanted: &mut crate::Desired, weights: [u16; 2]| {
                wanted.backends.retain(|id, backend| {
                    backend.weight = weights[*id as usize % 100 - 1];
                    true
                });
            };
            weigh(&mut wanted, [1, 0]);
            let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
            dataplane.apply(&wanted).await.unwrap();
            let listener = listen(&lost);
            let mut connections = [
                connect(&other, "10.0.1.100:80", &listener),
                connect(&other, "10.0.1.100:82", &listener),
                connect(&client, "192.0.2.1:8080", &listener),
            ];

            weigh(&mut wanted, [0, 1]);
            dataplane.apply(&wanted).await.unwrap();
            for (near, far) in &mut connections {
                near.write_all(b"x").unwrap();
                far.read_exact(&mut [0]).unwrap();
            }

            wanted.backends.retain(|id, _| id % 100 != 1);
            let remove = |it: &mut crate::Service| it.backends.retain(|id| id % 100 != 1);
            wanted.services.for_each_mut(remove);
            wanted.published.for_each_mut(remove);
            let places = [
                Location::Attachment("web-1".to_owned()),
                Location::Gateway(lost.path().to_owned()),
            ];
            wanted
                .endpoints
                .retain(|_, it| !places.contains(&it.location));
            dataplane.apply(&wanted).await.unwrap();
            for (near, _) in &mut connections {
                let ended = near
                    .write_all(b"x")
                    .and_then(|()| near.read_exact(&mut [0]));
                let kind = ended.unwrap_err().kind();
                let ends = [ErrorKind::ConnectionReset, ErrorKind::ConnectionAborted];
                assert!(ends.contains(&kind), "{kind} with socket_lb = {socket_lb}");
            }
        });
    }
}

#[test]
fn flows_of_programs_that_leave_no_note_are_found_after_a_restart() {
    use abi::presence::{ABSENT, PRESENT, slot};
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = desired(&[&server, &client]);
        wanted.networks.for_each_mut(|net| net.socket_lb = false);
        wanted.backends.get_mut(&2).unwrap().weight = 0;
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let [tcp, udp] = [6, 17].map(|protocol| slot(super::NET, protocol));
        let state = |dataplane: &Dataplane, slot| dataplane.maps.presence.get(&slot).unwrap();
        assert_eq!(state(&dataplane, tcp), Some(ABSENT));
        let (mut near, mut far) = connect(&client, "10.0.1.100:80", &listen(&server));
        assert_eq!(state(&dataplane, tcp), Some(PRESENT));

        // As after a return to 0.10.0, whose programs have opened the flow.
        dataplane.maps.presence.put(&tcp, &ABSENT).unwrap();
        dataplane.maps.presence.put(&udp, &PRESENT).unwrap();
        dataplane.close();
        let dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        far.write_all(b"x").unwrap();
        near.read_exact(&mut [0]).unwrap();
        assert_eq!(state(&dataplane, udp), Some(ABSENT));
    });
}

#[test]
fn connections_and_their_counts_outlive_the_growth_of_the_maps() {
    crate::kernel::testing::in_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = desired(&[&server, &client]);
        wanted.networks.for_each_mut(|it| it.socket_lb = false);
        wanted.backends.retain(|id, it| {
            it.weight = (id % 100 == 1).into();
            true
        });
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let listener = listen(&server);
        let (mut near, mut far) = connect(&client, "10.0.1.100:80", &listener);
        let (small, backend) = (
            dataplane.maps.backends.capacity(),
            wanted.backends[&2].clone(),
        );
        wanted
            .backends
            .extend((1000..1000 + small).map(|id| (id, backend.clone())));
        assert_eq!(dataplane.apply(&wanted).await.unwrap().repaired, [""; 0]);

        near.write_all(b"x").unwrap();
        far.read_exact(&mut [0]).unwrap();
        let _second = connect(&client, "10.0.1.100:80", &listener);
        assert_eq!(
            dataplane
                .reader()
                .loads()
                .unwrap()
                .values()
                .map(abi::Load::active)
                .sum::<u64>(),
            2
        );
        dataplane.close();
        let restarted = Dataplane::open(settings(&directory)).await.unwrap();
        assert_eq!(
            restarted.maps.backends.count(|_, _| true).unwrap(),
            wanted.backends.len()
        );
    });
}

#[test]
fn backend_tables_grow_when_they_are_full_also_after_a_failed_and_an_interrupted_growth() {
    crate::kernel::testing::in_node("192.0.2.1/24", |directory| async move {
        let (server, client) = (Namespace::new(), Namespace::new());
        let mut wanted = desired(&[&server, &client]);
        wanted.backends.retain(|id, it| {
            it.weight = (id % 100 == 1).into();
            true
        });
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&wanted).await.unwrap();
        let (listener, pins) = (listen(&server), dataplane.programs.pins().clone());

        // netd ends when the copy has its pin, and no program yet.
        dataplane
            .maps
            .pin_copies(&pins, &[("SERVICES", 1 << 16)])
            .unwrap();
        dataplane.close();
        connect(&client, "10.0.1.100:80", &listener);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let service = wanted.services[&super::vip(82)].clone();
        wanted.services.insert(super::vip(83), service);
        dataplane.apply(&wanted).await.unwrap();
        connect(&client, "10.0.1.100:83", &listener);

        let small = dataplane.maps.backend_tables.capacity();
        let much_later = Instant::now() + Duration::from_secs(3600);
        dataplane.quarantine.push((much_later, 0..small));
        let backend = wanted.backends[&1].clone();
        wanted.backends.insert(3, backend);
        wanted
            .services
            .get_mut(&super::vip(83))
            .unwrap()
            .backends
            .push(3);
        let obstacle = pins.maps().join("PICKS_LARGER");
        std::fs::create_dir(&obstacle).unwrap();
        dataplane.apply(&wanted).await.unwrap_err();
        connect(&client, "10.0.1.100:83", &listener);

        std::fs::remove_dir(&obstacle).unwrap();
        dataplane.apply(&wanted).await.unwrap();
        assert!(dataplane.maps.backend_tables.capacity() > small);
        assert_eq!(dataplane.audit(&wanted).await.unwrap().changes, 0);
        connect(&client, "10.0.1.100:83", &listener);
    });
}
