//! Alerts: their table.

use std::time::{Duration, SystemTime};

use api::{Alert, AlertSpec, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for Alert {
    fn example() -> Self {
        Self {
            spec: AlertSpec::default(),
            delivery: "ok".to_owned(),
            since: Timestamp(SystemTime::UNIX_EPOCH),
            error: String::new(),
            pending: 0,
        }
    }
}

impl Row for Alert {
    const HEADERS: &'static [&'static str] = &[
        "NAME", "SENDS", "SECRET", "DELIVERY", "SINCE", "PENDING", "ERROR",
    ];

    fn cells(&self, _: Width) -> Vec<String> {
        let span = |millis| cell::span(Duration::from_millis(millis));
        let sends = match self.spec.heartbeat_ms {
            Some(period) => format!("heartbeat every {}", span(period)),
            None => format!(
                "{} after {}",
                self.spec.format.as_str(),
                span(self.spec.after_ms)
            ),
        };
        vec![
            self.spec.name.clone(),
            sends,
            self.spec.url_secret.clone(),
            self.delivery.clone(),
            format!("{} ago", cell::span(self.since.age(SystemTime::now()))),
            self.pending.to_string(),
            cell::text(&self.error),
        ]
    }

    fn reference(&self) -> String {
        self.spec.name.clone()
    }
}
