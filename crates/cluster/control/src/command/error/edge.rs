//! Refusals of commands about floating addresses, blocks and bypasses.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::{Port, Protocol};

/// A command about the edge is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadEdge {
    /// No host can have the address.
    #[error("{0} is not an address that clients can reach")]
    Unreachable(IpAddr),
    /// A node or a network has the address.
    #[error("address {0} belongs to {1}: choose a free address of the nodes' network")]
    Used(IpAddr, String),
    /// The address exists.
    #[error("address {0} exists already")]
    Exists(IpAddr),
    /// The address does not exist.
    #[error("address {0} not found")]
    NoAddress(IpAddr),
    /// The address has no single holder.
    #[error("address {0} is on all nodes, and cannot move")]
    OnAll(IpAddr),
    /// A change of a node would take an address from its clients.
    #[error("{0}; to make the change anyway, use `netctl node update`")]
    Stranded(String),
    /// An entry of `--forward` cannot be read.
    #[error(
        "`{0}` is neither a service nor a port: give --forward a list such as web,mail:25,53/udp, or only `none`"
    )]
    Forward(String),
    /// `--forward all` would expose services that the command does not name. The text lists those with ports in host mode.
    #[error(
        "`all` names no service: an address forwards only the services that are named; list the services in --forward (with ports in host mode: [{0}])"
    )]
    ForwardAll(String),
    /// A port in `--forward` stands for no service.
    #[error("no service publishes {0} in host mode: name the service, as in `--forward web:{0}`")]
    VacantPort(String),
    /// A port in `--forward` stands for several services.
    #[error("port {0} is published by {1}: name one of them, as in `--forward SERVICE:{0}`")]
    SharedPort(String, String),
    /// A bypass belongs to a name.
    #[error(
        "no service publishes {0}/{1}, and no container of this node does: publish the port first, or see `netctl port ls`"
    )]
    NotPublished(Port, Protocol),
    /// A bypass belongs to a number.
    #[error(
        "the port to {0} has an automatic number, so it cannot state `firewall`: add published=NUMBER, or run `netctl port firewall` afterwards"
    )]
    FirewallWithoutNumber(Port),
    /// The kernel allows no such name.
    #[error("`{0}` is not the name of an interface")]
    Interface(String),
    /// The prefix has no block of its own.
    #[error("block {0} not found: see `netctl block ls`")]
    NoBlock(IpNetwork),
    /// The block would close all published ports.
    #[error("{0} would block every client: restrict a port with `from` instead")]
    Everybody(IpNetwork),
}
