//! Refusals of fixed addresses.

use std::net::IpAddr;

/// The reason why a service cannot have its fixed addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadAddress {
    #[error(
        "the label netd.addresses takes IP addresses, separated by commas, and is one of the container"
    )]
    Label,
    #[error(
        "a fixed address needs a service with one task at a time: one replica, updated stop-first"
    )]
    SeveralTasks,
    #[error(
        "address {0} is in no stated subnet of the service's networks, or is not one for a task"
    )]
    Outside(IpAddr),
    #[error("address {address} belongs to service {service}")]
    Taken { address: IpAddr, service: String },
}
