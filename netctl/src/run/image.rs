//! `netctl image`.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::PathBuf;

use api::cluster::ServiceSpec;
use api::{
    Client, ClientError, Feed, Image, ImagePull, ImageTag, NodeApi as _, PullEvent, read_archive,
};

use super::each::{change_each, each};
use super::input::read;
use super::login;
use super::print::{self, say};
use crate::args::Verbs;
use crate::args::image::{ImageVerb, Transfer};
use crate::cell;
use crate::failure::Failure;
use crate::noun::image::describe;
use crate::output::OutputError;

/// Does what was asked, and prints the names of images.
pub(super) async fn execute(
    client: &Client,
    verb: ImageVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        ImageVerb::Known(Verbs::Ls { list, .. }) => {
            print::rows(&client.images().await?, &list, out)
        }
        ImageVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| client.image(name)).await?;
            found.show(&format, describe, out)
        }
        ImageVerb::Pull { image, platform } => {
            let pull = ImagePull {
                platform: platform.unwrap_or_default(),
                ..with_login(image)?
            };
            let image = pull_image(client, &pull).await?;
            say(&image.names, out)
        }
        ImageVerb::Push(it) => {
            let push = with_login(it)?;
            let image = follow(client.push_image(&push).await?, &push.name).await?;
            say(&[image.digest], out)
        }
        ImageVerb::Load { file, input } => {
            let images = client
                .load_images(read_archive(archive(file.or(input))?))
                .await?;
            let names: Vec<_> = images.into_iter().flat_map(|it| it.names).collect();
            say(&names, out)
        }
        ImageVerb::Import {
            file,
            name,
            message,
            changes,
        } => {
            let archive = read_archive(archive(Some(file))?);
            let imported = client.import_image(name, message, &changes, archive);
            say(&imported.await?.names, out)
        }
        ImageVerb::Save { output, images } => {
            write_archive(output, out, async |mut to| {
                let archive = client.save_images(&images).await?;
                client.write_archive(archive, &mut to).await
            })
            .await
        }
        ImageVerb::Tag { image, name } => {
            let tag = ImageTag { name };
            client.tag_image(&image, &tag).await?;
            say(&[tag.name], out)
        }
        ImageVerb::Rm { images, force } => {
            change_each(&images, |name| client.remove_image(name, force), out).await
        }
        ImageVerb::Prune { all } => {
            let freed = client.prune_images(all).await?.freed;
            let text = format!("{} reclaimed", cell::bytes(freed));
            out.write_all(text.as_bytes()).map_err(OutputError::Write)?;
            say(&[String::new()], out)
        }
    }
}

/// Has an archive written to a file, or to standard output unless that is a terminal.
pub(super) async fn write_archive(
    file: Option<PathBuf>,
    mut out: impl Write,
    write: impl AsyncFnOnce(&mut dyn Write) -> Result<(), ClientError>,
) -> Result<(), Failure> {
    match file {
        Some(file) => {
            let mut archive =
                File::create(&file).map_err(|source| Failure::File { file, source })?;
            Ok(write(&mut archive).await?)
        }
        None if io::stdout().is_terminal() => {
            let why = "cowardly refusing to save to a terminal: use --output or redirect";
            Err(Failure::Over(why.to_owned()))
        }
        None => Ok(write(&mut out).await?),
    }
}

/// Opens an archive, or standard input.
pub(super) fn archive(file: Option<PathBuf>) -> Result<Box<dyn Read + Send>, Failure> {
    match file {
        Some(file) if file.as_os_str() != "-" => {
            if file.is_dir() {
                let why = format!(
                    "{} is a directory: tar -C {0} -c . | netctl image import - NAME",
                    file.display()
                );
                return Err(Failure::Over(why));
            }
            let opened = File::open(&file);
            Ok(Box::new(
                opened.map_err(|source| Failure::File { file, source })?,
            ))
        }
        _ if io::stdin().is_terminal() => {
            let why = "an archive is expected from stdin, but stdin is a terminal: name a file";
            Err(Failure::Over(why.to_owned()))
        }
        _ => Ok(Box::new(io::stdin())),
    }
}

/// Builds a registry request; credentials default to those of `docker login`.
fn with_login(wanted: Transfer) -> Result<ImagePull, Failure> {
    let Transfer {
        name,
        user,
        password_file,
    } = wanted;
    let password = password_file.map(|file| read(&file)).transpose()?;
    let password = password.map(|it| String::from_utf8_lossy(&it).trim_end().to_owned());
    let (user, password) = match user.zip(password) {
        Some(given) => given,
        None => login::credentials(&name).unwrap_or_default(),
    };
    Ok(ImagePull {
        name,
        user,
        password,
        ..ImagePull::default()
    })
}

/// Adds the digest to the image of an update where managers would not: to the name that the service has `before`, and for
/// services of Docker's clients.
pub(super) async fn pin(
    client: &Client,
    spec: &mut ServiceSpec,
    before: Option<String>,
) -> Result<(), ClientError> {
    let Some(container) = &mut spec.task.container else {
        return Ok(());
    };
    let name = &mut container.image;
    let is_same = before.as_ref() == Some(name);
    if name.contains('@') || !is_same && spec.docker.is_none() {
        return Ok(());
    }
    let (user, password) = login::credentials(name).unwrap_or_default();
    let wanted = ImagePull {
        name: name.clone(),
        user,
        password,
        ..ImagePull::default()
    };
    let outline = client.image_digest(&wanted).await?;
    *name = format!("{name}@{}", outline.id);
    Ok(())
}

/// Pulls an image.
pub(super) async fn pull_image(client: &Client, pull: &ImagePull) -> Result<Image, Failure> {
    follow(client.pull_image(pull).await?, &pull.name).await
}

/// Shows the progress of a transfer on a terminal.
async fn follow(mut events: Feed<PullEvent>, name: &str) -> Result<Image, Failure> {
    let mut blobs = std::collections::BTreeMap::new();
    let mut stderr = io::stderr();
    let is_terminal = stderr.is_terminal();
    while let Some(event) = events.next().await? {
        match event {
            PullEvent::Progress(blob) => {
                blobs.insert(blob.blob, (blob.done, blob.total));
                let sum = |(done, total), it: &(u64, u64)| (done + it.0, total + it.1);
                let (done, total) = blobs.values().fold((0, 0), sum);
                if is_terminal {
                    let [done, total] = [done, total].map(cell::bytes);
                    // A closed standard error is no reason to stop.
                    let _ = write!(stderr, "\r\x1b[K{name}: {done} of {total}");
                }
            }
            PullEvent::Done(image) => {
                if is_terminal {
                    let _ = write!(stderr, "\r\x1b[K");
                }
                return Ok(*image);
            }
            PullEvent::Failed(error) => {
                if is_terminal {
                    let _ = writeln!(stderr);
                }
                return Err(Failure::Over(error.message));
            }
        }
    }
    Err(Failure::Over(
        "netd stopped before the image was complete: repeat the command".to_owned(),
    ))
}
