//! `netctl problems` and `netctl alert`.

use std::io::Write;
use std::time::SystemTime;

use api::{Client, NodeApi as _};

use super::each::each;
use super::print;
use crate::args::FormatArg;
use crate::args::alert::AlertVerb;
use crate::failure::Failure;
use crate::noun::problem::describe;
use crate::output::Listing;

pub(super) async fn problems(
    client: &Client,
    format: &FormatArg,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let problems = client.problems().await?;
    if format.format.is_none() {
        print::say(&describe(&problems, SystemTime::now()), out)?;
    } else {
        Listing::new(&format.read()?.into()).show(&problems, out)?;
    }
    problems
        .is_empty()
        .then_some(())
        .ok_or(Failure::ChecksFailed)
}

pub(super) async fn execute(
    client: &Client,
    verb: AlertVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        AlertVerb::Add(new) => {
            print::say(&[client.create_alert(&new.spec()).await?.spec.name], out)
        }
        AlertVerb::Ls { list } => print::rows(&client.alerts().await?, &list, out),
        AlertVerb::Test { names } => {
            let mut errors = Vec::new();
            for name in names {
                match client.test_alert(&name).await?.error.as_str() {
                    "" => print::say(&[format!("{name}: delivered")], out)?,
                    error => errors.push(format!("alert {name} is not delivered: {error}")),
                }
            }
            errors
                .is_empty()
                .then_some(())
                .ok_or_else(|| Failure::Over(errors.join("\n")))
        }
        AlertVerb::Rm { names } => {
            let remove = async |name: &str| Ok(client.remove_alert(name).await?.spec.name);
            each(&names, remove).await?.report(out)
        }
    }
}
