use swim::{Cluster, Presence};

use crate::site::{Site, alive, all_see, presence, record, set, until};

#[tokio::test]
async fn a_death_is_noticed_and_its_records_stay() {
    let nodes = Site::new(11).cluster(5).await;
    nodes[4].write(vec![set("a", "1")]).await.unwrap();
    for node in &nodes[..4] {
        until("the record", || record(node, "n5", "a").is_some()).await;
    }
    nodes[4].stop().await;
    for node in &nodes[..4] {
        until("dead", || presence(node, "n5") == Some(Presence::Dead)).await;
        assert_eq!(record(node, "n5", "a").as_deref(), Some("1"));
    }
}

#[tokio::test]
async fn who_drops_its_last_handle_is_dead_too() {
    let mut nodes = Site::new(12).cluster(2).await;
    drop(nodes.pop());
    until("dead", || presence(&nodes[0], "n2") == Some(Presence::Dead)).await;
}

#[tokio::test]
async fn a_node_that_starts_again_is_taken_before_and_after_its_death_is_noticed() {
    let site = Site::new(13);
    let mut nodes = site.cluster(3).await;
    for wait in [false, true] {
        nodes.pop().unwrap().stop().await;
        if wait {
            until("dead", || presence(&nodes[0], "n3") == Some(Presence::Dead)).await;
        }
        let again = site.start(3).await;
        again
            .write(vec![set("life", &format!("{wait}"))])
            .await
            .unwrap();
        nodes.push(again);
        all_see(&nodes, 3).await;
        for node in &nodes {
            let heard = || record(node, "n3", "life") == Some(format!("{wait}"));
            until("the new life", heard).await;
        }
    }
}

#[tokio::test]
async fn a_partition_heals_to_the_union() {
    let site = Site::new(14);
    let nodes = site.cluster_outside(6).await;
    let side = |numbers: std::ops::RangeInclusive<u8>| numbers.map(|n| site.address(n).ip());
    for (index, (_, faults)) in nodes.iter().enumerate() {
        faults.cut_off(if index < 3 { side(4..=6) } else { side(1..=3) });
    }
    for (node, _) in &nodes {
        until("half a cluster", || alive(node) == 3).await;
    }
    for (node, _) in [&nodes[0], &nodes[5]] {
        node.write(vec![set("side", "1")]).await.unwrap();
    }
    for (_, faults) in &nodes {
        faults.cut_off([]);
    }
    for (node, _) in &nodes {
        until("the union", || alive(node) == 6).await;
        let both = || record(node, "n1", "side").and(record(node, "n6", "side"));
        until("both sides' records", || both().is_some()).await;
    }
}

#[tokio::test]
async fn a_node_that_was_cut_off_and_declared_dead_comes_back() {
    let site = Site::new(15);
    let nodes = site.cluster_outside(4).await;
    let (lost, faults) = &nodes[3];
    faults.cut_off((1..=3).map(|number| site.address(number).ip()));
    for (node, _) in &nodes[..3] {
        until("dead", || presence(node, "n4") == Some(Presence::Dead)).await;
    }
    until("alone", || alive(lost) == 1).await;
    faults.cut_off([]);
    for (node, _) in &nodes {
        until("back", || alive(node) == 4).await;
    }
}

#[tokio::test]
async fn a_node_with_a_new_address_takes_its_name_over_from_its_dead_self() {
    let site = Site::new(16);
    let nodes = site.cluster(3).await;
    nodes[2].stop().await;
    for node in &nodes[..2] {
        until("dead", || presence(node, "n3") == Some(Presence::Dead)).await;
    }
    let mut settings = site.settings(4);
    settings.node = "n3".parse().unwrap();
    let moved = Cluster::start(settings).await.unwrap();
    all_see(&[nodes[0].clone(), nodes[1].clone(), moved], 3).await;
    for node in &nodes[..2] {
        let members = node.members().await;
        assert_eq!(members[2].address, site.address(4));
    }
}
