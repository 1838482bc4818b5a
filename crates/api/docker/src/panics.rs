//! Turns the panic of a handler into an error for its client: status 500, or the end of a stream that has begun.

use std::convert::Infallible;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use api::body::PANIC;
use axum::body::{Body, HttpBody};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use serde_json::json;

use crate::error::Error;

/// The stream of a multiplexed answer whose frames are errors of the daemon.
const SYSTEM_ERROR: u8 = 3;

/// Waits for the answer to a request for `uri`.
pub(crate) async fn catch(
    uri: Uri,
    answer: impl Future<Output = Result<Response, Infallible>>,
) -> Response {
    let mut answer = pin!(answer);
    let answer = poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| answer.as_mut().poll(context)));
        polled.map_or(Poll::Ready(None), |it| it.map(Result::ok))
    });
    let Some(response) = answer.await else {
        report(&uri);
        return Error::new(StatusCode::INTERNAL_SERVER_ERROR, PANIC).into_response();
    };
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let form = Form::of(response.headers());
    let state = State::Open;
    response.map(|body| {
        Body::new(Stream {
            body,
            uri,
            form,
            state,
        })
    })
}

fn report(uri: &Uri) {
    tracing::error!(path = uri.path(), "the handler of a request has panicked");
}

/// The way in which a stream can carry an error.
#[derive(Clone, Copy)]
enum Form {
    Json,
    Multiplexed,
    /// An archive or a terminal: the client sees that the end is missing.
    Bytes,
}

impl Form {
    fn of(headers: &HeaderMap) -> Self {
        let kind = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        match kind.unwrap_or_default() {
            kind if kind.contains("json") => Self::Json,
            kind if kind.ends_with("multiplexed-stream") => Self::Multiplexed,
            _ => Self::Bytes,
        }
    }

    fn message(self) -> Bytes {
        match self {
            Self::Json => {
                let line = json!({"errorDetail": {"message": PANIC}, "error": PANIC});
                format!("{line}\r\n").into()
            }
            Self::Multiplexed => {
                let length = u32::try_from(PANIC.len()).unwrap_or_default().to_be_bytes();
                let parts = [&[SYSTEM_ERROR, 0, 0, 0], &length, PANIC.as_bytes()];
                parts.concat().into()
            }
            Self::Bytes => Bytes::new(),
        }
    }
}

struct Stream {
    body: Body,
    uri: Uri,
    form: Form,
    state: State,
}

enum State {
    Open,
    /// hyper sends the message when the body is pending; an error would discard it.
    Flushing,
    Failed,
}

impl HttpBody for Stream {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        match self.state {
            State::Open => {
                let poll = || Pin::new(&mut self.body).poll_frame(context);
                catch_unwind(AssertUnwindSafe(poll)).unwrap_or_else(|_| {
                    report(&self.uri);
                    self.state = State::Flushing;
                    Poll::Ready(Some(Ok(Frame::data(self.form.message()))))
                })
            }
            State::Flushing => {
                self.state = State::Failed;
                context.waker().wake_by_ref();
                Poll::Pending
            }
            State::Failed => Poll::Ready(Some(Err(axum::Error::new(PANIC)))),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use api::body::Channel;
    use api::{Feed, NodeApi as _};
    use axum::Router;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{UnixListener, UnixStream};

    use super::*;

    async fn at_once() -> Response {
        panic!("in a handler")
    }

    async fn in_a_stream() -> Response {
        let (mut lines, body) = Channel::<Bytes>::new(1);
        tokio::spawn(async move {
            lines.send_data("{}\n".into()).await.unwrap();
            panic!("in a stream");
        });
        ([(CONTENT_TYPE, "application/json")], Body::new(body)).into_response()
    }

    async fn in_a_feed() -> Body {
        let (feeder, feed) = Feed::<u8>::new(1);
        tokio::spawn(async move {
            feeder.send(Vec::new()).await.unwrap();
            panic!("in a feed");
        });
        Body::new(feed)
    }

    #[tokio::test]
    async fn clients_of_both_apis_learn_of_a_panic() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let routes = Router::new()
            .route("/stream", get(in_a_stream))
            .route("/netd/v1/events", get(in_a_feed))
            .fallback(at_once);
        let listener = UnixListener::bind(&path).unwrap();
        tokio::spawn(crate::serve(listener, routes, std::future::pending()));

        for (route, status, field) in [("/info", 500, "message"), ("/stream", 200, "error")] {
            let mut client = UnixStream::connect(&path).await.unwrap();
            let request = format!("GET {route} HTTP/1.1\r\nConnection: close\r\n\r\n");
            client.write_all(request.as_bytes()).await.unwrap();
            let mut answer = String::new();
            client.read_to_string(&mut answer).await.unwrap();
            let is_right = answer.starts_with(&format!("HTTP/1.1 {status}"))
                && answer.contains(&format!(r#""{field}":"{PANIC}""#));
            assert!(is_right && !answer.ends_with("0\r\n\r\n"), "{answer}");
        }

        let client = api::Client::new(path);
        let mut events = client.events(None).await.unwrap();
        let errors = [client.status().await.err(), events.next().await.err()];
        for error in errors.map(Option::unwrap) {
            assert_eq!((error.status(), &*error.to_string()), (Some(500), PANIC));
        }
    }
}
