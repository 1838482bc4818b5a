//! Routes, versions and the headers of all responses.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use api::SharedApi;
use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, delete, get, post};
use tower::Service;

use crate::error::{Error, Result};
use crate::exec::Execs;
use crate::stream::Terminals;
use crate::version::Version;
use crate::{
    archive, build, container, data, events, exec, image, logs, network, node, service, swarm,
    system, task, usage, volume,
};

/// The newest version that is answered, and the oldest: major and minor number.
pub(crate) const NEWEST: (u32, u32) = (1, 55);
const OLDEST: (u32, u32) = (1, 24);
/// The release of Docker whose API this is.
pub(crate) const RELEASE: &str = "29.6.0";

/// Shared by all requests.
#[derive(Clone, Debug)]
pub(crate) struct Engine {
    /// Asks netd.
    pub(crate) client: SharedApi,
    pub(crate) execs: Arc<Execs>,
    pub(crate) terminals: Arc<Terminals>,
}

/// Answers Docker's clients for the netd that `client` asks.
pub fn router(client: SharedApi) -> Router {
    Router::new().fallback_service(Routes::new(client))
}

/// The same as a service, for a router that has other routes, too.
#[derive(Clone, Debug)]
pub struct Routes(Router);

impl Routes {
    /// Answers for the netd that `client` asks.
    #[must_use]
    pub fn new(client: SharedApi) -> Self {
        let engine = Engine {
            client,
            execs: Arc::default(),
            terminals: Arc::default(),
        };
        let routes = Router::new()
            .merge(system_routes())
            .merge(container_routes())
            .merge(object_routes())
            .merge(cluster_routes())
            .route_layer(axum::middleware::from_fn(crate::fields::check))
            .fallback(async || Error::not_found("page not found"))
            .method_not_allowed_fallback(async || Error::not_found("page not found"))
            .with_state(engine)
            .with_state(());
        Self(routes)
    }
}

impl Service<Request> for Routes {
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = std::result::Result<Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let answering = strip_version(request.uri()).map(|(version, uri)| {
            *request.uri_mut() = uri;
            request.extensions_mut().insert(version);
            (version, self.0.call(request))
        });
        Box::pin(async move {
            Ok(with_headers(match answering {
                Ok((version, answer)) => {
                    let Ok(mut response) = answer.await;
                    version.adapt_response(response.headers_mut());
                    response
                }
                Err(error) => error.into_response(),
            }))
        })
    }
}

fn system_routes() -> Router<Engine> {
    Router::new()
        .route("/_ping", get(system::ping).head(system::ping))
        .route("/version", get(system::version))
        .route("/info", get(system::info))
        .route("/auth", post(image::login::log_in))
        .route("/system/df", get(usage::show))
        .route("/events", get(events::stream))
        .route(
            "/build",
            post(build::build).layer(DefaultBodyLimit::disable()),
        )
        .route("/build/prune", post(build::prune))
        .route("/session", post(build::buildkit))
        .route("/grpc", post(build::buildkit))
        .route("/commit", post(container::commit))
        .route("/plugins", get(system::plugins))
        .route("/plugins/{*path}", any(system::no_plugins))
        .route("/images/search", get(image::search))
}

fn container_routes() -> Router<Engine> {
    Router::new()
        .route("/containers/json", get(container::list))
        .route("/containers/create", post(container::create))
        .route("/containers/prune", post(container::prune))
        .route("/containers/{name}", delete(container::remove))
        .route(
            "/containers/{name}/{link}",
            delete(async || container::no_links()),
        )
        .route("/containers/{name}/json", get(container::show))
        .route("/containers/{name}/start", post(container::start))
        .route("/containers/{name}/stop", post(container::stop))
        .route("/containers/{name}/restart", post(container::restart))
        .route("/containers/{name}/kill", post(container::kill))
        .route("/containers/{name}/rename", post(container::rename))
        .route("/containers/{name}/update", post(container::update))
        .route("/containers/{name}/changes", get(container::changes))
        .route("/containers/{name}/export", get(container::export))
        .route("/containers/{name}/pause", post(container::pause))
        .route("/containers/{name}/unpause", post(container::unpause))
        .route("/containers/{name}/wait", post(container::wait))
        .route("/containers/{name}/top", get(container::top))
        .route("/containers/{name}/stats", get(container::stats))
        .route("/containers/{name}/resize", post(container::resize))
        .route("/containers/{name}/attach", post(container::attach))
        .route(
            "/containers/{name}/attach/ws",
            get(container::attach_by_web_socket),
        )
        .route("/containers/{name}/logs", get(logs::of_container))
        .route(
            "/containers/{name}/archive",
            get(archive::read)
                .head(archive::stat)
                .put(archive::write)
                .layer(DefaultBodyLimit::disable()),
        )
        .route("/containers/{name}/exec", post(exec::create))
        .route("/exec/{id}/start", post(exec::start))
        .route("/exec/{id}/resize", post(exec::resize))
        .route("/exec/{id}/json", get(exec::show))
}

fn object_routes() -> Router<Engine> {
    Router::new()
        .route("/images/json", get(image::list))
        .route("/images/create", post(image::pull))
        .route("/images/prune", post(image::prune))
        .route("/images/get", get(image::save))
        .route(
            "/images/load",
            post(image::load).layer(DefaultBodyLimit::disable()),
        )
        // Names have slashes.
        .route(
            "/images/{*path}",
            get(image::show).post(image::change).delete(image::remove),
        )
        .route("/distribution/{*path}", get(image::distribution))
        .route("/volumes", get(volume::list))
        .route("/volumes/create", post(volume::create))
        .route("/volumes/prune", post(volume::prune))
        .route(
            "/volumes/{name}",
            get(volume::show).put(volume::update).delete(volume::remove),
        )
        .route("/networks", get(network::list))
        .route("/networks/create", post(network::create))
        .route("/networks/prune", post(network::prune))
        .route(
            "/networks/{name}",
            get(network::show).delete(network::remove),
        )
        .route("/networks/{name}/connect", post(network::connect))
        .route("/networks/{name}/disconnect", post(network::disconnect))
}

fn cluster_routes() -> Router<Engine> {
    Router::new()
        .route("/swarm", get(swarm::show))
        .route("/swarm/init", post(swarm::create))
        .route("/swarm/join", post(swarm::join))
        .route("/swarm/leave", post(swarm::leave))
        .route("/swarm/update", post(swarm::update))
        .route("/swarm/unlock", post(swarm::unlock))
        .route("/swarm/unlockkey", get(swarm::unlock_key))
        .route("/nodes", get(node::list))
        .route("/nodes/{name}", get(node::show).delete(node::remove))
        .route("/nodes/{name}/update", post(node::update))
        .route("/services", get(service::list))
        .route("/services/create", post(service::create))
        .route("/service-plan", post(service::plan))
        .route(
            "/services/{name}",
            get(service::show).delete(service::remove),
        )
        .route("/services/{name}/update", post(service::update))
        .route("/services/{name}/logs", get(logs::of_service))
        .route("/tasks", get(task::list))
        .route("/tasks/{name}", get(task::show))
        .route("/tasks/{name}/logs", get(logs::of_task))
        .route("/secrets", get(data::secrets))
        .route("/secrets/create", post(data::create_secret))
        .route(
            "/secrets/{name}",
            get(data::secret).delete(data::remove_secret),
        )
        .route("/secrets/{name}/update", post(data::update_secret))
        .route("/configs", get(data::configs))
        .route("/configs/create", post(data::create_config))
        .route(
            "/configs/{name}",
            get(data::config).delete(data::remove_config),
        )
        .route("/configs/{name}/update", post(data::update_config))
}

/// Whether a request is a ping, or reads or writes one service with a small body. Its answer is neither a list nor a stream.
#[must_use]
pub fn is_short(request: &Request) -> bool {
    /// Several times the specification of a service with many settings.
    const MAX_BODY: u64 = 16 << 10;
    let path = request.uri().path();
    let stated = path.strip_prefix("/v1.").and_then(|it| it.split_once('/'));
    let path = stated.map_or(path.trim_start_matches('/'), |(_, rest)| rest);
    let mut parts = path.split('/');
    let parts = std::array::from_fn(|_| parts.next());
    let is_known = matches!(
        parts,
        [Some("_ping"), None, None] | [Some("services"), Some(_), None | Some("update")]
    );
    let size = request.body().size_hint().upper();
    is_known && request.method() != Method::DELETE && size.is_some_and(|it| it <= MAX_BODY)
}

/// Takes `/v1.41` from the beginning of a path.
pub fn strip_version(uri: &Uri) -> Result<(Version, Uri)> {
    let text = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let parts = text
        .strip_prefix("/v")
        .and_then(|rest| rest.split_once('/'));
    let stated = parts.and_then(|(number, rest)| {
        let (major, minor) = number.split_once('.')?;
        Some(((major.parse().ok()?, minor.parse().ok()?), rest))
    });
    let Some((version, rest)) = stated else {
        return Ok((Version(NEWEST), uri.clone()));
    };
    let text = |(major, minor): (u32, u32)| format!("{major}.{minor}");
    if version > NEWEST {
        return Err(Error::invalid(format!(
            "client version {} is too new. Maximum supported API version is {}",
            text(version),
            text(NEWEST)
        )));
    }
    if version < OLDEST {
        return Err(Error::invalid(format!(
            "client version {} is too old. Minimum supported API version is {}, please upgrade your client to a newer version",
            text(version),
            text(OLDEST)
        )));
    }
    let uri = format!("/{rest}").parse();
    let uri = uri.map_err(|_| Error::not_found("page not found"))?;
    Ok((Version(version), uri))
}

pub fn with_headers(mut response: Response) -> Response {
    static HEADERS: LazyLock<HeaderMap> = LazyLock::new(|| {
        let all = [
            ("api-version", format!("{}.{}", NEWEST.0, NEWEST.1)),
            ("docker-experimental", "false".to_owned()),
            ("ostype", "linux".to_owned()),
            ("server", format!("Docker/{RELEASE} (linux)")),
        ];
        let header = |(name, value): (_, String)| {
            // A static value is cloned without allocating.
            (
                HeaderName::from_static(name),
                HeaderValue::from_static(value.leak()),
            )
        };
        all.into_iter().map(header).collect()
    });
    let headers = response.headers_mut();
    // hyper adds two more.
    headers.reserve(HEADERS.len() + 2);
    for (name, value) in &*HEADERS {
        headers.insert(name, value.clone());
    }
    response
}

#[cfg(test)]
mod tests;
