//! `/metrics` for Prometheus, and `/metrics/targets` for its HTTP discovery.
//!
//! Each scrape reads [`NodeApi`] anew and nothing is kept, so the series of a removed object end with it.

mod families;
mod requests;

use api::{ClientError, NodeApi, SharedApi};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use prometheus_client::encoding::prometheus_text::{CONTENT_TYPE, encode};
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use crate::ThisNode;
use crate::refusal::Refusal;
use families::Scrape;
use requests::Requests;

/// The setting whose port the targets have.
const SETTING: &str = "metrics_address";

/// Both routes over `api`, which is the API of `node` or a part of it.
pub(crate) fn router(node: &ThisNode, api: SharedApi) -> Router {
    let port = node
        .listeners
        .iter()
        .find(|it| it.2 == SETTING)
        .map(|it| it.0);
    let other = api.clone();
    Router::new()
        .route("/metrics", get(async move || respond(scrape(&*api).await)))
        .route(
            "/metrics/targets",
            get(async move || respond(targets(&*other, port).await)),
        )
}

pub(crate) fn respond(answer: Result<Response, ClientError>) -> Response {
    answer.unwrap_or_else(|error| {
        let status = error.status().and_then(|it| StatusCode::from_u16(it).ok());
        (
            status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE),
            format!("{error}\n"),
        )
            .into_response()
    })
}

async fn scrape(api: &dyn NodeApi) -> Result<Response, ClientError> {
    let node = api.node_metrics().await?;
    let (status, tasks, overview) =
        tokio::join!(api.status(), api.task_usage(None), api.overview());
    let (drops, dns, members) = tokio::join!(api.drops(), api.dns_counts(), api.members());
    let requests = api.http_counters(&[]).await.unwrap_or_default();
    let certificates = match &overview {
        Ok(cluster) if cluster.is_leader && cluster.has_quorum => api.certificates().await.ok(),
        Ok(_) | Err(_) => None,
    };
    let scrape = Scrape {
        node,
        status: status?,
        tasks: tasks?,
        // A node need not be a manager, nor have a data plane or gossip.
        overview: overview.ok(),
        drops: drops.unwrap_or_default(),
        dns: dns.ok(),
        members: members.unwrap_or_default(),
        certificates: certificates.unwrap_or_default(),
    };
    let mut registry = Registry::with_prefix("netd");
    registry.register_collector(Box::new(scrape));
    registry.register_collector(Box::new(Requests(requests)));
    let mut text = String::new();
    encode(&mut text, &registry)
        .map_err(|_| Refusal::Failed("cannot encode the metrics".to_owned()))?;
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response())
}

/// All nodes, with the port that this one has. Those that are down stay, so that `up` shows them.
async fn targets(api: &dyn NodeApi, port: Option<u16>) -> Result<Response, ClientError> {
    let missing = || {
        Refusal::Busy(format!(
            "the targets cannot be listed: they use the port of {SETTING}, and this node has no {SETTING}; set it in /etc/netd/netd.toml"
        ))
    };
    let (nodes, port) = (api.nodes().await?, port.ok_or_else(missing)?);
    let target = |node: api::cluster::Node| -> Value {
        json!({
            "targets": [std::net::SocketAddr::new(node.address, port)],
            "labels": {"node": node.name, "__meta_netd_role": node.role, "__meta_netd_state": node.state},
        })
    };
    Ok(Json(nodes.into_iter().map(target).collect::<Vec<_>>()).into_response())
}
