use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};

use swim::{Cluster, Difference, JoinError, Key, KeyRing, Reason, Settings, StartError};

use crate::site::{Site, alive, until};

fn refused(node: &Cluster, reason: Reason) -> u64 {
    let all = node.refusals().into_iter();
    all.filter(|refusal| refusal.reason == reason)
        .map(|refusal| refusal.count)
        .sum()
}

/// Starts node 1, and node 2 with a difference; returns the error of node 2.
async fn clash(site: &Site, change: impl FnOnce(&mut Settings)) -> (Cluster, JoinError) {
    let first = site.start(1).await;
    let mut settings = site.settings(2);
    change(&mut settings);
    match Cluster::start(settings).await {
        Err(StartError::Join(error)) => (first, error),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn another_key_is_refused_on_both_sides() {
    let other = KeyRing::in_memory(Key::random());
    let (first, error) = clash(&Site::new(21), |settings| settings.keys = other).await;
    assert!(matches!(error, JoinError::OtherKey { .. }), "{error}");
    until("counted", || refused(&first, Reason::OtherKey) > 0).await;
    assert_eq!(alive(&first), 1);
}

#[tokio::test]
async fn plaintext_is_refused_by_both_ways() {
    let site = Site::new(22);
    let node = site.start(1).await;
    // An "alive" message as memberlist writes it without encryption.
    let plaintext = b"\x06\x10plaintext member";
    let socket = UdpSocket::bind((site.address(9).ip(), 0)).unwrap();
    socket.send_to(plaintext, site.address(1)).unwrap();
    until("the datagram", || refused(&node, Reason::NotSealed) == 1).await;

    let mut stream = TcpStream::connect(site.address(1)).unwrap();
    stream.write_all(plaintext).unwrap();
    until("the connection", || refused(&node, Reason::NotSealed) == 2).await;
    let answer = tokio::task::spawn_blocking(move || {
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        answer
    });
    let answer = answer.await.unwrap();
    assert!(
        !answer.windows(4).any(|word| word == b"seal"),
        "no answer in plaintext"
    );
    assert_eq!(alive(&node), 1);
}

#[tokio::test]
async fn a_huge_or_broken_message_is_refused() {
    let site = Site::new(23);
    let node = site.start(1).await;
    let send = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(site.address(1)).unwrap();
        stream.write_all(bytes).unwrap();
    };
    send(&[0xd2, 0xff, 0xff, 0xff, 0xff]);
    until("oversized", || refused(&node, Reason::Oversized) == 1).await;
    send(&[0xd2, 0, 0, 1, 0, 1, 2, 3]);
    until("truncated", || refused(&node, Reason::Truncated) == 1).await;
}

#[tokio::test]
async fn another_cluster_is_refused_on_both_sides() {
    let blue = "blue".to_owned();
    let (first, error) = clash(&Site::new(24), |settings| settings.cluster = blue).await;
    let text = format!("{}", std::error::Error::source(&error).unwrap());
    assert_eq!(text, "it belongs to cluster `test`, this node to `blue`");
    until("counted", || refused(&first, Reason::OtherCluster) > 0).await;
    assert_eq!(alive(&first), 1);
}

#[tokio::test]
async fn another_version_or_port_is_refused_on_both_sides() {
    let (first, error) = clash(&Site::new(25), |settings| settings.payload_version = 2).await;
    let version = Difference::Version { ours: 2, theirs: 1 };
    assert!(matches!(error, JoinError::Different { difference, .. } if difference == version));
    until("counted", || refused(&first, Reason::OtherVersion) > 0).await;

    let (first, error) = clash(&Site::new(26), |settings| settings.data_path_port = 1).await;
    let port = Difference::DataPathPort {
        ours: 1,
        theirs: 4789,
    };
    assert!(matches!(error, JoinError::Different { difference, .. } if difference == port));
    until("counted", || refused(&first, Reason::OtherPort) > 0).await;
}

#[tokio::test]
async fn the_second_node_of_a_name_is_refused_and_changes_nothing() {
    let site = Site::new(27);
    let nodes = site.cluster(3).await;
    let mut settings = site.settings(4);
    settings.node = "n2".parse().unwrap();
    let error = Cluster::start(settings).await.unwrap_err();
    let StartError::Join(error) = error else {
        panic!("{error}");
    };
    let first = site.address(2);
    assert_eq!(
        error.to_string(),
        format!("the name `n2` belongs to the member at {first}")
    );
    until("counted", || refused(&nodes[0], Reason::NameTaken) > 0).await;
    for node in &nodes {
        assert_eq!(node.members().await[1].address, first);
    }
}
