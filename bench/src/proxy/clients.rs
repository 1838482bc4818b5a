//! The clients: wrk, h2load, and rustls for what those cannot do. All offer only TLS 1.3, AES-128-GCM and X25519.

use std::io::{BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::http::{Head, read_body};
use integration::{command, wait};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::servers::{HOST, LIMIT, Site};

/// The answer in `backend.conf`.
const BODY: &[u8] = b"a small answer of the backend\n";
/// Both keep 32 requests under way.
const WRK_OPTIONS: &str = "--threads 1 --connections 32 --timeout 10s";
const H2LOAD_OPTIONS: &str =
    "--clients 4 --max-concurrent-streams 8 --tls13-ciphers TLS_AES_128_GCM_SHA256 --groups X25519";

/// An operation whose cost is measured.
#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    /// A request on a connection that is kept.
    Http1,
    /// The same with HTTP/2.
    Http2,
    /// A connection with a full handshake and one request.
    Handshake,
}

pub(super) struct Clients {
    tls: Arc<ClientConfig>,
    openssl_settings: PathBuf,
}

struct Connection {
    stream: BufReader<StreamOwned<ClientConnection, TcpStream>>,
    port: u16,
}

impl Protocol {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Http1 => "http1",
            Self::Http2 => "http2",
            Self::Handshake => "handshake",
        }
    }
}

impl Clients {
    #[expect(deprecated, reason = "all proxies are measured with X25519")]
    pub(super) fn new(site: &Site) -> Result<Self> {
        let provider = CryptoProvider {
            cipher_suites: vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256],
            kx_groups: vec![ring::kx_group::X25519],
            ..ring::default_provider()
        };
        let mut roots = RootCertStore::empty();
        roots.add(site.root.clone())?;
        let mut tls = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        tls.resumption = Resumption::disabled();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self {
            tls: Arc::new(tls),
            openssl_settings: site.directory.join("openssl.cnf"),
        })
    }

    /// Waits until a request succeeds.
    pub(super) fn wait_for(&self, port: u16) -> Result<()> {
        let answers = || self.connect(port).is_ok();
        // One more attempt has the reason.
        wait::until(LIMIT, "an answer", answers).or_else(|_| self.connect(port).map(drop))
    }

    /// Repeats an operation for `time`, and returns how often. Fails if one request does.
    pub(super) fn load(&self, protocol: Protocol, port: u16, time: Duration) -> Result<f64> {
        let run = |program: &str, options: &str| {
            let settings = format!("OPENSSL_CONF={}", self.openssl_settings.display());
            let seconds = time.as_secs();
            let line = format!("{program} {options} --duration {seconds}s https://{HOST}:{port}/");
            let words = [settings.as_str()].into_iter().chain(line.split(' '));
            command::run("env", &Vec::from_iter(words))
        };
        let count = match protocol {
            Protocol::Http1 => wrk_requests(&run("wrk", WRK_OPTIONS)?)?,
            Protocol::Http2 => h2load_requests(&run("h2load", H2LOAD_OPTIONS)?)?,
            Protocol::Handshake => self.handshakes(port, time)?,
        };
        ensure!(count > 0, "no request was answered");
        Ok(f64::from(count))
    }

    /// Runs `measure` beside `count` idle connections, each of which has made a request.
    pub(super) fn beside_idle(
        &self,
        port: u16,
        count: usize,
        measure: impl FnOnce() -> Result<f64>,
    ) -> Result<f64> {
        let connections = (0..count).map(|_| self.connect(port));
        let mut connections = connections.collect::<Result<Vec<_>>>()?;
        let value = measure()?;
        for connection in &mut connections {
            connection
                .request()
                .context("use an idle connection again")?;
        }
        Ok(value)
    }

    fn handshakes(&self, port: u16, time: Duration) -> Result<u32> {
        let (begin, mut count) = (Instant::now(), 0);
        while begin.elapsed() < time {
            let mut connection = self.connect(port)?;
            let stream = connection.stream.get_mut();
            stream.conn.send_close_notify();
            stream.flush()?;
            count += 1;
        }
        Ok(count)
    }

    /// Opens a connection, and makes one request.
    fn connect(&self, port: u16) -> Result<Connection> {
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(LIMIT))?;
        let session = ClientConnection::new(Arc::clone(&self.tls), ServerName::try_from(HOST)?)?;
        let stream = BufReader::new(StreamOwned::new(session, socket));
        let mut connection = Connection { stream, port };
        connection.request()?;
        Ok(connection)
    }
}

impl Connection {
    fn request(&mut self) -> Result<()> {
        let request = format!("GET / HTTP/1.1\r\nHost: {HOST}:{}\r\n\r\n", self.port);
        self.stream.get_mut().write_all(request.as_bytes())?;
        self.stream.get_mut().flush()?;
        let head = Head::read(&mut self.stream)?.context("the connection has ended")?;
        ensure!(head.word(1) == "200", "the status is {}", head.word(1));
        let body = read_body(&head, &mut self.stream)?;
        ensure!(body == BODY, "the answer is not the backend's");
        Ok(())
    }
}

/// Reads `8916 requests in 1.01s, 1.51MB read`. wrk prints its lines about failures only if there are any.
fn wrk_requests(output: &str) -> Result<u32> {
    let has_failures = output.contains("Socket errors") || output.contains("Non-2xx");
    ensure!(!has_failures, "requests have failed:\n{output}");
    number_before(output, " requests in ")
}

/// Reads `requests: 7 total, 9 started, 7 done, 7 succeeded, 0 failed, 0 errored, 0 timeout`.
fn h2load_requests(output: &str) -> Result<u32> {
    ensure!(
        output.contains("Application protocol: h2"),
        "the protocol is not HTTP/2:\n{output}"
    );
    for failure in [" failed,", " errored,", " 3xx", " 4xx", " 5xx"] {
        ensure!(
            number_before(output, failure)? == 0,
            "requests have failed:\n{output}"
        );
    }
    number_before(output, " succeeded,")
}

fn number_before(output: &str, words: &str) -> Result<u32> {
    let before = output.split_once(words).map(|(before, _)| before);
    let number = before.and_then(|text| text.split_whitespace().next_back()?.parse().ok());
    number.with_context(|| format!("no number before `{words}`:\n{output}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrk_counts_only_without_failures() {
        let good = "  8916 requests in 1.01s, 1.51MB read\nRequests/sec:   8839.04\n";
        assert_eq!(wrk_requests(good).unwrap(), 8916);
        for failure in [
            "Non-2xx or 3xx responses: 1",
            "Socket errors: connect 0, read 1",
        ] {
            assert!(wrk_requests(&format!("{good}{failure}")).is_err());
        }
        assert!(wrk_requests("").is_err());
    }

    #[test]
    fn h2load_counts_only_http2_without_failures() {
        let good = "Application protocol: h2\n\
            requests: 7 total, 9 started, 7 done, 7 succeeded, 0 failed, 0 errored, 0 timeout\n\
            status codes: 7 2xx, 0 3xx, 0 4xx, 0 5xx\n";
        assert_eq!(h2load_requests(good).unwrap(), 7);
        for (from, to) in [
            ("0 failed", "10 failed"),
            ("0 5xx", "1 5xx"),
            (": h2", ": http/1.1"),
        ] {
            assert!(h2load_requests(&good.replace(from, to)).is_err());
        }
    }
}
