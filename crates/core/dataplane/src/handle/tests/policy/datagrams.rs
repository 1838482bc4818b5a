//! Traffic that passes without a rule, and the limit of a service's denials.

use super::*;

/// Time in which the verdict on a datagram ends, with the slowest timer.
const TWO_TICKS: Duration = Duration::from_millis(20);

fn socket(task: &Namespace, port: u16, peer: (u8, u16)) -> UdpSocket {
    let socket = task.enter(|| UdpSocket::bind(("0.0.0.0", port)).unwrap());
    socket.connect((addresses(peer.0)[0], peer.1)).unwrap();
    socket.set_read_timeout(Some(WAIT)).unwrap();
    socket
}

#[test]
fn requests_get_replies_at_low_ports_and_answers_keep_no_port_open() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (peer, guarded) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&[&peer, &guarded]);
        desired
            .policy
            .attachments
            .insert("web-2".to_owned(), Enforcement::Enforce);
        desired
            .policy
            .rules
            .insert(name(2), vec![rule(Peer::Any(NET), None)]);
        dataplane.apply(&desired).await.unwrap();
        let pass = |from: &UdpSocket, to: &UdpSocket| {
            from.send(b"x").and_then(|_| to.recv(&mut [0])).unwrap()
        };
        let pairs =
            [(2000, 53), (2001, 50_000), (50_001, 54), (50_002, 50_003)].map(|(client, server)| {
                (
                    socket(&peer, client, (2, server)),
                    socket(&guarded, server, (1, client)),
                )
            });
        for (client, server) in &pairs {
            pass(client, server);
        }
        desired.policy.rules.clear();
        dataplane.apply(&desired).await.unwrap();
        std::thread::sleep(TWO_TICKS);
        for (client, server) in &pairs {
            pass(server, client);
            assert!(!is_echoed(client), "{client:?}");
        }
        echo(&peer);
        for port in [123, 1024, 32_767, 32_768] {
            assert!(is_echoed(&socket(&guarded, port, (1, 80))), "{port}");
        }
    });
}

#[test]
fn a_verdict_holds_for_one_client_and_port_in_a_burst() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let tasks = [(); 3].map(|()| Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&tasks.each_ref());
        let guarded = ("web-2".to_owned(), Enforcement::Enforce);
        desired.policy.attachments.extend([guarded]);
        let allowed = rule(Peer::Client(NET, name(1)), Some((UDP, 80, 80)));
        desired.policy.rules.insert(name(2), vec![allowed]);
        dataplane.apply(&desired).await.unwrap();
        echo(&tasks[1]);
        let [allowed, port, client] = [(0, 80), (0, 81), (2, 80)]
            .map(|(task, port)| datagrams(&tasks[task], (addresses(2)[0], port).into()));
        for other in [&port, &client].repeat(20) {
            assert!(is_echoed(&allowed) && !is_echoed(other), "{other:?}");
        }
    });
}

#[test]
fn a_server_that_keeps_sending_opens_no_way_through_its_vip() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (guarded, peer) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&[&guarded, &peer]);
        dataplane.apply(&desired).await.unwrap();
        let server = socket(&guarded, 4000, (2, 50_000));
        let client = peer.enter(|| UdpSocket::bind("0.0.0.0:50000").unwrap());
        let send = || client.send_to(b"x", (addresses(1)[2], 4000)).unwrap();
        send();
        server.recv(&mut [0]).unwrap();
        let policy = ("web-1".to_owned(), Enforcement::Enforce);
        desired.policy.attachments.extend([policy]);
        dataplane.apply(&desired).await.unwrap();
        for _ in 0..5 {
            send();
            server.send(b"x").unwrap();
        }
        assert!(server.recv(&mut [0]).is_err());
    });
}

#[test]
fn requests_to_a_vip_get_replies_between_any_ports() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (peer, guarded) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&[&peer, &guarded]);
        dataplane.apply(&desired).await.unwrap();
        let bind = |task: &Namespace, port| {
            let socket = task.enter(|| UdpSocket::bind(("0.0.0.0", port)).unwrap());
            socket
                .set_read_timeout(Some(WAIT))
                .map(|()| socket)
                .unwrap()
        };
        let (server, vip) = (bind(&peer, 40_000), (addresses(1)[2], 40_000));
        let [low, high, connected] = [5060, 51_820, 5061].map(|it| bind(&guarded, it));
        connected.connect(vip).unwrap();
        let policy = ("web-2".to_owned(), Enforcement::Enforce);
        desired.policy.attachments.extend([policy]);
        dataplane.apply(&desired).await.unwrap();
        for socket in [&low, &high, &connected] {
            let sent = match socket.peer_addr() {
                Ok(_) => socket.send(b"x"),
                Err(_) => socket.send_to(b"x", vip),
            };
            let (_, client) = sent.and_then(|_| server.recv_from(&mut [0])).unwrap();
            server.send_to(b"x", client).unwrap();
            assert!(socket.recv(&mut [0]).is_ok(), "{socket:?}");
        }
        // The request has opened the port to one port of the server.
        assert!(!is_echoed(&socket(&peer, 40_001, (2, 5060))));
    });
}

#[test]
fn answers_on_an_ephemeral_port_open_nothing_after_a_first_policy() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (peer, guarded) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&[&peer, &guarded]);
        dataplane.apply(&desired).await.unwrap();
        let pair = |own, other| {
            let own = socket(&guarded, own, (1, other));
            let port = own.local_addr().unwrap().port();
            (own, socket(&peer, other, (2, port)))
        };
        let (server, client) = (pair(51_820, 61_001), pair(0, 61_002));
        desired
            .policy
            .attachments
            .insert("web-2".to_owned(), Enforcement::Enforce);
        dataplane.apply(&desired).await.unwrap();
        let is_answered = |(own, other): &(UdpSocket, UdpSocket)| {
            own.send(b"x").and_then(|_| other.recv(&mut [0])).unwrap();
            other.send(b"x").and_then(|_| own.recv(&mut [0])).is_ok()
        };
        assert_eq!(
            [&server, &client, &pair(61_003, 61_004)].map(is_answered),
            [false, true, true]
        );

        // Either side may have begun between equal ports.
        desired
            .policy
            .attachments
            .insert("web-2".to_owned(), Enforcement::Audit);
        dataplane.apply(&desired).await.unwrap();
        assert!([&pair(7946, 7946), &client].into_iter().all(is_answered));
        let denials = dataplane.reader().denials().unwrap().denials;
        let audited = denials.iter().filter(|it| it.is_audit);
        assert_eq!(Vec::from_iter(audited.map(|it| it.port)), [7946]);
    });
}

#[test]
fn tasks_of_one_name_reach_each_other_but_containers_do_not() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let tasks = [(); 2].map(|()| Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&tasks.each_ref());
        let guarded = ("web-2".to_owned(), Enforcement::Enforce);
        desired.policy.attachments.extend([guarded]);
        echo(&tasks[1]);
        let container = format!("{}app", model::policy::CONTAINER);
        for (name, is_allowed) in [("app", true), (&container, false)] {
            for task in [1, 2] {
                desired
                    .identities
                    .insert((NET, addresses(task)[0]), name.into());
            }
            dataplane.apply(&desired).await.unwrap();
            let server = (addresses(2)[0], 80).into();
            assert_eq!(reaches(&tasks[0], TCP, server), is_allowed, "{name}");
        }
    });
}

#[test]
fn busy_service_displaces_no_denial_of_another() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let tasks = [(); 2].map(|()| Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&tasks.each_ref());
        desired
            .policy
            .attachments
            .extend(["web-1", "web-2"].map(|it| (it.to_owned(), Enforcement::Enforce)));
        dataplane.apply(&desired).await.unwrap();
        let reader = dataplane.reader();
        let first = reader.denials().unwrap();
        assert!(first.has_loss);
        reader.clear_denials(&first).unwrap();
        assert!(!reaches(&tasks[1], TCP, (addresses(1)[0], 80).into()));
        let scanner = tasks[0].enter(|| UdpSocket::bind("0.0.0.0:0").unwrap());
        for port in 1..10_000 {
            scanner.send_to(b"x", (addresses(2)[0], port)).unwrap();
        }
        let (reading, [quiet, busy]) = (
            reader.denials().unwrap(),
            [1, 2].map(|it| Identity::of(&name(it))),
        );
        assert!(!reading.has_loss && reading.denials.iter().any(|it| it.owner() == quiet));
        assert_eq!(reading.overflowed, [busy].into());
        reader.clear_denials(&reading).unwrap();
        assert_eq!(reader.denials().unwrap().denials, []);
    });
}
