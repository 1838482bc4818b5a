//! Restricts forwarding, which netd has enabled for its tasks.

use super::problem;
use crate::desired::Desired;
use crate::host;
use crate::kernel::netlink::Netlink;
use crate::kernel::sysctl;
use crate::kernel_state::Guard;
use crate::lower::settings::FORWARDING_V4;
use crate::lower::{self, Facts};
use crate::problem::Problem;
use crate::record::Record;

/// `None` if the node forwarded before netd, or is configured to forward all traffic.
pub(super) async fn guard(
    netlink: &Netlink,
    record: &Record,
    forwards_for_others: bool,
    desired: &Desired,
    facts: &Facts,
) -> Result<Option<Guard>, Problem> {
    let forwarded = match record.node().get(FORWARDING_V4) {
        Some(before) => Some(before.clone()),
        None => sysctl::read(FORWARDING_V4).map_err(problem)?,
    };
    let v4 = forwarded.as_deref() == Some("0");
    let v6 = facts.forwarded_v6 == Some(false);
    if forwards_for_others || !(v4 || v6) {
        return Ok(None);
    }
    let dependent = host::dependent_settings(record, FORWARDING_V4).map_err(problem)?;
    let open = dependent.into_keys().filter_map(|key| {
        let link = key
            .strip_prefix("net/ipv4/conf/")?
            .strip_suffix("/forwarding")?;
        (link != "default").then(|| link.to_owned())
    });
    let underlay = lower::underlay(desired, facts).ok().map(|it| it.interface);
    let bridges = netlink.uplink_bridges(underlay.as_deref()).await;
    Ok(Some(Guard {
        gateways: facts.names.gateway_prefix(),
        v4,
        v6,
        bridges: bridges.map_err(problem)?,
        open: open.collect(),
    }))
}
