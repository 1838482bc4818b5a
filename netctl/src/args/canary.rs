//! Subcommands for canaries.

use api::cluster::CanaryOptions;
use clap::builder::NonEmptyStringValueParser;
use clap::{Command, Subcommand};

use super::ListArgs;
use super::managed::Detach;
use super::service::Update;

const HEADING: &str = "Canary";

/// Beginnings of the options of `service update` that do not apply to a canary. Managers refuse their changes, with the reason.
const SERVICE_OPTIONS: &str = "affinity algorithm allow- endpoint-mode force label- max-concurrent network- policy publish- \
    rollback- route- run-timeout schedule timezone update-";

/// Subcommands for canaries.
#[derive(Debug, Subcommand)]
pub(crate) enum CanaryVerb {
    /// Start extra tasks with another image or other settings, and give them a share of a service's traffic
    ///
    /// The service and its tasks stay as they are. The canary is aborted when one of its tasks fails. The command waits until the
    /// tasks run, and exits with 1 if the canary is aborted before that.
    Start(Box<Start>),
    /// Change the share, the number of tasks or the error limit of a canary
    #[command(group = clap::ArgGroup::new("change").args(["share", "max_errors", "replicas"]).required(true).multiple(true))]
    Update {
        /// Name, ID or ID prefix of the service
        #[arg(value_name = "SERVICE", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        limits: Limits,
        /// Number of the canary's tasks
        #[arg(long, value_name = "NUMBER", help_heading = HEADING)]
        replicas: Option<u64>,
        #[command(flatten)]
        detach: Detach,
    },
    /// Update a service to the task settings of its canary; the canary ends with that update
    Promote(Ending),
    /// Remove a canary and its tasks; the service stays as it is
    Abort(Ending),
    /// List canaries, with their HTTP requests and errors of the last minute
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
}

/// Options of `canary start`.
#[derive(Debug, clap::Args)]
pub(crate) struct Start {
    #[command(flatten)]
    pub(crate) limits: Limits,
    #[command(flatten)]
    pub(crate) update: Update,
}

/// Options of `canary promote` and `canary abort`.
#[derive(Debug, clap::Args)]
pub(crate) struct Ending {
    /// Name, ID or ID prefix of the service
    #[arg(value_name = "SERVICE", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) detach: Detach,
}

/// The options that `canary start` and `canary update` share.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Limits {
    /// Share of new connections and requests, from 0% to 100% [default for a new canary: 10%]
    #[arg(long, value_name = "PERCENT", value_parser = share, help_heading = HEADING)]
    share: Option<u8>,
    /// Abort when the canary's errors of the last minute number at least ten and exceed this share of its requests, such as 2% or
    /// 0.5%; needs an HTTP route [default for a new canary: none]
    #[arg(long, value_name = "PERCENT", value_parser = error_limit, help_heading = HEADING)]
    max_errors: Option<ErrorLimit>,
}

/// In hundredths of a per cent; `None` for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ErrorLimit(Option<u16>);

impl Limits {
    pub(crate) fn options(self, replicas: Option<u64>) -> CanaryOptions {
        CanaryOptions {
            share: self.share,
            replicas,
            max_errors: self.max_errors.and_then(|limit| limit.0),
            lifts_max_errors: self.max_errors == Some(ErrorLimit(None)),
        }
    }
}

/// Adapts the help of the options that `canary start` has from `service update`.
pub(super) fn describe_start(command: Command) -> Command {
    command.mut_args(|option| {
        let long = option.get_long().unwrap_or_default();
        let mut starts = SERVICE_OPTIONS.split_whitespace();
        if long == "replicas" {
            let help = "Number of the canary's tasks [default: 1]";
            option.help(help).help_heading(HEADING)
        } else if starts.any(|start| long.starts_with(start)) {
            option.hide(true)
        } else {
            option
        }
    })
}

fn share(text: &str) -> Result<u8, &'static str> {
    let whole = hundredths(text).filter(|value| value.is_multiple_of(100));
    whole
        .and_then(|value| u8::try_from(value / 100).ok())
        .ok_or("expected a whole percentage from 0% to 100%, such as 10%")
}

fn error_limit(text: &str) -> Result<ErrorLimit, &'static str> {
    if text == "none" {
        return Ok(ErrorLimit(None));
    }
    hundredths(text)
        .map(|value| ErrorLimit(Some(value)))
        .ok_or("expected none, or a percentage from 0% to 100% with at most two decimals, such as 2% or 0.25%")
}

/// The sign is required: `0.1` could mean a tenth.
fn hundredths(text: &str) -> Option<u16> {
    let number = text.strip_suffix('%')?.trim_end();
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || decimals.len() > 2 {
        return None;
    }
    let value: u16 = format!("{whole}{decimals:0<2}").parse().ok()?;
    (value <= 10_000).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_a_whole_percentage() {
        assert_eq!(["0%", "10%", "100 %"].map(share), [Ok(0), Ok(10), Ok(100)]);
        for text in [
            "", "%", "10", "0.1", "0.5%", "101%", "-1%", "1e1%", "65536%",
        ] {
            assert!(share(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_error_limit_has_two_decimals() {
        for (text, limit) in [
            ("2%", Some(200)),
            ("0.5%", Some(50)),
            ("0.05%", Some(5)),
            ("none", None),
        ] {
            assert_eq!(error_limit(text), Ok(ErrorLimit(limit)));
        }
        for text in ["2", "0.005%", "100.01%", "1.-1%", "1.2.3%"] {
            assert!(error_limit(text).is_err(), "{text}");
        }
    }
}
