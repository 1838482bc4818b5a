//! Listeners for programs outside the cluster. All are off by default.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use api::CatalogAddresses;
use catalog::dns::{Datacenter, Zone};
use model::Protocol::{self, Tcp, Udp};
use model::Sources;

use super::{Config, Given, Source};

/// Seconds for which resolvers may keep an answer.
const TTL: RangeInclusive<u32> = 0..=86_400;

/// Each setting that only modifies listeners, with these listeners.
const MODIFIERS: [(&str, &[&str]); 7] = [
    ("catalog_addresses", &["catalog_address", "dns_address"]),
    ("catalog_datacenter", &["catalog_address", "dns_address"]),
    ("dns_zone", &["dns_address"]),
    ("dns_clients", &["dns_address"]),
    ("dns_ttl", &["dns_address"]),
    ("api_tls", &["api_address"]),
    ("ui_tls", &["ui_address"]),
];

/// The listeners for service discovery and monitoring. Fields are named after their settings.
#[derive(Clone, Debug)]
pub(crate) struct Outside {
    pub(crate) catalog_address: Option<SocketAddr>,
    pub(crate) catalog_addresses: CatalogAddresses,
    pub(crate) catalog_datacenter: Datacenter,
    pub(crate) dns_address: Option<SocketAddr>,
    pub(crate) dns_zone: Zone,
    /// The prefixes that may ask, besides loopback.
    pub(crate) dns_clients: Sources,
    pub(crate) dns_ttl: u32,
    pub(crate) health_address: Option<SocketAddr>,
    pub(crate) metrics_address: Option<SocketAddr>,
    /// `ui_address`, and `ui_tls`: the directory with its `cert.pem` and `key.pem`.
    pub(crate) ui: Option<(SocketAddr, PathBuf)>,
}

impl Given {
    pub(super) fn outside(&mut self, source: Option<&Source>) -> Outside {
        let outside = Outside {
            catalog_address: self.listener("catalog_address"),
            catalog_addresses: self.parsed("catalog_addresses").unwrap_or_default(),
            catalog_datacenter: self.parsed("catalog_datacenter").unwrap_or_default(),
            dns_address: self.listener("dns_address"),
            dns_zone: self.parsed("dns_zone").unwrap_or_default(),
            dns_clients: self.parsed("dns_clients").unwrap_or_default(),
            dns_ttl: self.number("dns_ttl", TTL).unwrap_or_default(),
            health_address: self.listener("health_address"),
            metrics_address: self.listener("metrics_address"),
            ui: self.listener("ui_address").zip(self.path("ui_tls")),
        };
        if !self.is_set("ui_tls") {
            self.wrong(
                "ui_address",
                "needs ui_tls, a directory with cert.pem and key.pem; `netctl ui` needs neither",
            );
        }
        let has_clients = self.text("dns_clients").is_some_and(|it| !it.is_empty());
        if outside.dns_address.is_some_and(is_exposed) && !has_clients {
            let why = "DNS has no tokens: set dns_clients to the prefixes that may ask";
            self.wrong("dns_address", why);
        }
        for (key, listeners) in MODIFIERS {
            if !listeners.iter().any(|it| self.is_set(it)) {
                self.wrong(key, format!("no effect without {}", listeners.join(" or ")));
            }
        }
        if source.is_some_and(|it| !it.is_managed()) {
            for key in [
                "catalog_address",
                "dns_address",
                "api_address",
                "ui_address",
                "routing_mesh",
            ] {
                self.wrong(key, "needs cluster mode, which has managers");
            }
            let local = [
                ("health_address", outside.health_address),
                ("metrics_address", outside.metrics_address),
            ];
            for (key, _) in local.iter().filter(|it| it.1.is_some_and(is_exposed)) {
                self.wrong(
                    key,
                    "tokens need cluster mode: only a loopback address is possible",
                );
            }
        }
        outside
    }

    pub(super) fn listener(&mut self, key: &str) -> Option<SocketAddr> {
        let why = "an address with a port is needed, as in `127.0.0.1:8500` or `[::]:8500`";
        self.read(key, |text| {
            let address = text.parse::<SocketAddr>().ok();
            address.filter(|it| it.port() != 0).ok_or(why)
        })
    }
}

fn is_exposed(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

impl Config {
    /// The ports of these listeners, each with its purpose.
    pub(crate) fn listeners(&self) -> Vec<(u16, Protocol, &'static str)> {
        let all = [
            (self.outside.catalog_address, Tcp, "catalog_address"),
            (self.outside.dns_address, Tcp, "dns_address"),
            (self.outside.dns_address, Udp, "dns_address"),
            (self.outside.health_address, Tcp, "health_address"),
            (self.outside.metrics_address, Tcp, "metrics_address"),
            (self.outside.ui.as_ref().map(|it| it.0), Tcp, "ui_address"),
            (self.api_address, Tcp, "api_address"),
        ];
        all.into_iter()
            .filter_map(|(address, protocol, key)| Some((address?.port(), protocol, key)))
            .collect()
    }
}
