//! `netctl watch`: renders a template from the catalog, and runs a command when the result changes.
//!
//! One loop follows the catalog, another renders its newest value. The output is replaced only by a
//! complete rendering of a complete catalog.

use std::convert::Infallible;
use std::fs;
use std::io::Write;
use std::time::Duration;

use api::{Catalog, CatalogQuery, Client, ClientError, NodeApi as _};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::args::watch::Watch;
use crate::failure::Failure;
use crate::message;
use crate::output::OutputError;

mod command;
mod file;
mod template;

use template::{CatalogTemplate, REPLACEMENT};

/// Delay before a reconnect, and before the first retry of a write or a command.
const RETRY: Duration = Duration::from_secs(1);
/// The delay of retries doubles up to this.
const LONGEST_RETRY: Duration = Duration::from_secs(30);
/// Age at which a stream is replaced: a TCP connection to a host that is lost would never end.
const STREAM_AGE: Duration = Duration::from_secs(30);

/// The state of the output.
struct Renderer<'a> {
    options: &'a Watch,
    template: CatalogTemplate,
    /// The text that was printed last, if there is no output file.
    printed: Option<String>,
    /// Whether the command has yet to succeed for the present output.
    is_command_due: bool,
}

/// Runs until SIGTERM or SIGINT, or once.
pub(super) async fn execute(
    client: &Client,
    options: &Watch,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut renderer = Renderer::new(options)?;
    let addresses = options.addresses.clone();
    let query = CatalogQuery { addresses };
    if options.once {
        let catalog = client.catalog(&query).await?.next().await?;
        let catalog = catalog.ok_or_else(ended)?;
        renderer.write(&renderer.template.render(&catalog)?, out)?;
        return renderer.run_command().await;
    }
    let listen = |kind| signal(kind).map_err(Failure::Start);
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let stop = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let (sender, catalogs) = watch::channel(None);
    tokio::select! {
        Err(failure) = follow(client, &query, &sender) => Err(failure),
        ended = renderer.run(catalogs, stop, out) => ended,
    }
}

/// Publishes each catalog, and reconnects. Fails only if netd rejects the request itself before its first answer.
async fn follow(
    client: &Client,
    query: &CatalogQuery,
    catalogs: &watch::Sender<Option<Catalog>>,
) -> Result<Infallible, Failure> {
    let mut reported = None;
    loop {
        let mut has_answered = false;
        let receive = async {
            let mut feed = client.catalog(query).await?;
            while let Some(catalog) = feed.next().await? {
                if reported.take().is_some() {
                    message::note("netd answers again");
                }
                has_answered = true;
                if catalogs.borrow().as_ref() != Some(&catalog) {
                    catalogs.send_replace(Some(catalog));
                }
            }
            Err::<Infallible, _>(ended())
        };
        let failure = match timeout(STREAM_AGE, receive).await {
            Ok(Err(failure)) => failure,
            Err(_) if has_answered => continue,
            Err(_) => Failure::Over(format!(
                "netd has sent no catalog of services within {STREAM_AGE:?}"
            )),
        };
        if catalogs.borrow().is_none() && is_permanent(&failure) {
            return Err(failure);
        }
        let text = failure.to_string();
        if reported.as_ref() != Some(&text) {
            message::warning(&format!("{text}; the output stays, waiting for netd"));
        }
        reported = Some(text);
        sleep(RETRY).await;
    }
}

fn ended() -> Failure {
    Failure::Over("netd has ended the catalog's stream".to_owned())
}

fn is_permanent(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Client(
            ClientError::PermissionDenied { .. }
                | ClientError::Refused {
                    status: 400..=405,
                    ..
                }
        )
    )
}

impl<'a> Renderer<'a> {
    fn new(options: &'a Watch) -> Result<Self, Failure> {
        let text = fs::read_to_string(&options.template).map_err(|source| Failure::File {
            file: options.template.clone(),
            source,
        })?;
        if let Some(output) = &options.output {
            file::check(output, &options.template)?;
        }
        Ok(Self {
            options,
            template: CatalogTemplate::parse(&options.template, &text).map_err(Failure::Usage)?,
            printed: None,
            is_command_due: false,
        })
    }

    /// `stop` takes effect between rounds, so a new output is not left without its command.
    async fn run(
        &mut self,
        mut catalogs: watch::Receiver<Option<Catalog>>,
        stop: impl Future<Output = ()>,
        out: &mut impl Write,
    ) -> Result<(), Failure> {
        let mut stop = std::pin::pin!(stop);
        let mut retry: Option<Duration> = None;
        let (mut good, mut debounce) = (None, Duration::ZERO);
        loop {
            let changed = async {
                // The sender outlives this loop.
                let _ = catalogs.changed().await;
                sleep(debounce).await;
            };
            tokio::select! {
                biased;
                () = &mut stop => break,
                () = changed => {}
                () = sleep(retry.unwrap_or_default()), if retry.is_some() => {}
            }
            debounce = self.options.debounce;
            let catalog = catalogs.borrow_and_update().clone();
            let Some(catalog) = catalog else { continue };
            match self.template.render(&catalog) {
                Ok(text) => good = Some(text),
                Err(failure) => message::error(&format!("{failure}; the output stays")),
            }
            let Some(text) = &good else { continue };
            let applied = match self.write(text, out) {
                Ok(()) => self.run_command().await,
                Err(failure @ Failure::Output(_)) => return Err(failure),
                Err(failure) => Err(failure),
            };
            retry = applied.err().map(|failure| {
                let delay = retry.map_or(RETRY, |it| LONGEST_RETRY.min(it * 2));
                let reason = failure.outcome().1.unwrap_or_default();
                message::error(&format!("{reason}; next attempt in {delay:?}"));
                delay
            });
        }
        if self.is_command_due {
            message::warning(
                "the command of --exec has not succeeded for the present output: run the command by hand",
            );
        }
        Ok(())
    }

    fn write(&mut self, text: &str, out: &mut impl Write) -> Result<(), Failure> {
        let has_changed = match &self.options.output {
            Some(output) => file::replace(output, text)?,
            None if self.printed.as_deref() == Some(text) => false,
            None => {
                let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
                written.map_err(OutputError::Write)?;
                self.printed = Some(text.to_owned());
                true
            }
        };
        if has_changed && let Some(line) = text.lines().position(|it| it.contains(REPLACEMENT)) {
            let line = line + 1;
            message::warning(&format!(
                "line {line} of the output has U+FFFD in place of a control character in a name, tag or label"
            ));
        }
        self.is_command_due |= has_changed && self.options.exec.is_some();
        Ok(())
    }

    async fn run_command(&mut self) -> Result<(), Failure> {
        if let Some(line) = self.options.exec.as_ref().filter(|_| self.is_command_due) {
            command::run(line, self.options.exec_timeout).await?;
            self.is_command_due = false;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
