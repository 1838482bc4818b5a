//! Options of `netctl watch`.

use std::path::PathBuf;
use std::time::Duration;

use api::CatalogAddresses;

use super::value::duration;

/// Help below the options.
pub(crate) const ABOUT_TEMPLATES: &str = r#"Templates are Go's, with the functions of --format and these:
  service "[TAG.]NAME" ["any"]   passing instances, or all: .ID .Name .Node .NodeAddress .Address
                                 .Port .Protocol .Tags .ServiceMeta .Status
  services                       all services: .Name .Tags
  nodes                          all nodes: .ID .Node .Address .Meta .Status
  contains TEXT LIST             whether a list, such as .Tags, has an element

Control characters in names, tags and labels become U+FFFD, so they cannot add lines.

Example:
  {{range service "web"}}server {{.Node}} {{.Address}}:{{.Port}}
  {{end}}"#;

/// A template, its output, and the command that applies it.
#[derive(Debug, clap::Args)]
pub(crate) struct Watch {
    /// File with a Go template; read once at the start
    #[arg(long, value_name = "FILE")]
    pub(crate) template: PathBuf,
    /// File to replace atomically; it keeps its mode and owner [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Shell command to run after the output has changed; repeated until it succeeds
    #[arg(long, value_name = "COMMAND", requires = "output")]
    pub(crate) exec: Option<String>,
    /// Time after which the command is killed and counts as failed
    #[arg(long, value_name = "DURATION", default_value = "30s", requires = "exec",
          value_parser = duration)]
    pub(crate) exec_timeout: Duration,
    /// Addresses of instances: published, ingress or network:NAME
    #[arg(long, value_name = "CHOICE", default_value = "published")]
    pub(crate) addresses: CatalogAddresses,
    /// Time to collect further changes after the first one
    #[arg(long, value_name = "DURATION", default_value = "100ms", conflicts_with = "once",
          value_parser = duration)]
    pub(crate) debounce: Duration,
    /// Render once and exit; nothing is retried
    #[arg(long)]
    pub(crate) once: bool,
}
