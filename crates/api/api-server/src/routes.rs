//! The HTTP routes of [`NodeApi`]. Each row of the table of operations becomes an adapter, which reads the arguments from a
//! request, calls the method and writes its result. All adapters have one type, so that axum's code is compiled once.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use api::operations::*;
use api::{ClientError, ErrorBody, ProbeWait, path};
use axum::body::{Body, Bytes};
use axum::extract::{
    DefaultBodyLimit, FromRequest as _, FromRequestParts as _, Path, Query, Request,
};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter};
use axum::{Json, Router};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::refusal::Refusal;
use crate::relay::relay;

/// Enough for a service with the most ports.
const MAX_BODY: usize = 16 << 20;

/// A request that has found its route.
struct Asked {
    /// `{name}` of the route.
    name: String,
    head: Parts,
    body: Body,
}

/// The response to a request that has failed.
struct Failure(Box<Response>);

type Answer = Result<Response, Failure>;
type Answering = Pin<Box<dyn Future<Output = Answer> + Send>>;
type Adapter = Arc<dyn Fn(SharedApi, Asked) -> Answering + Send + Sync>;

struct Routes {
    node: SharedApi,
    /// For requests with the header [`path::STALE`].
    stale: SharedApi,
    /// By path, with the names of its methods.
    all: BTreeMap<String, (MethodRouter, Vec<&'static str>)>,
}

/// The routes of `node`; `stale` is the same API without the need for a quorum.
pub(crate) fn router(node: SharedApi, stale: SharedApi) -> Router {
    let mut routes = Routes {
        node,
        stale,
        all: BTreeMap::new(),
    };
    routes.add_all();
    let mut router = Router::new();
    for (path, (methods, mut names)) in routes.all {
        names.sort_unstable();
        let others = async move || failure(Refusal::NoMethod(names.join(" or ")).into());
        router = router.route(&path, methods.fallback(others));
    }
    router
}

impl Routes {
    fn add(&mut self, filter: MethodFilter, method: &'static str, route: &str, adapter: Adapter) {
        let (node, stale) = (self.node.clone(), self.stale.clone());
        let has_name = route.contains("{name}");
        let handler = async move |request: Request| {
            let (mut head, body) = request.into_parts();
            let name = match Path::from_request_parts(&mut head, &()).await {
                Ok(Path(name)) => name,
                Err(rejection) if has_name => return rejection.into_response(),
                Err(_) => String::new(),
            };
            let is_stale = head.headers.contains_key(path::STALE);
            let api = if is_stale { stale } else { node };
            let answer = adapter(api, Asked { name, head, body }).await;
            answer.unwrap_or_else(|failure| *failure.0)
        };
        let (methods, names) = self.all.entry([path::PREFIX, route].concat()).or_default();
        *methods = std::mem::take(methods).on(filter, handler);
        names.push(method);
    }
}

/// Takes an argument from its place.
macro_rules! take {
    ($asked:ident, path $key:ident: $type:ty) => { &$asked.name };
    ($asked:ident, json $key:ident: $type:ty) => { &read(&receive(limited($asked.body)).await?)? };
    ($asked:ident, json_or_none $key:ident: $type:ty) => { &read_or_default(&receive(limited($asked.body)).await?)? };
    ($asked:ident, large_json $key:ident: $type:ty) => { &read(&receive(unlimited($asked.body)).await?)? };
    ($asked:ident, upload $key:ident: $type:ty) => { api::archive($asked.body) };
    ($asked:ident, header $key:ident: $type:ty) => { &read($asked.head.headers.get(path::ARGUMENT).map_or(&b"{}"[..], HeaderValue::as_bytes))? };
    ($asked:ident, query $key:ident: $type:ty) => { &query(&$asked.head.uri)? };
    ($asked:ident, millis $key:ident: $type:ty) => { Duration::from_millis(query::<ProbeWait>(&$asked.head.uri)?.milliseconds) };
    ($asked:ident, list $key:ident: $type:ty) => { &list(&$asked.head.uri, stringify!($key))? };
    ($asked:ident, text $key:ident: $type:ty) => { &take!($asked, param $key: String) };
    ($asked:ident, option $key:ident: $type:ty) => { take!($asked, param #[serde(default)] $key: $type) };
    ($asked:ident, param $(#[$default:meta])? $key:ident: $type:ty) => {{
        #[derive(Deserialize)]
        struct Parameter { $(#[$default])? $key: $type }
        query::<Parameter>(&$asked.head.uri)?.$key
    }};
}

macro_rules! adapters {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        impl Routes {
            fn add_all(&mut self) {$(
                $(for $case in $all)? {
                    let adapter: Adapter = Arc::new(move |api, asked| Box::pin(async move {
                        let output = api.$name($($case,)? $(take!(asked, $place $argument: $type)),*).await?;
                        $form(output, asked.head)
                    }));
                    let route = &$route$(.replace("{case}", $case.as_str()))?;
                    self.add(MethodFilter::$method, stringify!($method), route, adapter);
                }
            )*}
        }
    };
}

api::operations!(adapters);

async fn receive(request: Request) -> Result<Bytes, Failure> {
    Bytes::from_request(request, &())
        .await
        .map_err(|rejection| match rejection.status() {
            status @ StatusCode::PAYLOAD_TOO_LARGE => {
                let message = format!("a request can have at most {} MiB", MAX_BODY >> 20);
                rejected((status, Json(ErrorBody { message })))
            }
            _ => rejected(rejection),
        })
}

fn limited(body: Body) -> Request {
    let mut request = Request::new(body);
    DefaultBodyLimit::max(MAX_BODY).apply(&mut request);
    request
}

fn unlimited(body: Body) -> Request {
    let mut request = Request::new(body);
    DefaultBodyLimit::disable().apply(&mut request);
    request
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, ClientError> {
    serde_json::from_slice(body).map_err(|error| Refusal::Unusable(error.to_string()).into())
}

fn read_or_default<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, ClientError> {
    if body.is_empty() {
        return Ok(T::default());
    }
    read(body)
}

fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Failure> {
    Ok(Query::try_from_uri(uri).map_err(rejected)?.0)
}

fn list(uri: &Uri, wanted: &str) -> Result<Vec<String>, Failure> {
    let all = query::<Vec<(String, String)>>(uri)?.into_iter();
    let all = all.filter(|(name, _)| name == wanted);
    Ok(all.map(|(_, value)| value).collect())
}

fn json(value: impl Serialize, _: Parts) -> Answer {
    Ok(Json(value).into_response())
}

fn lines(feed: Feed<impl Serialize + Send + Unpin + 'static>, _: Parts) -> Answer {
    Ok(Response::new(Body::new(feed)))
}

fn download(archive: Archive, _: Parts) -> Answer {
    Ok(Response::new(Body::new(archive)))
}

/// Makes the connection of a request a stream between its client and a process.
fn upgrade((input, output): Streams, head: Parts) -> Answer {
    let protocol = HeaderValue::from_static(path::STREAM);
    if head.headers.get(UPGRADE) != Some(&protocol) {
        let text = format!("the connection has to be upgraded to {}", path::STREAM);
        return Err(ClientError::from(Refusal::Unusable(text)).into());
    }
    let upgraded = hyper::upgrade::on(Request::from_parts(head, ()));
    tokio::spawn(async move {
        let Ok(client) = upgraded.await else { return };
        let frames = Some((input.into_frames(), output.into_frames()));
        relay(TokioIo::new(client), std::future::ready(frames)).await;
    });
    let connection = HeaderValue::from_static("Upgrade");
    let headers = [(CONNECTION, connection), (UPGRADE, protocol)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

fn rejected(rejection: impl IntoResponse) -> Failure {
    Failure(Box::new(rejection.into_response()))
}

fn failure(error: ClientError) -> Response {
    let status = error.status().and_then(|it| StatusCode::from_u16(it).ok());
    let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let message = error.to_string();
    (status, Json(ErrorBody { message })).into_response()
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        rejected(failure(error))
    }
}
