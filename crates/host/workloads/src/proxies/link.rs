//! The connection to one proxy.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proxy::{Answer, Counters, Request, Settings};
use runtime::SocketPath;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot, watch};
use topology::Topology;
use tracing::{debug, error};

use super::tables::Tables;

/// All that a proxy is to know.
#[derive(Clone, Debug, Default)]
pub(super) struct Inputs {
    /// Counts the topologies.
    pub(super) version: u64,
    pub(super) topology: Option<Arc<Topology>>,
    /// `None` until managers have sent them.
    pub(super) settings: Option<Arc<Settings>>,
}

type Question = oneshot::Sender<Vec<Counters>>;

/// The handle of a connection. Its channels close when the proxy has ended.
#[derive(Clone, Debug)]
pub(super) struct Link {
    /// The last [`Inputs::version`] that the proxy has.
    pub(super) applied: watch::Receiver<u64>,
    pub(super) questions: mpsc::Sender<Question>,
}

struct Connection(BufReader<UnixStream>);

impl Link {
    /// Connects to the proxy whose task has this directory.
    pub(super) fn start(directory: PathBuf, inputs: watch::Receiver<Inputs>) -> Self {
        let (applying, applied) = watch::channel(0);
        let (questions, asked) = mpsc::channel(1);
        tokio::spawn(async move {
            let serving = async {
                let connection = Connection::open(&directory).await?;
                connection.serve(inputs, &applying, asked).await
            };
            match serving.await {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    error!(%error, "the proxy gets no routes: run `netctl service restart netd-proxy`");
                }
                result => debug!(?result, "the proxy has ended"),
            }
        });
        Self { applied, questions }
    }
}

impl Connection {
    async fn open(directory: &Path) -> io::Result<Self> {
        let path = SocketPath::new(directory, runtime::PROXY_SOCKET)?;
        let mut connection = Self(BufReader::new(UnixStream::connect(&path).await?));
        match connection.ask(&Request::Hello(proxy::VERSION)).await? {
            Answer::Hello(proxy::VERSION) => Ok(connection),
            other @ (Answer::Hello(_) | Answer::Applied | Answer::Counters(_)) => {
                Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("it greets with {other:?}"),
                ))
            }
        }
    }

    async fn serve(
        mut self,
        mut inputs: watch::Receiver<Inputs>,
        applied: &watch::Sender<u64>,
        mut questions: mpsc::Receiver<Question>,
    ) -> io::Result<()> {
        let mut tables = Tables::default();
        inputs.mark_changed();
        loop {
            tokio::select! {
                changed = inputs.changed() => {
                    changed.map_err(io::Error::other)?;
                    let Inputs { version, topology, settings } = inputs.borrow_and_update().clone();
                    if let Some(update) = topology.and_then(|next| tables.update(next, settings)) {
                        self.ask(&Request::Update(Box::new(update))).await?;
                    }
                    applied.send_replace(version);
                }
                Some(question) = questions.recv() => {
                    if let Answer::Counters(all) = self.ask(&Request::Counters).await? {
                        // The asker may have given up.
                        let _ = question.send(all);
                    }
                }
                // The proxy sends nothing by itself, so this is the end of the connection.
                ended = tokio::io::AsyncBufReadExt::fill_buf(&mut self.0) => return ended.map(drop),
            }
        }
    }

    async fn ask(&mut self, request: &Request) -> io::Result<Answer> {
        proxy::send(&mut self.0, request).await?;
        proxy::receive(&mut self.0).await
    }
}
