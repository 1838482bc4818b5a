//! The proxy: its long form, and the table of its certificates.

use std::time::SystemTime;

use api::{Certificate, Proxy, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for Proxy {
    fn example() -> Self {
        Self::default()
    }
}

pub(crate) fn describe(proxy: &Proxy) -> Vec<String> {
    align(&[
        format!("Service:\t{}", api::PROXY_SERVICE),
        format!("Running tasks:\t{}", proxy.running),
        format!("Ports:\t{}", cell::list(&proxy.ports)),
        format!("Constraints:\t{}", cell::list(&proxy.constraints)),
        format!("Trusted peers:\t{}", cell::list(&proxy.trusted)),
        format!("CA:\t{}", cell::text(&proxy.acme)),
        format!("E-mail:\t{}", cell::text(&proxy.acme_email)),
        format!("Private root:\t{}", cell::flag(proxy.has_acme_root)),
        format!("Thumbprint:\t{}", cell::text(&proxy.thumbprint)),
    ])
}

impl Shown for Certificate {
    fn example() -> Self {
        let time = Some(Timestamp(SystemTime::UNIX_EPOCH));
        Self {
            expires: time,
            next_order: time,
            ..Self::default()
        }
    }
}

impl Row for Certificate {
    const HEADERS: &'static [&'static str] = &[
        "NAME",
        "HOSTS",
        "SOURCE",
        "STATE",
        "EXPIRES",
        "NEXT ORDER",
        "ERROR",
    ];

    fn cells(&self, width: Width) -> Vec<String> {
        let day = |time: Timestamp| String::from_iter(time.to_string().chars().take(10));
        let wait = |time: Timestamp| match time.0.duration_since(SystemTime::now()) {
            Ok(left) if left.as_secs() > 0 => format!("in {}", cell::span(left)),
            Ok(_) | Err(_) => "now".to_owned(),
        };
        vec![
            self.name.clone(),
            cell::shorten(cell::list(&self.hosts), width),
            self.source.clone(),
            self.state.clone(),
            cell::optional(self.expires.map(day)),
            cell::optional(self.next_order.map(wait)),
            cell::text(&self.error),
        ]
    }

    fn reference(&self) -> String {
        self.name.clone()
    }
}
