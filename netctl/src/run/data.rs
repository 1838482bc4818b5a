//! `netctl secret` and `netctl config`.

use std::io::Write;

use api::cluster::{Contents, DataSpec};
use api::{Client, DataKind, NodeApi as _, Resource};

use super::each::{each, remove_each};
use super::input::read;
use super::print::{self, say};
use crate::args::Verbs;
use crate::args::managed::DataVerb;
use crate::args::value::labels;
use crate::failure::Failure;
use crate::noun::data::describe;

pub(super) async fn execute(
    client: &Client,
    kind: DataKind,
    verb: DataVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        DataVerb::Known(Verbs::Ls { list, .. }) => {
            print::rows(&client.list_data(kind, None, &[]).await?, &list, out)
        }
        DataVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| client.data(kind, name)).await?;
            found.show(&format, describe, out)
        }
        DataVerb::Create {
            name,
            file,
            label,
            template,
        } => {
            let spec = DataSpec {
                name,
                labels: labels(label),
                data: Contents(read(&file)?),
                template,
            };
            say(&[client.create_data(kind, &spec).await?.id], out)
        }
        DataVerb::Rm(of) => remove_each(client, Resource::Data(kind), &of.names, out).await,
    }
}
