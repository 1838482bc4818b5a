//! Values that arrive one after the other: events, lines of logs, the progress of a pull.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper::body::{Body, Bytes, Frame};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::ClientError;
use crate::body::Disconnected;

/// The receiving end. As a [`Body`] it is a JSON value on each line.
#[derive(Debug)]
pub struct Feed<T> {
    batches: mpsc::Receiver<Result<Vec<T>, ClientError>>,
    rest: std::vec::IntoIter<T>,
}

/// The sending end; the feed ends with it.
#[derive(Debug)]
pub struct Feeder<T>(pub(crate) mpsc::Sender<Result<Vec<T>, ClientError>>);

impl<T> Feed<T> {
    /// A feed in which so many batches may wait.
    #[must_use]
    pub fn new(queue: usize) -> (Feeder<T>, Self) {
        let (sender, batches) = mpsc::channel(queue);
        let rest = Vec::new().into_iter();
        (Feeder(sender), Self { batches, rest })
    }

    /// Whether the next value has been received already.
    #[must_use]
    pub fn has_next(&self) -> bool {
        self.rest.len() > 0
    }

    /// The next value; `None` at the end. Cancelling this loses nothing.
    ///
    /// # Errors
    /// When the connection to netd breaks, or a line is not understood.
    pub async fn next(&mut self) -> Result<Option<T>, ClientError> {
        while !self.has_next()
            && let Some(batch) = self.batches.recv().await
        {
            self.rest = batch?.into_iter();
        }
        Ok(self.rest.next())
    }
}

impl<T> Feeder<T> {
    /// Sends a batch, and waits while the queue is full. An empty one is a keepalive: only sending detects a closed connection.
    ///
    /// # Errors
    /// When the receiver has gone.
    pub async fn send(&self, batch: Vec<T>) -> Result<(), Disconnected> {
        self.0.send(Ok(batch)).await.map_err(|_| Disconnected)
    }

    /// Sends a value, or drops it if the queue is full.
    pub fn offer(&self, value: T) {
        let _ = self.0.try_send(Ok(vec![value]));
    }
}

impl<T: Serialize + Unpin> Body for Feed<T> {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let lines = |batch: Result<Vec<T>, ClientError>| {
            let mut text = Vec::new();
            for value in batch.map_err(io::Error::other)? {
                serde_json::to_writer(&mut text, &value)?;
                text.push(b'\n');
            }
            if text.is_empty() {
                text.push(b'\n');
            }
            Ok(Frame::data(text.into()))
        };
        self.batches.poll_recv(context).map(|it| it.map(lines))
    }
}
