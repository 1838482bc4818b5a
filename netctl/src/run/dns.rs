//! `netctl dns`.

use std::io::Write;

use api::{Client, NodeApi as _};

use super::print;
use crate::args::DnsVerb;
use crate::failure::Failure;
use crate::noun::dns::{describe, describe_counts, resolves};

pub(super) async fn execute(
    client: &Client,
    verb: DnsVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        DnsVerb::Query { lookup, format } => {
            let answer = client.dns(&lookup.question()).await?;
            print::object(&answer, &format, describe, out)?;
            resolves(&answer).then_some(()).ok_or(Failure::Unresolved)
        }
        DnsVerb::Counts { format } => {
            print::object(&client.dns_counts().await?, &format, describe_counts, out)
        }
    }
}
