//! The socket of the local API. Its file stays when the server ends, so that a successor can inherit the socket.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use tokio::runtime;

use crate::ThisNode;
use crate::routes::router;
use clients::{Clients, Landmark};
use dispatch::Dispatch;
pub(super) use thread::run_on;

mod clients;
mod dispatch;
mod thread;

/// Root and the socket's group may ask.
const MODE: u32 = 0o660;

/// The local API's socket. It listens from [`Server::bind`] on; who connects early waits for
/// [`Server::serve`].
#[derive(Debug)]
pub struct Server {
    clients: Clients,
    socket: PathBuf,
    /// Serves the connections.
    thread: runtime::Handle,
}

/// Why there is no socket. What was there before is still there.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The directory is missing and cannot be made.
    #[error("create directory {}", directory.display())]
    Directory {
        /// The directory.
        directory: PathBuf,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// Another daemon answers there.
    #[error("another process listens on {}", socket.display())]
    InUse {
        /// The path.
        socket: PathBuf,
    },
    /// Something else is there, and it is not netd's to remove.
    #[error("{} exists and is not a socket", socket.display())]
    NoSocket {
        /// The path.
        socket: PathBuf,
    },
    /// The system says no.
    #[error("listen on {}", socket.display())]
    Listen {
        /// The path.
        socket: PathBuf,
        /// Why not.
        #[source]
        source: io::Error,
    },
}

impl Server {
    /// Creates the socket and, where needed, its directory. A socket without a listener, or an empty directory,
    /// is replaced. Needs a tokio runtime.
    ///
    /// # Errors
    /// See [`BindError`].
    pub fn bind(socket: &Path) -> Result<Self, BindError> {
        if let Some(directory) = socket.parent() {
            fs::create_dir_all(directory).map_err(|source| BindError::Directory {
                directory: directory.to_owned(),
                source,
            })?;
        }
        remove_stale(socket)?;
        let listen = |source| BindError::Listen {
            socket: socket.to_owned(),
            source,
        };
        let listener = UnixListener::bind(socket).map_err(listen)?;
        fs::set_permissions(socket, Permissions::from_mode(MODE)).map_err(listen)?;
        Self::inherit(socket, listener)
    }

    /// Uses a listener that is bound to `socket`. Needs a tokio runtime.
    ///
    /// # Errors
    /// When the process lacks resources.
    pub fn inherit(socket: &Path, listener: UnixListener) -> Result<Self, BindError> {
        let listen = |source| BindError::Listen {
            socket: socket.to_owned(),
            source,
        };
        let thread = thread::start().map_err(listen)?;
        listener.set_nonblocking(true).map_err(listen)?;
        let listener = {
            let _runtime = thread.enter();
            tokio::net::UnixListener::from_std(listener).map_err(listen)?
        };
        let clients = Clients {
            listener,
            hidden: None,
        };
        Ok(Self {
            clients,
            socket: socket.to_owned(),
            thread,
        })
    }

    /// Another descriptor of the listener, which does not block.
    ///
    /// # Errors
    /// When the process has too many open files.
    pub fn listener(&self) -> io::Result<UnixListener> {
        Ok(self.clients.listener.as_fd().try_clone_to_owned()?.into())
    }

    /// Refuses host commands, if they can see the socket: it is in none of the `hidden` directories.
    pub fn guarded(mut self, hidden: &[PathBuf], state_dir: &Path) -> Self {
        let is_hidden = hidden.iter().any(|it| self.socket().starts_with(it));
        self.clients.hidden = (!is_hidden).then(|| Landmark::new(state_dir));
        self
    }

    /// The path.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Answers Docker's clients only, until this process ends. With `short`, short requests bypass `routes`.
    pub async fn serve_docker(self, routes: Router, short: Option<docker::Routes>) {
        self.run(routes, short, std::future::pending()).await;
    }

    /// Answers until `shutdown` is ready, then finishes what is under way.
    pub async fn serve(self, node: ThisNode, shutdown: impl Future<Output = ()> + Send + 'static) {
        // Docker's requests become calls of netd's own API.
        let docker = docker::Routes::new(Arc::new(node.clone()));
        // With a state, axum prepares all routes now instead of for each request.
        let stale = Arc::new(node.allow_stale());
        let metrics = crate::metrics::router(&node, Arc::new(node.allow_stale()));
        let routes = router(Arc::new(node), stale)
            .merge(metrics)
            .fallback_service(docker.clone());
        self.run(routes.with_state(()), Some(docker), shutdown)
            .await;
    }

    async fn run(
        self,
        routes: Router,
        short: Option<docker::Routes>,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) {
        let runtime = runtime::Handle::current();
        let dispatch = move |stream: &mut tokio::net::UnixStream, _| Dispatch {
            short: short.clone(),
            routes: routes.clone(),
            runtime: runtime.clone(),
            caller: clients::caller(stream),
        };
        let serving = docker::serve_each(self.clients, dispatch, shutdown);
        run_on(&self.thread, serving).await;
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    let metadata = fs::symlink_metadata(path)?;
    Ok((metadata.dev(), metadata.ino()))
}

/// Makes way where a daemon died without removing its socket.
fn remove_stale(socket: &Path) -> Result<(), BindError> {
    let listen = |source| BindError::Listen {
        socket: socket.to_owned(),
        source,
    };
    let kind = match fs::symlink_metadata(socket) {
        Ok(metadata) => metadata.file_type(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(listen(error)),
    };
    // `docker run -v` creates a directory for a socket that is missing.
    if kind.is_dir() && fs::remove_dir(socket).is_ok() {
        return Ok(());
    }
    if !kind.is_socket() {
        let socket = socket.to_owned();
        return Err(BindError::NoSocket { socket });
    }
    match UnixStream::connect(socket) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            fs::remove_file(socket).map_err(listen)
        }
        Ok(_) => {
            let socket = socket.to_owned();
            Err(BindError::InUse { socket })
        }
        Err(error) => Err(listen(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[tokio::test]
    async fn the_socket_is_for_root_and_its_group() {
        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("made/netd.sock");
        Server::bind(&socket).unwrap();
        let mode = fs::metadata(&socket).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o660);
    }

    #[tokio::test]
    async fn a_socket_that_nobody_listens_on_is_replaced() {
        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("netd.sock");
        drop(UnixListener::bind(&socket).unwrap());
        Server::bind(&socket).unwrap();
    }

    #[tokio::test]
    async fn a_socket_that_somebody_listens_on_is_left_alone() {
        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("netd.sock");
        let _first = Server::bind(&socket).unwrap();
        let error = Server::bind(&socket).unwrap_err();
        assert!(matches!(error, BindError::InUse { .. }), "{error}");
        assert!(socket.exists());
    }

    #[tokio::test]
    async fn what_is_no_socket_is_left_alone() {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("netd.sock");
        fs::write(&file, "precious").unwrap();
        let error = Server::bind(&file).unwrap_err();
        assert!(matches!(error, BindError::NoSocket { .. }), "{error}");
        assert_eq!(fs::read(&file).unwrap(), b"precious");
    }

    #[tokio::test]
    async fn a_busy_runtime_does_not_delay_short_requests() {
        use std::io::{Read as _, Write as _};

        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("netd.sock");
        let ask = |socket: &Path, path: &str| {
            let mut stream = UnixStream::connect(socket).unwrap();
            let limit = std::time::Duration::from_secs(30);
            stream.set_read_timeout(Some(limit)).unwrap();
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).unwrap();
            answer
        };
        // The handler blocks the only thread of this runtime until the ping is answered.
        let path = socket.clone();
        let routes = Router::new().fallback(async move || ask(&path, "/_ping"));
        let short = docker::Routes::new(Arc::new(api::Client::new(dir.path().join("none"))));
        let server = Server::bind(&socket).unwrap();
        tokio::spawn(server.serve_docker(routes, Some(short)));
        let answer = tokio::task::spawn_blocking(move || ask(&socket, "/services"));
        assert!(answer.await.unwrap().ends_with("\r\n\r\nOK"));
    }

    #[tokio::test]
    async fn only_an_empty_directory_is_replaced() {
        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("docker.sock");
        fs::create_dir_all(socket.join("precious")).unwrap();
        Server::bind(&socket).unwrap_err();
        fs::remove_dir(socket.join("precious")).unwrap();
        Server::bind(&socket).unwrap();
    }
}
