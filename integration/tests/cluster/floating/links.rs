//! Floating addresses on a link that gossip does not use.

use anyhow::Result;
use integration::can_make_labs;
use integration::lab::{Lab, Mode, Spec};

use super::run_in;

/// `plug N` gives a node the interface `pub`, on a switch at the client. The ports have no addresses: one that is taken
/// out of the switch would answer its node.
const PRELUDE: &str = r#"
    ip -n $CLIENT link add switch up type bridge; ip -n $CLIENT address add 198.51.100.100/24 dev switch
    plug() {
        node=${CLIENT%client}n$1
        ip -n $CLIENT link add port$1 master switch type veth peer name pub netns $node
        ip -n $CLIENT link set port$1 addrgenmode none; ip -n $CLIENT link set port$1 up
        ip -n $node address add 198.51.100.$1/24 dev pub; ip -n $node link set pub up
    }
    shows() { listed=$(netctl address ls --no-trunc); echo "$listed" | grep "$1"; }
"#;
const UNPLUG: &str = "\nfor it in 1 2 3; do ip -n $CLIENT link delete port$it; done";

fn run(name: &str, script: &str) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(name), 3)
    })?;
    run_in(&lab, &[PRELUDE, script, UNPLUG].concat())?;
    lab.down()
}

#[test]
fn an_address_leaves_a_link_that_passes_frames_one_way_and_avoids_such_a_standby() -> Result<()> {
    run(
        "silent",
        r#"V4=198.51.100.50; plug 1; plug 2; plug 3
        mute() { ip netns exec $CLIENT nft "table bridge mute { chain in { type filter hook prerouting priority 0; iifname port$1 drop; }; }"; }
        answers() { ip -n $CLIENT neighbour flush dev switch; ip netns exec $CLIENT ping -c 1 -w 10 $V4; }
        netctl address create $V4 --constraint node.hostname!=n3; netctl address move $V4 n2; answers
        mute 1; soon shows 'one  *n2  *-  *n1: no machine answers it on pub'; answers
        ip netns exec $CLIENT nft delete table bridge mute; soon shows 'one  *n2  *n1 '
        mute 2; ip -n $CLIENT neighbour flush dev switch; ip netns exec $CLIENT ping -c 1 -w 30 $V4 & asking=$!
        soon shows 'one  *n1  *-  *n2: no machine answers it on pub'; wait $asking || answers"#,
    )
}

#[test]
fn a_link_local_router_is_a_witness_and_a_returning_node_keeps_its_own_address() -> Result<()> {
    run(
        "router",
        r#"plug 1; plug 2; plug 3; N1=${CLIENT%client}n1; N2=${CLIENT%client}n2
        ip -n $CLIENT address add fe80::1/64 dev switch nodad; ip -n $CLIENT address delete 198.51.100.100/24 dev switch
        for it in 1 2; do
            node=${CLIENT%client}n$it; ip -n $node -4 address flush dev pub
            ip netns exec $node sysctl -w net.ipv6.conf.pub.accept_dad=1; ip -n $node address add 2001:db8:5::$it/64 dev pub nodad
        done
        netctl address create 2001:db8:5::50; netctl address move 2001:db8:5::50 n1
        ip -n $N2 address delete 2001:db8:5::2/64 dev pub; ip -n $N2 address add 2001:db8:5::2/64 dev pub
        is_valid() { ip -n $N2 address show dev pub -tentative | grep 2001:db8:5::2; }
        soon is_valid; soon shows 'one  *n1  *n2 '
        ip netns exec $N2 ping -c 1 -w 10 fe80::1%pub; ip -n $CLIENT link set port1 nomaster
        soon shows 'one  *n2  *-  *n1: no machine answers it on pub'"#,
    )
}

#[test]
fn a_new_interface_opens_no_private_port_and_one_from_before_the_address_counts() -> Result<()> {
    run(
        "plugged",
        "on_host() { netctl service create --on-host --name $1 --constraint node.hostname==$2 --publish published=$3,target=80,mode=host sleep 600; }
        on_host web n2 80; on_host admin n3 81; plug 1; plug 2
        for it in 198.51.100.50 '203.0.113.50 --interface pub'; do
            netctl address create $it 2>warned; grep 'does not reach the ports of admin in' warned
        done
        plug 3
        is_withheld() { shows 'n3: it would have opened' | grep -c 'ports of admin in' | grep 2; }
        soon is_withheld; not shows 'n2: it would'
        netctl address update --forward all 203.0.113.50 2>&1 | grep 'ports of admin in host mode answer'
        shows '^203' | not grep 'n3: it would'
        ip -n $CLIENT link set port2 down; soon shows 'n2: pub has no carrier'
        on_host late n2 82 2>warned; not grep 'does not reach' warned; grep 'not private on address 198.*until n2 has a link' warned",
    )
}
