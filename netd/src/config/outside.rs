//! Listeners for programs outside the cluster. All are off by default.

use std::fmt;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;

use api::CatalogAddresses;
use catalog::dns::{Datacenter, Zone};
use model::Protocol::{self, Tcp, Udp};
use model::Sources;

use super::{Config, Given, Source};

/// Seconds for which resolvers may keep an answer.
const TTL: RangeInclusive<u32> = 0..=86_400;
const DEFAULT_TTL: u32 = 5;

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

/// The listeners for service discovery and monitoring.
#[derive(Clone, Debug)]
pub(crate) struct Outside {
    /// `catalog_address`: where Consul's HTTP API is served.
    pub(crate) catalog_address: Option<SocketAddr>,
    /// `catalog_addresses`: the addresses of instances there and in DNS. Default: `published`.
    pub(crate) catalog_addresses: CatalogAddresses,
    /// `catalog_datacenter`: the datacenter there and in DNS. Default: `dc1`.
    pub(crate) catalog_datacenter: Datacenter,
    /// `dns_address`: where hosts outside resolve services, by UDP and TCP.
    pub(crate) dns_address: Option<SocketAddr>,
    /// `dns_zone`: the zone of services, besides `consul`. Default: `netd.internal`.
    pub(crate) dns_zone: Zone,
    /// `dns_clients`: the prefixes that may ask, besides loopback. Required unless `dns_address` is on loopback.
    pub(crate) dns_clients: Sources,
    /// `dns_ttl`: TTL of all records, 0 to 86,400 seconds. Default: 5.
    pub(crate) dns_ttl: u32,
    /// `health_address`: where the health URLs of published ports are served.
    pub(crate) health_address: Option<SocketAddr>,
    /// `metrics_address`: where Prometheus scrapes this node.
    pub(crate) metrics_address: Option<SocketAddr>,
    /// `ui_address`, and `ui_tls`: the directory with its `cert.pem` and `key.pem`.
    pub(crate) ui: Option<(SocketAddr, PathBuf)>,
}

impl Given {
    pub(super) fn outside(&mut self, source: Option<&Source>) -> Outside {
        let outside = Outside {
            catalog_address: self.listener("catalog_address"),
            catalog_addresses: self.parsed("catalog_addresses"),
            catalog_datacenter: self.parsed("catalog_datacenter"),
            dns_address: self.listener("dns_address"),
            dns_zone: self.parsed("dns_zone"),
            dns_clients: self.parsed("dns_clients"),
            dns_ttl: self.number("dns_ttl", TTL).unwrap_or(DEFAULT_TTL),
            health_address: self.listener("health_address"),
            metrics_address: self.listener("metrics_address"),
            ui: self
                .listener("ui_address")
                .zip(self.text("ui_tls").map(PathBuf::from)),
        };
        if self.text("ui_tls").is_none() {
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
            if listeners.iter().all(|it| self.text(it).is_none()) {
                self.wrong(key, format!("no effect without {}", listeners.join(" or ")));
            }
        }
        if source.is_some_and(|it| !it.is_managed()) {
            for key in [
                "catalog_address",
                "dns_address",
                "api_address",
                "ui_address",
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

    /// `api_address` and `api_tls`.
    pub(super) fn api(&mut self) -> (Option<SocketAddr>, Option<PathBuf>) {
        let directory = self.text("api_tls").map(PathBuf::from);
        (self.listener("api_address"), directory)
    }

    fn listener(&mut self, key: &str) -> Option<SocketAddr> {
        let address = self.text(key)?.parse::<SocketAddr>().ok();
        let address = address.filter(|it| it.port() != 0);
        if address.is_none() {
            let why = "an address with a port is needed, as in `127.0.0.1:8500` or `[::]:8500`";
            self.wrong(key, why);
        }
        address
    }

    fn parsed<T: Default + FromStr<Err: fmt::Display>>(&mut self, key: &str) -> T {
        let parsed = self.text(key).map(|text| text.parse::<T>());
        let parsed = parsed.and_then(|it| it.map_err(|error| self.wrong(key, error)).ok());
        parsed.unwrap_or_default()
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
