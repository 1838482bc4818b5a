//! Subcommands for alerts.

use api::{AlertFormat, AlertSpec};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::ListArgs;
use super::value::millis;

/// Subcommands for alerts.
#[derive(Debug, Subcommand)]
pub(crate) enum AlertVerb {
    /// Post a message to a URL when a problem has lasted a minute, and when it ends
    ///
    /// The problems are those of `netctl problems`. With --heartbeat, the URL gets no messages, but a request in each period while
    /// the cluster has a leader.
    #[command(visible_alias = "create")]
    Add(NewAlert),
    /// List alerts, and show whether they are delivered
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
    /// Send a test message or a heartbeat from this manager; exits with 1 if the receiver does not accept it
    Test {
        /// Alert names
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
    /// Remove alerts; their secrets stay
    #[command(visible_alias = "remove")]
    Rm {
        /// Alert names
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
}

/// Options of `alert add`.
#[derive(Debug, clap::Args)]
pub(crate) struct NewAlert {
    /// Alert name, unique in the cluster
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Secret that has the receiver's URL
    #[arg(long, value_name = "SECRET", value_parser = secret_name)]
    url_secret: String,
    /// Form of the messages: json, slack or ntfy [default: json]
    #[arg(long = "format", value_name = "FORMAT")]
    form: Option<AlertFormat>,
    /// Time for which a problem has to last, from 1s to 24h [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    after: Option<u64>,
    /// Leave the last output of failed tasks out of the messages
    #[arg(long)]
    no_output: bool,
    /// Request the URL in this period, from 1s to 24h, so that its server notices a dead cluster
    #[arg(long, value_name = "DURATION", value_parser = millis, conflicts_with_all = ["form", "after", "no_output"])]
    heartbeat: Option<u64>,
}

impl NewAlert {
    pub(crate) fn spec(self) -> AlertSpec {
        let usual = AlertSpec::default();
        AlertSpec {
            name: self.name,
            url_secret: self.url_secret,
            heartbeat_ms: self.heartbeat,
            format: self.form.unwrap_or(usual.format),
            after_ms: self.after.unwrap_or(usual.after_ms),
            has_output: !self.no_output,
        }
    }
}

fn secret_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains("://") {
        return Err(
            "expected the name of a secret: store the URL with `netctl secret create NAME -`",
        );
    }
    Ok(text.to_owned())
}
