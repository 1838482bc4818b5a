//! Refusals of commands about the proxy and its certificates.

use model::spec::BadDataName;

/// The reason why such a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProxyRefusal {
    #[error("the cluster has a proxy already: change it with `netctl proxy update`")]
    Exists,
    #[error("the cluster has no proxy: run `netctl proxy create`")]
    Missing,
    #[error(
        "the proxy listens only on the TCP ports 80 and 443: publish those, as in --publish 8443:443"
    )]
    Target,
    #[error(
        "no node meets the constraints, so no site would answer: first label a node with `netctl node update --label-add`"
    )]
    NoNode,
    #[error(
        "the CA has to be letsencrypt, letsencrypt-staging, none, or the https:// URL of an ACME directory"
    )]
    Directory,
    #[error("the e-mail address has to be one plain address, such as ops@example.com")]
    Email,
    #[error("an e-mail address or a root certificate needs a CA: add --acme")]
    NoCa,
    #[error(transparent)]
    Name(BadDataName),
    #[error(
        "certificate {0} was added, so no CA renews it: replace it with `netctl certificate add {0}`"
    )]
    Added(String),
    #[error(
        "no HTTPS route needs a certificate from a CA for {0}: see `netctl proxy inspect` and `netctl route ls`"
    )]
    Unwanted(String),
    #[error(
        "certificate {0} serves a route, and would be ordered again: remove the route, or run `netctl certificate renew {0}`"
    )]
    Wanted(String),
}
