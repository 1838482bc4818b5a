//! Translates `cluster` subcommands into requests.

use std::path::PathBuf;

use api::cluster::{ClusterSpec, Founding, Joining, NodePlace, Role};

use super::Wait;
use crate::args::cluster::{ClusterVerb, Common, Init, Join, Place};
use crate::output::{Format, TemplateError};

/// Something about the cluster as a whole, or the node's place in it.
#[derive(Debug)]
pub(crate) enum ClusterRequest {
    /// Make one of the node.
    Found(Founding),
    /// Make the node one of its.
    Join(Joining),
    /// Take the node out; `true` also if a manager is lost.
    Leave(bool),
    /// Show it.
    Inspect(Format),
    /// Change what holds for all; what is not given stays.
    Update(ClusterSpec),
    /// Write down what managers keep.
    BackUp(PathBuf),
    /// Make a cluster of the node that has what was written down.
    Restore(PathBuf, NodePlace),
    /// Have a locked manager go on; without a key one is read.
    Unlock(Option<String>),
    /// Show what managers need after a restart.
    UnlockKey {
        /// Whether the old one is to open nothing any more.
        rotate: bool,
        /// Whether only the key is shown.
        quiet: bool,
    },
    /// Show the cluster's CA certificate.
    Authority,
    /// Rotate the CA.
    ReplaceAuthority {
        /// Where its certificates are signed, and the file with its own; `None` if managers do it.
        by: Option<(String, PathBuf)>,
        /// Whether it has at the end.
        wait: Wait,
    },
    /// Show the token for a role.
    Token {
        /// Role of joining nodes.
        role: Role,
        /// Whether to invalidate the old token.
        rotate: bool,
        /// Whether only the token is shown.
        quiet: bool,
    },
}

pub(super) fn request(verb: ClusterVerb) -> Result<ClusterRequest, TemplateError> {
    Ok(match verb {
        ClusterVerb::Init(it) => ClusterRequest::Found(founding(it)),
        ClusterVerb::Join(Join {
            token,
            availability,
            place,
            managers,
        }) => ClusterRequest::Join(Joining {
            managers,
            token,
            availability,
            place: node_place(place),
        }),
        ClusterVerb::Leave { force } => ClusterRequest::Leave(force),
        ClusterVerb::Inspect { format } => ClusterRequest::Inspect(format.read()?),
        ClusterVerb::Update(common) => ClusterRequest::Update(spec(common)),
        ClusterVerb::Backup { file } => ClusterRequest::BackUp(file),
        ClusterVerb::Restore { file, place } => ClusterRequest::Restore(file, node_place(place)),
        ClusterVerb::Unlock { key } => ClusterRequest::Unlock(key),
        ClusterVerb::UnlockKey { rotate, quiet } => ClusterRequest::UnlockKey { rotate, quiet },
        ClusterVerb::Ca { rotate: false, .. } => ClusterRequest::Authority,
        ClusterVerb::Ca {
            external_ca,
            ca_cert,
            detach,
            ..
        } => ClusterRequest::ReplaceAuthority {
            by: external_ca.zip(ca_cert),
            wait: detach.into(),
        },
        ClusterVerb::Token {
            role,
            rotate,
            quiet,
        } => ClusterRequest::Token {
            role,
            rotate,
            quiet,
        },
    })
}

fn founding(init: Init) -> Founding {
    let pools = init.default_addr_pool;
    Founding {
        place: node_place(init.place),
        spec: ClusterSpec {
            address_pools: (!pools.is_empty()).then_some(pools),
            subnet_length: init.default_addr_pool_mask_length,
            data_path_port: init.data_path_port,
            ..spec(init.common)
        },
        availability: init.availability,
        force_new_cluster: init.force_new_cluster,
    }
}

fn node_place(place: Place) -> NodePlace {
    NodePlace {
        advertise_address: place.advertise_addr,
        listen_address: place.listen_addr,
    }
}

fn spec(common: Common) -> ClusterSpec {
    let labels = common.label.into_iter().map(|it| (it.name, it.value));
    let labels: api::cluster::Labels = labels.collect();
    ClusterSpec {
        labels: (!labels.is_empty()).then_some(labels),
        task_history: common.task_history_limit,
        certificate_validity: common.cert_expiry,
        heartbeat_ms: common.dispatcher_heartbeat,
        autolock: common.autolock,
        encrypted: common.encrypted,
        discovery: common.discovery,
        ..ClusterSpec::default()
    }
}
