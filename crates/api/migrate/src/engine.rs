//! A client of Docker's API, for dockerd and for netd. Paths have no version, so each daemon answers in its newest.

use std::io;
use std::time::Duration;

use api::Client;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::CONTENT_TYPE;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Error, Result};

const TIMEOUT: Duration = Duration::from_secs(90);

/// A request.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Call {
    method: String,
    path: String,
    body: Option<Value>,
    /// The header `X-Registry-Auth`.
    login: Option<String>,
}

/// The status and the body of an answer.
pub(crate) type Answer = (u16, Value);

impl Call {
    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self {
            method: "GET".to_owned(),
            path: path.into(),
            body: None,
            login: None,
        }
    }

    pub(crate) fn post(path: impl Into<String>, body: Value) -> Self {
        Self {
            method: "POST".to_owned(),
            body: Some(body),
            ..Self::get(path)
        }
    }

    pub(crate) fn post_nothing(path: impl Into<String>) -> Self {
        Self {
            body: None,
            ..Self::post(path, Value::Null)
        }
    }

    pub(crate) fn delete(path: impl Into<String>) -> Self {
        Self {
            method: "DELETE".to_owned(),
            ..Self::get(path)
        }
    }

    pub(crate) fn is_change(&self) -> bool {
        self.method != "GET"
    }

    pub(crate) fn with_login(self, login: Option<&String>) -> Self {
        Self {
            login: login.cloned(),
            ..self
        }
    }

    pub(crate) async fn to<T: DeserializeOwned>(self, daemon: &Client) -> Result<T> {
        self.read(self.exchange(daemon).await?)
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, (status, body): Answer) -> Result<T> {
        if status < 300 {
            return Ok(serde_json::from_value(body)?);
        }
        let message = body["message"]
            .as_str()
            .map_or_else(|| format!("status {status}"), str::to_owned);
        Err(Error::Refused {
            request: format!("{} {}", self.method, self.path),
            status,
            message,
        })
    }

    pub(crate) async fn exchange(&self, daemon: &Client) -> Result<Answer> {
        let answering = async { collect(self.open(daemon).await?).await };
        let answer = tokio::time::timeout(TIMEOUT, answering).await;
        answer
            .unwrap_or_else(|it| Err(it.into()))
            .map_err(unreachable(daemon))
    }

    pub(crate) async fn download(&self, daemon: &Client) -> Result<api::Archive> {
        let response = self.open(daemon).await.map_err(unreachable(daemon))?;
        self.read::<()>((response.status().as_u16(), Value::Null))?;
        Ok(api::archive(response.into_body()))
    }

    async fn open(&self, daemon: &Client) -> io::Result<hyper::Response<Incoming>> {
        let greeted = http1::handshake(TokioIo::new(daemon.connect().await?)).await;
        let (mut sender, connection) = greeted.map_err(io::Error::other)?;
        tokio::spawn(connection);
        let mut head = daemon
            .request()
            .method(&*self.method)
            .uri(&self.path)
            .header(CONTENT_TYPE, "application/json");
        if let Some(login) = &self.login {
            head = head.header("X-Registry-Auth", login);
        }
        let request = head.body(self.body.as_ref().map(Value::to_string).unwrap_or_default());
        sender
            .send_request(request.map_err(io::Error::other)?)
            .await
            .map_err(io::Error::other)
    }
}

async fn collect(response: hyper::Response<Incoming>) -> io::Result<Answer> {
    let status = response.status().as_u16();
    let body = response
        .collect()
        .await
        .map_err(io::Error::other)?
        .to_bytes();
    Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
}

fn unreachable(daemon: &Client) -> impl Fn(io::Error) -> Error {
    |cause| Error::Unreachable {
        socket: daemon.socket().to_owned(),
        cause,
    }
}
