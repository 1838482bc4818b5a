//! The routes: `GET /api/view`, `/api/logs` and `/api/trace`, `POST /api/plan`, `/api/action` and `/api/login`, and the files.

use std::sync::Arc;

use api::{AccessRole, ClientError, ErrorBody, OperatorAction, TokenSecret, TraceQuestion};
use axum::body::{Body, to_bytes};
use axum::extract::{Query, Request};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use crate::access::{Access, Session, refusal};
use crate::{action, files, guard, logs, view};

/// Streams of one listener. A tab has one while it is visible.
const MAX_STREAMS: usize = 256;
/// Most bytes of the body of a request.
const MAX_BODY: usize = 4096;

/// All routes. The answer to an admitted client has its [`TokenSecret`] as an extension.
pub fn router(access: Arc<dyn Access>) -> Router {
    let streams = Arc::new(Semaphore::new(MAX_STREAMS));
    Router::new().fallback(async move |request: Request| {
        let mut response = answer(&*access, streams, request)
            .await
            .unwrap_or_else(|it| failure(&it));
        guard::add_headers(response.headers_mut());
        response
    })
}

async fn answer(
    access: &dyn Access,
    streams: Arc<Semaphore>,
    request: Request,
) -> Result<Response, ClientError> {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    guard::check(access, &head.headers, path)?;
    if !path.starts_with("/api/") {
        let (kind, text) = files::find(path).ok_or_else(not_found)?;
        return Ok(([(header::CONTENT_TYPE, kind)], text).into_response());
    }
    if (&head.method, path) == (&Method::POST, "/api/login") {
        let message = "this link has been used, or is incomplete: open the one that `netctl ui` has printed last";
        let secret = access.redeem(&read::<String>(body).await?);
        return Ok(
            Json(secret.ok_or_else(|| refusal(StatusCode::UNAUTHORIZED, message))?).into_response(),
        );
    }
    let secret =
        bearer(&head).ok_or_else(|| refusal(StatusCode::UNAUTHORIZED, "a token is needed"))?;
    let session = access.admit(&secret).await?;
    session.require(AccessRole::Read, "the web UI")?;
    let mut response = call(session, streams, &head, body)
        .await
        .unwrap_or_else(|it| failure(&it));
    response.extensions_mut().insert(secret);
    Ok(response)
}

async fn call(
    session: Session,
    streams: Arc<Semaphore>,
    head: &Parts,
    body: Body,
) -> Result<Response, ClientError> {
    match (&head.method, head.uri.path()) {
        (&Method::GET, "/api/view") => {
            let message = format!("{MAX_STREAMS} tabs are open: close some");
            let place = streams.try_acquire_owned();
            let place = place.map_err(|_| refusal(StatusCode::TOO_MANY_REQUESTS, message))?;
            let parts = view::open(session, query(head)?, place).await?;
            Ok((
                [(header::CONTENT_TYPE, "application/x-ndjson")],
                Body::new(parts),
            )
                .into_response())
        }
        (&Method::GET, "/api/trace") => {
            let question: TraceQuestion = query(head)?;
            Ok(Json(session.api.cluster_trace(&question).await?).into_response())
        }
        (&Method::GET, "/api/logs") => {
            let lines = logs::past(&*session.api, query(head)?).await?;
            Ok((
                [(header::CONTENT_TYPE, "application/x-ndjson")],
                Body::new(lines),
            )
                .into_response())
        }
        (&Method::POST, "/api/plan") => {
            session.require(AccessRole::Operate, "this action")?;
            let action: OperatorAction = read(body).await?;
            let planned = session.api.plan_action(&action).await?;
            Ok(Json(planned.warnings).into_response())
        }
        (&Method::POST, "/api/action") => {
            session.require(AccessRole::Operate, "this action")?;
            let action = read(body).await?;
            let warnings = session
                .caller
                .scope(action::run(&*session.api, action))
                .await?;
            Ok(Json(warnings).into_response())
        }
        _ => Err(not_found()),
    }
}

fn bearer(head: &Parts) -> Option<TokenSecret> {
    let value = head.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let secret = value.strip_prefix("Bearer ")?.to_owned();
    Some(TokenSecret { secret })
}

fn query<T: DeserializeOwned>(head: &Parts) -> Result<T, ClientError> {
    Ok(Query::try_from_uri(&head.uri).map_err(malformed)?.0)
}

async fn read<T: DeserializeOwned>(body: Body) -> Result<T, ClientError> {
    serde_json::from_slice(&to_bytes(body, MAX_BODY).await.map_err(malformed)?).map_err(malformed)
}

fn malformed(error: impl ToString) -> ClientError {
    refusal(StatusCode::BAD_REQUEST, error.to_string())
}

fn not_found() -> ClientError {
    refusal(StatusCode::NOT_FOUND, "page not found")
}

/// An error without a status is one of the connection to netd.
fn failure(error: &ClientError) -> Response {
    let status = error.status().and_then(|it| StatusCode::from_u16(it).ok());
    let message = error.to_string();
    (
        status.unwrap_or(StatusCode::BAD_GATEWAY),
        Json(ErrorBody { message }),
    )
        .into_response()
}
