//! Transport of the replicated log.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use formats::Format;
use raft::{Answer, Member, Transport, Unreachable};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::connection::open;
use crate::error::Error;
use crate::frames::{FrameReader, FrameWriter};
use crate::service::Service;
use crate::tls::{Current, Tls};

/// Timeout for an answer; the last part of a snapshot takes longest.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a request whose caller has given up. The log repeats a request after 100 ms: without this delay, no
/// connection would ever be opened on a network where that takes longer.
const LINGER: Duration = Duration::from_secs(2);
/// Maximum number of idle connections to a manager.
const KEPT: usize = 4;

/// Sends requests of the log to other managers. A member's address is `host:port`.
#[derive(Clone, Debug)]
pub struct LogTransport {
    tls: Tls,
    /// Idle connections. Locked only to take one or to return it.
    idle: Arc<Mutex<BTreeMap<Target, Vec<Connection>>>>,
}

/// A manager's address and the format of the request.
type Target = (String, Format);

/// A connection to a manager's log, for one request at a time.
#[derive(Debug)]
struct Connection {
    reader: FrameReader,
    writer: FrameWriter,
    opened_by: Arc<Current>,
}

impl LogTransport {
    /// Opens no connection before the first request.
    #[must_use]
    pub fn new(tls: Tls) -> Self {
        let idle = Arc::default();
        Self { tls, idle }
    }

    async fn ask(&self, to: &Target, request: &[u8]) -> Result<Vec<u8>, Error> {
        if let Some(connection) = self.take(to) {
            if let Ok(answer) = self.ask_on(connection, to, request).await {
                return Ok(answer);
            }
            // The other manager has restarted or ended. Requests of the log can be repeated, so a new connection is
            // tried.
            self.idle().remove(to);
        }
        let opened_by = self.tls.current();
        let (reader, writer) = open(&to.0, &opened_by, (Service::Log, [to.1])).await?;
        let connection = Connection {
            reader,
            writer,
            opened_by,
        };
        self.ask_on(connection, to, request).await
    }

    async fn ask_on(
        &self,
        mut connection: Connection,
        to: &Target,
        request: &[u8],
    ) -> Result<Vec<u8>, Error> {
        connection.writer.bytes(request.to_vec()).await?;
        let answer = connection.reader.bytes().await?;
        let mut idle = self.idle();
        let kept = idle.entry(to.clone()).or_default();
        if kept.len() < KEPT {
            kept.push(connection);
        }
        Ok(answer)
    }

    /// An idle connection with this node's present certificate.
    fn take(&self, to: &Target) -> Option<Connection> {
        let current = self.tls.current();
        let mut idle = self.idle();
        let kept = idle.get_mut(to)?;
        kept.retain(|connection| Arc::ptr_eq(&connection.opened_by, &current));
        kept.pop()
    }

    fn idle(&self) -> MutexGuard<'_, BTreeMap<Target, Vec<Connection>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type Pending = Pin<Box<dyn Future<Output = Result<Vec<u8>, Error>> + Send>>;

/// A request. When its caller gives up, it goes on for a while, in a task of its own: others would cost each request two changes of
/// threads.
struct Request(Option<Pending>);

impl Future for Request {
    type Output = Result<Vec<u8>, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(pending) = &mut self.0 else {
            return Poll::Ready(Err(Error::Closed));
        };
        let answer = ready!(pending.as_mut().poll(context));
        self.0 = None;
        Poll::Ready(answer)
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if let (Some(pending), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(timeout(LINGER, pending));
        }
    }
}

impl Transport for LogTransport {
    fn send(&self, to: &Member, format: Format, request: Vec<u8>) -> Answer {
        let (transport, to) = (self.clone(), (to.address.clone(), format));
        let request = Request(Some(Box::pin(async move {
            let answer = timeout(TIMEOUT, transport.ask(&to, &request));
            answer.await.unwrap_or(Err(Error::Timeout))
        })));
        Box::pin(async move {
            match request.await {
                Ok(answer) => Ok(answer),
                Err(Error::Refused) => Err(Unreachable::Refused),
                Err(error) => Err(Unreachable::Failed(error.into())),
            }
        })
    }
}
