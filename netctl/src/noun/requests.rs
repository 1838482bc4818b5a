//! The HTTP requests of the last minute: their table.

use std::time::Duration;

use api::HttpRow;

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for HttpRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for HttpRow {
    const HEADERS: &'static [&'static str] =
        &["ROUTE", "TASK", "ID", "REQUESTS", "ERRORS", "MEDIAN", "P99"];

    fn cells(&self, _: Width) -> Vec<String> {
        vec![
            self.route.clone(),
            cell::text(&self.task),
            cell::text(&cell::id(&self.task_id, Width::Short)),
            self.requests.to_string(),
            error_share(self.errors, self.requests),
            latency(self.median_us),
            latency(self.p99_us),
        ]
    }

    fn reference(&self) -> String {
        self.route.clone()
    }
}

/// The errors as a share of the requests. A few errors among many requests do not look like none.
pub(super) fn error_share(errors: u64, requests: u64) -> String {
    if errors > 0 && errors.saturating_mul(1000) < requests {
        return "<0.1%".to_owned();
    }
    cell::optional((requests > 0).then(|| cell::percent(errors as f64 * 100.0 / requests as f64)))
}

fn latency(micros: Option<u64>) -> String {
    cell::optional(micros.map(Duration::from_micros).map(|time| {
        // `short_span` has only whole seconds.
        if time.as_secs() > 0 {
            format!("{:.1}s", time.as_secs_f64())
        } else {
            cell::short_span(time)
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_errors_are_not_rounded_to_none() {
        let shares = [(0, 0), (0, 10), (1, 5000), (1, 1000), (5, 10)]
            .map(|(errors, requests)| error_share(errors, requests));
        assert_eq!(shares, ["-", "0.0%", "<0.1%", "0.1%", "50.0%"]);
    }
}
