//! Floating addresses on a link that gossip does not use.

use anyhow::Result;
use integration::can_make_labs;
use integration::lab::{Lab, Mode, Spec};

use super::run_in;

/// `plug N` gives a node the interface `pub`, on a switch at the client.
const PRELUDE: &str = r#"
    ip -n $CLIENT link add switch up type bridge; ip -n $CLIENT address add 198.51.100.100/24 dev switch
    plug() {
        node=${CLIENT%client}n$1
        ip -n $CLIENT link add port$1 up master switch type veth peer name pub netns $node
        ip -n $node address add 198.51.100.$1/24 dev pub; ip -n $node link set pub up
    }
    shows() { netctl address ls --no-trunc | grep "$1"; }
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
        mute 2; soon shows 'one  *n1  *-  *n2: no machine answers it on pub'; answers"#,
    )
}

#[test]
fn a_new_interface_opens_no_private_port_and_one_from_before_the_address_counts() -> Result<()> {
    run(
        "plugged",
        "on_host() { netctl service create --name $1 --constraint node.hostname==$2 --publish published=$3,target=80,mode=host sleep 600; }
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
        on_host late n2 82 2>warned; not grep 'does not reach' warned",
    )
}
