//! Subcommands for API tokens.

use api::AccessRole;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::value::millis;
use super::{FormatArg, ListArgs};

/// Subcommands for API tokens.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenVerb {
    /// Create a token, and print its secret
    ///
    /// The secret is shown only once: managers store its hash. From `read` on, each role includes those before it:
    ///
    ///   metrics   the metrics for Prometheus, and nothing else
    ///   discover  list and inspect, without environment, arguments and options of mounts
    ///   read      whole specifications, logs, statistics; no files, data of configs or keys
    ///   operate   scale, restart, roll back, drain
    ///   admin     everything, which amounts to root on every node
    #[command(verbatim_doc_comment)]
    Create {
        /// Token name, unique in the cluster
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Role of clients that use the token: metrics, discover, read, operate or admin
        #[arg(long)]
        role: AccessRole,
        /// Time until the token expires, such as 30d or 12h [default: never]
        #[arg(long, value_name = "DURATION", value_parser = millis)]
        expires: Option<u64>,
        #[command(flatten)]
        format: FormatArg,
    },
    /// List tokens
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
    /// Revoke tokens; their open connections end within seconds
    #[command(visible_alias = "remove")]
    Rm {
        /// Token names
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
}
