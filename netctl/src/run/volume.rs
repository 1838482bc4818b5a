//! `netctl volume`.

use std::io::Write;

use api::{Client, NodeApi as _};

use super::each;
use super::mutation::say;
use crate::args::volume::VolumeVerb;
use crate::failure::Failure;

/// Does what was asked, and prints the names of volumes.
pub(super) async fn execute(
    client: &Client,
    verb: VolumeVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        // It is a list or an inspection.
        VolumeVerb::Known(_) => Ok(()),
        VolumeVerb::Create(create) => {
            let volume = client.create_volume(&create.spec()).await?;
            say(&[volume.name], out)
        }
        VolumeVerb::Rm { names } => remove(client, &names, out).await,
        VolumeVerb::Prune { all: _ } => {
            let mut all = client.volumes().await?;
            all.retain(|it| it.used_by.is_empty());
            let names: Vec<_> = all.into_iter().map(|it| it.name).collect();
            remove(client, &names, out).await
        }
    }
}

async fn remove(client: &Client, names: &[String], out: &mut impl Write) -> Result<(), Failure> {
    let remove = async |name: &str| Ok(client.remove_volume(name).await?.name);
    each(names, remove).await?.report(out)
}
