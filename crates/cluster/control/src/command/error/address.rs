//! Refusals of fixed addresses.

use std::net::IpAddr;

/// The reason why a service cannot have its fixed addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadAddress {
    #[error(
        "the label netd.addresses is not valid: it has to be a container label with IP addresses, separated by commas; set it with --container-label"
    )]
    Label,
    #[error(
        "a fixed address needs a service with one task at a time: one replica, updated stop-first"
    )]
    SeveralTasks,
    #[error(
        "address {0} cannot be a fixed address: it is in no stated subnet of the service's networks, or is reserved there; choose a free address of a network that was created with --subnet"
    )]
    Outside(IpAddr),
    #[error("address {address} belongs to service {service}")]
    Taken { address: IpAddr, service: String },
}
