//! HTTP proxies from the environment. As in Go, loopback addresses never have one.

use std::net::IpAddr;

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Url;

pub(crate) struct Proxies {
    http: String,
    https: String,
    /// Applies `NO_PROXY`.
    matcher: Matcher,
}

impl Proxies {
    pub(crate) fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let stated = |name: &str| variable(name).filter(|it| !it.is_empty());
        let either = |name: &str| stated(name).or_else(|| stated(&name.to_lowercase()));
        let [http, https] = ["HTTP_PROXY", "HTTPS_PROXY"].map(|name| {
            let proxy = either(name).or_else(|| either("ALL_PROXY"));
            proxy.unwrap_or_default()
        });
        let matcher = Matcher::builder().http(&http).https(&https);
        Self {
            matcher: matcher.no(either("NO_PROXY").unwrap_or_default()).build(),
            http,
            https,
        }
    }

    /// The proxy for a URL, with its login.
    pub(super) fn select(&self, url: &Url) -> Option<Url> {
        if is_loopback(url.authority()) {
            return None;
        }
        self.matcher.intercept(&url.as_str().parse().ok()?)?;
        let is_tls = url.scheme() == "https";
        let proxy = if is_tls { &self.https } else { &self.http };
        let scheme = if proxy.contains("://") { "" } else { "http://" };
        format!("{scheme}{proxy}").parse().ok()
    }
}

/// A host without its port and brackets.
pub(super) fn host(authority: &str) -> &str {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    host.trim_matches(['[', ']'])
}

/// Whether a host, with or without a port, is this one.
pub(super) fn is_loopback(authority: &str) -> bool {
    let host = host(authority);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_exempt_hosts_have_no_proxy() {
        let proxies = Proxies::new(|name| match name {
            "http_proxy" => Some("me:secret@plain.test:3128".to_owned()),
            "HTTPS_PROXY" => Some("http://tls.test".to_owned()),
            "NO_PROXY" => Some(".inside.test,192.0.2.0/24".to_owned()),
            _ => None,
        });
        let select = |url: &str| proxies.select(&url.parse().unwrap()).map(String::from);
        let plain = select("http://a.test:5000/v2/").unwrap();
        assert_eq!(plain, "http://me:secret@plain.test:3128/");
        assert_eq!(select("https://a.test/").unwrap(), "http://tls.test/");
        for host in [
            "localhost",
            "127.0.0.7:5000",
            "[::1]",
            "[::1]:5000",
            "a.inside.test",
            "192.0.2.7",
        ] {
            assert_eq!(select(&format!("http://{host}/")), None, "{host}");
        }
    }
}
