//! Address ranges in use by the host.

use std::collections::BTreeSet;

use ipnetwork::IpNetwork;

use crate::kernel::netlink::Netlink;
use crate::names;
use crate::problem::{Problem, ProblemCode};

/// Destinations of the host's routes in all tables, local addresses included, except those that an
/// instance of netd created.
///
/// # Errors
/// When the routes cannot be read.
pub async fn host_prefixes() -> Result<Vec<IpNetwork>, Problem> {
    let prefixes = async {
        let netlink = Netlink::open()?;
        let links = netlink.links().await?.into_iter();
        let ours = links.filter(|it| names::parse(&it.name).is_some());
        let ours: BTreeSet<u32> = ours.map(|it| it.index).collect();
        netlink.destinations(&ours).await
    };
    let prefixes = prefixes.await;
    prefixes.map_err(|error| Problem::from_error(ProblemCode::Refused, &error))
}
