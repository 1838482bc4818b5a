//! Finds the netd that a command is for, and connects to it: by a socket, SSH, or HTTP with or without TLS.

mod context;
pub(crate) mod ssh;
mod tls;

use std::env;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use api::{Client, TokenSecret};
use axum::http::uri::Authority;

use crate::failure::Failure;

pub(crate) use context::directory as docker_directory;

/// One of them exists where netd is installed or has run.
const TRACES: [&str; 3] = ["/etc/netd", "/run/netd", "/var/lib/netd"];

/// The netd of a command.
pub(crate) struct Target {
    pub(crate) client: Client,
    /// Whether it was named, or is installed here. Otherwise the client has the default socket, where none answers.
    pub(crate) is_known: bool,
}

/// That of a Docker context, else of a socket or URL, else the default. Opens no connection.
pub(crate) fn target(context: Option<&str>, socket: Option<PathBuf>) -> Result<Target, Failure> {
    let named = match (context, socket) {
        (Some(name), _) => Some(context::client(name)?),
        (None, Some(socket)) => Some(client(socket)?),
        // On a node, Docker's choice may be its dockerd or another cluster.
        (None, None) if TRACES.iter().any(|it| Path::new(it).exists()) => {
            Some(Client::new(api::path::SOCKET))
        }
        (None, None) => context::current().unwrap_or_else(|it| Some(failing(&it))),
    };
    Ok(Target {
        is_known: named.is_some(),
        client: named.unwrap_or_else(|| Client::new(api::path::SOCKET)),
    })
}

/// The client of a socket's path, or of a URL.
pub(crate) fn client(socket: PathBuf) -> Result<Client, Failure> {
    let Some((scheme, address)) = socket.to_str().and_then(|it| it.split_once("://")) else {
        return Ok(Client::new(socket));
    };
    match scheme {
        "unix" => Ok(Client::new(address)),
        "ssh" => Ok(socket
            .to_string_lossy()
            .parse::<ssh::Machine>()
            .map_err(|it| Failure::Over(it.to_string()))?
            .client()),
        "http" => plain_client(address.trim_end_matches('/'), token()),
        "https" => tls::client(
            address,
            &tls::Files {
                ca: variable("NETD_CACERT").map(PathBuf::from),
                identity: None,
            },
            token(),
        ),
        _ => Err(Failure::Over(format!(
            "netctl does not support {scheme}://: use ssh://USER@HOST, https://HOST:PORT, http://HOST:PORT, or --context"
        ))),
    }
}

/// A client without TLS. A token does not show its role, and a refusal by netd would come too late, so none leaves this machine.
fn plain_client(address: &str, token: Option<TokenSecret>) -> Result<Client, Failure> {
    if token.is_some() && !is_loopback(address) {
        return Err(Failure::Over(format!(
            "NETD_TOKEN is not sent to http://{address}, since it would cross the network in clear text: \
             set api_tls on that node, and use `--host https://{address}`"
        )));
    }
    Ok(Client::over_tcp(address, token))
}

fn is_loopback(address: &str) -> bool {
    address.parse::<Authority>().is_ok_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        let ip = host.parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
    })
}

/// A client that fails at its first request: some commands need none.
fn failing(failure: &Failure) -> Client {
    let text = failure.explanation();
    Client::with_dial("Docker's current context", move || {
        Box::pin(std::future::ready(Err(std::io::Error::other(text.clone()))))
    })
}

fn token() -> Option<TokenSecret> {
    variable("NETD_TOKEN").map(|secret| TokenSecret { secret })
}

fn variable(name: &str) -> Option<String> {
    Some(env::var(name).ok()?.trim().to_owned()).filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_goes_without_tls_only_to_loopback() {
        for (address, is_sent) in [
            ("127.0.0.1:2380", true),
            ("[::1]:2380", true),
            ("[::ffff:127.0.0.1]:2380", true),
            ("localhost:2380", true),
            ("192.0.2.1:2380", false),
            ("[2001:db8::1]:2380", false),
            ("n1:2380", false),
            ("localhost.example:2380", false),
            ("127.0.0.1.example:2380", false),
        ] {
            let secret = "netd_1".to_owned();
            let client = plain_client(address, Some(TokenSecret { secret }));
            assert_eq!(client.is_ok(), is_sent, "{address}");
            assert!(plain_client(address, None).is_ok(), "{address}");
        }
    }
}
