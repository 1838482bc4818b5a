//! Consul, etcd or ZooKeeper as a list of addresses.
//!
//! Each address is the name of a key, `PREFIX/GROUP/ADDRESS:PORT`, that expires unless its node renews it. Values are
//! never read, and nothing secret is written.

mod consul;
mod etcd;
mod fault;
mod http;
#[cfg(test)]
mod tests;
mod zookeeper;

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use tokio::time::timeout;

use super::seed::Seed;
use fault::Fault;
pub use fault::StoreError;
use http::Http;

/// Timeout of one operation on one server.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Limit of an answer: room for some thousand addresses.
const MAX_ANSWER_BYTES: usize = 1 << 20;
/// Time after which an entry expires unless it is renewed.
const TTL_SECONDS: u16 = 30;
const RENEWAL: Duration = Duration::from_secs(5);
const MAX_URL_BYTES: usize = 1024;
const DEFAULT_PREFIX: &str = "netd";

/// Location of a store: `SCHEME://HOST[:PORT],…[/PREFIX]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    url: String,
    kind: Kind,
    has_tls: bool,
    pub(crate) servers: Vec<Seed>,
    /// Without slashes at its ends.
    prefix: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Consul,
    Etcd,
    ZooKeeper,
}

/// A list of addresses under the prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Managers of a cluster.
    Managers,
    /// Nodes in gossip mode.
    Members,
}

/// A text is not the URL of a store. The messages never repeat it, since it may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadStore {
    #[error(
        "a store's URL begins with consul://, consul+https://, etcd://, etcd+https:// or zk://"
    )]
    Scheme,
    #[error(
        "a store's URL takes no credentials or options: netd reads Consul's token from CONSUL_HTTP_TOKEN"
    )]
    Credentials,
    #[error("a store's URL names its servers as HOST[:PORT], separated by commas")]
    Server,
    #[error("a store's prefix is a path of letters, digits, `-`, `_` and `.`")]
    Prefix,
    #[error("a store's URL has at most {MAX_URL_BYTES} bytes")]
    TooLong,
}

impl FromStr for Store {
    type Err = BadStore;

    fn from_str(url: &str) -> Result<Self, BadStore> {
        if url.contains(['@', '?']) {
            return Err(BadStore::Credentials);
        }
        if url.len() > MAX_URL_BYTES {
            return Err(BadStore::TooLong);
        }
        let (scheme, rest) = url.split_once("://").ok_or(BadStore::Scheme)?;
        let kind = match scheme {
            "consul" | "consul+https" => Kind::Consul,
            "etcd" | "etcd+https" => Kind::Etcd,
            "zk" => Kind::ZooKeeper,
            _ => return Err(BadStore::Scheme),
        };
        let (servers, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let servers: Result<_, _> = servers.split(',').map(str::parse).collect();
        let prefix = match prefix.trim_end_matches('/') {
            "" => DEFAULT_PREFIX,
            prefix => prefix,
        };
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let is_name = |it: &str| !["", ".", ".."].contains(&it) && it.bytes().all(is_plain);
        if !prefix.split('/').all(is_name) {
            return Err(BadStore::Prefix);
        }
        Ok(Self {
            url: url.to_owned(),
            kind,
            has_tls: scheme.ends_with("+https"),
            servers: servers.map_err(|_| BadStore::Server)?,
            prefix: prefix.to_owned(),
        })
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Store {
    /// The addresses of a group. Other keys are skipped, names included: they would each cost a look-up.
    pub(super) async fn list(&self, group: Group) -> Result<Vec<SocketAddr>, StoreError> {
        let directory = &self.directory(group);
        let list = |server: String| async move {
            match self.kind {
                Kind::Consul => consul::list(&self.http(&server).await?, directory).await,
                Kind::Etcd => etcd::list(&self.http(&server).await?, directory).await,
                Kind::ZooKeeper => zookeeper::list(&server, directory).await,
            }
        };
        let keys = self.on_any_server(list).await?;
        let address = |key: &String| key.rsplit('/').next()?.parse().ok();
        Ok(keys.iter().filter_map(address).collect())
    }

    /// Adds an address. This replaces the entry of a previous process, which would expire.
    pub(super) async fn register(
        &self,
        group: Group,
        address: SocketAddr,
    ) -> Result<Entry, StoreError> {
        let value = &address.to_string();
        let key = &format!("{}/{value}", self.directory(group));
        let register = |server: String| async move {
            Ok(match self.kind {
                Kind::Consul => {
                    let http = self.http(&server).await?;
                    Entry::Consul(consul::Entry::create(http, key, value).await?)
                }
                Kind::Etcd => {
                    let http = self.http(&server).await?;
                    Entry::Etcd(etcd::Entry::create(http, key, value).await?)
                }
                Kind::ZooKeeper => {
                    Entry::ZooKeeper(zookeeper::Entry::create(&server, key, value).await?)
                }
            })
        };
        self.on_any_server(register).await
    }

    /// The path of a group, from a leading slash.
    fn directory(&self, group: Group) -> String {
        match group {
            Group::Managers => format!("/{}/managers", self.prefix),
            Group::Members => format!("/{}/members", self.prefix),
        }
    }

    async fn http(&self, server: &str) -> Result<Http, Fault> {
        let token = match self.kind {
            Kind::Consul => consul::token(),
            Kind::Etcd | Kind::ZooKeeper => None,
        };
        Http::new(server, self.has_tls, token).await
    }

    /// Tries the servers in order, until one succeeds.
    async fn on_any_server<T, F>(&self, operation: impl Fn(String) -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Fault>>,
    {
        let port = match self.kind {
            Kind::Consul if self.has_tls => 8501,
            Kind::Consul => 8500,
            Kind::Etcd => 2379,
            Kind::ZooKeeper => 2181,
        };
        let mut faults = Vec::new();
        for server in self.servers.iter().map(|it| it.with_port(port)) {
            match timeout(TIMEOUT, operation(server.clone())).await {
                Ok(Ok(done)) => return Ok(done),
                Ok(Err(fault)) => faults.push((server, fault)),
                Err(_) => faults.push((server, Fault::Timeout)),
            }
        }
        let url = self.url.clone();
        Err(StoreError { url, faults })
    }
}

/// An address in a store, with the session or lease that keeps it there.
pub(super) enum Entry {
    Consul(consul::Entry),
    Etcd(etcd::Entry),
    ZooKeeper(zookeeper::Entry),
}

impl Entry {
    /// Time between two renewals.
    pub(super) fn period(&self) -> Duration {
        match self {
            Self::Consul(_) | Self::Etcd(_) => RENEWAL,
            Self::ZooKeeper(entry) => entry.period().min(RENEWAL),
        }
    }

    /// Renews the entry; returns whether the store has confirmed that it exists.
    pub(super) async fn renew(&mut self) -> bool {
        let renewal = async {
            match self {
                Self::Consul(entry) => entry.renew().await,
                Self::Etcd(entry) => entry.renew().await,
                Self::ZooKeeper(entry) => entry.renew().await,
            }
        };
        matches!(timeout(TIMEOUT, renewal).await, Ok(Ok(true)))
    }

    /// Removes the entry. If that fails, it expires.
    pub(super) async fn remove(self) {
        let removed = match self {
            Self::Consul(entry) => entry.remove().await,
            Self::Etcd(entry) => entry.remove().await,
            Self::ZooKeeper(entry) => entry.remove().await,
        };
        if let Err(error) = removed {
            tracing::debug!(%error, "remove this node's address from the store");
        }
    }
}
