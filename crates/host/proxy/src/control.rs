//! Answers netd, and turns its updates into changes for the threads.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use proxy::{Answer, Request, Update};
use tokio::io::{AsyncReadExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Notify;

use crate::certificates::Loader;
use crate::limits;
use crate::log::log;
use crate::shard::{Change, Settings};
use crate::worker::Workers;

pub(crate) struct Control<'main> {
    workers: &'main Workers,
    updated: &'main Notify,
    /// All services, with the numbers of their waiting requests.
    waiting: BTreeMap<String, Arc<AtomicUsize>>,
    loader: Loader,
}

impl<'main> Control<'main> {
    pub(crate) fn new(workers: &'main Workers, updated: &'main Notify) -> anyhow::Result<Self> {
        Ok(Self {
            workers,
            updated,
            waiting: BTreeMap::new(),
            loader: Loader::new()?,
        })
    }

    /// Returns only if a thread has failed.
    pub(crate) async fn serve(&mut self, listener: UnixListener) -> anyhow::Result<()> {
        let mut stream = accept(&listener).await;
        loop {
            stream = tokio::select! {
                next = accept(&listener) => next,
                Err(error) = self.talk(stream) => return Err(error),
            };
        }
    }

    async fn talk(&mut self, stream: UnixStream) -> anyhow::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let answer = match proxy::receive(&mut (&mut stream).take(limits::MESSAGE_BYTES)).await
            {
                Ok(Request::Hello(_)) => Answer::Hello(proxy::VERSION),
                Ok(Request::Counters) => Answer::Counters(self.workers.report().await?),
                Ok(Request::Update(update)) => {
                    let change = self.prepare(*update);
                    // The threads get the change before any connection, since both come through one queue.
                    self.updated.notify_one();
                    self.workers.apply(change).await?;
                    Answer::Applied
                }
                Err(error) => {
                    // The error's text can quote the message, which can have keys.
                    if error.kind() == io::ErrorKind::InvalidData {
                        log!("netd has sent an unknown message; the tables stay as they are");
                    }
                    return Ok(());
                }
            };
            if proxy::send(&mut stream, &answer).await.is_err() {
                return Ok(());
            }
        }
    }

    fn prepare(&mut self, update: Update) -> Change {
        let is_gone = |name: &String, _: &mut _| {
            update
                .services
                .get(name)
                .map_or(update.has_all_services, Option::is_none)
        };
        let removed = self
            .waiting
            .extract_if(.., is_gone)
            .map(|(name, _)| name)
            .collect();
        let services = Vec::from_iter(update.services.into_iter().filter_map(|(name, service)| {
            let service = service?;
            let waiting = Arc::clone(self.waiting.entry(name.clone()).or_default());
            Some((name, service, waiting))
        }));
        let settings = update.settings.map(|settings| {
            Arc::new(Settings {
                trusted: settings.trusted,
                https_port: settings.https_port,
                thumbprint: settings.thumbprint,
                certificates: self.loader.load(settings.certificates),
            })
        });
        Change {
            removed,
            services,
            settings,
        }
    }
}

async fn accept(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            // Clients have used up the descriptors, which passes.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
