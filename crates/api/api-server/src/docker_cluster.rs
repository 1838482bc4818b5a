//! The whole cluster as one Docker host, as classic Swarm offered it.
//!
//! ```text
//! docker ── HTTP ──► cluster_router() ─┬─ router() of this node
//!                                      └─ router() of the node with the container ── tunnel ──► its netd
//! ```
//!
//! Containers of all nodes are listed, found and changed as if they were on one. Everything else is answered for this node.

mod create;
mod events;
mod merge;
mod placement;
mod places;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::cluster::Node;
use api::{Container, SharedApi};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use docker::{Error, Parameters, Result, read, receive, router, strip_version, with_headers};
use serde_json::Value;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use places::Place;

pub use placement::Strategy;

/// Processes of `docker exec` whose node is remembered, as many as nodes remember ended ones.
const EXECS: usize = 1000;

/// Answers requests for one node.
#[derive(Clone, Debug)]
struct Engine {
    client: SharedApi,
    routes: Router,
}

/// Answers requests for all nodes.
#[derive(Clone)]
struct Cluster(Arc<Shared>);

struct Shared {
    here: Engine,
    /// Makes the client of a node, by its identifier.
    reach: Box<dyn Fn(&str) -> SharedApi + Send + Sync>,
    strategy: Strategy,
    /// Held while a container is given a node and a name.
    placing: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By the identifier of their node: they remember processes and terminals.
    engines: BTreeMap<String, Engine>,
    /// The containers that nodes had when they answered last, by the identifiers of the nodes.
    last: BTreeMap<String, Vec<Container>>,
    /// Nodes of the newest processes of `docker exec`.
    execs: VecDeque<(String, String)>,
}

/// Answers Docker's clients for the whole cluster. `here` asks this node, which has to be a manager, and `reach` any other one by its
/// identifier.
pub fn cluster_router(
    here: SharedApi,
    reach: impl Fn(&str) -> SharedApi + Send + Sync + 'static,
    strategy: Strategy,
) -> Router {
    let cluster = Cluster(Arc::new(Shared {
        here: Engine {
            routes: router(here.clone()),
            client: here,
        },
        reach: Box::new(reach),
        strategy,
        placing: tokio::sync::Mutex::default(),
        state: Mutex::default(),
    }));
    Router::new().fallback(async move |request: Request| {
        let answered = cluster.answer(request).await;
        answered.unwrap_or_else(|error| with_headers(error.into_response()))
    })
}

impl Cluster {
    async fn answer(&self, request: Request) -> Result<Response> {
        let (_, uri) = strip_version(request.uri())?;
        let path = uri.path().trim_matches('/').to_owned();
        let parts: Vec<&str> = path.split('/').collect();
        match (request.method(), &parts[..]) {
            (&Method::GET, ["containers", "json"]) => self.list(request).await,
            (&Method::GET, ["events"]) => self.events(request).await,
            (&Method::GET, ["info"]) => self.info(request).await,
            (&Method::POST, ["containers", "create"]) => self.create(request).await,
            (&Method::GET, ["containers", name, "json"]) => self.inspect(name, request).await,
            (&Method::POST, ["networks", "create"]) => self.create_network(request).await,
            (&Method::POST, ["containers", "prune"]) => self.prune(request).await,
            (&Method::POST, ["containers", name, "exec"]) => self.exec(name, request).await,
            (&Method::POST, ["containers", name, "rename"]) => {
                self.rename(name, &parameter(&uri, "name"), request).await
            }
            (&Method::POST, ["commit"]) => {
                let name = parameter(&uri, "container");
                self.pass_to(&name, request).await
            }
            (&Method::POST, ["networks", network, order @ ("connect" | "disconnect")]) => {
                let (mut head, body) = request.into_parts();
                let (wanted, body) = read_body(body).await?;
                let name = wanted["Container"].as_str().unwrap_or_default();
                // Its node may not know the identifier.
                if let Ok(found) = self.0.here.client.network(network).await {
                    let path = format!("/networks/{}/{order}", found.network.name);
                    head.uri = path.parse().map_err(broken)?;
                }
                self.pass_to(name, Request::from_parts(head, body)).await
            }
            (_, ["containers", name, ..]) => self.pass_to(name, request).await,
            (_, ["exec", id, ..]) => {
                let engine = self.engine_of_exec(id);
                pass(&engine, request).await
            }
            _ => pass(&self.0.here, request).await,
        }
    }

    /// Has the node of a container answer.
    async fn pass_to(&self, container: &str, request: Request) -> Result<Response> {
        let places = self.places().await?;
        let (_, engine) = places.find(container)?;
        pass(engine, request).await
    }

    /// A container with its node, as classic Swarm told it.
    async fn inspect(&self, name: &str, request: Request) -> Result<Response> {
        let places = self.places().await?;
        let (node, engine) = places.find(name)?;
        let (head, body) = pass(engine, request).await?.into_parts();
        let body = to_bytes(body, usize::MAX).await;
        let mut answer: Value = read(&body.map_err(broken)?)?;
        if head.status.is_success() {
            merge::add_node(&mut answer, node);
        }
        Ok((
            head.status,
            with_headers(axum::Json(answer).into_response()),
        )
            .into_response())
    }

    /// Makes a network that containers of all nodes can have, whatever the client's default is.
    async fn create_network(&self, request: Request) -> Result<Response> {
        let (mut head, body) = request.into_parts();
        let (mut wanted, _) = read_body(body).await?;
        if wanted["Driver"]
            .as_str()
            .is_none_or(|it| ["", "bridge"].contains(&it))
        {
            wanted["Driver"] = Value::from("overlay");
            wanted["Attachable"] = Value::from(true);
        }
        head.headers.remove(CONTENT_LENGTH);
        let request = Request::from_parts(head, Body::from(wanted.to_string()));
        pass(&self.0.here, request).await
    }

    fn engine(&self, node: &str) -> Engine {
        let mut state = self.state();
        let known = state.engines.entry(node.to_owned());
        let engine = known.or_insert_with(|| {
            let client = (self.0.reach)(node);
            Engine {
                routes: router(client.clone()),
                client,
            }
        });
        engine.clone()
    }

    fn engine_of_exec(&self, id: &str) -> Engine {
        let mut state = self.state();
        let node = state.execs.iter().find(|(exec, _)| exec == id);
        let node = node.map(|(_, node)| node.clone());
        let engine = node.and_then(|node| state.engines.get_mut(&node).cloned());
        engine.unwrap_or_else(|| self.0.here.clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Containers of all nodes, which a label names.
    async fn list(&self, mut request: Request) -> Result<Response> {
        let mut places = self.places().await?.complete()?;
        let mut parameters = Parameters::of_uri(request.uri());
        let limit = parameters.number("limit").ok().flatten();
        let limit = limit.filter(|it| *it > 0);
        if limit.is_some() {
            // The newest of all nodes, whether they run or not.
            parameters.set("all", "1");
            parameters.set("limit", "");
        }
        // Other nodes do not know the containers of these filters, nor their own names.
        let mut created = |word| match parameters.take_filter(word, "") {
            Some(name) => places.created(&name).map(Some),
            None => Ok(None),
        };
        let (before, since) = (created("before")?, created("since")?);
        let node = parameters.take_filter("node", "");
        let label = format!("{}=", merge::NODE);
        let node = node.or_else(|| parameters.take_filter("label", &label));
        let is_meant = |it: &Node| {
            node.as_ref()
                .is_none_or(|node| [&it.name, &it.id].contains(&node))
        };
        places.all.retain(|it| is_meant(&it.node));
        *request.uri_mut() = parameters.uri("/containers/json")?;
        let times: BTreeMap<_, _> = places
            .all
            .iter()
            .flat_map(|it| &it.containers)
            .map(|it| (it.id.clone(), it.created))
            .collect();
        let mut all = Vec::new();
        let is_whole = parameters.is_set("all")
            && before.is_none()
            && since.is_none()
            && parameters.get("filters").is_none_or(|it| it == "{}");
        if is_whole {
            for (node, containers) in places.lost.iter().filter(|(it, _)| is_meant(it)) {
                let entry = |it| merge::entry(docker::unreachable(it), node);
                all.extend(containers.iter().map(|it| (Some(it.created), entry(it))));
            }
        }
        for (node, answer) in ask_all(places.all, request).await? {
            let Value::Array(containers) = answer else {
                continue;
            };
            for container in containers {
                let time = container["Id"]
                    .as_str()
                    .and_then(|id| times.get(id).copied());
                if before.is_none_or(|before| time.is_some_and(|it| it < before))
                    && since.is_none_or(|since| time.is_none_or(|it| it > since))
                {
                    all.push((time, merge::entry(container, &node)));
                }
            }
        }
        // One that has just been created is the newest.
        all.sort_by_key(|(time, _)| (time.is_some(), std::cmp::Reverse(*time)));
        let limit = limit.and_then(|it| usize::try_from(it).ok());
        all.truncate(limit.unwrap_or(usize::MAX));
        let all: Vec<_> = all.into_iter().map(|(_, it)| it).collect();
        Ok(with_headers(axum::Json(all).into_response()))
    }

    async fn prune(&self, request: Request) -> Result<Response> {
        let places = self.places().await?.complete()?;
        let answers = ask_all(places.all, request).await?;
        let freed = answers
            .iter()
            .filter_map(|(_, it)| it["SpaceReclaimed"].as_u64());
        let freed = freed.fold(0, u64::saturating_add);
        let removed = answers.into_iter().flat_map(|(_, mut answer)| {
            let removed = answer["ContainersDeleted"].take();
            removed.as_array().cloned().unwrap_or_default()
        });
        let removed: Vec<_> = removed.collect();
        let answer = serde_json::json!({"ContainersDeleted": removed, "SpaceReclaimed": freed});
        Ok(with_headers(axum::Json(answer).into_response()))
    }

    /// What `docker info` shows, with the containers and resources of all nodes.
    async fn info(&self, request: Request) -> Result<Response> {
        let places = self.places().await?;
        let response = pass(&self.0.here, request).await?;
        let body = to_bytes(response.into_body(), usize::MAX).await;
        let body = body.map_err(broken)?;
        let mut info: Value = read(&body)?;
        merge::add_nodes(&mut info, &places.all, self.0.strategy);
        Ok(with_headers(axum::Json(info).into_response()))
    }

    async fn exec(&self, name: &str, request: Request) -> Result<Response> {
        let places = self.places().await?;
        let (node, engine) = places.find(name)?;
        let (head, body) = pass(engine, request).await?.into_parts();
        let body = to_bytes(body, usize::MAX).await;
        let body = body.map_err(broken)?;
        let created: Value = read(&body)?;
        if let Some(id) = created["Id"].as_str() {
            let mut state = self.state();
            state.execs.push_front((id.to_owned(), node.id.clone()));
            state.execs.truncate(EXECS);
        }
        Ok(Response::from_parts(head, Body::from(body)))
    }
}

/// A parameter of a request; empty if it is not there.
fn parameter(uri: &Uri, name: &str) -> String {
    let all = Parameters::of_uri(uri);
    all.get(name).unwrap_or_default().to_owned()
}

/// The body of a request, and what it says.
async fn read_body(body: Body) -> Result<(Value, Body)> {
    let body = receive(Request::new(body)).await?;
    let value: Value = read(&body)?;
    if !value.is_object() {
        return Err(Error::invalid("invalid JSON: an object is needed"));
    }
    Ok((value, Body::from(body)))
}

/// Sends a request without a body to all nodes. The first refusal is the answer to the client.
async fn ask_all(places: Vec<Place>, request: Request) -> Result<Vec<(Node, Value)>> {
    let mut asked = JoinSet::new();
    for place in places {
        let request = merge::copy(&request);
        let caller = api::Caller::current();
        asked.spawn(async move {
            let response = caller.scope(pass(&place.engine, request)).await?;
            let status = response.status();
            let body = to_bytes(response.into_body(), usize::MAX).await;
            let body = body.map_err(broken)?;
            let answer: Value = read(&body)?;
            if !status.is_success() {
                let message = answer["message"].as_str().unwrap_or_default();
                return Err(Error::new(status, message));
            }
            Ok((place.node, answer))
        });
    }
    asked.join_all().await.into_iter().collect()
}

async fn pass(engine: &Engine, request: Request) -> Result<Response> {
    let answered = engine.routes.clone().oneshot(request).await;
    answered.map_err(|never| match never {})
}

/// A node that has answered only in part.
fn broken(error: impl ToString) -> Error {
    Error::new(StatusCode::BAD_GATEWAY, error.to_string())
}
