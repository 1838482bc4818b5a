//! One node among no others.

use std::fs;

use tempfile::TempDir;

use super::feed::published;
use super::*;
use crate::Gossip;
use crate::settings::{Settings, Source};

/// A task that is there, behind a service with as many names as asked for.
fn file(aliases: usize) -> String {
    let alias = |number| format!("\"an-alias-that-takes-some-room-{number}\"");
    let aliases: Vec<_> = (0..aliases).map(alias).collect();
    format!(
        r#"
[[network]]
name = "app"
vni = 4097
subnets = ["10.0.1.0/24"]

[[endpoint]]
name = "web-1"
namespace = "/proc/self/ns/net"
network = "app"
addresses = ["10.0.1.11"]

[[service]]
name = "web"
network = "app"
vips = ["10.0.1.2"]
aliases = [{}]
backends = ["web-1"]

[[service]]
name = "api"
network = "app"
vips = ["10.0.1.3"]
backends = ["web-1"]
"#,
        aliases.join(",")
    )
}

/// A node that listens at an address of this process's own, with this file.
async fn start(directory: &TempDir, address: &str, text: &str) -> Peers {
    let [.., high, low] = std::process::id().to_be_bytes();
    let gossip = Gossip {
        node: None,
        seeds: swim::Discovery::Static(Vec::new()),
        address: Some(format!("127.{high}.{low}.{address}").parse().unwrap()),
        port: 7946.try_into().unwrap(),
        data_path_port: 4789.try_into().unwrap(),
        key_file: directory.path().join("key"),
        cluster: "netd".parse().unwrap(),
    };
    let settings = Settings::without_kernel(directory.path(), Source::Others(gossip.clone()));
    fs::write(&settings.topology, text).unwrap();
    let mut peers = Peers::start(&settings, &gossip).await.unwrap();
    // Gossip does with an address of this machine alone, a topology does not.
    peers.place.address = [192, 0, 2, 11].into();
    peers.read(&settings.topology);
    pass(&mut peers, &[]).await;
    peers
}

/// A pass after which the kernel has everything but these endpoints; returns whether there was something new.
async fn pass(peers: &mut Peers, unattached: &[&str]) -> bool {
    let news = peers.join();
    assert_eq!(news.errors, []);
    let unattached = unattached.iter().map(|it| (*it).to_owned());
    peers.applied(&unattached.collect()).await;
    news.cluster.is_some()
}

/// Whether the service's backend is told as draining.
fn drains(peers: &Peers) -> bool {
    let told = record::join(&published(&peers.snapshots.borrow(), &peers.place.node));
    let mut backends = told.services.iter().flat_map(|it| &it.value.backends);
    backends.any(|it| it.value.state.given().is_some())
}

#[tokio::test]
async fn a_service_that_is_too_large_for_gossip_fails_alone() {
    let directory = TempDir::new().unwrap();
    let mut peers = start(&directory, "1", &file(3000)).await;
    let refusals = &peers.joined.as_ref().unwrap().refusals;
    assert_eq!(refusals[0].object.key, "service/web", "{refusals:?}");
    let (told, known) = oneshot::channel();
    assert_eq!(peers.depart(told), 1, "behind two services");
    assert!(pass(&mut peers, &[]).await);
    known.await.unwrap();
    while !drains(&peers) {
        peers.snapshots.changed().await.unwrap();
    }
    let told = published(&peers.snapshots.borrow(), &peers.place.node);
    assert!(told.contains_key("service/api") && !told.contains_key("service/web"));
    peers.close().await;
}

#[tokio::test]
async fn an_endpoint_that_is_not_attached_drains_until_it_is() {
    let directory = TempDir::new().unwrap();
    let mut peers = start(&directory, "2", &file(0)).await;
    for (unattached, is_draining) in [(&["web-1"][..], true), (&[], false)] {
        assert!(
            !pass(&mut peers, unattached).await,
            "it is the kernel's news"
        );
        peers.changed().await.unwrap();
        assert!(pass(&mut peers, unattached).await);
        while drains(&peers) != is_draining {
            peers.snapshots.changed().await.unwrap();
        }
    }
    peers.close().await;
}

#[tokio::test]
async fn a_draining_backend_delays_no_other_change() {
    let directory = TempDir::new().unwrap();
    let before = file(0);
    let without_backend = before.replacen("backends = [\"web-1\"]", "", 1);
    let with_service = without_backend.replace("name = \"api\"", "name = \"later\"");
    let mut peers = start(&directory, "3", &before).await;
    let path = directory.path().join("topology.toml");
    for text in [without_backend, with_service] {
        fs::write(&path, text).unwrap();
        peers.read(&path);
    }
    let topology = peers.join().cluster.unwrap().0.topology;
    let states = |name: &str| {
        let service = &topology.services[&name.parse::<model::ServiceName>().unwrap()];
        Vec::from_iter(
            service
                .endpoints
                .iter()
                .map(|backend| backend.state.as_str()),
        )
    };
    assert_eq!([states("web"), states("later")], [["draining"], ["ready"]]);
    peers.close().await;
}
