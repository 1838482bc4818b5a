//! All access to the kernel.
//!
//! One module for each kernel interface. Their signatures use this crate's own types, never those
//! of rtnetlink or aya.

pub(crate) mod bpf;
pub(crate) mod cookie;
pub(crate) mod dial;
pub(crate) mod direct_return;
pub(crate) mod ethtool;
pub(crate) mod heap;
pub(crate) mod iptables;
pub(crate) mod neighbours;
pub(crate) mod netlink;
pub(crate) mod netns;
pub(crate) mod nft;
pub(crate) mod notifications;
pub(crate) mod ping;
pub(crate) mod requirements;
pub(crate) mod size_probe;
pub(crate) mod sock_diag;
pub(crate) mod sockets;
pub(crate) mod sysctl;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod tun;
pub(crate) mod tunnel_ping;
