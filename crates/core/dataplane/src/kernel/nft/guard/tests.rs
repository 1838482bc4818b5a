use std::time::Duration;

use super::super::{observe, replace};
use super::*;
use crate::kernel::testing::{Namespace, in_node, run};
use crate::kernel_state::Firewall;

fn guard() -> Guard {
    Guard {
        gateways: "ng012345".to_owned(),
        v4: true,
        v6: true,
        ..Guard::default()
    }
}

fn firewall(guard: Guard) -> Firewall {
    Firewall {
        table: "netd-guard".to_owned(),
        masquerade: None,
        guard: Some(guard),
    }
}

#[test]
fn incomplete_guard_chains_are_rejected() {
    in_node("192.0.2.1/24", |_| async {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let wide = Guard {
            v6: false,
            bridges: names(&["br0", "br1"]),
            open: names(&["eth1"]),
            ..guard()
        };
        for guard in [guard(), wide] {
            let wanted = firewall(guard);
            replace(&wanted).unwrap();
            assert_eq!(observe("netd-guard").unwrap(), Some(wanted.clone()));
            let listed = run("nft -a list chain inet netd-guard guard");
            let handle = listed
                .lines()
                .rev()
                .find_map(|line| line.split("# handle ").nth(1));
            run(&format!(
                "nft delete rule inet netd-guard guard handle {}",
                handle.unwrap()
            ));
            assert_ne!(observe("netd-guard").unwrap(), Some(wanted));
        }
    });
}

/// Whether a packet is forwarded from one interface to the other.
fn passes(from: &Namespace, to: &str) -> bool {
    let target = (to, 9);
    from.enter(|| {
        let socket = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect(target).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_millis(300)))
            .unwrap();
        // The destination host answers with a reset, so the packet arrived.
        let _ = socket.send(b"?");
        let answer = socket.recv(&mut [0]);
        answer.is_err_and(|it| it.kind() == std::io::ErrorKind::ConnectionRefused)
    })
}

#[test]
fn only_container_traffic_is_forwarded() {
    in_node("192.0.2.1/24", |_| async {
        let hosts = [Namespace::new(), Namespace::new(), Namespace::new()];
        for (host, number) in hosts.iter().zip(1..) {
            let path = host.path().display();
            run(&format!("ip link add far type veth peer name p{number}"));
            run(&format!("ip link set far netns {path}"));
            host.run(&format!("ip address add 10.{number}.0.2/24 dev far"));
            host.run("ip link set far up");
            host.run(&format!("ip route add default via 10.{number}.0.1"));
            run(&format!("ip link set p{number} up"));
        }
        // The third namespace is a container behind a bridge of other software.
        run("ip link add docker0 type bridge");
        run("ip link set docker0 up");
        run("ip link set p3 master docker0");
        for (link, number) in [("p1", 1), ("p2", 2), ("docker0", 3)] {
            run(&format!("ip address add 10.{number}.0.1/24 dev {link}"));
        }
        run("sysctl -q -w net.ipv4.ip_forward=1");
        assert!(passes(&hosts[0], "10.2.0.2"), "without a guard");
        replace(&firewall(guard())).unwrap();
        assert!(!passes(&hosts[0], "10.2.0.2"));
        assert!(passes(&hosts[2], "10.1.0.2"));
        assert!(!passes(&hosts[0], "10.3.0.2"), "an unpublished port");
        assert_eq!(dropped("netd-guard").unwrap(), Some(2));
        run("nft add table ip other");
        run("nft add chain ip other ports { type nat hook prerouting priority dstnat ; }");
        run("nft add rule ip other ports ip daddr 10.1.0.1 dnat to 10.3.0.2");
        assert!(passes(&hosts[0], "10.1.0.1"), "a published port");
        let own = Guard {
            bridges: ["docker0".to_owned()].into(),
            ..guard()
        };
        replace(&firewall(own)).unwrap();
        assert!(!passes(&hosts[0], "10.1.0.1"), "a bridge of the node's own");
        let open = Guard {
            open: ["p1", "p2"].map(str::to_owned).into(),
            ..guard()
        };
        replace(&firewall(open)).unwrap();
        assert!(passes(&hosts[0], "10.2.0.2"), "forwarded before");
        assert_eq!(dropped("netd-none").unwrap(), None);
    });
}
