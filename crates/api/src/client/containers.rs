//! Containers of the node, and streams of their input and output.

use std::io::{Read, Write};
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HOST, UPGRADE};
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};
use tokio::time::timeout;

use super::logs::Logs;
use super::{Client, ClientError, refusal};
use crate::cluster::{LogQuery, Reference, Resources};
use crate::{
    Commit, Connecting, Container, ContainerSpec, DiskSize, Exec, FileChange, FileStat, Image,
    Process, RestartPolicy, Stop, Usage, path,
};

/// Kinds of frames; see `shim::stream`.
const INPUT: u8 = 0;
const OUTPUT: u8 = 1;
const ERROR: u8 = 2;
const END: u8 = 3;
const FAILED: u8 = 4;
const SIZE: u8 = 5;

const HEADER: usize = 8;
/// Maximum length of the data in a frame.
const MAX_LENGTH: usize = 1 << 20;

/// Something that a process says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// On its standard output, or its terminal.
    Output(Vec<u8>),
    /// On its standard error.
    Error(Vec<u8>),
    /// It has ended with this exit code; nothing follows.
    End(i32),
    /// It could not be started; nothing follows.
    Failed(String),
}

/// The output of a process.
#[derive(Debug)]
pub struct OutputStream {
    client: Client,
    stream: ReadHalf<TokioIo<Upgraded>>,
}

/// The input of a process.
#[derive(Debug)]
pub struct InputStream {
    client: Client,
    stream: WriteHalf<TokioIo<Upgraded>>,
}

impl Client {
    /// All containers that belong to no service.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn containers(&self) -> Result<Vec<Container>, ClientError> {
        self.get(path::CONTAINERS).await
    }

    /// The same with those of tasks that run on the node.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn all_containers(&self) -> Result<Vec<Container>, ClientError> {
        self.get(&path::with(path::CONTAINERS, &[("tasks", "true")]))
            .await
    }

    /// The same with those of ended tasks, which releases before 0.7 do not keep.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn container_history(&self) -> Result<Vec<Container>, ClientError> {
        let query = [("tasks", "true"), ("ended", "true")];
        self.get(&path::with(path::CONTAINERS, &query)).await
    }

    /// One of them, or that of a task, by name, ID or the beginning of its ID.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn container(&self, name: &str) -> Result<Container, ClientError> {
        self.get(&path::of(path::CONTAINERS, name)).await
    }

    /// Makes a container, which does not run yet.
    ///
    /// # Errors
    /// See [`ClientError`]; status 404 when the node does not have the image.
    pub async fn create_container(&self, spec: &ContainerSpec) -> Result<Reference, ClientError> {
        self.post(path::CONTAINERS, spec).await
    }

    /// Starts a container; nothing happens if it runs.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn start_container(&self, name: &str) -> Result<Container, ClientError> {
        self.post(&(path::of(path::CONTAINERS, name) + path::START), &())
            .await
    }

    /// Stops a container, and returns when it has ended.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn stop_container(&self, name: &str, stop: &Stop) -> Result<Container, ClientError> {
        self.post(&(path::of(path::CONTAINERS, name) + path::STOP), stop)
            .await
    }

    /// Stops a container and starts it again.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn restart_container(
        &self,
        name: &str,
        stop: &Stop,
    ) -> Result<Container, ClientError> {
        self.post(&(path::of(path::CONTAINERS, name) + path::RESTART), stop)
            .await
    }

    /// Sends a signal to a container.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when it does not run.
    pub async fn signal_container(
        &self,
        name: &str,
        signal: &str,
    ) -> Result<Container, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::SIGNAL;
        let path = path::with(&path, &[("signal", signal)]);
        self.post(&path, &()).await
    }

    /// Waits until a container has ended, or until it has been removed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn wait_for_container(
        &self,
        name: &str,
        removed: bool,
    ) -> Result<Container, ClientError> {
        let removed = if removed { "true" } else { "false" };
        let path = path::of(path::CONTAINERS, name) + path::WAIT;
        let path = path::with(&path, &[("removed", removed)]);
        let stream = self.connect().await?;
        let answer = self.request(stream, (Method::GET, &path), Bytes::new());
        let (status, body) = answer.await.map_err(|error| self.hung_up(error))?;
        if status != StatusCode::OK {
            return Err(refusal(status, &body));
        }
        serde_json::from_slice(&body).map_err(|source| ClientError::Malformed {
            request: path,
            source,
        })
    }

    /// Removes a container, with `force` also one that runs.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when it runs.
    pub async fn remove_container(
        &self,
        name: &str,
        force: bool,
    ) -> Result<Reference, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::REMOVE;
        let force = if force { "true" } else { "false" };
        self.post(&path::with(&path, &[("force", force)]), &())
            .await
    }

    /// Gives a container another name.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when the name is taken.
    pub async fn rename_container(&self, name: &str, new: &str) -> Result<Container, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::RENAME;
        self.post(&path::with(&path, &[("name", new)]), &()).await
    }

    /// Gives a container another restart policy.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_restart_policy(
        &self,
        name: &str,
        (policy, max_restarts): (RestartPolicy, u64),
    ) -> Result<Container, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::RESTART_POLICY;
        let max_restarts = max_restarts.to_string();
        let query = [
            ("restart", policy.as_str()),
            ("max_restarts", &max_restarts),
        ];
        self.post(&path::with(&path, &query), &()).await
    }

    /// Gives a container other limits. Reservations mean nothing.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn limit_container(
        &self,
        name: &str,
        limits: Resources,
    ) -> Result<Container, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::LIMITS;
        self.post(&path, &limits).await
    }

    /// Puts a container on one more network.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 for a network of the cluster while the container runs.
    pub async fn connect_container(
        &self,
        name: &str,
        wanted: &Connecting,
    ) -> Result<Container, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::CONNECT;
        self.post(&path, wanted).await
    }

    /// Takes a container from a network.
    ///
    /// # Errors
    /// Likewise.
    pub async fn disconnect_container(
        &self,
        name: &str,
        network: &str,
    ) -> Result<Container, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::DISCONNECT;
        self.post(&path::with(&path, &[("network", network)]), &())
            .await
    }

    /// Files that a container has changed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn container_changes(&self, name: &str) -> Result<Vec<FileChange>, ClientError> {
        self.get(&(path::of(path::CONTAINERS, name) + path::CHANGES))
            .await
    }

    /// Size of the files that a container has changed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn container_size(&self, name: &str) -> Result<DiskSize, ClientError> {
        self.size(path::CONTAINERS, name).await
    }

    pub(super) async fn size(&self, collection: &str, name: &str) -> Result<DiskSize, ClientError> {
        /// There may be millions of files.
        const TIMEOUT: Duration = Duration::from_secs(600);
        let path = path::of(collection, name) + path::SIZE;
        self.ask((Method::GET, &path), Bytes::new(), TIMEOUT).await
    }

    /// Writes a tar archive of a container's files, without what is mounted in it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn export_container(
        &self,
        name: &str,
        archive: &mut impl Write,
    ) -> Result<(), ClientError> {
        self.receive_archive(&(path::of(path::CONTAINERS, name) + path::EXPORT), archive)
            .await
    }

    /// Makes an image of a container.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn commit_container(
        &self,
        name: &str,
        commit: &Commit,
    ) -> Result<Image, ClientError> {
        self.post(&(path::of(path::CONTAINERS, name) + path::COMMIT), commit)
            .await
    }

    /// Stops the processes of a container where they are, or has them go on.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when it does not run.
    pub async fn pause_container(
        &self,
        name: &str,
        is_paused: bool,
    ) -> Result<Container, ClientError> {
        let order = if is_paused { path::PAUSE } else { path::RESUME };
        self.post(&(path::of(path::CONTAINERS, name) + order), &())
            .await
    }

    /// What is at a path in a container.
    ///
    /// # Errors
    /// See [`ClientError`]; status 404 when there is nothing.
    pub async fn stat_file(&self, name: &str, file: &str) -> Result<FileStat, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::FILE;
        self.get(&path::with(&path, &[("path", file)])).await
    }

    /// Writes a tar archive of a file or directory in a container.
    ///
    /// # Errors
    /// See [`ClientError`]; status 404 when there is nothing.
    pub async fn read_files(
        &self,
        name: &str,
        file: &str,
        archive: &mut impl Write,
    ) -> Result<(), ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::FILES;
        self.receive_archive(&path::with(&path, &[("path", file)]), archive)
            .await
    }

    /// Extracts a tar archive into a directory of a container.
    ///
    /// # Errors
    /// See [`ClientError`]; status 404 when there is no such directory.
    pub async fn write_files(
        &self,
        name: &str,
        directory: &str,
        archive: impl Read + Send + 'static,
    ) -> Result<Reference, ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::FILES;
        self.send_archive(&path::with(&path, &[("path", directory)]), archive)
            .await
    }

    /// Log of a container.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn container_logs(&self, name: &str, query: LogQuery) -> Result<Logs, ClientError> {
        self.logs(path::of(path::CONTAINERS, name), query).await
    }

    /// Connects to the input and output of a container. One that does not run yet starts after this, so that nothing is missed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn attach_container(
        &self,
        name: &str,
    ) -> Result<(InputStream, OutputStream), ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::ATTACH;
        self.upgrade(&path, Bytes::new()).await
    }

    /// Starts a further process in a container, or beside a task of the node.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn exec(
        &self,
        name: &str,
        exec: &Exec,
    ) -> Result<(InputStream, OutputStream), ClientError> {
        let path = path::of(path::CONTAINERS, name) + path::EXEC;
        let body = body(&path, exec)?;
        self.upgrade(&path, body).await
    }

    /// Processes of a container, or of a task of the node.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn processes(&self, name: &str) -> Result<Vec<Process>, ClientError> {
        self.get(&(path::of(path::CONTAINERS, name) + path::PROCESSES))
            .await
    }

    /// What a container, or a task of the node, uses.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn usage(&self, name: &str) -> Result<Usage, ClientError> {
        self.get(&(path::of(path::CONTAINERS, name) + path::USAGE))
            .await
    }

    /// Stopping and starting take as long as they take.
    pub(super) async fn post<T: serde::de::DeserializeOwned>(
        &self,
        path: &str,
        value: &(impl Serialize + Sync),
    ) -> Result<T, ClientError> {
        const SLOW: Duration = Duration::from_secs(600);
        let body = body(path, value)?;
        self.ask((Method::POST, path), body, SLOW).await
    }

    async fn upgrade(
        &self,
        path: &str,
        body: Bytes,
    ) -> Result<(InputStream, OutputStream), ClientError> {
        let stream = self.connect().await?;
        let opening = async {
            let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection.with_upgrades());
            let request = Request::builder()
                .method(Method::POST)
                .uri(path)
                .header(HOST, "netd")
                .header(CONNECTION, "Upgrade")
                .header(UPGRADE, path::STREAM)
                .body(Full::new(body))?;
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(sender.send_request(request).await?)
        };
        let opened = timeout(self.timeout, opening).await;
        let answer = opened.map_err(|_elapsed| ClientError::TimedOut {
            socket: self.socket.clone(),
            after: self.timeout,
        })?;
        let answer = answer.map_err(|error| self.hung_up(error))?;
        let status = answer.status();
        if status != StatusCode::SWITCHING_PROTOCOLS {
            let body = answer.into_body().collect().await;
            let body = body.map_err(|error| self.hung_up(error.into()))?;
            return Err(refusal(status, &body.to_bytes()));
        }
        let stream = hyper::upgrade::on(answer).await;
        let stream = stream.map_err(|error| self.hung_up(error.into()))?;
        let (output, input) = split(TokioIo::new(stream));
        let input = InputStream {
            client: self.clone(),
            stream: input,
        };
        let output = OutputStream {
            client: self.clone(),
            stream: output,
        };
        Ok((input, output))
    }
}

fn body(path: &str, value: &impl Serialize) -> Result<Bytes, ClientError> {
    let body = serde_json::to_vec(value);
    let body = body.map_err(|source| ClientError::Malformed {
        request: path.to_owned(),
        source,
    })?;
    Ok(body.into())
}

impl OutputStream {
    /// What the process says next; `None` if the stream ends without its exit code.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn next(&mut self) -> Result<Option<Output>, ClientError> {
        loop {
            let mut header = [0; HEADER];
            if self.stream.read_exact(&mut header).await.is_err() {
                return Ok(None);
            }
            let [kind, _, _, _, a, b, c, d] = header;
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            if length > MAX_LENGTH {
                return Err(self.client.hung_up("a frame is too long".into()));
            }
            let mut data = vec![0; length];
            let read = self.stream.read_exact(&mut data).await;
            read.map_err(|error| self.client.hung_up(error.into()))?;
            return Ok(Some(match (kind, data.as_slice()) {
                (OUTPUT, _) => Output::Output(data),
                (ERROR, _) => Output::Error(data),
                (END, &[a, b, c, d]) => Output::End(i32::from_be_bytes([a, b, c, d])),
                (FAILED, _) => Output::Failed(String::from_utf8_lossy(&data).into_owned()),
                // Of a later release.
                _ => continue,
            }));
        }
    }
}

impl InputStream {
    /// Gives the process input.
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn write(&mut self, data: &[u8]) -> Result<(), ClientError> {
        for part in data.chunks(MAX_LENGTH) {
            self.frame(INPUT, part).await?;
        }
        Ok(())
    }

    /// Ends its input.
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn end(&mut self) -> Result<(), ClientError> {
        self.frame(INPUT, &[]).await
    }

    /// Tells the size of its terminal.
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn resize(&mut self, rows: u16, columns: u16) -> Result<(), ClientError> {
        let ([a, b], [c, d]) = (rows.to_be_bytes(), columns.to_be_bytes());
        self.frame(SIZE, &[a, b, c, d]).await
    }

    async fn frame(&mut self, kind: u8, data: &[u8]) -> Result<(), ClientError> {
        let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let mut frame = vec![kind, 0, 0, 0];
        frame.extend(length.to_be_bytes());
        frame.extend_from_slice(data);
        let written = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await
        };
        let written = written.await;
        written.map_err(|error| self.client.hung_up(error.into()))
    }
}
