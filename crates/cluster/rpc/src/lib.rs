//! Connections between the nodes of a cluster, and their certificates.
//!
//! The cluster's [`RootCa`] signs a certificate for every node, which contains its identity and its role. All
//! connections are mutual TLS. Service and format of a connection are negotiated with ALPN.
//!
//! ```text
//! joining node: join(token) ──────────► certificate ─┐
//! node: session(), renew() ───────────► session      ├─► serve() ─► Services, which netd implements
//! manager: LogTransport ──────────────► log ─────────┤
//! both: query_logs(), deliver_logs() ─► task-logs ───┤
//! both: query_blob(), deliver_blob() ─► blobs ───────┤
//! open_tunnel(), accept_tunnel() ─────► tunnels ─────┤
//! node: open_api() ───────────────────► api ─────────┘
//! ```
//!
//! Only the files of a volume go directly from node to node: [`pull_volume`], [`VolumeClient`].
//!
//! This crate checks the permissions of clients; [`Services`] answers them.
#![forbid(unsafe_code)]

mod blobs;
mod certificate;
mod connection;
mod credentials;
mod error;
mod external;
mod frames;
mod image_copies;
mod join;
mod log_transport;
mod message;
mod quota;
mod root_ca;
mod server;
mod service;
mod session;
mod task_logs;
mod tls;
mod tunnel;
mod validity;
mod volumes;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use blobs::{BlobPart, BlobQuery, BlobRequest, deliver_blob, query_blob};
pub use certificate::{BadCertificate, Certificate, Identity, digest, subject, subject_key_id};
pub use credentials::{BadCredentials, Chain, Credentials, Key, pem, read_pem};
pub use error::{Denied, Error};
pub use external::{ExternalError, sign};
pub use frames::refused_messages;
pub use image_copies::{CopyState, ImageCopy};
pub use join::{Applicant, Candidate, join, probe, renew};
pub use log_transport::LogTransport;
pub use message::Message;
pub use root_ca::{BadRequest, BadRootCa, RootCa};
pub use server::{Services, serve};
pub use session::{
    FromManager, FromNode, GossipKeys, MessageReceiver, MessageSender, Session, heartbeats, session,
};
pub use task_logs::{LogEvent, LogLine, LogQuery, LogRequest, LogSource, deliver_logs, query_logs};
pub use tls::Tls;
pub use tunnel::{Tunnel, TunnelPart, accept_tunnel, open_api, open_tunnel};
pub use volumes::{Pass, VolumeClient, VolumeOffer, VolumeRequest, pull_volume};
