//! A client of Consul's HTTP API, and Consul itself as the reference.

use std::io::{BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, getrlimit, setrlimit};
use serde_json::Value;

use crate::http::{self, Head};
use crate::lab::Lab;
use crate::process::Process;
use crate::{netns, wait};

/// The option that has netd serve the API where [`Api::of`] expects it.
pub const LISTEN: &str = "--catalog-address=127.0.0.1:8500";
const PORT: u16 = 8500;
/// Time limit for an answer, and for a condition.
const LIMIT: Duration = Duration::from_secs(60);

/// An HTTP server on the loopback interface of a namespace.
#[derive(Clone, Debug)]
pub struct Api {
    /// The namespace.
    pub namespace: String,
    /// The port.
    pub port: u16,
}

/// A connection, which can carry one request after the other.
#[derive(Debug)]
pub struct Connection(BufReader<TcpStream>);

/// A response.
#[derive(Debug)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// `X-Consul-Index`.
    pub index: Option<u64>,
    /// JSON, or else the text as a string.
    pub body: Value,
}

impl Api {
    /// The API of a member of a lab.
    #[must_use]
    pub fn of(lab: &Lab, member: &str) -> Self {
        Self {
            namespace: lab.namespace(member),
            port: PORT,
        }
    }

    /// Starts a Consul server with its log on disk, as the node `name`, in the namespace of the lab's client. It ends
    /// with the lab.
    ///
    /// # Errors
    /// When it does not become the leader.
    pub fn consul(lab: &Lab, program: &Path, name: &str) -> Result<(Self, Process)> {
        let (api, data) = (Self::of(lab, "client"), lab.file("consul"));
        let args = "agent -server -bootstrap -bind=127.0.0.1 -hcl=disable_update_check=true \
            -hcl=limits{http_max_conns_per_client=5000}";
        let mut args: Vec<_> = args.split_whitespace().map(str::to_owned).collect();
        args.extend([
            format!("-node={name}"),
            format!("-data-dir={}", data.display()),
        ]);
        let log = lab.file("consul.log");
        let process = Process::spawn_inside(&api.namespace, program, &args, &log, lab.name())?;
        let is_up = |it: &Value| it[0]["Node"]["TaggedAddresses"].is_object();
        let started = api.until("/v1/health/service/consul", is_up);
        started.with_context(|| std::fs::read_to_string(log).unwrap_or_default())?;
        Ok((api, process))
    }

    /// Opens connections.
    ///
    /// # Errors
    /// When one is refused, or the process may not have so many files.
    pub fn connect(&self, count: usize) -> Result<Vec<Connection>> {
        let connect = |_| {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
            stream.set_read_timeout(Some(wait::scaled(LIMIT)))?;
            Ok(Connection(BufReader::new(stream)))
        };
        netns::inside(&self.namespace, || (0..count).map(connect).collect())?
    }

    /// Sends a request on a new connection.
    ///
    /// # Errors
    /// When the connection fails.
    pub fn send(&self, method: &str, target: &str, body: &str) -> Result<Connection> {
        let mut connection = self.connect(1)?.pop().context("a connection")?;
        connection.send(method, target, body)?;
        Ok(connection)
    }

    /// Sends a GET request, and reads its answer.
    ///
    /// # Errors
    /// When the connection fails.
    pub fn get(&self, target: &str) -> Result<Answer> {
        self.send("GET", target, "")?.receive()
    }

    /// Repeats a GET request until its status is 200 and its body meets a condition.
    ///
    /// # Errors
    /// When the time limit is exceeded; the message contains the last answer.
    pub fn until(&self, target: &str, is_it: impl Fn(&Value) -> bool) -> Result<Answer> {
        let mut last = String::new();
        let found = wait::some(LIMIT, target, || match self.get(target) {
            Ok(it) if it.status == 200 && is_it(&it.body) => Some(it),
            other => {
                last = format!("{other:?}");
                None
            }
        });
        found.context(last)
    }
}

impl Connection {
    /// Sends a request.
    ///
    /// # Errors
    /// When the connection fails.
    pub fn send(&mut self, method: &str, target: &str, body: &str) -> Result<()> {
        let headers = format!("Host: localhost\r\nContent-Length: {}\r\n", body.len());
        let request = format!("{method} {target} HTTP/1.1\r\n{headers}\r\n{body}");
        Ok(self.0.get_mut().write_all(request.as_bytes())?)
    }

    /// Whether the server has sent anything, or closed the connection.
    #[must_use]
    pub fn has_answer(&self) -> bool {
        let flags = rustix::net::RecvFlags::PEEK | rustix::net::RecvFlags::DONTWAIT;
        rustix::net::recv(self.0.get_ref(), &mut [0], flags).is_ok()
    }

    /// Waits for an answer.
    ///
    /// # Errors
    /// When the connection fails, or the time limit is exceeded.
    pub fn receive(&mut self) -> Result<Answer> {
        let head = Head::read(&mut self.0)?.ok_or_else(http::cut)?;
        let body = http::read_body(&head, &mut self.0)?;
        let text = || String::from_utf8_lossy(&body).into();
        Ok(Answer {
            status: head.status()?,
            index: head.header("x-consul-index").and_then(|it| it.parse().ok()),
            body: serde_json::from_slice(&body).unwrap_or_else(|_| text()),
        })
    }
}

impl Answer {
    /// The target of a request that waits until this answer to `path` changes.
    ///
    /// # Errors
    /// When it has no index.
    pub fn next(&self, path: &str) -> Result<String> {
        let index = self.index.with_context(|| format!("no index: {self:?}"))?;
        ensure!(index > 0, "with the index 0 clients would not wait");
        Ok(format!("{path}?index={index}"))
    }
}

/// Raises the limit of open files of this process, and of those that it starts.
///
/// # Errors
/// When the kernel refuses.
pub fn allow_many_files() -> Result<()> {
    const MANY: u64 = 16_384;
    let mut files = getrlimit(Resource::Nofile);
    let most = files.maximum.map_or(MANY, |it| it.min(MANY));
    files.current = files.current.map(|it| it.max(most));
    Ok(setrlimit(Resource::Nofile, files)?)
}
