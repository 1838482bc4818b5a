//! Routing without encapsulation: the path to each node, or the gain that it would bring.

use super::{CheckInput, Finding};
use crate::kernel::ethtool;
use crate::routing::NotRouted;

const CHECK: &str = "routing";

pub(super) fn check(input: &CheckInput) -> Vec<Finding> {
    if input.routing.nodes.is_empty() {
        return input
            .segments
            .iter()
            .filter_map(|it| suggestion(it))
            .collect();
    }
    let nodes = input.paths.iter().map(|(node, path)| {
        let about = node.to_string();
        match path {
            Ok(()) => Finding::ok(CHECK, &about, "packets of tasks go without encapsulation"),
            Err(reason @ NotRouted::NoAnswer) => Finding::warn(CHECK, &about, format!("by VXLAN: {reason}"),
                "see that node's doctor; turn off the source address check of the switch or cloud, and give both nodes the same MTU; if \
                 `netctl drop ls` there counts `spoofed-inner`, this node sends from several Ethernet addresses"),
            Err(reason) => Finding::ok(CHECK, &about, format!("by VXLAN: {reason}")),
        }
    });
    let subnets = input.routing.ambiguous.iter().map(|(subnet, network)| {
        let message =
            format!("by VXLAN: {subnet} overlaps another network, or has the address of a node");
        Finding::warn(
            CHECK,
            network,
            message,
            "a subnet of its own for the network",
        )
    });
    nodes.chain(subnets).collect()
}

fn suggestion(uplink: &str) -> Option<Finding> {
    let features = ethtool::features(uplink).ok()?;
    let has = |name: &str| features.get(name) == Some(&true);
    (has("tx-tcp-segmentation") && !has("tx-udp_tnl-segmentation")).then(|| {
        Finding::warn(CHECK, uplink,
            "it segments TCP but no tunnels, so transfers to the nodes on its segment would cost much less without VXLAN",
            "if you trust all machines there, `netctl cluster update --routed`; in a topology file `carrier = \"routed\"`")
    })
}
