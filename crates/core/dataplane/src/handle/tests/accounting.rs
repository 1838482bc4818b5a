//! The traffic map, blocks and rates, with real traffic on one node.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use abi::protocol::TCP;
use abi::{DropReason, Rate};
use model::persistent::Persistent as _;

use super::in_recycled_node;
use super::policy::{addresses, echo, ip, is_open, open, reaches, services};
use super::settings;
use crate::Dataplane;
use crate::kernel::testing::Namespace;
use crate::traffic::{TrafficCount, open_connections};

#[test]
fn connections_are_counted_once_by_their_client() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (client, server) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane
            .apply(&services(&[&client, &server]))
            .await
            .unwrap();
        echo(&server);
        for address in addresses(2) {
            let mut stream = open(&client, (address, 80).into());
            stream.write_all(&[0; 999]).unwrap();
            stream.read_exact(&mut [0; 999]).unwrap();
            let listed = open_connections(client.path(), &[]).unwrap();
            assert!(open_connections(server.path(), &[]).unwrap().is_empty());
            assert!(dataplane.reader().closed_connections().unwrap().is_empty());
            stream.shutdown(Shutdown::Write).unwrap();
            assert_eq!(stream.read(&mut [0]).unwrap(), 0);
            drop(stream);
            assert!(!reaches(&client, TCP, (address, 82).into()));

            let (open, closed) = (
                &listed[..],
                dataplane.reader().closed_connections().unwrap(),
            );
            let with_port = |port| closed.iter().find(|it| it.port == port).unwrap();
            let backend = addresses(2)[usize::from(address.is_ipv6())];
            for it in [&open[0], with_port(80), with_port(82)] {
                assert_eq!(
                    (it.namespace.as_deref(), it.server),
                    (Some(client.path()), Some(backend))
                );
            }
            let sums = |it: &TrafficCount| {
                (
                    it.connections,
                    it.failures,
                    it.sent,
                    it.received,
                    it.rtt_us > 0,
                )
            };
            assert_eq!((open.len(), closed.len()), (1, 2));
            assert_eq!(sums(&open[0].count), (1, 0, 1001, 1000, true));
            assert_eq!(sums(&with_port(80).count), (1, 0, 1002, 1001, true));
            assert_eq!(sums(&with_port(82).count), (0, 1, 0, 0, false));
        }
    });
}

#[test]
fn a_block_cuts_connections_and_a_rate_limits_each_client() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (task, outside) = (Namespace::new(), Namespace::new());
        super::policy::plug(&outside, "192.0.2.100");
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = super::desired(&[&task]);
        desired.backends.for_each_mut(|it| it.port = 80);
        let rate = Rate {
            count: 3,
            is_per_minute: true,
        };
        desired.published.for_each_mut(|it| it.rate = Some(rate));
        dataplane.apply(&desired).await.unwrap();
        echo(&task);
        let port = SocketAddr::new(ip("192.0.2.1"), 8080);
        let is_ignored = || {
            let attempt = || TcpStream::connect_timeout(&port, Duration::from_millis(100));
            outside
                .enter(attempt)
                .is_err_and(|it| it.kind() == std::io::ErrorKind::TimedOut)
        };
        let mut streams = [(); 3].map(|()| open(&outside, port));
        assert!(is_ignored() && streams.iter_mut().all(is_open));
        assert_eq!(
            dataplane.reader().drops().unwrap()[DropReason::RateLimited as usize].count,
            1
        );

        outside.run("ip address flush dev wire");
        outside.run("ip address add 192.0.2.101/24 dev wire");
        let mut stream = open(&outside, port);
        desired.blocked.insert("192.0.2.96/28".parse().unwrap());
        dataplane.apply(&desired).await.unwrap();
        stream
            .set_read_timeout(Some(Duration::from_millis(100)))
            .unwrap();
        stream.write_all(b"x").unwrap();
        assert!(stream.read(&mut [0]).is_err() && is_ignored());
        assert!(dataplane.reader().drops().unwrap()[DropReason::Blocked as usize].count >= 2);
        desired.blocked.clear();
        dataplane.apply(&desired).await.unwrap();
        open(&outside, port);
    });
}
