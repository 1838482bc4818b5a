//! Consul's key-value store: a key is locked by a session, and deleted with it.

use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::TTL_SECONDS;
use super::fault::Fault;
use super::http::Http;

/// The ACL token, from the variable that Consul's own tools read.
pub(super) fn token() -> Option<String> {
    let token = std::env::var_os("CONSUL_HTTP_TOKEN")?;
    Some(token.to_string_lossy().trim().to_owned()).filter(|it| !it.is_empty())
}

/// The keys in a directory.
pub(super) async fn list(http: &Http, directory: &str) -> Result<Vec<String>, Fault> {
    let path = format!("/v1/kv{directory}/?keys");
    match http.call(Method::GET, &path, String::new()).await {
        Err(Fault::NoKey) => Ok(Vec::new()),
        answer => answer,
    }
}

pub(in crate::discovery) struct Entry {
    http: Http,
    /// Path of the key.
    path: String,
    session: String,
}

#[derive(Deserialize)]
struct Session {
    #[serde(rename = "ID")]
    id: String,
}

impl Entry {
    pub(super) async fn create(http: Http, key: &str, value: &str) -> Result<Self, Fault> {
        // Consul ends a session after twice its TTL, and then blocks its keys for the lock delay.
        let ttl = format!("{}s", TTL_SECONDS / 2);
        let wanted = json!({"Name": "netd", "TTL": ttl, "Behavior": "delete", "LockDelay": "1ms"});
        let created = http.call(Method::PUT, "/v1/session/create", wanted.to_string());
        let Session { id: session } = created.await?;
        if !session
            .bytes()
            .all(|it| it.is_ascii_hexdigit() || it == b'-')
        {
            return Err(Fault::Malformed);
        }
        let path = format!("/v1/kv{key}");
        let _: bool = http.call(Method::DELETE, &path, String::new()).await?;
        let acquire = format!("{path}?acquire={session}");
        let is_acquired: bool = http.call(Method::PUT, &acquire, value.to_owned()).await?;
        let entry = Self {
            http,
            path,
            session,
        };
        is_acquired.then_some(entry).ok_or(Fault::Taken)
    }

    /// A session or a key that is gone is an error: Consul answers 404.
    pub(super) async fn renew(&self) -> Result<bool, Fault> {
        self.call_session("renew").await?;
        let found = self.http.call(Method::GET, &self.path, String::new());
        let found: Vec<IgnoredAny> = found.await?;
        Ok(!found.is_empty())
    }

    pub(super) async fn remove(self) -> Result<(), Fault> {
        self.call_session("destroy").await.map(drop)
    }

    async fn call_session(&self, verb: &str) -> Result<IgnoredAny, Fault> {
        let path = format!("/v1/session/{verb}/{}", self.session);
        self.http.call(Method::PUT, &path, String::new()).await
    }
}
