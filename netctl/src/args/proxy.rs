//! Subcommands for the proxy and its certificates.

use std::path::PathBuf;

use api::ProxySpec;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::managed::Detach;
use super::service::lists::{Ports, ports};
use super::{FormatArg, ListArgs};

/// The value that removes a setting.
pub(crate) const NONE: &str = "none";

/// Subcommands for the proxy.
#[derive(Debug, Subcommand)]
pub(crate) enum ProxyVerb {
    /// Run the proxy on all nodes, as the global service netd-proxy
    ///
    /// It serves the routes of all services with the label netd.http, on the published ports 80 and 443.
    Create(Box<ProxyOptions>),
    /// Show the settings of the proxy
    Inspect {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Change the stated settings of the proxy
    ///
    /// A repeatable option replaces the whole list. The value `none` removes any setting except the ports.
    Update(Box<ProxyOptions>),
    /// Remove the proxy and its account with the CA; routes and certificates stay
    #[command(visible_alias = "remove")]
    Rm,
}

/// Options of `proxy create` and `proxy update`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProxyOptions {
    /// Order certificates from this CA, and accept its terms of service: letsencrypt, letsencrypt-staging, the URL of an ACME
    /// directory, or none
    #[arg(long, value_name = "CA", value_parser = NonEmptyStringValueParser::new())]
    acme: Option<String>,
    /// E-mail address of the account with the CA
    #[arg(long, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    acme_email: Option<String>,
    /// File with the root certificate of a private CA's server, in PEM
    #[arg(long, value_name = "FILE")]
    pub(crate) acme_root: Option<PathBuf>,
    /// Publish this port instead of 80 and 443, as for a service; the target is 80 for HTTP and 443 for HTTPS: 8443:443
    #[arg(short, long, value_name = "PORT", value_parser = ports)]
    publish: Vec<Ports>,
    /// Run the proxy only on nodes that meet this constraint: node.labels.edge==true
    #[arg(long, value_name = "CONSTRAINT")]
    constraint: Vec<String>,
    /// Believe the client and scheme that peers with these addresses state, such as a load balancer: 192.0.2.0/24
    #[arg(long, value_name = "PREFIX", value_delimiter = ',')]
    trust: Vec<String>,
    #[command(flatten)]
    pub(crate) detach: Detach,
}

impl ProxyOptions {
    /// The request, with the contents of the file of `--acme-root`.
    pub(crate) fn spec(self, acme_root: Option<String>) -> ProxySpec {
        let text = |text: String| if text == NONE { String::new() } else { text };
        let list = |all: Vec<String>| match all.as_slice() {
            [] => None,
            [only] if only == NONE => Some(Vec::new()),
            _ => Some(all),
        };
        let ports = Vec::from_iter(self.publish.into_iter().flat_map(|ports| ports.0));
        ProxySpec {
            ports: Some(ports).filter(|ports| !ports.is_empty()),
            constraints: list(self.constraint),
            trusted: list(self.trust),
            acme: self.acme.map(text),
            acme_email: self.acme_email.map(text),
            acme_root,
        }
    }
}

/// Subcommands for certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum CertificateVerb {
    /// Add a certificate, or replace the added one with this name; it wins over those from the CA
    #[command(visible_alias = "create")]
    Add {
        /// Certificate name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// File with the certificate and its intermediates in PEM; - is standard input
        #[arg(long, value_name = "FILE")]
        cert: PathBuf,
        /// File with the private key in PEM [default: the file of --cert]
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
    },
    /// List certificates, with their expiry and the CA's last error
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
    /// Order new certificates from the CA now, without waiting for the result
    Renew {
        /// Hosts of the certificates
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
    /// Remove added certificates, or unused ones from the CA
    #[command(visible_alias = "remove")]
    Rm {
        /// Certificate names
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
}
