//! Where Docker's clients are answered besides the socket of the local API.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use api::{Client, SharedApi};
use axum::Router;
use docker::{Routes, TlsServer, router};

use super::driver::succeed;
use crate::config::{Config, DockerCluster};
use node::other_nodes::OtherNodes;
use server::{Server, Strategy, ThisNode, cluster_router};

/// Sockets and ports, from before anything else starts.
#[derive(Debug)]
pub(super) struct Listeners {
    /// For this node.
    node: Endpoints,
    /// For the whole cluster.
    cluster: Endpoints,
    strategy: Strategy,
}

#[derive(Debug)]
struct Endpoints {
    socket: Option<Server>,
    remote: Option<TlsServer>,
}

impl Listeners {
    /// Binds the configured socket.
    ///
    /// # Errors
    /// When an address is taken, or there are no certificates.
    pub(super) async fn bind(config: &Config) -> Result<Self> {
        let DockerCluster {
            socket,
            remote,
            strategy,
        } = &config.docker_cluster;
        Ok(Self {
            node: Endpoints::bind(
                config,
                config.docker_socket.as_deref(),
                config.docker_remote.as_ref(),
            )
            .await?,
            cluster: Endpoints::bind(config, socket.as_deref(), remote.as_ref()).await?,
            strategy: *strategy,
        })
    }

    /// Answers, by the local API that `here` asks, until this process ends.
    pub(super) fn serve(self, here: ThisNode, others: &OtherNodes) {
        let here: SharedApi = Arc::new(here);
        let short = self.node.socket.as_ref().map(|_| Routes::new(here.clone()));
        self.node.serve(short, || router(here.clone()));
        self.cluster.serve(None, || {
            let others = others.clone();
            let reach = move |node: &str| -> SharedApi {
                let (others, node) = (others.clone(), node.to_owned());
                Arc::new(Client::with_dial(format!("node {node}"), move || {
                    let (others, node) = (others.clone(), node.clone());
                    Box::pin(async move { others.connect(&node).await })
                }))
            };
            cluster_router(here.clone(), reach, self.strategy)
        });
    }
}

impl Endpoints {
    async fn bind(
        config: &Config,
        socket: Option<&Path>,
        remote: Option<&(std::net::SocketAddr, std::path::PathBuf)>,
    ) -> Result<Self> {
        let socket = match socket {
            Some(path) => Some(
                succeed(path)
                    .await
                    .context("listen for Docker's clients")?
                    .guarded(&config.hidden(), &config.state_dir),
            ),
            None => None,
        };
        let remote = match remote {
            Some((address, directory)) => Some(TlsServer::bind(*address, directory).await?),
            None => None,
        };
        Ok(Self { socket, remote })
    }

    fn serve(self, short: Option<Routes>, routes: impl Fn() -> Router) {
        if let Some(socket) = self.socket {
            tokio::spawn(socket.serve_docker(routes(), short));
        }
        if let Some(remote) = self.remote {
            tokio::spawn(remote.serve(routes()));
        }
    }
}
