//! Uplinks as servers have them: on top of one or two cables.

use anyhow::{Context, Result};

use super::{Lab, wire};
use crate::command;

/// A type of device with a node's addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uplink {
    /// A bridge with one port.
    Bridge,
    /// A VLAN.
    Vlan,
    /// A bond that uses one of two cables.
    ActiveBackup,
    /// An 802.3ad bond of two cables.
    Lacp,
}

impl Uplink {
    /// The options of `ip link add`.
    const fn options(self) -> &'static str {
        match self {
            Self::Bridge => "type bridge forward_delay 0 mcast_snooping 0",
            Self::Vlan => "type vlan id 100",
            Self::ActiveBackup => "type bond mode active-backup miimon 100",
            Self::Lacp => {
                "type bond mode 802.3ad miimon 100 lacp_rate fast xmit_hash_policy layer3+4"
            }
        }
    }

    /// The commands that put such a device on top of cables.
    fn stack(self, name: &str, cables: &[&str]) -> String {
        let options = self.options();
        let (lower, master) = match self {
            Self::Vlan => (format!("link {}", cables[0]), "nomaster".to_owned()),
            Self::Bridge | Self::ActiveBackup | Self::Lacp => {
                (String::new(), format!("master {name}"))
            }
        };
        let ports = cables.iter().map(|it| {
            format!("link set {it} down nomaster\nlink set {it} {master}\nlink set {it} up\n")
        });
        format!(
            "link add {lower} name {name} {options}\n{}",
            String::from_iter(ports)
        )
    }
}

impl Lab {
    /// Makes a node's `eth0` such a device, before netd starts. At the switch its cables are called `NODE` and `NODE-2`.
    ///
    /// # Errors
    /// When the kernel lacks the type.
    pub fn stack_uplink(&self, node: &str, uplink: Uplink) -> Result<()> {
        let (namespace, switch) = (self.namespace(node), self.namespace("wire"));
        let (second, upper) = (format!("{node}-2"), format!("{node}-upper"));
        let count = 1 + usize::from(matches!(uplink, Uplink::ActiveBackup | Uplink::Lacp));
        let mut far = String::new();
        if count == 2 {
            far += &format!(
                "link add {second} up master br0 type veth peer name cable1 netns {namespace}\n"
            );
        }
        if matches!(uplink, Uplink::Vlan | Uplink::Lacp) {
            far += &uplink.stack(&upper, &[node, &second][..count]);
            far += &format!("link set {upper} master br0 up\n");
        }
        command::ip_batch(Some(&switch), &far)?;
        let near =
            "addr flush dev eth0\nlink set eth0 down\nlink set eth0 name cable0\n".to_owned();
        command::ip_batch(
            Some(&namespace),
            &(near + &uplink.stack("eth0", &["cable0", "cable1"][..count])),
        )?;
        let addresses = &self.document().node(node).context("a node")?.addresses;
        let addresses = wire::on_underlay(addresses[..].try_into()?);
        wire::connect(&self.spec, node, &addresses, &self.underlay().router())?;
        wire::wait_up(&[namespace, switch])
    }
}
