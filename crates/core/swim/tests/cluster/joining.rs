use std::fs;
use std::time::Duration;

use swim::{Cluster, Discovery, Presence, State};

use crate::site::{Site, alive, all_see, presence, record, set, until};

#[tokio::test]
async fn nodes_with_one_seed_find_each_other() {
    let nodes = Site::new(1).cluster(5).await;
    let members = nodes[4].members().await;
    let names: Vec<_> = members
        .iter()
        .map(|member| member.name.to_string())
        .collect();
    assert_eq!(names, ["n1", "n2", "n3", "n4", "n5"]);
    assert!(members.iter().all(|member| member.state == State::Alive));
    assert!(members.iter().all(|member| member.incarnation > 0));
}

#[tokio::test]
async fn round_trips_are_measured() {
    let nodes = Site::new(2).cluster(2).await;
    let measured = async {
        loop {
            if let Some(round_trip) = nodes[0].members().await[1].round_trip {
                return round_trip;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let measured = tokio::time::timeout(Duration::from_secs(15), measured).await;
    let round_trip = measured.unwrap();
    assert!(round_trip.as_micros() > 10, "{round_trip:?}");
}

#[tokio::test]
async fn a_node_is_alone_until_its_seed_answers() {
    let site = Site::new(3);
    let second = site.start(2).await;
    assert_eq!(alive(&second), 1);
    let first = site.start(1).await;
    all_see(&[first, second], 2).await;
}

#[tokio::test]
async fn a_file_of_seeds_is_read_again() {
    let site = Site::new(4);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("seeds");
    let first = site.start(1).await;
    let mut settings = site.settings(2);
    settings.seeds = Discovery::File(file.clone());
    let second = Cluster::start(settings).await.unwrap();
    assert_eq!(alive(&second), 1);
    fs::write(&file, format!("# the others\n{}\n", site.address(1))).unwrap();
    all_see(&[first, second], 2).await;
}

#[tokio::test]
async fn a_silent_store_keeps_no_node_from_its_former_members() {
    let site = Site::new(77);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    // Asking them all takes a minute, longer than `all_see` waits.
    let servers = vec![silent.local_addr().unwrap().to_string(); 20];
    let mut settings = site.settings(2);
    settings.seeds = format!("zk://{}", servers.join(",")).parse().unwrap();
    settings.former_members = vec![site.address(1).into()];
    let started = tokio::time::timeout(Duration::from_secs(15), Cluster::start(settings));
    let second = started.await.unwrap().unwrap();
    let first = site.start(1).await;
    all_see(&[first, second], 2).await;
}

#[tokio::test]
async fn who_leaves_is_forgotten_at_once() {
    let nodes = Site::new(5).cluster(4).await;
    nodes[3].write(vec![set("a", "1")]).await.unwrap();
    for node in &nodes[..3] {
        until("the record", || record(node, "n4", "a").is_some()).await;
    }
    nodes[3].leave().await;
    for node in &nodes[..3] {
        until("left", || presence(node, "n4") == Some(Presence::Left)).await;
        until("no record", || record(node, "n4", "a").is_none()).await;
    }
    assert!(nodes[3].write(vec![set("a", "2")]).await.is_err());
}

#[tokio::test]
async fn who_has_left_may_come_back() {
    let site = Site::new(6);
    let mut nodes = site.cluster(3).await;
    nodes.pop().unwrap().leave().await;
    nodes.push(site.start(3).await);
    all_see(&nodes, 3).await;
}

#[tokio::test]
async fn a_node_that_is_its_own_seed_is_alone() {
    let site = Site::new(7);
    let mut settings = site.settings(1);
    // All addresses of the host are the node's, but it knows only one of them. The port is above those of other sites,
    // and below the ephemeral ports, which any connection may have.
    let port = 30_000 + site.address(1).port() % 2_768;
    let mut seed = site.address(9);
    seed.set_port(port);
    settings.advertise.set_port(port);
    settings.bind = (std::net::Ipv4Addr::UNSPECIFIED, port).into();
    settings.seeds = Discovery::Static(vec![seed.into()]);
    let node = Cluster::start(settings).await.unwrap();
    assert_eq!(alive(&node), 1);
}

#[tokio::test]
async fn one_live_seed_among_many_is_found() {
    let site = Site::new(78);
    let first = site.start(1).await;
    let mut settings = site.settings(2);
    settings.former_members = (3..200).map(|number| site.address(number).into()).collect();
    let second = Cluster::start(settings).await.unwrap();
    all_see(&[first, second], 2).await;
}

#[tokio::test]
async fn a_node_does_not_call_all_of_its_many_seeds_at_once() {
    let site = Site::new(79);
    let (called, mut calls) = tokio::sync::mpsc::unbounded_channel();
    let mut settings = site.settings(1);
    for address in (2..100).map(|number| site.address(number)) {
        let listener = tokio::net::TcpListener::bind(address).await.unwrap();
        let called = called.clone();
        tokio::spawn(async move { called.send(listener.accept().await) });
        settings.former_members.push(address.into());
    }
    // The clock stands still while a blocking task runs, so no later wave starts.
    tokio::time::pause();
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv());
    tokio::spawn(Cluster::start(settings));
    let mut open = Vec::new();
    while open.len() < 8 {
        open.extend(calls.recv().await);
    }
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
    assert!(calls.is_empty());
}
