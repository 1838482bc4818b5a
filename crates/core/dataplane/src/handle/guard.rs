//! Decides where netd enables forwarding, and restricts it.

use super::problem;
use crate::desired::Desired;
use crate::host;
use crate::kernel::netlink::Netlink;
use crate::kernel::sysctl;
use crate::kernel_state::Guard;
use crate::lower::settings::{FORWARDING_V4, FORWARDING_V6, LOOPBACK_FORWARDING};
use crate::lower::{self, Facts, Forwarding};
use crate::problem::Problem;
use crate::record::Record;

/// Sets `forwarding` and `guard`.
pub(super) async fn complete(
    netlink: &Netlink,
    record: &Record,
    forwards_for_others: bool,
    desired: &Desired,
    facts: &mut Facts,
) -> Result<(), Problem> {
    let has_set = |keys: [&str; 2]| keys.iter().any(|it| record.node().contains_key(*it));
    if facts.masquerade.is_some()
        && !forwards_for_others
        && !has_set([FORWARDING_V4, FORWARDING_V6])
    {
        facts.forwarding = Forwarding::Loopback;
        return Ok(());
    }
    if has_set(LOOPBACK_FORWARDING) {
        facts.forwarding = Forwarding::Both;
    }
    facts.guard = guard(netlink, record, forwards_for_others, desired, facts).await?;
    Ok(())
}

/// `None` if the node forwarded before netd, or is configured to forward all traffic.
async fn guard(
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
