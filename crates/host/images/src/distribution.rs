//! Client of the OCI distribution specification.
//!
//! A [`Session`] talks to one repository of one registry. Its first request finds the scheme and logs in; a token that has
//! expired is renewed. It knows neither documents nor the store.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use http::{Method, StatusCode};
use reqwest::{Client, ClientBuilder, Proxy, RequestBuilder, Response, Url};
use tokio::sync::{Mutex, OnceCell};
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

mod auth;
mod error;
mod proxy;
mod tls;

use auth::Challenge;
pub use auth::Credentials;
pub use error::{RegistryError, retry_after};
pub(crate) use proxy::Proxies;
use proxy::is_loopback;

/// Time after which a silent registry is given up.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a connection with its TLS handshake. It is shorter, so that HTTP can be tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Attempts for each blob or document.
const ATTEMPTS: u32 = 5;
/// Time until the second attempt. It doubles with each further one.
const PAUSE: Duration = Duration::from_secs(1);
/// Time after which a registry that was never reached is given up: a user waits, who may have mistyped its name.
const UNREACHABLE: Duration = Duration::from_secs(3);
/// Longest `Retry-After` to wait for.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(300);
/// Maximum size of an error or a token.
const MAX_TEXT: u64 = 1 << 20;

/// Docker Hub in the names of images.
pub(crate) const DOCKER_HUB: &str = "docker.io";
const DOCKER_HUB_HOST: &str = "registry-1.docker.io";

type Result<T> = std::result::Result<T, RegistryError>;

/// Adds headers and a body to a request, once for each attempt.
pub(crate) type Prepare<'a> = &'a (dyn Fn(RequestBuilder) -> RequestBuilder + Sync);

/// How registries are reached.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Registries whose certificate is not checked, and that may lack TLS, by host and port. Those on loopback addresses are
    /// like that, too.
    pub insecure: Vec<String>,
    /// Registries with copies of Docker Hub's images, by host and port. They are asked first.
    pub mirrors: Vec<String>,
    /// Directories with certificates as PEM: `HOST:PORT/*.crt` are trusted besides those of the host, and `*.cert` with `*.key`
    /// identify this node.
    pub certificates: Vec<PathBuf>,
}

/// Purpose of a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Login,
    Pull,
    /// Pull from a mirror, which is given up sooner: the next place may answer at once.
    Mirror,
    Push,
}

/// Requests to one repository.
pub(crate) struct Session {
    settings: Arc<Settings>,
    /// Host and port.
    pub(crate) registry: String,
    repository: String,
    pub(crate) access: Access,
    credentials: Option<Credentials>,
    proxies: Arc<Proxies>,
    connection: OnceCell<Connection>,
    /// Locked while a token is fetched, so that parallel requests share it.
    authorization: Mutex<Option<HeaderValue>>,
}

struct Connection {
    client: Client,
    /// `SCHEME://HOST/v2/REPOSITORY/`
    base: Url,
}

/// A client with the certificates of the host and of these directories. See [`tls::config`] for `insecure`.
pub(crate) fn client_builder(
    directories: &[PathBuf],
    insecure: Option<&[String]>,
    proxies: Arc<Proxies>,
) -> Result<ClientBuilder> {
    Ok(builder_with(tls::config(directories, insecure)?, proxies))
}

/// A client that trusts these certificates besides those of the host.
pub(crate) fn client_builder_trusting(
    roots: Vec<rustls::pki_types::CertificateDer<'static>>,
    proxies: Arc<Proxies>,
) -> Result<ClientBuilder> {
    Ok(builder_with(
        tls::config_trusting(roots, &[], None)?,
        proxies,
    ))
}

fn builder_with(tls: rustls::ClientConfig, proxies: Arc<Proxies>) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .proxy(Proxy::custom(move |url| proxies.select(url)))
        .connect_timeout(CONNECT_TIMEOUT)
        .referer(false)
        .user_agent(concat!("netd/", env!("CARGO_PKG_VERSION")))
}

/// Attempts at one transfer.
pub(crate) struct Backoff {
    attempt: u32,
    start: Instant,
}

impl Backoff {
    pub(crate) fn new() -> Self {
        Self {
            attempt: 1,
            start: Instant::now(),
        }
    }

    /// Waits before the next attempt, or gives the error back if there is none.
    pub(crate) async fn wait(&mut self, session: &Session, error: RegistryError) -> Result<()> {
        let (is_mirror, asked) = (session.access == Access::Mirror, error.retry_after());
        let is_unreachable = !session.connection.initialized()
            && (is_mirror || error.is_connect() && self.start.elapsed() >= UNREACHABLE);
        let is_long = asked > if is_mirror { PAUSE } else { MAX_WAIT };
        if self.attempt >= ATTEMPTS || !error.is_transient() || is_unreachable || is_long {
            return Err(error);
        }
        debug!(registry = session.registry, %error, "retrying the registry");
        sleep(asked.max(PAUSE * (1 << (self.attempt - 1)))).await;
        self.attempt += 1;
        Ok(())
    }
}

impl Session {
    pub(crate) fn new(
        settings: &Arc<Settings>,
        (registry, repository): (&str, &str),
        access: Access,
        credentials: Option<&Credentials>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            registry: registry.to_owned(),
            repository: repository.to_owned(),
            access,
            credentials: credentials.cloned(),
            proxies: Arc::new(Proxies::new(|name| std::env::var(name).ok())),
            connection: OnceCell::new(),
            authorization: Mutex::default(),
        }
    }

    /// Repeats [`send`](Self::send) while it may succeed, and reads an answer of at most `limit` bytes.
    pub(crate) async fn fetch(
        &self,
        (method, target): (Method, &str),
        prepare: Prepare<'_>,
        limit: u64,
    ) -> Result<(HeaderMap, Vec<u8>)> {
        let mut backoff = Backoff::new();
        loop {
            let attempt = async {
                let mut response = self.send(method.clone(), target, prepare).await?;
                let body = self.read(&mut response, limit).await?;
                Ok((response.headers().clone(), body))
            };
            match attempt.await {
                Err(error) if self.access != Access::Mirror => backoff.wait(self, error).await?,
                answer => return answer,
            }
        }
    }

    /// Sends one request to a URL, which may be relative to the repository. Any status but 2xx is an error.
    pub(crate) async fn send(
        &self,
        method: Method,
        target: &str,
        prepare: Prepare<'_>,
    ) -> Result<Response> {
        let connecting = self.connection.get_or_try_init(|| Box::pin(self.connect()));
        let Connection { client, base } = connecting.await?;
        let mut url = base.join(target).map_err(RegistryError::url(target))?;
        if self.access == Access::Mirror {
            url.query_pairs_mut().append_pair("ns", DOCKER_HUB);
        }
        // Uploads and redirects may go to other hosts, which get no login and cannot ask for one.
        let is_own = |url: &Url| url.origin() == base.origin();
        let request = |authorization: &Option<HeaderValue>| {
            let request = prepare(client.request(method.clone(), url.clone()));
            match authorization {
                Some(value) if is_own(&url) => request.header(AUTHORIZATION, value),
                Some(_) | None => request,
            }
        };
        let used = self.authorization.lock().await.clone();
        let mut response = self.execute(request(&used)).await?;
        if is_own(response.url())
            && let Some(challenge) = Challenge::of(&response)
        {
            let mut current = self.authorization.lock().await;
            if *current == used {
                *current = self.authorize(client, &challenge).await?;
            }
            let renewed = current.clone();
            drop(current);
            if renewed.is_some() {
                response = self.execute(request(&renewed)).await?;
            }
        }
        self.check(response).await
    }

    fn is_insecure(&self) -> bool {
        is_loopback(&self.registry) || self.settings.insecure.contains(&self.registry)
    }

    /// Finds the scheme, and logs in if the registry asks for that.
    async fn connect(&self) -> Result<Connection> {
        let registry = self.registry.as_str();
        let insecure = self.is_insecure().then_some(&*self.settings.insecure);
        let directories = self.settings.certificates.iter();
        let directories: Vec<_> = directories.map(|it| it.join(registry)).collect();
        let client = client_builder(&directories, insecure, self.proxies.clone())?;
        let client = client.build().map_err(RegistryError::Client)?;
        let host = if registry == DOCKER_HUB {
            DOCKER_HUB_HOST
        } else {
            registry
        };
        let mut root = format!("https://{host}/v2/");
        let response = match self.execute(client.get(&root)).await {
            Err(error) if insecure.is_some() && error.is_connect() => {
                root = format!("http://{host}/v2/");
                self.execute(client.get(&root)).await?
            }
            response => response?,
        };
        if let Some(challenge) = Challenge::of(&response) {
            let authorization = self.authorize(&client, &challenge).await?;
            *self.authorization.lock().await = authorization;
        }
        let base = format!("{root}{}/", self.repository);
        let base = base.parse().map_err(RegistryError::url(&base))?;
        Ok(Connection { client, base })
    }

    async fn execute(&self, request: RequestBuilder) -> Result<Response> {
        let (client, request) = request.build_split();
        let request = request.map_err(RegistryError::Client)?;
        let url = request.url().clone();
        // The caller watches the progress of an upload.
        let is_upload = request.body().is_some_and(|it| it.as_bytes().is_none());
        let sending = client.execute(request);
        let sent = if is_upload {
            sending.await
        } else {
            let sent = timeout(TIMEOUT, sending).await;
            sent.map_err(|_| RegistryError::Silent(self.route(&url)))?
        };
        sent.map_err(|source| self.broken(&url, source))
    }

    /// Makes an error of any status but 2xx.
    async fn check(&self, mut response: Response) -> Result<Response> {
        if response.status().is_success() {
            return Ok(response);
        }
        // The status says enough without the text.
        let body = self.read(&mut response, MAX_TEXT).await.unwrap_or_default();
        let route = self.route(response.url());
        Err(RegistryError::refused(route, &response, &body))
    }

    async fn read(&self, response: &mut Response, limit: u64) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(part) = self.part(response).await? {
            body.extend_from_slice(&part);
            if body.len() as u64 > limit {
                let route = self.route(response.url());
                return Err(RegistryError::TooLarge { route, limit });
            }
        }
        Ok(body)
    }

    /// The next part of a body.
    pub(crate) async fn part(&self, response: &mut Response) -> Result<Option<Bytes>> {
        let part = timeout(TIMEOUT, response.chunk()).await;
        let part = part.map_err(|_| RegistryError::Silent(self.route(response.url())))?;
        part.map_err(|source| self.broken(response.url(), source))
    }

    fn broken(&self, url: &Url, source: reqwest::Error) -> RegistryError {
        RegistryError::Transport {
            route: self.route(source.url().unwrap_or(url)),
            source: source.without_url(),
        }
    }

    /// A URL with its proxy for messages, without queries and logins: they may be secret.
    fn route(&self, url: &Url) -> String {
        let origin = |url: &Url| url.origin().ascii_serialization();
        let proxy = self.proxies.select(url);
        let proxy = proxy.map(|it| format!(" through the proxy {}", origin(&it)));
        origin(url) + url.path() + &proxy.unwrap_or_default()
    }
}

/// Whether a status is the refusal of a login.
pub(crate) fn is_denied(status: StatusCode) -> bool {
    [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status)
}
