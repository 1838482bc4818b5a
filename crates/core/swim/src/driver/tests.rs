use std::net::SocketAddr;

use tokio::time::timeout;

use super::*;
use crate::start::{prepare, start};
use crate::{Discovery, Key, KeyRing, NetworkFaults, Settings, Tuning};

/// Node `n<number>` at 127.77.50.x; its seed is node 1.
fn settings(number: u8, key: &Key) -> Settings {
    let port = 10_000 + u16::try_from(std::process::id() % 20_000).unwrap();
    let address = |number| SocketAddr::from(([127, 77, 50, number], port));
    let name = format!("n{number}").parse().unwrap();
    let keys = KeyRing::in_memory(key.clone());
    Settings {
        seeds: Discovery::Static(vec![address(1).into()]),
        tuning: Tuning {
            exchange_timeout: Duration::from_secs(4),
            ..Tuning::default()
        },
        ..Settings::new(name, "test".to_owned(), address(number), keys)
    }
}

#[tokio::test]
async fn who_leaves_does_not_wait_for_those_who_have_news() {
    let key = Key::random();
    let faults = Arc::new(NetworkFaults::default());
    let leaving = prepare(settings(1, &key), Some(faults.clone())).await;
    let (driver, leaving, _joined) = leaving.unwrap();
    let events = driver.membership.events();
    tokio::spawn(driver.run());
    let silent = start(settings(2, &key), None).await.unwrap();
    let mut roster = leaving.roster.clone();
    roster.wait_for(|roster| roster.len() == 1).await.unwrap();

    // The message that this node leaves takes its time.
    faults.cut_off([silent.address.ip()]);
    let end = tokio::spawn(async move { leaving.end(End::Leave).await });
    let message = || MemberEvent::Message(Vec::new());
    while events.try_send(message()).is_ok() {
        while events.try_send(message()).is_ok() {}
        tokio::task::yield_now().await;
    }
    let joining = tokio::spawn(start(settings(3, &key), None));
    let ended = timeout(Duration::from_secs(15), end).await;
    ended.expect("the task has ended").unwrap();
    joining.abort();
}

#[tokio::test]
async fn dead_members_are_forgotten_without_further_deaths() {
    let (mut driver, ..) = prepare(settings(5, &Key::random()), None).await.unwrap();
    let now = Instant::now();
    let peer = Peer::new(([127, 0, 0, 1], 1).into(), 1, Vec::new());
    let dead = peer.gone(Presence::Dead, now);
    driver.register.set(&"n6".parse().unwrap(), dead);
    assert!(!driver.due(now + REMEMBER));
    assert!(driver.due(now + 2 * REMEMBER));
}
