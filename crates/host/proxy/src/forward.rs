//! Handles one request: checks it, and answers it or hands it to [`Dispatch`].

use std::cell::Cell;
use std::convert::Infallible;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode, Version, request};
use hyper::body::{Body as _, Incoming};
use hyper::upgrade::OnUpgrade;
use model::route::HTTPS_PORT;
use proxy::spelling;

use crate::activity::{Activity, Exchange};
use crate::call::Call;
use crate::certificates::Identity;
use crate::dispatch::Dispatch;
use crate::download::Download;
use crate::headers::{self, Client};
use crate::limits;
use crate::refusal::Refusal;
use crate::shard::{Shard, Target};
use crate::upload::Upload;

const CHALLENGES: &str = "/.well-known/acme-challenge/";

/// The state that the requests of one connection share.
pub(crate) struct Session {
    pub(crate) shard: Rc<Shard>,
    pub(crate) activity: Rc<Activity>,
    pub(crate) peer: Client,
    /// The certificate of a TLS connection.
    pub(crate) identity: Option<Arc<Identity>>,
    /// The task's side of a WebSocket, once it has agreed to one.
    pub(crate) upgrade: Cell<Option<OnUpgrade>>,
    /// Whether the latest request has a body, which the client may still be sending after the answer.
    pub(crate) has_upload: Cell<bool>,
}

pub(crate) struct Handler(pub(crate) Rc<Session>);

enum Decision {
    Forward(Rc<Target>),
    Challenge(String),
}

impl hyper::service::Service<Request<Incoming>> for Handler {
    type Response = Response<Download>;
    type Error = Infallible;
    // In a box, so that an idle connection does not keep room for it.
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>>>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let session = Rc::clone(&self.0);
        let exchange = session.activity.begin(Instant::now());
        session.has_upload.set(!request.body().is_end_stream());
        Box::pin(async move {
            let is_head = request.method() == Method::HEAD;
            let is_http1 = request.version() != Version::HTTP_2;
            let mut response = session
                .answer(request, &exchange)
                .await
                .unwrap_or_else(refuse);
            if is_head && let Download::Own(text) = response.body_mut() {
                text.clear();
            }
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                session.upgrade.set(response.extensions_mut().remove());
            } else if is_http1 && session.shard.is_stopping.get() {
                response
                    .headers_mut()
                    .insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(response)
        })
    }
}

impl Session {
    async fn answer(
        &self,
        request: Request<Incoming>,
        exchange: &Rc<Exchange>,
    ) -> Result<Response<Download>, Refusal> {
        let (mut head, body) = request.into_parts();
        let call = self.read(&mut head, &body)?;
        let result = match self.decide(&call) {
            Ok(Decision::Challenge(proof)) => Ok(own(StatusCode::OK, proof.into())),
            Ok(Decision::Forward(target)) => {
                exchange
                    .place
                    .set(Some(Rc::clone(&target.service.requests)));
                let upload = Upload::new(&head, body, exchange);
                let dispatch = Dispatch::new(&self.shard, &call, exchange, target);
                dispatch.run(Request::from_parts(head, upload)).await
            }
            Err(refusal) => Err(refusal),
        };
        match result {
            Err(Refusal::NotHttps) => self.redirect(&call),
            other => other,
        }
    }

    /// Checks a head, and rewrites it for the next hop.
    fn read(&self, head: &mut request::Parts, body: &Incoming) -> Result<Call, Refusal> {
        if head.method == Method::CONNECT {
            return Err(Refusal::Connect);
        }
        headers::check_framing(&head.headers, body.size_hint().exact())?;
        let stated = self
            .peer
            .stated(&head.headers, &self.shard.settings.borrow().trusted)?;
        let client = stated.as_ref().unwrap_or(&self.peer);
        let call = Call {
            authority: headers::authority(&head.uri, &head.headers)?,
            path: head.uri.path_and_query().ok_or(Refusal::BadPath)?.clone(),
            client: client.address,
            is_https: client.is_https,
            wants_websocket: head.version == Version::HTTP_11
                && head.method == Method::GET
                && body.is_end_stream()
                && headers::has_websocket_upgrade(&head.headers),
        };
        headers::rewrite_request(&mut head.headers, head.version);
        headers::set_client(
            &mut head.headers,
            &self.peer,
            stated.as_ref(),
            &call.authority,
        );
        head.extensions.clear();
        Ok(call)
    }

    fn decide(&self, call: &Call) -> Result<Decision, Refusal> {
        let found = call.find(&self.shard)?;
        if self.identity.is_none()
            && let Some(token) = call.path.path().strip_prefix(CHALLENGES)
            && !found.as_ref().is_some_and(|target| target.route.is_plain)
            && let Some(thumbprint) = &self.shard.settings.borrow().thumbprint
        {
            return prove(token, thumbprint)
                .map(Decision::Challenge)
                .ok_or(Refusal::NoRoute);
        }
        let target = found.ok_or(Refusal::NoRoute)?;
        if (self.identity.as_ref()).is_some_and(|identity| !identity.covers(&target.route.host)) {
            return Err(Refusal::Misdirected);
        }
        call.admit(&target)?;
        if self.shard.running.get() > limits::REQUESTS
            || Rc::strong_count(&target.service.requests) > limits::SERVICE_REQUESTS
        {
            return Err(Refusal::Overloaded);
        }
        Ok(Decision::Forward(target))
    }

    fn redirect(&self, call: &Call) -> Result<Response<Download>, Refusal> {
        let (host, path) = (spelling::host(call.authority.as_bytes())?, &call.path);
        let location = match self.shard.settings.borrow().https_port {
            None | Some(HTTPS_PORT) => format!("https://{host}{path}"),
            Some(port) => format!("https://{host}:{port}{path}"),
        };
        let location = location.try_into().map_err(|_| Refusal::BadPath)?;
        let mut response = refuse(Refusal::NotHttps);
        response.headers_mut().insert(LOCATION, location);
        Ok(response)
    }
}

/// The key authorization of RFC 8555 §8.1. Only base64url is echoed, so that no link can put markup into an answer.
fn prove(token: &str, thumbprint: &str) -> Option<String> {
    let is_valid = (1..=limits::TOKEN_BYTES).contains(&token.len())
        && token
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    is_valid.then(|| format!("{token}.{thumbprint}"))
}

fn refuse(refusal: Refusal) -> Response<Download> {
    let (status, text) = refusal.answer();
    own(status, text.into())
}

fn own(status: StatusCode, text: Bytes) -> Response<Download> {
    let mut response = Response::new(Download::Own(text));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}
