//! The cluster as a whole.

use api::SharedApi;
use api::cluster::{
    Change, Cluster, ClusterSpec, Founding, Joining, NodePlace, Role, Succession, UnlockKey,
};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::{Body, read};
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::{Labels, millis, nanos, word};

const OWN_CA: &str = "netd makes the key of its CA itself: for another CA use \"docker swarm ca --rotate --ca-cert FILE --external-ca SERVER\"";
const SECOND: u64 = 1_000_000_000;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Init {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    data_path_port: u16,
    force_new_cluster: bool,
    spec: Spec,
    auto_lock_managers: bool,
    availability: String,
    default_addr_pool: Vec<IpNetwork>,
    subnet_size: u8,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Join {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    remote_addrs: Vec<String>,
    join_token: String,
    availability: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Spec {
    name: String,
    labels: Option<Labels>,
    orchestration: Orchestration,
    raft: Raft,
    dispatcher: Dispatcher,
    #[serde(rename = "CAConfig")]
    ca_config: CaConfig,
    encryption_config: EncryptionConfig,
}

/// Settings that netd keeps for clients only: [`ClusterSpec::docker`] has them as JSON.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Stated {
    raft: Raft,
    force_rotate: u64,
}

impl Stated {
    fn of(spec: &ClusterSpec) -> Self {
        let text = spec.docker.as_deref().unwrap_or_default();
        read(text.as_bytes()).unwrap_or_default()
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Raft {
    snapshot_interval: u64,
    keep_old_snapshots: u64,
    log_entries_for_slow_followers: u64,
    election_tick: u64,
    heartbeat_tick: u64,
}

impl Default for Raft {
    fn default() -> Self {
        Self {
            snapshot_interval: 10_000,
            keep_old_snapshots: 0,
            log_entries_for_slow_followers: 500,
            election_tick: 10,
            heartbeat_tick: 1,
        }
    }
}

impl Raft {
    /// Go's clients send 0 for a setting that is not stated.
    fn or_default(self) -> Self {
        let or = |stated, default| if stated == 0 { default } else { stated };
        let default = Self::default();
        Self {
            snapshot_interval: or(self.snapshot_interval, default.snapshot_interval),
            keep_old_snapshots: self.keep_old_snapshots,
            log_entries_for_slow_followers: or(
                self.log_entries_for_slow_followers,
                default.log_entries_for_slow_followers,
            ),
            election_tick: or(self.election_tick, default.election_tick),
            heartbeat_tick: or(self.heartbeat_tick, default.heartbeat_tick),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Orchestration {
    task_history_retention_limit: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CaConfig {
    node_cert_expiry: u64,
    /// Raised to have the CA replaced.
    force_rotate: u64,
    #[serde(rename = "ExternalCAs")]
    external: Vec<ExternalCa>,
    #[serde(rename = "SigningCACert")]
    certificate: String,
    #[serde(rename = "SigningCAKey")]
    key: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ExternalCa {
    url: String,
}

impl CaConfig {
    /// The next CA, if the client wants another one than that of rotation number `current`.
    fn successor(&self, current: u64) -> Result<Option<Succession>> {
        match (
            &self.external[..],
            self.certificate.as_str(),
            self.key.as_str(),
        ) {
            ([], "", "") => {
                Ok((![0, current].contains(&self.force_rotate)).then(Succession::default))
            }
            ([server], certificate, "") if !certificate.is_empty() => Ok(Some(Succession {
                server: server.url.clone(),
                certificate: certificate.to_owned(),
            })),
            _ => Err(Error::unsupported(OWN_CA)),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct EncryptionConfig {
    auto_lock_managers: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Unlock {
    unlock_key: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Dispatcher {
    /// Nanoseconds; 0 changes nothing.
    heartbeat_period: i64,
}

impl Spec {
    fn wire(self) -> Result<ClusterSpec> {
        if !["", "default"].contains(&self.name.as_str()) {
            return Err(Error::invalid("swarm spec must be named \"default\""));
        }
        let stated = Stated {
            raft: self.raft.or_default(),
            force_rotate: self.ca_config.force_rotate,
        };
        let stated = (stated != Stated::default()).then(|| json!(stated).to_string());
        let heartbeat = self.dispatcher.heartbeat_period;
        let expiry = self.ca_config.node_cert_expiry;
        Ok(ClusterSpec {
            docker: Some(stated.unwrap_or_default()),
            labels: self.labels,
            task_history: self.orchestration.task_history_retention_limit,
            certificate_validity: (expiry != 0).then_some(expiry / SECOND),
            heartbeat_ms: (heartbeat != 0).then(|| millis(heartbeat)),
            autolock: self.encryption_config.auto_lock_managers,
            ..ClusterSpec::default()
        })
    }
}

/// Where the node is. Addresses that say nothing are left to netd.
fn place(advertise: &str, listen: &str, data_path: &str) -> Result<NodePlace> {
    let host = advertise
        .rsplit_once(':')
        .map_or("", |(host, _)| host.trim_matches(['[', ']']));
    if !["", advertise, host].contains(&data_path) {
        return Err(Error::unsupported(
            "netd has no --data-path-addr: packets use the advertised address",
        ));
    }
    let is_default = ["", "0.0.0.0:2377"].contains(&listen);
    Ok(NodePlace {
        advertise_address: (!advertise.is_empty()).then(|| advertise.to_owned()),
        listen_address: (!is_default).then(|| listen.to_owned()),
    })
}

pub(crate) async fn create(
    State(engine): State<Engine>,
    Body(wanted): Body<Init>,
) -> Result<Json<String>> {
    if wanted
        .spec
        .ca_config
        .successor(0)?
        .is_some_and(|it| !it.server.is_empty())
    {
        return Err(Error::unsupported(OWN_CA));
    }
    let mut spec = wanted.spec.wire()?;
    spec.autolock = Some(spec.autolock == Some(true) || wanted.auto_lock_managers);
    spec.address_pools = Some(wanted.default_addr_pool).filter(|it| !it.is_empty());
    spec.subnet_length = Some(wanted.subnet_size).filter(|it| *it != 0);
    spec.data_path_port = Some(wanted.data_path_port).filter(|it| *it != 0);
    let founding = Founding {
        place: place(
            &wanted.advertise_addr,
            &wanted.listen_addr,
            &wanted.data_path_addr,
        )?,
        spec,
        availability: word(&wanted.availability, "availability")?,
        force_new_cluster: wanted.force_new_cluster,
    };
    Ok(Json(engine.client.found(&founding).await?.id))
}

pub(crate) async fn join(
    State(engine): State<Engine>,
    Body(wanted): Body<Join>,
) -> Result<StatusCode> {
    let joining = Joining {
        managers: wanted.remote_addrs,
        token: wanted.join_token,
        availability: word(&wanted.availability, "availability")?,
        place: place(
            &wanted.advertise_addr,
            &wanted.listen_addr,
            &wanted.data_path_addr,
        )?,
    };
    engine.client.join(&joining).await?;
    Ok(StatusCode::OK)
}

pub(crate) async fn leave(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<StatusCode> {
    let force = parameters.is_set("force");
    if force {
        engine.client.force_leave_cluster().await?;
    } else {
        engine.client.leave_cluster().await?;
    }
    Ok(StatusCode::OK)
}

pub(crate) async fn show(State(engine): State<Engine>) -> Result<Json<Value>> {
    /// `docker swarm join-token` prints its command in any case.
    const HIDDEN_TOKEN: &str = "needs-the-role-admin";
    let tokens = match engine.client.join_tokens().await {
        // Roles below `admin` get the rest.
        Err(error) if error.status() == Some(StatusCode::FORBIDDEN.as_u16()) => None,
        tokens => Some(tokens?),
    };
    let tls = tls_info(&engine.client).await?;
    let membership = engine.client.membership().await?;
    let cluster = membership
        .cluster
        .ok_or_else(|| Error::not_found("no such cluster"))?;
    let mut swarm = describe(&cluster, &tls);
    let (worker, manager) = tokens.map_or_else(
        || (HIDDEN_TOKEN.to_owned(), HIDDEN_TOKEN.to_owned()),
        |it| (it.worker, it.manager),
    );
    swarm["JoinTokens"] = json!({"Worker": worker, "Manager": manager});
    Ok(Json(swarm))
}

pub(crate) async fn update(
    State(engine): State<Engine>,
    parameters: Parameters,
    Body(spec): Body<Spec>,
) -> Result<StatusCode> {
    let version = parameters.number("version")?;
    let version = version.ok_or_else(|| Error::invalid("invalid swarm version ''"))?;
    let current = engine.client.membership().await?.cluster;
    let rotations = current.map_or(0, |it| Stated::of(&it.spec).force_rotate);
    let successor = spec.ca_config.successor(rotations)?;
    let spec = spec.wire()?;
    engine
        .client
        .update_cluster(&Change { version, spec })
        .await?;
    for (name, role) in [
        ("rotateWorkerToken", Role::Worker),
        ("rotateManagerToken", Role::Manager),
    ] {
        if parameters.is_set(name) {
            engine.client.rotate_token(role).await?;
        }
    }
    if let Some(successor) = successor {
        engine.client.replace_authority(&successor).await?;
    }
    if parameters.is_set("rotateManagerUnlockKey") {
        engine.client.rotate_unlock_key().await?;
    }
    Ok(StatusCode::OK)
}

pub(crate) async fn unlock(
    State(engine): State<Engine>,
    Body(wanted): Body<Unlock>,
) -> Result<StatusCode> {
    let key = UnlockKey {
        key: wanted.unlock_key,
    };
    if engine.client.membership().await?.state != "locked" {
        return Err(Error::new(StatusCode::CONFLICT, "swarm is not locked"));
    }
    engine.client.unlock(&key).await?;
    Ok(StatusCode::OK)
}

pub(crate) async fn unlock_key(State(engine): State<Engine>) -> Result<Json<Value>> {
    let key = engine.client.unlock_key().await?.key;
    Ok(Json(json!({"UnlockKey": key})))
}

/// The CA of the cluster. Clients compare that of a node with the cluster's.
pub(crate) async fn tls_info(client: &SharedApi) -> Result<Value> {
    let authority = client.authority().await?;
    Ok(json!({
        "TrustRoot": authority.certificate,
        "CertIssuerSubject": authority.subject,
        "CertIssuerPublicKey": authority.public_key,
    }))
}

pub(crate) fn describe(cluster: &Cluster, tls: &Value) -> Value {
    let spec = &cluster.spec;
    let pools = spec.address_pools.as_ref();
    let stated = Stated::of(spec);
    let mut authority =
        json!({"NodeCertExpiry": spec.certificate_validity.unwrap_or_default() * SECOND});
    if stated.force_rotate != 0 {
        authority["ForceRotate"] = json!(stated.force_rotate);
    }
    json!({
        "ID": cluster.id,
        "Version": {"Index": cluster.version},
        "CreatedAt": cluster.created,
        "UpdatedAt": cluster.updated,
        "Spec": {
            "Name": "default",
            "Labels": spec.labels.clone().unwrap_or_default(),
            "Orchestration": {"TaskHistoryRetentionLimit": spec.task_history},
            "Raft": stated.raft,
            "Dispatcher": {"HeartbeatPeriod": nanos(spec.heartbeat_ms.unwrap_or(5_000))},
            "CAConfig": authority,
            "TaskDefaults": {},
            "EncryptionConfig": {"AutoLockManagers": spec.autolock},
        },
        "TLSInfo": tls,
        "RootRotationInProgress": false,
        "DataPathPort": spec.data_path_port,
        "DefaultAddrPool": pools.cloned().unwrap_or_default(),
        "SubnetSize": spec.subnet_length,
    })
}
