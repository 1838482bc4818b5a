//! Where clients are answered besides the socket of the local API.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use api::{AccessRole, Client, SharedApi};
use axum::Router;
use docker::{Routes, TlsServer, router};
use tokio::net::TcpListener;
use tracing::{info, warn};

use crate::config::{Config, DockerCluster};
use crate::sockets::{self, Sockets};
use api_server::access::{Transport, guard, restrict, serve_nodes, serve_tasks, serve_tokens};
use api_server::{Server, Strategy, ThisNode, cluster_router, requires_certificate_roles};
use cluster_node::OtherNodes;

const LISTEN: &str = "listen for Docker's clients";

/// Sockets and ports, from before anything else starts.
#[derive(Debug)]
pub(super) struct Listeners {
    /// For this node.
    node: Endpoints,
    /// For the whole cluster.
    cluster: Endpoints,
    strategy: Strategy,
    tokens: Option<(SocketAddr, TokenListener)>,
}

/// The listener at `api_address`.
#[derive(Debug)]
enum TokenListener {
    Plain(TcpListener),
    Tls(TlsServer),
}

#[derive(Debug)]
struct Endpoints {
    socket: Option<Server>,
    remote: Option<TlsServer>,
}

impl Listeners {
    /// Binds the configured sockets.
    ///
    /// # Errors
    /// When an address is taken, or there are no certificates.
    pub(super) async fn bind(config: &Config, sockets: &mut Sockets) -> Result<Self> {
        let DockerCluster {
            socket,
            remote,
            strategy,
        } = &config.docker_cluster;
        let whole = match socket {
            Some(path) => Some(sockets.listen(path, config).await.context(LISTEN)?),
            None => None,
        };
        let own = node_socket(config, sockets).await?;
        if let Some(group) = config.docker_socket.group {
            for socket in own.iter().map(Server::socket).chain([&*config.socket]) {
                if let Err(error) = sockets::share(socket, group) {
                    warn!(socket = %socket.display(), group, %error, "cannot give a socket to its group");
                }
            }
        }
        Ok(Self {
            node: Endpoints::bind(own, config.docker_remote.as_ref()).await?,
            cluster: Endpoints::bind(whole, remote.as_ref()).await?,
            strategy: *strategy,
            tokens: token_listener(config).await.context("open api_address")?,
        })
    }

    /// Whether a listener is for clients with certificates.
    pub(super) const fn accepts_certificates(&self) -> bool {
        self.node.remote.is_some() || self.cluster.remote.is_some()
    }

    /// Answers, by the local API that `here` asks, until this process ends.
    pub(super) fn serve(self, here: ThisNode, others: &OtherNodes) {
        tokio::spawn(serve_nodes(here.clone()));
        tokio::spawn(serve_tasks(here.clone()));
        if let Some((address, listener)) = self.tokens {
            match listener {
                TokenListener::Plain(listener) => tokio::spawn(serve_tokens(
                    listener,
                    address,
                    Transport::Plain,
                    here.clone(),
                )),
                TokenListener::Tls(listener) => tokio::spawn(serve_tokens(
                    listener,
                    address,
                    Transport::Tls,
                    here.clone(),
                )),
            };
        }
        let node = here.clone();
        let here: SharedApi = Arc::new(here);
        let short = self.node.socket.as_ref().map(|_| Routes::new(here.clone()));
        self.node
            .serve(&node, short, |role| router(restrict(here.clone(), role)));
        self.cluster.serve(&node, None, |role| {
            let others = others.clone();
            let reach = move |node: &str| {
                let (others, node) = (others.clone(), node.to_owned());
                let client = Client::with_dial(format!("node {node}"), move || {
                    let (others, node) = (others.clone(), node.clone());
                    Box::pin(async move { others.connect(&node).await })
                });
                restrict(Arc::new(client), role)
            };
            cluster_router(restrict(here.clone(), role), reach, self.strategy)
        });
    }
}

async fn token_listener(config: &Config) -> Result<Option<(SocketAddr, TokenListener)>> {
    let Some(address) = config.api_address else {
        return Ok(None);
    };
    if let Some(directory) = &config.api_tls {
        let listener = TlsServer::bind_open(address, directory).await?;
        return Ok(Some((address, TokenListener::Tls(listener))));
    }
    let listener = TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("listen on {address}"))?;
    if !address.ip().to_canonical().is_loopback() {
        warn!(%address, "api_address answers in clear text, and so accepts only the roles discover and metrics: set api_tls");
    }
    Ok(Some((address, TokenListener::Plain(listener))))
}

/// Listens at `docker_socket`. Only a path that the settings name has to be available.
async fn node_socket(config: &Config, sockets: &mut Sockets) -> Result<Option<Server>> {
    let Some(path) = &config.docker_socket.path else {
        return Ok(None);
    };
    if !config.docker_socket.is_default {
        return sockets.listen(path, config).await.context(LISTEN).map(Some);
    }
    let listening = async {
        sockets.ensure_free(path)?;
        sockets.listen(path, config).await
    };
    let left = |error: &anyhow::Error| {
        let (reason, socket) = (format!("{error:#}"), config.socket.display());
        info!(reason, "Docker's clients need DOCKER_HOST=unix://{socket}");
    };
    Ok(listening.await.inspect_err(left).ok())
}

impl Endpoints {
    async fn bind(socket: Option<Server>, remote: Option<&(SocketAddr, PathBuf)>) -> Result<Self> {
        let remote = match remote {
            Some((address, directory)) => Some(TlsServer::bind(*address, directory).await?),
            None => None,
        };
        Ok(Self { socket, remote })
    }

    fn serve(self, node: &ThisNode, short: Option<Routes>, routes: impl Fn(AccessRole) -> Router) {
        if let Some(socket) = self.socket {
            tokio::spawn(socket.serve_docker(routes(AccessRole::Admin), short));
        }
        if let Some(remote) = self.remote {
            let routes = AccessRole::ALL.map(|role| guard(routes(role), role));
            let node = node.clone();
            tokio::spawn(remote.serve(routes, move || requires_certificate_roles(&node)));
        }
    }
}
