//! Networks.

use ipnetwork::IpNetwork;
use model::spec::NetworkSpec;
use model::{Id, Vni};
use serde::{Deserialize, Serialize};

use super::Meta;

/// A network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Network {
    pub id: Id,
    pub meta: Meta,
    pub spec: NetworkSpec,
    /// `None` until it is allocated.
    pub vni: Option<Vni>,
    /// Subnets, including those from the cluster's pools; empty until they are allocated.
    pub subnets: Vec<IpNetwork>,
}
