//! Segmentation and its inverse, which the kernel leaves to the reader and writer of a TUN device: one system call
//! carries up to 64 KiB of a TCP connection.
//!
//! Packets are plain IP, or VXLAN with a frame inside. A [`Header`] in front of each describes what is left to do
//! (`struct virtio_net_hdr_v1_hash_tunnel`, include/uapi/linux/virtio_net.h).

mod checksum;
mod header;
mod layout;
mod merge;
mod split;

pub use header::DEVICE_MAC;
pub(crate) use header::Header;
pub(crate) use merge::Merger;
pub(crate) use split::split;
