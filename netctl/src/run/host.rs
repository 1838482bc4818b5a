//! `netctl status` and `netctl doctor`.

use std::io::Write;
use std::time::SystemTime;

use api::{Client, NodeApi as _, Verdict};

use super::print;
use crate::args::FormatArg;
use crate::failure::Failure;
use crate::noun::{doctor, status};
use crate::output::Listing;

pub(super) async fn status(
    client: &Client,
    format: &FormatArg,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let human = |it: &_| status::describe(it, SystemTime::now());
    print::object(&client.status().await?, format, human, out)
}

pub(super) async fn doctor(
    client: &Client,
    filter: &doctor::Filter,
    format: &FormatArg,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut findings = client.doctor().await?;
    let passes = findings.iter().all(|it| it.verdict != Verdict::Fail);
    findings.retain(|it| filter.takes(it));
    Listing::new(&format.read()?.into()).show(&findings, out)?;
    passes.then_some(()).ok_or(Failure::ChecksFailed)
}
