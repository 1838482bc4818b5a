//! A cluster without options, and a node with a public address.

use std::net::UdpSocket;

use super::*;
use crate::cluster::run_in;

const PUBLIC: &str = "203.0.113.12";

#[test]
fn a_public_node_joins_with_an_open_port_and_encrypts_the_cluster() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("public"), 2)
    })?;
    let [n1, n2] = ["n1", "n2"].map(|node| lab.namespace(node));
    // The session of n2 comes from its private address.
    command::ip_batch(Some(&n2), &format!("addr add {PUBLIC}/32 dev eth0\n"))?;
    command::ip_batch(Some(&n1), &format!("route add {PUBLIC} dev eth0\n"))?;

    let taken = netns::inside(&n2, || UdpSocket::bind("0.0.0.0:51820"))??;
    let created = lab.netctl("n2", &["cluster", "init", "--advertise-addr", PUBLIC]);
    let refusal = format!("{:#}", created.unwrap_err());
    ensure!(refusal.contains("port 51820/udp is in use"), "{refusal}");
    drop(taken);

    run_in(&lab, "netctl cluster init --advertise-addr $NODE")?;
    lab.serve_web(1, &[])?;
    let private = lab.vtep("n2")?;
    let nodes = [lab.vtep("n1")?, private, PUBLIC.parse()?];
    let capture = Capture::between(&lab, nodes.into(), MARKER)?;
    let script = format!(
        r#"says() {{ text=$1; shift; said=$("$@" 2>&1) || true; echo "$said" | grep -q "$text"; }}
        token=$(netctl cluster token worker -q)
        enter() {{ netctl --socket n2.sock cluster join --advertise-addr {PUBLIC} --token $token $NODE; }}
        ip netns exec {n2} nft 'table inet wall {{ chain wall {{ type filter hook input priority 0; udp dport 51820 drop; }}; }}'
        says 'allow 51820/udp between all nodes' enter
        says 'Nodes: *1,' netctl cluster inspect
        says 'Encrypted: *no, until a node has a public address' netctl cluster inspect
        ip netns exec {n2} nft delete table inet wall
        ip netns exec {n1} nft 'table inet wall {{ chain wall {{ type filter hook input priority 0; udp dport 51820 drop; }}; }}'
        says 'on node n1, no probe has arrived' enter
        says 'stays unencrypted.*on node n1' netctl cluster update --encrypted
        ip netns exec {n1} nft delete table inet wall
        says 'The cluster encrypts all networks' enter
        soon says '{MARKER}' ip netns exec $CLIENT curl -sfm1 http://{private}:{PORT}/"#
    );
    run_in(&lab, &script)?;
    let frames = capture.stop()?;
    ensure!(frames.all > 0 && frames.marked == 0, "{frames:?}");
    lab.down()
}
