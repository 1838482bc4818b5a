//! A body of a request or response whose parts are sent one after the other.
//!
//! `http_body_util::channel` of release 0.1.5 loses the last part if the sender is dropped while the body is polled.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use hyper::body::{Body, Buf, Frame};
use tokio::sync::mpsc;

/// The message for a client whose request has made netd panic.
pub const PANIC: &str = "internal error in netd: see its log";

/// The reason why a body is not complete.
#[derive(Debug)]
enum Cause<E> {
    Error(E),
    Panic,
}

type Failure<E> = Arc<Mutex<Option<Cause<E>>>>;

/// The body. A panic of its sender continues in the receiver, so that a part is never taken for the whole.
#[derive(Debug)]
pub struct Channel<D, E = Infallible> {
    parts: mpsc::Receiver<D>,
    failure: Failure<E>,
}

/// Sends the parts of a [`Channel`], which ends with this.
#[derive(Debug)]
pub struct Sender<D, E = Infallible> {
    parts: mpsc::Sender<D>,
    failure: Failure<E>,
}

/// There is no receiver any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the other side has disconnected")]
pub struct Disconnected;

impl<D, E> Channel<D, E> {
    /// A body of which so many parts may wait.
    #[must_use]
    pub fn new(queue: usize) -> (Sender<D, E>, Self) {
        let (sender, parts) = mpsc::channel(queue);
        let failure = Failure::default();
        let sender = Sender {
            parts: sender,
            failure: failure.clone(),
        };
        (sender, Self { parts, failure })
    }
}

impl<D, E> Sender<D, E> {
    /// Sends a part; waits while too many have not been received.
    ///
    /// # Errors
    /// When there is no receiver any more.
    pub async fn send_data(&mut self, part: D) -> Result<(), Disconnected> {
        self.parts.send(part).await.map_err(|_| Disconnected)
    }

    /// Returns when there is no receiver any more.
    pub async fn closed(&self) {
        self.parts.closed().await;
    }

    /// Ends the body with an error, after the parts that were sent.
    pub fn abort(self, error: E) {
        self.fail(Cause::Error(error));
    }

    fn fail(&self, cause: Cause<E>) {
        *self.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(cause);
    }
}

impl<D, E> Drop for Sender<D, E> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fail(Cause::Panic);
        }
    }
}

impl<D: Buf, E> Body for Channel<D, E> {
    type Data = D;
    type Error = E;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<D>, E>>> {
        self.parts.poll_recv(context).map(|part| match part {
            Some(part) => Some(Ok(Frame::data(part))),
            None => {
                let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
                failure.take().map(|cause| match cause {
                    Cause::Error(error) => Err(error),
                    Cause::Panic => std::panic::resume_unwind(Box::new(PANIC)),
                })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use hyper::body::Bytes;

    use super::*;

    #[tokio::test]
    async fn all_parts_arrive_and_then_the_error() {
        let (mut sender, mut body) = Channel::<Bytes, &str>::new(4);
        let receive = async {
            let mut parts = Vec::new();
            while let Some(part) = body.frame().await {
                parts.push(part.map(|it| it.into_data().unwrap()));
            }
            parts
        };
        let send = async move {
            for part in ["a", "b"] {
                sender.send_data(part.into()).await.unwrap();
            }
            sender.abort("cut off");
        };
        let (parts, ()) = tokio::join!(receive, send);
        assert_eq!(parts, [Ok("a".into()), Ok("b".into()), Err("cut off")]);
    }
}
