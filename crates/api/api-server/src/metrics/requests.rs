//! The metrics of this node's proxy. `docs/operate/monitoring.md` lists them for operators.

use std::fmt;

use api::{HttpCounters, HttpCounts};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use proxy::LATENCY_BOUNDS_MS;

/// Name without `netd_` and `_total`, help, and value.
type Family = (&'static str, &'static str, fn(&HttpCounts) -> u64);

#[rustfmt::skip]
const COUNTERS: [Family; 2] = [
    ("http_requests", "Requests to the routes of this node's proxy", |counts| counts.requests),
    ("http_errors", "Requests with a status of 5xx, a broken answer or a gRPC error", |counts| counts.errors),
];

/// The counters of one scrape.
#[derive(Debug)]
pub(super) struct Requests(pub(super) Vec<HttpCounters>);

impl Collector for Requests {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        for (name, help, value) in COUNTERS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for counters in &self.0 {
                let labels = labels(counters);
                let metric = family.encode_family(&labels)?;
                ConstCounter::new(value(&counters.total)).encode(metric)?;
            }
        }
        let (name, help) = (
            "http_request_duration_seconds",
            "Time until the head of the answer",
        );
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for counters in &self.0 {
            let (labels, total) = (labels(counters), &counters.total);
            // The encoder adds the last bucket, from the count.
            let bounds = LATENCY_BOUNDS_MS.map(|millis| millis as f64 / 1e3);
            let buckets = Vec::from_iter(bounds.into_iter().zip(total.latency));
            let (sum, count) = (
                total.latency_sum_us as f64 / 1e6,
                total.latency.iter().sum::<u64>(),
            );
            let mut metric = family.encode_family(&labels)?;
            metric.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
        }
        Ok(())
    }
}

fn labels(counters: &HttpCounters) -> [(&str, &str); 3] {
    [
        ("service", counters.service.as_str()),
        ("route", counters.route.as_str()),
        ("task", counters.task.as_str()),
    ]
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::prometheus_text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn buckets_are_cumulative_and_end_with_the_rest() {
        let mut counters = HttpCounters {
            service: "web".to_owned(),
            route: "a.test/".to_owned(),
            task: "web.1.x".to_owned(),
            ..HttpCounters::default()
        };
        counters.total.requests = 6;
        counters.total.latency = [1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3];
        let mut registry = Registry::with_prefix("netd");
        registry.register_collector(Box::new(Requests(vec![counters])));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        let labels = r#"service="web",route="a.test/",task="web.1.x""#;
        for line in [
            format!("netd_http_requests_total{{{labels}}} 6\n"),
            format!("netd_http_request_duration_seconds_bucket{{{labels},le=\"0.002\"}} 3\n"),
            format!("netd_http_request_duration_seconds_bucket{{{labels},le=\"+Inf\"}} 6\n"),
        ] {
            assert!(text.contains(&line), "{line}{text}");
        }
    }
}
