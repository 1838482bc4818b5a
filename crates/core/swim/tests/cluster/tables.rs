use std::time::Duration;

use crate::site::{Site, alive, record, set, until};

#[tokio::test]
async fn a_burst_of_200_records_arrives_everywhere() {
    let nodes = Site::new(41).cluster(5).await;
    for number in 0..200 {
        let change = set(&format!("key-{number}"), &format!("value {number}"));
        nodes[2].write(vec![change]).await.unwrap();
    }
    for node in &nodes {
        for number in 0..200 {
            let key = format!("key-{number}");
            let value = format!("value {number}");
            until("the record", || {
                record(node, "n3", &key).as_ref() == Some(&value)
            })
            .await;
        }
    }
}

#[tokio::test]
async fn records_that_fit_no_datagram_arrive_too() {
    let nodes = Site::new(43).cluster(3).await;
    let value = "x".repeat(gossip::limits::BODY);
    for number in 0..20 {
        let change = set(&format!("key-{number}"), &value);
        nodes[0].write(vec![change]).await.unwrap();
    }
    for node in &nodes {
        for number in 0..20 {
            let key = format!("key-{number}");
            until("the record", || {
                record(node, "n1", &key).as_ref() == Some(&value)
            })
            .await;
        }
    }
}

#[tokio::test]
async fn a_write_is_acknowledged_once_all_have_applied_it() {
    let nodes = Site::new(42).cluster(4).await;
    for node in &nodes[1..3] {
        let node = node.clone();
        tokio::spawn(async move {
            let mut snapshots = node.snapshots();
            while snapshots.changed().await.is_ok() {
                let mark = snapshots.borrow_and_update().mark;
                node.applied(mark);
            }
        });
    }
    let written = nodes[0]
        .write_and_wait(vec![set("a", "1")], swim::Confirmers::All)
        .await
        .unwrap();
    assert_eq!(written.members, 3);
    assert_eq!(
        written.missing,
        ["n4".parse().unwrap()],
        "which applies nothing"
    );
}

#[tokio::test]
async fn concurrent_surveys_get_complete_answers() {
    let site = Site::new(44);
    let nodes = site.cluster_outside(3).await;
    let (node, faults) = &nodes[0];
    node.write(vec![set("a", "1")]).await.unwrap();
    for (node, _) in &nodes {
        until("the record", || record(node, "n1", "a").is_some()).await;
    }
    let mut told = Vec::new();
    // If the answers do not arrive within that time, the machine is busy, and the test tries again.
    for _ in 0..5 {
        faults.cut_off([]);
        for (node, _) in &nodes {
            until("all see all", || alive(node) == 3).await;
        }
        let later = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            faults.cut_off([2, 3].map(|other| site.address(other).ip()));
            node.convergence().await
        };
        let (owners, _) = tokio::join!(node.convergence(), later);
        if owners.len() == 1 && owners[0].agreeing == 2 {
            return;
        }
        told.push(owners);
    }
    panic!("{told:?}");
}
