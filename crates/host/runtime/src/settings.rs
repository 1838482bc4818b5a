//! The node's settings for containers, and Docker's paths on it.

use std::path::{Path, PathBuf};

use model::spec::{Container, LogSpec, Source};

use crate::volumes::{DOCKER_ROOT, VOLUMES};

/// Directory with hard links to all logs, in Docker's layout, in the state directory. It has nothing else: users run cleaners there.
pub(crate) const LOGS: &str = "container-logs";
const DOCKER_LOGS: &str = "containers";
const DOCKER_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];

/// Settings for all containers of a node.
#[derive(Clone, Debug, Default)]
pub struct NodeSettings {
    /// Name or path of the OCI runtime.
    pub runtime: Option<String>,
    /// The default log driver with its options.
    pub log: LogSpec,
    /// netd's socket with Docker's API. Without it, Docker's paths are the host's.
    pub docker_socket: Option<PathBuf>,
}

impl NodeSettings {
    /// Translates Docker's socket and data directory to netd's.
    pub(crate) fn host_path(&self, state: &Path, source: &Path) -> PathBuf {
        let Some(socket) = &self.docker_socket else {
            return source.to_owned();
        };
        if DOCKER_SOCKETS.iter().any(|it| source == Path::new(it)) {
            return socket.clone();
        }
        let Ok(rest) = source.strip_prefix(DOCKER_ROOT) else {
            return source.to_owned();
        };
        let mut rest = rest.iter();
        let directory = match rest.next() {
            None => return state.to_owned(),
            Some(name) if name == VOLUMES => state.join(VOLUMES),
            Some(name) if name == DOCKER_LOGS => state.join(LOGS),
            Some(_) => return source.to_owned(),
        };
        let own: PathBuf = directory.iter().chain(rest).collect();
        // A volume of dockerd may be used in place.
        let is_dockerds = own != directory && !own.exists() && source.exists();
        if is_dockerds { source.to_owned() } else { own }
    }

    /// Translates the sources of a container's bind mounts.
    pub(crate) fn translate(&self, state: &Path, container: &mut Container) {
        let mut logs = Vec::new();
        for mount in &mut container.mounts {
            let Source::Bind { path, .. } = &mut mount.source else {
                continue;
            };
            let own = self.host_path(state, Path::new(path));
            if own == Path::new(path) {
                continue;
            }
            *path = own.display().to_string();
            // An empty directory would pass for the data.
            mount.creates_source = own == state.join(LOGS);
            if own == state {
                let mut inner = mount.clone();
                inner.target = format!("{}/{DOCKER_LOGS}", mount.target.trim_end_matches('/'));
                inner.creates_source = true;
                inner.source = Source::Bind {
                    path: state.join(LOGS).display().to_string(),
                    propagation: None,
                };
                logs.push(inner);
            }
        }
        logs.retain(|inner| container.mounts.iter().all(|it| it.target != inner.target));
        container.mounts.extend(logs);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dockers_paths_are_netds() {
        let settings = NodeSettings {
            docker_socket: Some("/netd.sock".into()),
            ..NodeSettings::default()
        };
        for (source, expected) in [
            ("/var/run//docker.sock", "/netd.sock"),
            ("/run/docker.sock", "/netd.sock"),
            ("/var/lib/docker/", "/state"),
            ("/var/lib/docker/volumes/a/_data", "/state/volumes/a/_data"),
            ("/var/lib/docker/containers", "/state/container-logs"),
            ("/var/lib/docker/data", "/var/lib/docker/data"),
            ("/var/lib/docker-old", "/var/lib/docker-old"),
            ("/var/run", "/var/run"),
        ] {
            let path = settings.host_path(Path::new("/state"), Path::new(source));
            assert_eq!(path, Path::new(expected));
        }
    }
}
