//! The encrypted underlay: WireGuard between nodes.
//!
//! Each node has an address inside the tunnel ([`inner_address`]). The kernel routes packets for these addresses to a
//! device of the kernel's WireGuard ([`configure_kernel`]), or where it has none, to a TUN device.
//! There a process of its own ([`serve`]) encrypts what it reads there and sends it to the node that has the
//! address; it outlives netd, which configures it by a [`Client`].
//!
//! ```text
//! from_task ─► VXLAN device ─► route ─► TUN ─► Worker ─► Peer ─► Session (Noise) ─► UDP
//! ```
//!
//! This crate knows neither networks nor services, and sets up no interface.
#![forbid(unsafe_code)]

mod address;
mod batch;
mod client;
mod counters;
mod engine;
mod handover;
mod kernel;
mod key;
mod message;
mod offload;
mod peer;
mod server;
mod socket;
mod steering;
mod worker;

pub use address::{inner_address, inner_prefix};
pub use client::{Client, places};
pub use kernel::{configure_kernel, is_in_kernel, kernel_status};
pub use key::{BadKey, PrivateKey, PublicKey};
pub use message::{
    Failures, Peer as PeerSettings, PeerStatus, Replaced, Settings, Status, program,
};
pub use offload::DEVICE_MAC;
pub use server::serve;
pub use steering::SocketGroup;
