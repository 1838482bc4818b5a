//! The JSON gateway of etcd 3.4 and later: a key is attached to a lease, and deleted with it.
//!
//! Keys and values are in base64, numbers are strings, and fields that are empty or zero are left out.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::Method;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use super::TTL_SECONDS;
use super::fault::Fault;
use super::http::Http;

#[derive(Deserialize)]
struct Range {
    /// Distinguishes an empty range from any other JSON object.
    #[serde(rename = "header")]
    _header: IgnoredAny,
    #[serde(default)]
    kvs: Vec<Pair>,
}

#[derive(Deserialize)]
struct Pair {
    key: String,
}

#[derive(Deserialize)]
struct Lease {
    #[serde(rename = "ID")]
    id: String,
}

/// The keys in a directory.
pub(super) async fn list(http: &Http, directory: &str) -> Result<Vec<String>, Fault> {
    // `0` follows `/` in ASCII.
    let [first, end] = ['/', '0'].map(|last| BASE64.encode(format!("{directory}{last}")));
    let wanted = json!({"key": first, "range_end": end, "keys_only": true});
    let range: Range = post(http, "kv/range", wanted).await?;
    let name = |pair: Pair| String::from_utf8(BASE64.decode(pair.key).ok()?).ok();
    Ok(range.kvs.into_iter().filter_map(name).collect())
}

pub(in crate::discovery) struct Entry {
    http: Http,
    /// In base64.
    key: String,
    lease: String,
}

impl Entry {
    pub(super) async fn create(http: Http, key: &str, value: &str) -> Result<Self, Fault> {
        let Lease { id: lease } = post(&http, "lease/grant", json!({"TTL": TTL_SECONDS})).await?;
        let key = BASE64.encode(key);
        let pair = json!({"key": key, "value": BASE64.encode(value), "lease": lease});
        let _: IgnoredAny = post(&http, "kv/put", pair).await?;
        Ok(Self { http, key, lease })
    }

    /// Reads the key instead of writing it again: each write is a revision, which etcd keeps until it is compacted.
    pub(super) async fn renew(&self) -> Result<bool, Fault> {
        let _: IgnoredAny = post(&self.http, "lease/keepalive", json!({"ID": self.lease})).await?;
        let range: Range = post(&self.http, "kv/range", json!({"key": self.key})).await?;
        Ok(!range.kvs.is_empty())
    }

    pub(super) async fn remove(self) -> Result<(), Fault> {
        let _: IgnoredAny = post(&self.http, "lease/revoke", json!({"ID": self.lease})).await?;
        Ok(())
    }
}

async fn post<T: DeserializeOwned>(http: &Http, call: &str, body: Value) -> Result<T, Fault> {
    let path = format!("/v3/{call}");
    http.call(Method::POST, &path, body.to_string()).await
}
