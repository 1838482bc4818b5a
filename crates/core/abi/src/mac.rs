//! Ethernet addresses.

/// An Ethernet address, octets in wire order.
pub type Mac = [u8; 6];

/// The next hop's Ethernet address for every task, on every network and node, and the address of
/// the host side of gateway attachments.
///
/// It is locally administered, and differs from the VXLAN device's own address because the kernel
/// drops frames whose inner source is the receiving device's own (`vxlan_set_mac` in
/// drivers/net/vxlan/vxlan_core.c).
pub const ROUTER_MAC: Mac = [0x02, 0x6e, 0x64, 0x00, 0x00, 0x01];
