use std::net::{TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::thread::JoinHandle;

use dataplane::ResolverSockets;

use super::*;

fn start(place: &Path) -> JoinHandle<io::Result<()>> {
    let listener = client::listen_at(place).unwrap();
    let place = place.to_owned();
    std::thread::spawn(move || Holder::new(listener).hold(&place))
}

/// Sockets in a namespace that is there as long as the file.
fn give(netd: &OwnedFd, namespace: &Path) -> u16 {
    std::fs::write(namespace, "").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = udp.local_addr().unwrap().port();
    message::hold(netd, namespace, &ResolverSockets { udp, tcp }).unwrap();
    port
}

#[test]
fn the_next_one_gets_what_the_last_one_has_left_and_what_came_meanwhile() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let holder = start(&path("holder"));
    let (netd, left) = client::meet(&path("holder")).unwrap();
    assert!(left.is_empty());
    let port = give(&netd, &path("task"));
    give(&netd, &path("other"));
    message::release(&netd, &path("other")).unwrap();
    drop(netd);
    let asker = UdpSocket::bind("127.0.0.1:0").unwrap();
    asker.send_to(b"who?", ("127.0.0.1", port)).unwrap();

    let (netd, mut left) = client::meet(&path("holder")).unwrap();
    let namespaces: Vec<_> = left.iter().map(|(namespace, _)| namespace).collect();
    assert_eq!(namespaces, [path("task")]);
    let mut query = [0; 8];
    let sockets = left.take(&path("task")).unwrap();
    let length = sockets.udp.recv(&mut query).unwrap();
    assert_eq!(&query[..length], b"who?");
    drop(netd);
    end(&path("holder")).unwrap();
    holder.join().unwrap().unwrap();
    assert!(!path("holder").exists());
}

#[test]
fn it_ends_by_itself_when_the_last_namespace_is_gone() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let holder = start(&path("holder"));
    let (netd, _) = client::meet(&path("holder")).unwrap();
    give(&netd, &path("task"));
    drop(netd);
    std::fs::remove_file(path("task")).unwrap();
    holder.join().unwrap().unwrap();
    assert!(!path("holder").exists());
}

#[test]
fn a_look_names_the_namespaces_that_another_program_has_removed() {
    let directory = tempfile::tempdir().unwrap();
    let (namespace, mut held) = (directory.path().join("task"), Held::default());
    std::fs::write(&namespace, "").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    held.insert(namespace.clone(), ResolverSockets { udp, tcp });
    assert!(held.look().is_empty());
    std::fs::remove_file(&namespace).unwrap();
    assert_eq!(held.look(), [namespace]);
}

#[test]
fn one_that_was_killed_is_ended_by_removing_its_name() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("holder");
    drop(client::listen_at(&place).unwrap());
    std::fs::write(saved::path(&place), "").unwrap();
    end(&place).unwrap();
    assert!(!place.exists() && !saved::path(&place).exists());
    end(&place).unwrap();
}
