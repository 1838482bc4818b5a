//! Consul's HTTP API for readers, on a TCP port.

mod answers;

use std::sync::Arc;
use std::time::Duration;

use api::{Catalog, CatalogAddresses};
use axum::body::{Body, Bytes};
use axum::extract;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Json, Response};
use catalog::consul::{Answer, BadQuery, Query, Question, Subject, agent, members};
use cluster_node::Membership;
use percent_encoding::percent_decode_str;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;
use tracing::error;

use super::feed;
use crate::ThisNode;
use crate::access::{Gate, Transport, connections};
use answers::{Answers, Unanswered};

/// Maximum number of requests that wait for a change.
const MAX_WAITING: usize = 4096;
/// The longest wait for an index beyond this node's. The node may lag behind, or the index is of another log, as before a restore.
const UNKNOWN_INDEX_WAIT: Duration = Duration::from_secs(5);

/// Settings of the listener.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The addresses of instances.
    pub addresses: CatalogAddresses,
    /// The name of the only datacenter.
    pub datacenter: String,
}

/// Answers requests until the future is dropped.
pub async fn serve(listener: TcpListener, node: ThisNode, settings: Settings) {
    let catalog = feed::follow(&node, settings.addresses.clone());
    let started = listener.local_addr().and_then(|address| {
        Ok(Arc::new(Api {
            gate: Gate::new(&node, address, Transport::Plain),
            answers: Answers::start(catalog.clone(), settings.datacenter.clone())?,
            waiting: Semaphore::new(MAX_WAITING),
            settings,
            catalog,
            node,
        }))
    });
    let api = match started {
        Ok(api) => api,
        Err(error) => return error!(%error, "cannot serve the catalog"),
    };
    let respond = move |request: Parts| {
        let api = api.clone();
        async move { api.respond(&request).await.into_response() }
    };
    connections::serve(listener, respond).await;
}

struct Api {
    node: ThisNode,
    gate: Gate,
    settings: Settings,
    catalog: watch::Receiver<Option<Arc<Catalog>>>,
    answers: Answers,
    waiting: Semaphore,
}

/// The reason for an answer other than 200. Consul's errors are plain text.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{}", model::chain(.0))]
    Denied(#[from] api::ClientError),
    #[error("the catalog is read-only: it follows from services and containers")]
    Write,
    #[error(transparent)]
    Encoding(#[from] extract::rejection::QueryRejection),
    #[error(transparent)]
    Query(#[from] BadQuery),
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    #[error("No cluster leader")]
    NoLeader,
    #[error("{MAX_WAITING} requests are waiting already")]
    Crowded,
}

impl Api {
    async fn respond(&self, request: &Parts) -> Result<Response, Failure> {
        // As in Consul: clients send no token when they test the connection.
        if request.uri.path() != "/v1/status/leader" {
            self.gate.admit(&request.headers, &request.uri).await?;
        }
        if ![Method::GET, Method::HEAD].contains(&request.method) {
            return Err(Failure::Write);
        }
        let parameters = extract::Query::<Vec<(String, String)>>::try_from_uri(&request.uri)?;
        let path = percent_decode_str(request.uri.path()).decode_utf8_lossy();
        let (datacenter, node) = (
            &self.settings.datacenter,
            self.node.state.borrow().node.clone(),
        );
        let query = Query::parse(&path, &parameters, (datacenter, node.as_str()))?;
        if query.is_consistent && self.silence().is_some() {
            return Err(Failure::NoLeader);
        }
        Ok(match &query.subject {
            Subject::Agent => Json(self.agent().ok_or(Unanswered::NotLoaded)?).into_response(),
            Subject::Datacenters => Json([&self.settings.datacenter]).into_response(),
            Subject::Leader => Json(self.leader().unwrap_or_default()).into_response(),
            Subject::Peers => Json(self.managers()).into_response(),
            Subject::Members => {
                let catalog = self.catalog.borrow().clone().ok_or(Unanswered::NotLoaded)?;
                Json(members(&catalog, datacenter)).into_response()
            }
            Subject::Local(question) => {
                body(self.answers.ask(question.clone()).await?.borrow().clone())
            }
            Subject::Indexed(question) => {
                let answer = self.answer(question, &query, request).await?;
                indexed(answer, self.silence())
            }
        })
    }

    /// Waits while the answer's index is not above the client's, which may be from any node.
    async fn answer(
        &self,
        question: &Question,
        query: &Query,
        request: &Parts,
    ) -> Result<Answer, Failure> {
        let mut answer = self.answers.ask(question.clone()).await?;
        let first = answer.borrow().index;
        if let Some(index) = query.index.filter(|it| *it >= first) {
            let _place = self.waiting.try_acquire().map_err(|_| Failure::Crowded)?;
            // Clients that have begun together do not return together.
            let mut wait = query.wait.mul_f64(1.0 + fastrand::f64() / 16.0);
            if index > first.max(self.log_index()) {
                wait = wait.min(UNKNOWN_INDEX_WAIT);
            }
            let change = async {
                answer
                    .wait_for(|it| !(first..=index).contains(&it.index))
                    .await
                    .map(drop)
            };
            tokio::select! {
                changed = change => changed.map_err(|_| Unanswered::NotLoaded)?,
                () = sleep(wait) => {}
                _ = self.gate.revoked(&request.headers, &request.uri) => {
                    self.gate.admit(&request.headers, &request.uri).await?;
                }
            }
        }
        Ok(answer.borrow().clone())
    }

    /// The highest index that this node knows of.
    fn log_index(&self) -> u64 {
        let copied = |_| self.catalog.borrow().as_ref().map_or(0, |it| it.index);
        self.node.manager().map_or_else(copied, |it| it.index())
    }

    fn managers(&self) -> Vec<String> {
        let status = self.node.membership.as_ref().and_then(Membership::status);
        status.into_iter().flat_map(|it| it.managers).collect()
    }

    fn agent(&self) -> Option<serde_json::Value> {
        let own = self.node.membership.as_ref()?.status()?.node.to_string();
        agent(
            self.catalog.borrow().as_ref()?,
            &own,
            &self.settings.datacenter,
        )
    }

    fn silence(&self) -> Option<Duration> {
        feed::silence(&self.node, &self.settings.addresses)
    }

    /// The leader's address. A worker knows only those of all managers, and gives the first.
    fn leader(&self) -> Option<String> {
        if let Ok(manager) = self.node.manager() {
            return manager.leader_address();
        }
        let first = self.managers().into_iter().next();
        first.filter(|_| self.silence().is_none())
    }
}

fn indexed(answer: Answer, silence: Option<Duration>) -> Response {
    let last_contact = silence.unwrap_or_default().as_millis();
    let headers = [
        ("x-consul-index", answer.index.to_string()),
        ("x-consul-knownleader", silence.is_none().to_string()),
        ("x-consul-lastcontact", last_contact.to_string()),
    ];
    (headers, body(answer)).into_response()
}

fn body(answer: Answer) -> Response {
    let Some(body) = answer.body else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let body = Body::from(Bytes::from_owner(body));
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = match &self {
            Self::Denied(error) => error.status().unwrap_or(503),
            Self::Write => 405,
            Self::Encoding(_) => 400,
            Self::Query(error) => error.status(),
            Self::Unanswered(Unanswered::NotLoaded) | Self::NoLeader => 500,
            Self::Unanswered(Unanswered::Full) => 503,
            Self::Crowded => 429,
        };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, self.to_string()).into_response();
        if matches!(self, Self::Write) {
            let methods = HeaderValue::from_static("GET, HEAD");
            response.headers_mut().insert(ALLOW, methods);
        }
        response
    }
}
