//! `netctl proxy` and `netctl certificate`.

use std::io::Write;
use std::path::Path;

use api::{Accepted, CertificateSpec, Client, NodeApi as _, ProxySpec};

use super::each::change_each;
use super::progress::{self, Reach};
use super::{input, print};
use crate::args::managed::Detach;
use crate::args::proxy::{CertificateVerb, NONE, ProxyOptions, ProxyVerb};
use crate::failure::Failure;
use crate::judge::Goal;
use crate::noun::proxy::describe;

pub(super) async fn execute(
    client: &Client,
    verb: ProxyVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        ProxyVerb::Create(options) => {
            let detach = options.detach;
            let accepted = client.create_proxy(&spec(*options)?).await?;
            follow(client, accepted, detach, out).await
        }
        ProxyVerb::Update(options) => {
            let (mut detach, spec) = (options.detach, spec(*options)?);
            // The other settings are no part of the service.
            detach.detach |= spec.ports.is_none() && spec.constraints.is_none();
            follow(client, client.update_proxy(&spec).await?, detach, out).await
        }
        ProxyVerb::Inspect { format } => {
            print::object(&client.proxy().await?, &format, describe, out)
        }
        ProxyVerb::Rm => print::say(&[client.remove_proxy().await?.id], out),
    }
}

pub(super) async fn certificates(
    client: &Client,
    verb: CertificateVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        CertificateVerb::Add { name, cert, key } => {
            let chain = read(&cert)?;
            let key = match key.filter(|key| *key != cert) {
                Some(file) => read(&file)?,
                None => chain.clone(),
            };
            let spec = CertificateSpec { name, chain, key };
            print::warn(&client.add_certificate(&spec).await?.warnings);
            print::say(&[spec.name], out)
        }
        CertificateVerb::Ls { list } => print::rows(&client.certificates().await?, &list, out),
        CertificateVerb::Renew { names } => {
            change_each(&names, |name| client.renew_certificate(name), out).await
        }
        CertificateVerb::Rm { names } => {
            change_each(&names, |name| client.remove_certificate(name), out).await
        }
    }
}

fn spec(options: ProxyOptions) -> Result<ProxySpec, Failure> {
    let root = match options.acme_root.as_deref() {
        Some(file) if file == Path::new(NONE) => Some(String::new()),
        Some(file) => Some(read(file)?),
        None => None,
    };
    Ok(options.spec(root))
}

fn read(file: &Path) -> Result<String, Failure> {
    let data = input::read(file)?;
    if data.is_empty() {
        return Err(Failure::Over(format!("{} is empty", file.display())));
    }
    Ok(String::from_utf8_lossy(&data).into_owned())
}

async fn follow(
    client: &Client,
    accepted: Accepted,
    detach: Detach,
    out: &mut impl Write,
) -> Result<(), Failure> {
    print::warn(&accepted.warnings);
    let ids = [accepted.id];
    print::say(&ids, out)?;
    progress::services(client, &ids, (Goal::NewSpec, Reach::Nodes), detach).await
}
