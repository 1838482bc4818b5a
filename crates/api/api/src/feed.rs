//! Values that arrive one after the other: events, lines of logs, the progress of a pull.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use hyper::body::{Body, Bytes, Frame};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::body::{Disconnected, PANIC};
use crate::{ClientError, Reason};

/// The last line of a feed whose sender has panicked.
pub(crate) const PANIC_LINE: &str = "{\"message\":\"internal error in netd: see its log\"}\n";

pub(crate) fn panicked() -> ClientError {
    ClientError::Refused {
        status: 500,
        reason: Reason::Other,
        message: PANIC.to_owned(),
    }
}

/// The receiving end. As a [`Body`] it is a JSON value on each line.
#[derive(Debug)]
pub struct Feed<T> {
    batches: mpsc::Receiver<Result<Vec<T>, ClientError>>,
    rest: std::vec::IntoIter<T>,
    edit: fn(&mut T),
    has_panicked: Arc<AtomicBool>,
}

/// The sending end; the feed ends with it, with an error if its task panics.
#[derive(Debug)]
pub struct Feeder<T> {
    pub(crate) batches: mpsc::Sender<Result<Vec<T>, ClientError>>,
    has_panicked: Arc<AtomicBool>,
}

impl<T> Feed<T> {
    /// A feed in which so many batches may wait.
    #[must_use]
    pub fn new(queue: usize) -> (Feeder<T>, Self) {
        let (sender, batches) = mpsc::channel(queue);
        let feed = Self {
            batches,
            rest: Vec::new().into_iter(),
            edit: |_| {},
            has_panicked: Arc::default(),
        };
        let feeder = Feeder {
            batches: sender,
            has_panicked: feed.has_panicked.clone(),
        };
        (feeder, feed)
    }

    /// Has `edit` change each value before it is read, instead of an earlier such function.
    pub fn edit_each(&mut self, edit: fn(&mut T)) {
        self.edit = edit;
    }

    /// Whether the next value has been received already.
    #[must_use]
    pub fn has_next(&self) -> bool {
        self.rest.len() > 0
    }

    /// The next value; `None` at the end. Cancelling this loses nothing.
    ///
    /// # Errors
    /// When the connection to netd breaks, a line is not understood, or the sender has panicked.
    pub async fn next(&mut self) -> Result<Option<T>, ClientError> {
        while !self.has_next()
            && let Some(batch) = self.batches.recv().await
        {
            self.rest = batch?.into_iter();
        }
        if !self.has_next() && self.take_panic() {
            return Err(panicked());
        }
        let mut next = self.rest.next();
        next.iter_mut().for_each(self.edit);
        Ok(next)
    }

    fn take_panic(&self) -> bool {
        self.has_panicked.swap(false, Ordering::Relaxed)
    }
}

impl<T> Feeder<T> {
    /// Sends a batch, and waits while the queue is full. An empty one is a keepalive: only sending detects a closed connection.
    ///
    /// # Errors
    /// When the receiver has gone.
    pub async fn send(&self, batch: Vec<T>) -> Result<(), Disconnected> {
        self.batches.send(Ok(batch)).await.map_err(|_| Disconnected)
    }

    /// Sends a value, or drops it if the queue is full.
    pub fn offer(&self, value: T) {
        let _ = self.batches.try_send(Ok(vec![value]));
    }

    /// Returns when the receiver has gone.
    pub async fn closed(&self) {
        self.batches.closed().await;
    }
}

impl<T> Drop for Feeder<T> {
    fn drop(&mut self) {
        let is_panicking = std::thread::panicking();
        self.has_panicked.store(is_panicking, Ordering::Relaxed);
    }
}

impl<T: Serialize + Unpin> Body for Feed<T> {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let edit = self.edit;
        let lines = |batch: Result<Vec<T>, ClientError>| {
            let mut text = Vec::new();
            for mut value in batch.map_err(io::Error::other)? {
                edit(&mut value);
                serde_json::to_writer(&mut text, &value)?;
                text.push(b'\n');
            }
            if text.is_empty() {
                text.push(b'\n');
            }
            Ok(Frame::data(text.into()))
        };
        let last = Frame::data(Bytes::from_static(PANIC_LINE.as_bytes()));
        Poll::Ready(match ready!(self.batches.poll_recv(context)) {
            Some(batch) => Some(lines(batch)),
            None => self.take_panic().then_some(Ok(last)),
        })
    }
}
