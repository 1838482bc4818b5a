//! `netctl route`.

use std::io::Write;

use api::{Client, NodeApi as _};

use super::print;
use crate::args::route::RouteVerb;
use crate::failure::Failure;

pub(super) async fn execute(
    client: &Client,
    RouteVerb::Ls { list }: RouteVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let all = client.http_routes(None).await?;
    print::warn(&all.warnings);
    print::rows(&all.routes, &list, out)
}
