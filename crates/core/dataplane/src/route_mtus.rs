//! Copies the MTUs of the host's routes to a map for masquerading: `bpf_fib_lookup` respects only locked ones.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::kernel::bpf::RoutingMaps;
use crate::kernel::netlink::{Netlink, Watch};
use crate::routing::subnet_key;

/// The longest pause, and that after a failure.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Pause after reading all routes, as a multiple of the time for that: a router has many, which change often.
const PAUSE_FACTOR: u32 = 50;

/// Runs until it is dropped.
pub(crate) async fn run(maps: Arc<RoutingMaps>) {
    loop {
        if let Err(error) = follow(&maps).await {
            tracing::warn!(
                error = model::chain(&*error),
                "masquerading may miss the MTUs of routes, except those with `mtu lock`"
            );
        }
        sleep(MAX_PAUSE).await;
    }
}

async fn follow(maps: &RoutingMaps) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (mut routes, mut links, netlink) = (Watch::routes()?, Watch::links()?, Netlink::open()?);
    let table = &maps.route_mtus;
    loop {
        let (start, mut wanted) = (Instant::now(), BTreeMap::new());
        for (index, destination, mtu) in netlink.route_mtus().await? {
            let prefix = subnet_key(destination);
            let [a, b, c, d] = prefix.address.words;
            let key = [
                u32::BITS + prefix.bits,
                index << 1 | u32::from(destination.is_ipv4()),
                a,
                b,
                c,
                d,
            ];
            let smallest = wanted.entry(key).or_insert(mtu);
            *smallest = mtu.min(*smallest);
        }
        for (key, _) in table.entries()? {
            if !wanted.contains_key(&key) {
                table.remove(&key)?;
            }
        }
        wanted
            .iter()
            .try_for_each(|(key, mtu)| table.put(key, mtu))?;
        sleep((start.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE)).await;
        let change = tokio::select! {
            change = routes.changed() => change,
            // IPv4 routes go with their link or address, without a notification of their own.
            change = links.changed(), if !wanted.is_empty() => change,
        };
        change.ok_or("netlink notifications have ended")?;
    }
}
