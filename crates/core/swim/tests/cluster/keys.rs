use std::fs;
use std::sync::Arc;
use std::time::Duration;

use swim::{Cluster, Key, KeyRing, NetworkFaults, RotateError};

use crate::site::{Site, alive, all_see, record, set, until};

#[tokio::test]
async fn a_rotation_under_traffic_loses_no_message() {
    let site = Site::new(31);
    let directory = tempfile::tempdir().unwrap();
    let file = |number: u8| directory.path().join(format!("n{number}"));
    let mut nodes = Vec::new();
    for number in 1..=4 {
        fs::write(file(number), site.key.to_base64()).unwrap();
        let mut settings = site.settings(number);
        settings.keys = KeyRing::load(&file(number)).unwrap();
        nodes.push(Cluster::start(settings).await.unwrap());
    }
    all_see(&nodes, 4).await;

    let writer = nodes[1].clone();
    let traffic = tokio::spawn(async move {
        for round in 0.. {
            writer
                .write(vec![set("round", &round.to_string())])
                .await
                .unwrap();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    for _ in 0..3 {
        let rotation = nodes[0].rotate_key().await.unwrap();
        assert_eq!((rotation.members, rotation.missing), (3, Vec::new()));
    }
    traffic.abort();
    for node in &nodes {
        assert_eq!(node.refusals(), [], "a message was refused");
    }
    let keys = |number| fs::read_to_string(file(number)).unwrap();
    for number in 1..=4 {
        assert_eq!(keys(number), keys(1));
        assert!(
            !keys(number).contains(&site.key.to_base64()),
            "long outdated"
        );
        let lines = keys(number)
            .lines()
            .filter(|line| !line.starts_with('#'))
            .count();
        assert_eq!(lines, 2, "the new one and the previous one");
    }
}

#[tokio::test]
async fn who_missed_a_rotation_joins_and_is_told() {
    let site = Site::new(32);
    let mut nodes = site.cluster(3).await;
    nodes.pop().unwrap().stop().await;
    until("dead", || alive(&nodes[0]) == 2).await;
    assert_eq!(nodes[0].rotate_key().await.unwrap().missing, []);

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("gossip.key");
    let (old, older) = (site.key.to_base64(), Key::random().to_base64());
    fs::write(&file, format!("{old}\n{older}\n")).unwrap();
    let mut settings = site.settings(3);
    settings.keys = KeyRing::load(&file).unwrap();
    nodes.push(Cluster::start(settings).await.unwrap());
    all_see(&nodes, 3).await;
    nodes[2].write(vec![set("a", "1")]).await.unwrap();
    for node in &nodes {
        until("the record", || record(node, "n3", "a").is_some()).await;
    }
    let first_key = || {
        let keys = fs::read_to_string(&file).unwrap();
        keys.lines()
            .find(|line| !line.starts_with('#'))
            .map(str::to_owned)
    };
    until("the new key", || first_key().is_some_and(|key| key != old)).await;
    assert_eq!(nodes[1].rotate_key().await.unwrap().missing, []);
    let keys = fs::read_to_string(&file).unwrap();
    assert!(!keys.contains(&older), "long forgotten by the others");
}

#[tokio::test]
async fn halves_that_have_both_changed_the_key_settle_on_one() {
    let site = Site::new(35);
    let directory = tempfile::tempdir().unwrap();
    let file = |number: u8| directory.path().join(format!("n{number}"));
    let mut nodes = Vec::new();
    for number in 1..=4 {
        fs::write(file(number), site.key.to_base64()).unwrap();
        let mut settings = site.settings(number);
        settings.keys = KeyRing::load(&file(number)).unwrap();
        let faults = Arc::new(NetworkFaults::default());
        let node = Cluster::start_with_faults(settings, faults.clone())
            .await
            .unwrap();
        nodes.push((node, faults));
    }
    let all_see = async |count| {
        for (node, _) in &nodes {
            until("all see all", || alive(node) == count).await;
        }
    };
    all_see(4).await;
    for (number, (_, faults)) in (1..).zip(&nodes) {
        let others = if number <= 2 { [3, 4] } else { [1, 2] };
        faults.cut_off(others.map(|other| site.address(other).ip()));
    }
    all_see(2).await;
    for half in [0, 2] {
        assert_eq!(nodes[half].0.rotate_key().await.unwrap().missing, []);
    }
    for (_, faults) in &nodes {
        faults.cut_off([]);
    }
    all_see(4).await;
    let in_use = |number| {
        let keys = fs::read_to_string(file(number)).unwrap();
        keys.lines().nth(1).map(str::to_owned)
    };
    until("one key", || {
        (2..=4).all(|number| in_use(number) == in_use(1))
    })
    .await;
    assert_eq!(nodes[3].0.rotate_key().await.unwrap().missing, []);
}

#[tokio::test]
async fn a_key_that_one_member_cannot_keep_is_not_used() {
    let site = Site::new(33);
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path().join("home");
    fs::create_dir(&home).unwrap();
    let file = home.join("gossip.key");
    fs::write(&file, site.key.to_base64()).unwrap();
    let first = site.start(1).await;
    let mut settings = site.settings(2);
    settings.keys = KeyRing::load(&file).unwrap();
    let nodes = [first, Cluster::start(settings).await.unwrap()];
    all_see(&nodes, 2).await;

    fs::remove_dir_all(&home).unwrap();
    let error = nodes[0].rotate_key().await.unwrap_err();
    let RotateError::NotAccepted { missing } = error else {
        panic!("{error}");
    };
    assert_eq!(missing, ["n2".parse().unwrap()]);
    nodes[1].write(vec![set("a", "1")]).await.unwrap();
    until("the record", || record(&nodes[0], "n2", "a").is_some()).await;
    assert_eq!(nodes[0].refusals(), []);
}

#[tokio::test]
async fn several_keys_of_a_file_are_accepted_whatever_their_order() {
    let site = Site::new(34);
    let directory = tempfile::tempdir().unwrap();
    let (one, other) = (Key::random().to_base64(), Key::random().to_base64());
    let mut nodes = Vec::new();
    for (number, keys) in [(1, [&one, &other]), (2, [&other, &one])] {
        let file = directory.path().join(format!("n{number}"));
        fs::write(&file, format!("{}\n{}\n", keys[0], keys[1])).unwrap();
        let mut settings = site.settings(number);
        settings.keys = KeyRing::load(&file).unwrap();
        nodes.push(Cluster::start(settings).await.unwrap());
    }
    all_see(&nodes, 2).await;
    assert_eq!(nodes[0].refusals(), []);
}
