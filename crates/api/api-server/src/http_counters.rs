//! The requests that this node's proxy has counted, and the arithmetic of their sums.

use std::collections::BTreeMap;

use api::{HttpCounters, HttpCounts};
use proxy::LATENCY_BOUNDS_MS;

use crate::Handle;
use crate::refusal::Refusal;

/// The counters of these services; all without names.
pub(crate) async fn list(
    agent: &Handle,
    services: &[String],
) -> Result<Vec<HttpCounters>, Refusal> {
    let assigned = agent.containers.assigned();
    let mut all = assigned.proxy_counters().await;
    all.retain(|counters| services.is_empty() || services.contains(&counters.service));
    // A node has two proxies while one replaces the other.
    Ok(sum(all.into_iter().map(|counters| HttpCounters {
        total: wire(&counters.total),
        recent: wire(&counters.recent),
        service: counters.service,
        route: counters.route,
        task: counters.task,
    })))
}

const fn wire(counts: &proxy::Counts) -> HttpCounts {
    HttpCounts {
        requests: counts.requests,
        errors: counts.errors,
        latency: counts.latency,
        latency_sum_us: counts.latency_sum_us,
    }
}

/// Adds up the counters with the same service, route and task, and orders them by these.
pub(crate) fn sum(all: impl IntoIterator<Item = HttpCounters>) -> Vec<HttpCounters> {
    let mut sums = BTreeMap::<_, HttpCounters>::new();
    for counters in all {
        let key = (
            counters.service.clone(),
            counters.route.clone(),
            counters.task.clone(),
        );
        if let Some(known) = sums.get_mut(&key) {
            known.total.add(&counters.total);
            known.recent.add(&counters.recent);
        } else {
            sums.insert(key, counters);
        }
    }
    sums.into_values().collect()
}

/// The latency in microseconds that `percent` of the requests stay within; `None` without requests.
///
/// As Prometheus's `histogram_quantile`, it interpolates within a bucket, and gives the highest bound for the last bucket.
pub(crate) fn percentile_us(counts: &HttpCounts, percent: u8) -> Option<u64> {
    let total: u128 = counts.latency.iter().copied().map(u128::from).sum();
    if total == 0 {
        return None;
    }
    // Both `rank` and `size` are in hundredths of a request.
    let (mut rank, mut lower) = (total * u128::from(percent), 0);
    for (count, bound) in counts.latency.into_iter().zip(LATENCY_BOUNDS_MS) {
        let (size, upper) = (u128::from(count) * 100, u128::from(bound) * 1000);
        if size > 0 && rank <= size {
            return u64::try_from(lower + (upper - lower) * rank / size).ok();
        }
        (rank, lower) = (rank - size, upper);
    }
    u64::try_from(lower).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_interpolated_within_its_bucket() {
        let both = |buckets: &[(usize, u64)]| {
            [50, 99].map(|percent| percentile_us(&counts(buckets), percent))
        };
        assert_eq!(both(&[]), [None, None]);
        assert_eq!(both(&[(0, 10)]), [Some(500), Some(990)]);
        assert_eq!(both(&[(1, 50), (6, 50)]), [Some(2000), Some(99_000)]);
        assert_eq!(both(&[(13, u64::MAX)]), [Some(10_000_000); 2]);
    }

    #[test]
    fn the_counters_of_one_task_and_route_are_added() {
        let counters = |task: &str, bucket: usize| HttpCounters {
            task: task.to_owned(),
            recent: counts(&[(bucket, 2)]),
            ..HttpCounters::default()
        };
        let sums = sum([counters("b", 0), counters("a", 0), counters("b", 3)]);
        assert_eq!(sums.len(), 2);
        assert_eq!(sums[0], counters("a", 0));
        assert_eq!(sums[1].recent, counts(&[(0, 2), (3, 2)]));
    }

    fn counts(buckets: &[(usize, u64)]) -> HttpCounts {
        let mut counts = HttpCounts::default();
        for &(bucket, count) in buckets {
            counts.latency[bucket] = count;
            counts.requests += count;
        }
        counts
    }
}
