//! Settings that dockerd has, too: its socket, and defaults for the logs of containers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use model::spec::LogSpec;

use super::{Config, DockerCluster, Given, Source};

/// Docker's socket. `/var/run` is a link to `/run`.
const SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];
const GROUP: &str = "docker";

/// `docker_socket`: a second socket of the local API, for programs that look for Docker there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DockerSocket {
    /// Default: Docker's path, unless `socket` or `instance` is set, since such a netd need not be the host's only one.
    pub(crate) path: Option<PathBuf>,
    /// Whether no setting names the path. netd then leaves it to dockerd.
    pub(crate) is_default: bool,
    /// The group of this socket and of `socket`, which containers get in its place. Only with Docker's path.
    pub(crate) group: Option<&'static str>,
}

impl Given {
    pub(super) fn docker_socket(&self) -> DockerSocket {
        let stated = self.text("docker_socket");
        let is_default = stated.is_none()
            && !self.is_set("socket")
            && !self.is_instance_named()
            && !self.text("docker_cluster_socket").is_some_and(is_dockers);
        let path = stated.filter(|it| !it.is_empty());
        let path = path.or_else(|| is_default.then(|| SOCKETS[0].to_owned()));
        DockerSocket {
            group: path.as_deref().is_some_and(is_dockers).then_some(GROUP),
            path: path.map(PathBuf::from),
            is_default,
        }
    }

    pub(super) fn docker_remote(&mut self, key: &str) -> Option<(SocketAddr, PathBuf)> {
        let why = "an address with a port is needed, as in `0.0.0.0:2376`";
        self.parsed_or(key, why)
            .zip(self.path("docker_certificates"))
    }

    pub(super) fn docker_cluster(&mut self) -> DockerCluster {
        let why = "`spread`, `binpack` or `random` is needed";
        DockerCluster {
            socket: self.path("docker_cluster_socket"),
            remote: self.docker_remote("docker_cluster_address"),
            strategy: self
                .parsed_or("docker_cluster_strategy", why)
                .unwrap_or_default(),
        }
    }

    pub(super) fn container_log(&mut self) -> LogSpec {
        let mut log = LogSpec {
            driver: self.text("log_driver").unwrap_or_default(),
            ..LogSpec::default()
        };
        if !LogSpec::DRIVERS.contains(&log.driver()) {
            let drivers = LogSpec::DRIVERS.join(", ");
            self.wrong("log_driver", format!("one of {drivers} is needed"));
            return log;
        }
        match options(&self.text("log_options").unwrap_or_default()) {
            Some(options) => log.options = options,
            None => self.wrong("log_options", "options are needed, as in `max-file=3`"),
        }
        if let Err(error) = log.check_complete() {
            let key = if self.is_set("log_options") {
                "log_options"
            } else {
                "log_driver"
            };
            self.wrong(key, error);
        }
        log
    }
}

fn is_dockers(path: impl AsRef<Path>) -> bool {
    SOCKETS.iter().any(|it| Path::new(it) == path.as_ref())
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Reads `NAME=VALUE,…`. A part without `=` continues the value before it, as in `labels=tier,team`.
fn options(text: &str) -> Option<BTreeMap<String, String>> {
    let mut all: Vec<(String, String)> = Vec::new();
    for part in text.split(',').filter(|it| !it.is_empty()) {
        match part.split_once('=') {
            Some((name, value)) => all.push((name.trim().to_owned(), value.to_owned())),
            None => all.last_mut()?.1.extend([",", part]),
        }
    }
    Some(all.into_iter().collect())
}

impl Config {
    /// The settings for containers. Their binds of Docker's socket get netd's own, since dockerd may take its path at any time.
    pub(crate) fn containers(&self) -> workloads::NodeSettings {
        let whole = self
            .docker_cluster
            .socket
            .as_ref()
            .filter(|it| is_dockers(it));
        workloads::NodeSettings {
            runtime: self.oci_runtime.clone(),
            log: self.container_log.clone(),
            docker_socket: Some(absolute(whole.unwrap_or(&self.socket))),
        }
    }

    /// The settings that the API shows.
    pub(crate) fn host(&self) -> api::Host {
        let labels = match &self.source {
            Source::Managers(managed) => managed.labels.clone(),
            Source::File | Source::Others(_) => BTreeMap::new(),
        };
        api::Host {
            state_dir: absolute(&self.state_dir),
            labels,
            log_driver: self.container_log.driver().to_owned(),
            registry_mirrors: self.registries.mirrors.clone(),
            insecure_registries: self.registries.insecure.clone(),
            ..api::Host::default()
        }
    }
}
