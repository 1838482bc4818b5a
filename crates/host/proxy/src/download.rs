//! The body of an answer, on its way to the client.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use crate::activity::Exchange;
use crate::counters::Meter;
use crate::headers;
use crate::pool::Lease;
use crate::upload::{Broken, Polled, Relay};

pub(crate) enum Download {
    /// The proxy's own text.
    Own(Bytes),
    Task(Stream),
}

pub(crate) struct Stream {
    pub(crate) body: Relay,
    pub(crate) exchange: Rc<Exchange>,
    /// It is taken at the end.
    pub(crate) lease: Option<Lease>,
    /// It is taken when the answer counts as an error, which it does at most once.
    pub(crate) meter: Option<Rc<Meter>>,
}

impl Body for Download {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        match &mut *self {
            Self::Own(text) if text.is_empty() => Poll::Ready(None),
            Self::Own(text) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(text))))),
            Self::Task(stream) => stream.poll(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Own(text) => text.is_empty(),
            Self::Task(stream) => stream.body.is_complete(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Own(text) => SizeHint::with_exact(text.len() as u64),
            Self::Task(stream) => stream.body.incoming.size_hint(),
        }
    }
}

impl Stream {
    fn poll(&mut self, context: &mut Context<'_>) -> Polled {
        self.exchange.read_due.set(None);
        let frame = ready!(self.body.poll(context));
        let now = Instant::now();
        self.exchange.moved.set(now);
        self.exchange.read_due.set(Some(now));
        let is_error = match &frame {
            Some(Ok(frame)) => frame.trailers_ref().is_some_and(headers::has_grpc_error),
            Some(Err(Broken)) => {
                self.exchange.activity.is_broken.set(true);
                !self.exchange.has_client_failed.get()
            }
            None => false,
        };
        if let Some(meter) = self.meter.take_if(|_| is_error) {
            meter.count_error(now);
        }
        Poll::Ready(frame)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.exchange.read_due.set(None);
        if let Some(lease) = self.lease.take_if(|_| self.body.is_complete()) {
            lease.release();
        }
    }
}
