//! HTTP routes: the hosts and paths that the proxy forwards to a service.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Port, Sources};

/// The name of the service that runs the proxy.
pub const PROXY_SERVICE: &str = "netd-proxy";
/// The command of its tasks. A node runs the program of this name that is beside netd.
pub const PROXY_COMMAND: &str = "netd-proxy";
/// The ports on which a task of the proxy listens, whatever numbers its service publishes.
pub const HTTP_PORT: u16 = 80;
/// See [`HTTP_PORT`].
pub const HTTPS_PORT: u16 = 443;

/// Longest label with routes, in bytes. All routes of a service are in one record of gossip.
pub const MAX_LABEL: usize = 8192;
/// Longest host name and longest label in it (RFC 1035).
const MAX_HOST: usize = 253;
const MAX_HOST_LABEL: usize = 63;

/// One entry of the label `netd.http`: `[http://]HOST[/PATH]=PORT[/h2c]`. Nodes exchange this type: its encoding cannot change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Route {
    /// A DNS name in lower case, without a final dot.
    pub host: String,
    /// Whole segments, each after a slash, such as `/api/v1`; empty for all paths.
    pub path: String,
    /// The port of the tasks.
    pub port: Port,
    /// Whether it is served without TLS, instead of being redirected to HTTPS.
    pub is_plain: bool,
    /// Whether the tasks speak HTTP/2 without TLS, as gRPC servers do.
    pub is_h2c: bool,
}

/// All that the proxy needs to know of a service besides its tasks. Nodes exchange this type: its encoding cannot change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes {
    pub all: Vec<Route>,
    /// The clients that may use them; none for all.
    pub from: Sources,
    /// Whether a client's address picks the task.
    pub has_affinity: bool,
}

/// A label that has no valid routes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{entry}` {reason}: write [http://]HOST[/PATH]=PORT[/h2c], such as shop.example.com=8080")]
pub struct BadRoute {
    entry: String,
    reason: &'static str,
}

impl Route {
    /// Parses the entries of a label, which commas or line breaks separate.
    ///
    /// # Errors
    /// When an entry is malformed, two have the same host and path, or the label is empty or too long.
    pub fn parse_all(label: &str) -> Result<Vec<Self>, BadRoute> {
        let refuse = |entry: &str, reason| BadRoute {
            entry: entry[..entry.floor_char_boundary(MAX_HOST)].to_owned(),
            reason,
        };
        if label.len() > MAX_LABEL {
            return Err(refuse(label, "begins a label of more than 8,192 bytes"));
        }
        let entries = label.split([',', '\n']).map(str::trim);
        let mut all = Vec::<Self>::new();
        for entry in entries.filter(|entry| !entry.is_empty()) {
            let route: Self = entry.parse()?;
            if all.iter().any(|other| other.place() == route.place()) {
                return Err(refuse(entry, "has the host and path of an earlier entry"));
            }
            all.push(route);
        }
        if all.is_empty() {
            return Err(refuse(label, "has no route"));
        }
        Ok(all)
    }

    /// The host and the path, which only one route of a cluster has.
    #[must_use]
    pub fn place(&self) -> (&str, &str) {
        (&self.host, &self.path)
    }

    /// The name in tables and metrics: `example.com/`, `example.com/api` or `http://example.com/`.
    #[must_use]
    pub fn name(&self) -> String {
        let scheme = if self.is_plain { "http://" } else { "" };
        let path = if self.path.is_empty() {
            "/"
        } else {
            &self.path
        };
        format!("{scheme}{}{path}", self.host)
    }
}

impl FromStr for Route {
    type Err = BadRoute;

    fn from_str(entry: &str) -> Result<Self, BadRoute> {
        let refuse = |reason| BadRoute {
            entry: entry.to_owned(),
            reason,
        };
        let (place, target) = entry
            .rsplit_once('=')
            .ok_or_else(|| refuse("has no port"))?;
        let (place, target) = (place.trim(), target.trim());
        let h2c = target.strip_suffix("/h2c");
        let number = h2c.unwrap_or(target).parse::<i64>().ok();
        let port = number.and_then(|number| Port::try_from(number).ok());
        let plain = place.strip_prefix("http://");
        let place = plain.or(place.strip_prefix("https://")).unwrap_or(place);
        let (host, path) = place.split_at(place.find('/').unwrap_or(place.len()));
        Ok(Self {
            host: parse_host(host).map_err(refuse)?,
            path: parse_path(path).map_err(refuse)?,
            port: port.ok_or_else(|| refuse("has no port from 1 to 65535"))?,
            is_plain: plain.is_some(),
            is_h2c: h2c.is_some(),
        })
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_plain { "http://" } else { "" };
        let protocol = if self.is_h2c { "/h2c" } else { "" };
        let Self {
            host, path, port, ..
        } = self;
        write!(f, "{scheme}{host}{path}={port}{protocol}")
    }
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let host = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=MAX_HOST_LABEL).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && (label.bytes()).all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let last = host.rsplit('.').next().unwrap_or_default();
    if host.contains('*') {
        Err("has a wildcard, but a route needs the exact host")
    } else if !host.is_ascii() {
        Err("has a host that is not in its ASCII form, which begins with xn--")
    } else if host.contains(':') {
        Err("has a scheme or a port in its host")
    } else if host.len() > MAX_HOST || !host.split('.').all(is_label) {
        Err("has no valid host name")
    } else if last.bytes().all(|byte| byte.is_ascii_digit()) {
        Err("has an address instead of a host name")
    } else {
        Ok(host)
    }
}

/// Only characters that no client encodes are allowed, so that a path has one spelling.
fn parse_path(text: &str) -> Result<String, &'static str> {
    let path = text.strip_suffix('/').unwrap_or(text);
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let is_segment =
        |segment: &str| !["", ".", ".."].contains(&segment) && segment.bytes().all(is_unreserved);
    if path.split('/').skip(1).all(is_segment) {
        return Ok(path.to_owned());
    }
    Err("has a path that is not a list of segments with letters, digits and - . _ ~")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn labels_as_people_write_them_have_one_form() {
        for (label, expected) in [
            ("example.com=8080", "example.com=8080"),
            (" Example.COM./ = 80 ,", "example.com=80"),
            ("https://a.test/Api/v1/=9000/h2c", "a.test/Api/v1=9000/h2c"),
            (
                "http://wiki=80\r\nwiki/a=81\r\n",
                "http://wiki=80 wiki/a=81",
            ),
        ] {
            let routes = Route::parse_all(label).unwrap();
            let texts = Vec::from_iter(routes.iter().map(Route::to_string));
            assert_eq!(texts.join(" "), expected);
        }
    }

    #[test]
    fn a_malformed_entry_is_named_with_its_fault() {
        for (label, expected) in [
            ("", "`` has no route"),
            ("a.test=80, b.test", "`b.test` has no port"),
            ("a.test=0", "has no port from 1"),
            ("a.test=80/h2", "has no port from 1"),
            ("*.a.test=80", "wildcard"),
            ("bücher.test=80", "xn--"),
            ("a.test:8443=80", "a scheme or a port"),
            ("ftp://a.test=80", "a scheme or a port"),
            ("a..test=80", "no valid host"),
            ("/api=80", "no valid host"),
            ("192.0.2.1=80", "an address"),
            ("a.test/a//b=80", "segments"),
            ("a.test/a/../b=80", "segments"),
            ("a.test/a%2fb=80", "segments"),
            ("a.test/a?b=80", "segments"),
            ("a.test=80, http://A.test/=81", "an earlier entry"),
            (&"a".repeat(9000), "8,192"),
        ] {
            let error = Route::parse_all(label).unwrap_err().to_string();
            assert!(error.contains(expected) && error.len() < 500, "{error}");
        }
    }

    proptest! {
        #[test]
        fn any_entry_is_refused_or_reads_back(entry in "(https?://)?[aB1.:*ü-]{0,6}(/[a.%/]{0,4})?=[0-9 ]{0,3}(/h2c)?") {
            if let Ok(route) = entry.parse::<Route>() {
                prop_assert_eq!(route.to_string().parse(), Ok(route));
            }
        }
    }
}
