//! The body of a request, on its way to a task.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use std::{error, fmt};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Version, request};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::activity::Exchange;
use crate::headers;

/// The default is no body.
#[derive(Default)]
pub(crate) struct Upload(Option<Source>);

struct Source {
    body: Relay,
    exchange: Rc<Exchange>,
    /// A gRPC stream may pause between its messages.
    may_pause: bool,
}

/// A body from a client or a task that never ends cleanly unless it is complete.
pub(crate) struct Relay {
    pub(crate) incoming: Incoming,
    is_http2: bool,
    has_ended: bool,
}

/// A body has ended early. It has no cause, because hyper would pass that one's HTTP/2 code on, even one that invites a retry.
#[derive(Debug)]
pub(crate) struct Broken;

pub(crate) type Polled = Poll<Option<Result<Frame<Bytes>, Broken>>>;

impl Upload {
    pub(crate) fn new(head: &request::Parts, body: Incoming, exchange: &Rc<Exchange>) -> Self {
        Self((!body.is_end_stream()).then(|| {
            Source {
                body: Relay::new(body, head.version),
                exchange: Rc::clone(exchange),
                may_pause: (head.headers.get(CONTENT_TYPE))
                    .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")),
            }
        }))
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let Some(Source {
            body,
            exchange,
            may_pause,
        }) = &mut self.0
        else {
            return Poll::Ready(None);
        };
        if exchange.has_client_failed.get() {
            return Poll::Ready(Some(Err(Broken)));
        }
        let Poll::Ready(mut frame) = body.poll(context) else {
            exchange.uploader.set(Some(context.waker().clone()));
            if !*may_pause && exchange.upload_due.get().is_none() {
                exchange.upload_due.set(Some(Instant::now()));
            }
            return Poll::Pending;
        };
        exchange.upload_due.set(None);
        exchange.moved.set(Instant::now());
        match &mut frame {
            Some(Ok(frame)) => frame
                .trailers_mut()
                .into_iter()
                .for_each(headers::remove_client),
            Some(Err(Broken)) => exchange.has_client_failed.set(true),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0
            .as_ref()
            .is_none_or(|source| source.body.is_complete())
    }

    fn size_hint(&self) -> SizeHint {
        (self.0.as_ref()).map_or(SizeHint::with_exact(0), |source| {
            source.body.incoming.size_hint()
        })
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        // A task may stop reading, and go on answering.
        self.exchange.upload_due.set(None);
    }
}

impl Relay {
    pub(crate) fn new(incoming: Incoming, version: Version) -> Self {
        Self {
            incoming,
            is_http2: version == Version::HTTP_2,
            has_ended: false,
        }
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Polled {
        let frame = ready!(Pin::new(&mut self.incoming).poll_frame(context));
        // hyper takes a reset with NO_ERROR for the end, also in the middle of a body.
        if frame.is_none() && self.is_http2 && !self.is_complete() {
            return Poll::Ready(Some(Err(Broken)));
        }
        self.has_ended |=
            (frame.as_ref()).is_none_or(|frame| frame.as_ref().is_ok_and(Frame::is_trailers));
        Poll::Ready(frame.map(|frame| frame.map_err(|_| Broken)))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended || self.incoming.is_end_stream()
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the body is incomplete")
    }
}

impl error::Error for Broken {}
