//! The local API: what the agent knows and what the kernel counts, as JSON over a unix socket.
//!
//! One file for each noun makes its wire type from a [`snapshot::Snapshot`] of the agent and, where
//! something changes with every packet, from the agent's live answers. Nothing here is kept between
//! two requests. Few requests change anything, all of them POST: probes, which have the programs note for a few
//! seconds what they do, what concerns all members, and what managers are asked for.
#![forbid(unsafe_code)]

mod digest;
mod direct;
mod dns;
mod doctor;
mod drops;
mod encryption;
mod endpoint;
mod events;
mod flow;
mod handle;
mod image;
mod local;
mod lookup;
mod managed;
mod member;
mod names;
mod network;
mod port;
mod probe;
mod readings;
mod refusal;
mod server;
mod share;
mod snapshot;
mod status;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod trace;
mod vip;
mod volume;

pub use direct::client;
pub use handle::{Handle, Parts};
pub use server::{BindError, Server};

use std::ops::Add as _;

use api::path;
use axum::Router;
use axum::routing::{get, post};

fn router(agent: Handle) -> Router {
    let one = |collection: &str| format!("{collection}/{{name}}");
    let readings = readings::Readings::start(&agent.live);
    Router::new()
        .route(
            path::STATUS,
            get(move |agent| status::show(agent, readings)),
        )
        .route(
            path::NETWORKS,
            get(network::list).post(managed::network::create),
        )
        .route(&one(path::NETWORKS), get(network::show))
        .merge(managed::router())
        .merge(local::router())
        .merge(volume::router())
        .route(path::ENDPOINTS, get(endpoint::list))
        .route(&one(path::ENDPOINTS), get(endpoint::show))
        .route(&one(path::ENDPOINTS).add(path::DRAIN), post(member::drain))
        .route(&one(path::ENDPOINTS).add(path::READY), post(member::ready))
        .route(path::MEMBERS, get(member::list))
        .route(path::CONVERGENCE, get(member::convergence))
        .route(path::KEYS_ROTATE, post(member::rotate))
        .route(path::LEAVE, post(member::leave))
        .route(path::VIPS, get(vip::list))
        .route(&one(path::VIPS), get(vip::show))
        .route(path::PORTS, get(port::list))
        .route(path::FLOWS, get(flow::list))
        .route(path::DROPS, get(drops::list))
        .route(path::DNS, get(dns::show))
        .route(path::DNS_COUNTS, get(dns::counts))
        .route(path::TRACE, get(trace::show))
        .route(path::PROBE_WATCH, post(probe::watch))
        .route(path::PROBE_SEND, post(probe::send))
        .route(path::PROBE_COLLECT, post(probe::collect))
        .route(path::IMAGES, get(image::list).post(image::pull))
        .route(path::IMAGE_DIGEST, post(image::digest))
        .route(path::IMAGE_PUSH, post(image::push))
        .route(path::REGISTRY_LOGIN, post(image::check_login))
        .route(&one(path::IMAGES), get(image::show))
        .route(&one(path::IMAGES).add(path::TAG), post(image::tag))
        .route(&one(path::IMAGES).add(path::REMOVE), post(image::remove))
        .route(path::IMAGE_ARCHIVE, get(image::save).post(image::load))
        .route(path::IMAGE_IMPORT, post(image::import))
        .route(path::IMAGE_PRUNE, post(image::prune))
        .route(path::EVENTS, get(events::stream))
        .route(path::DOCTOR, get(doctor::list))
        .fallback(refusal::no_page)
        .method_not_allowed_fallback(refusal::no_method)
        .with_state(agent)
}
