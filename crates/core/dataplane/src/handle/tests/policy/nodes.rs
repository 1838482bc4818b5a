//! Network policy between nodes and tasks.

use super::*;

#[test]
fn ingress_network_carries_only_published_ports_and_their_replies() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (tasks, other) = ([(); 3].map(|()| Namespace::new()), Namespace::new());
        plug(&other, NODES[1]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&tasks.each_ref());
        // The first ingress address is the network's own.
        let guarded = [2_u8, 3].map(|it| {
            (
                it,
                &tasks[usize::from(it - 1)],
                ip(&format!("10.255.0.{it}")),
            )
        });
        tasks.iter().chain([&other]).for_each(echo);
        dataplane.apply(&part(&desired, 0)).await.unwrap();
        apply_in(&other, &directory, &part(&desired, 1));
        let node = SocketAddr::new(ip("10.255.128.2"), 80);
        let mut streams = Vec::new();
        for (number, task, address) in guarded {
            streams.push(PORTS.map(|it| open(&other, (address, it).into())));
            desired.identities.insert((INGRESS, address), name(number));
            let policy = &mut desired.policy;
            policy
                .ingress
                .insert(task.path().to_owned(), Enforcement::Enforce);
            policy
                .gateways
                .insert(task.path().to_owned(), Enforcement::Enforce);
            policy.rules.insert(
                name(number),
                [(TCP, 80, 80), (UDP, 81, 81)]
                    .map(|it| rule(Peer::Any(INGRESS), Some(it)))
                    .into(),
            );
        }
        dataplane.apply(&part(&desired, 0)).await.unwrap();
        apply_in(&other, &directory, &part(&desired, 1));
        for ((_, task, address), mut streams) in guarded.into_iter().zip(streams) {
            assert_eq!(streams.each_mut().map(is_open), [true, false], "{address}");
            let cases = [(TCP, 80), (TCP, 81), (UDP, 80), (UDP, 81)];
            let reached =
                cases.map(|(protocol, port)| reaches(&other, protocol, (address, port).into()));
            assert_eq!(reached, [true, false, false, true], "{address}");
            for server in [node.ip(), ip("10.255.128.1"), ip(NODES[0]), ip(NODES[1])] {
                assert_eq!(
                    cases.map(|(protocol, port)| reaches(task, protocol, (server, port).into())),
                    [false; 4],
                    "{address} to {server}"
                );
            }
        }

        // A node is no task: only the rules for any client count.
        for round in 0..6 {
            let rules = random_rules(round);
            desired.policy.rules = policy(INGRESS, &rules, 0).rules;
            dataplane.apply(&part(&desired, 0)).await.unwrap();
            apply_in(&other, &directory, &part(&desired, 1));
            for (server, _, address) in guarded {
                for (protocol, port) in [(TCP, 80), (TCP, 81), (UDP, 80), (UDP, 81)] {
                    let expected = allows(&rules, (0, server), (protocol, port));
                    assert_eq!(
                        reaches(&other, protocol, (address, port).into()),
                        expected,
                        "round {round}: {protocol} to {address}:{port}"
                    );
                }
            }
        }
    });
}
