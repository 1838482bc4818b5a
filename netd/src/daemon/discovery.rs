//! The listeners for programs outside: Consul's API, DNS, health URLs, metrics and the web UI.

use std::io;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use api_server::ThisNode;
use api_server::access::{serve_metrics, serve_ui};
use api_server::discovery::{consul, dns, health};
use catalog::dns::Zones;
use docker::TlsServer;
use tokio::net::TcpListener;
use tracing::info;

use crate::config::{Config, Outside};

/// Sockets, from before anything else starts.
#[derive(Debug)]
pub(super) struct Listeners {
    catalog: Option<TcpListener>,
    dns: Option<dns::Sockets>,
    health: Option<TcpListener>,
    metrics: Option<TcpListener>,
    ui: Option<TlsServer>,
    settings: Outside,
    node: String,
}

impl Listeners {
    /// Binds the configured addresses.
    ///
    /// # Errors
    /// When an address is taken, or is none of this host.
    pub(super) async fn bind(config: &Config) -> Result<Self> {
        let it = &config.outside;
        let ui = match &it.ui {
            Some((address, directory)) => {
                let bound = TlsServer::bind_open(*address, directory)
                    .await
                    .context("open ui_address")?;
                info!(setting = "ui_address", %address, "listening");
                Some(bound)
            }
            None => None,
        };
        Ok(Self {
            ui,
            metrics: bind("metrics_address", it.metrics_address, TcpListener::bind).await?,
            catalog: bind("catalog_address", it.catalog_address, TcpListener::bind).await?,
            dns: bind("dns_address", it.dns_address, dns::Sockets::bind).await?,
            health: bind("health_address", it.health_address, TcpListener::bind).await?,
            settings: it.clone(),
            node: config.node.to_string(),
        })
    }

    /// Answers until this process ends.
    pub(super) fn serve(self, here: &ThisNode) {
        let settings = self.settings;
        if let Some(listener) = self.catalog {
            let settings = consul::Settings {
                addresses: settings.catalog_addresses.clone(),
                datacenter: settings.catalog_datacenter.as_str().to_owned(),
            };
            tokio::spawn(consul::serve(listener, here.clone(), settings));
        }
        if let Some(sockets) = self.dns {
            let settings = dns::Settings {
                zones: Zones {
                    zone: settings.dns_zone,
                    datacenter: settings.catalog_datacenter,
                    ttl: settings.dns_ttl,
                    node: self.node,
                },
                addresses: settings.catalog_addresses,
                clients: settings.dns_clients,
            };
            tokio::spawn(dns::serve(sockets, here.clone(), settings));
        }
        if let Some((listener, address)) = self.metrics.zip(settings.metrics_address) {
            tokio::spawn(serve_metrics(listener, address, here.clone()));
        }
        if let Some(listener) = self.ui {
            tokio::spawn(serve_ui(listener, here.clone()));
        }
        if let Some(listener) = self.health {
            tokio::spawn(health::serve(listener, here.clone()));
        }
    }
}

async fn bind<T, F: Future<Output = io::Result<T>>>(
    setting: &str,
    address: Option<SocketAddr>,
    bind: impl FnOnce(SocketAddr) -> F,
) -> Result<Option<T>> {
    let Some(address) = address else {
        return Ok(None);
    };
    let bound = bind(address).await;
    // The data plane of the last run refuses published ports, and `ss` shows no listener for them.
    let hint = match &bound {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            ", which a process or a published port has"
        }
        Ok(_) | Err(_) => "",
    };
    let bound = bound.with_context(|| format!("listen on {address} ({setting}){hint}"))?;
    info!(setting, %address, "listening");
    Ok(Some(bound))
}
