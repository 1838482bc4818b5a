//! Services.

use api::cluster::{self as wire, Change};
use api::{PortMode, Resource, Timestamp};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::image::login::from_headers as login;
use crate::json::Body;
use crate::names::Names;
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::{EndpointSpec, PortConfig, ServiceSpec};

/// Size of most services as JSON.
const SIZE: usize = 1 << 10;

pub(crate) async fn list(State(engine): State<Engine>, parameters: Parameters) -> Result<Response> {
    let modes = ["global", "global-job", "replicated", "replicated-job"];
    let filters = parameters
        .filters(&["id", "label", "mode", "name", "runtime"])?
        .restrict("mode", &modes)?;
    let has_status = parameters.is_set("status");
    let prefixes = filters.prefixes(&["id", "name"]);
    let services = engine
        .client
        .list_services(filters.stated_label(), prefixes)
        .await?;
    let names = Names::read(&engine.client, &services, &[]).await?;
    let services = services.iter().filter(|it| {
        filters.any("id", |id| it.id.starts_with(id))
            && filters.any("name", |name| it.name.starts_with(name))
            && filters.any("mode", |mode| it.spec.mode.as_str() == mode)
            && filters.any("runtime", |runtime| runtime == "container")
            && filters.labels("label", &it.spec.labels)
    });
    let services = services.map(|it| Shown {
        service_status: has_status.then_some(ServiceStatus {
            running_tasks: it.running,
            desired_tasks: desired_tasks(it),
            completed_tasks: it.completed,
        }),
        ..Shown::new(it, &names)
    });
    let mut text = Vec::with_capacity(services.size_hint().1.unwrap_or_default() * SIZE);
    text.push(b'[');
    for (number, service) in services.enumerate() {
        if number > 0 {
            text.push(b',');
        }
        // Services always have a JSON form, and memory can always be written.
        let _ = serde_json::to_writer(&mut text, &service);
    }
    text.push(b']');
    let kind = [("content-type", "application/json")];
    Ok((kind, text).into_response())
}

/// For a replicated job Docker counts the tasks that may run at once, also after its end.
const fn desired_tasks(service: &wire::Service) -> u64 {
    match service.spec.mode {
        wire::Mode::ReplicatedJob { concurrent, .. } => concurrent,
        wire::Mode::Replicated { .. } | wire::Mode::Global | wire::Mode::GlobalJob => {
            service.desired
        }
    }
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let found = engine.client.service(&name).await?;
    let names = Names::read(&engine.client, std::slice::from_ref(&found), &[]).await?;
    let shown = Shown::new(&found, &names);
    if !parameters.is_set("insertDefaults") {
        return Ok(Json(shown).into_response());
    }
    let mut shown = json!(shown);
    add_defaults(&mut shown["Spec"], defaults());
    Ok(Json(shown).into_response())
}

/// Settings of services that were not stated.
fn defaults() -> Value {
    let update = json!({
        "Parallelism": 1, "FailureAction": "pause", "Monitor": 5_000_000_000_u64, "MaxFailureRatio": 0, "Order": "stop-first",
    });
    json!({
        "TaskTemplate": {
            "ContainerSpec": {"StopGracePeriod": 10_000_000_000_u64, "DNSConfig": {}},
            "Resources": {"Limits": {}, "Reservations": {}},
            "RestartPolicy": {"Condition": "any", "Delay": 5_000_000_000_u64, "MaxAttempts": 0},
            "Placement": {},
        },
        "UpdateConfig": update, "RollbackConfig": update, "EndpointSpec": {"Mode": "vip"},
    })
}

/// Adds fields that are missing, in inner objects, too.
fn add_defaults(stated: &mut Value, defaults: Value) {
    match (stated, defaults) {
        (Value::Object(stated), Value::Object(defaults)) => {
            for (name, default) in defaults {
                add_defaults(stated.entry(name).or_insert(Value::Null), default);
            }
        }
        (stated @ Value::Null, default) => *stated = default,
        _ => {}
    }
}

/// netd's own parameter for [`api::cluster::ServiceSpec::of_takeover`].
const OF_TAKEOVER: &str = "takeover";

pub(crate) async fn create(
    State(engine): State<Engine>,
    parameters: Parameters,
    headers: HeaderMap,
    Body(mut spec): Body<ServiceSpec>,
) -> Result<Response> {
    if spec.name.is_empty() {
        // Always with a number: managers check the name only later.
        spec.name = api::free_name(|| fastrand::u128(..), |it| it.ends_with(char::is_numeric));
    }
    let mut spec = spec.wire(login(&headers)?)?;
    spec.of_takeover = parameters.get(OF_TAKEOVER).is_some();
    let created = engine
        .client
        .create_service(&spec)
        .await
        .map_err(Error::of_managers)?;
    let answer = Created {
        id: created.id,
        warnings: created.warnings,
    };
    Ok((StatusCode::CREATED, Json(answer)).into_response())
}

/// netd's own: the refusal or the warnings that a takeover would get from `create`.
pub(crate) async fn plan(
    State(engine): State<Engine>,
    Body(spec): Body<ServiceSpec>,
) -> Result<Json<Value>> {
    let mut spec = spec.wire(None)?;
    spec.of_takeover = true;
    let planned = engine.client.plan_service(&spec).await;
    Ok(Json(
        json!({"Warnings": planned.map_err(Error::of_managers)?.warnings}),
    ))
}

pub(crate) async fn update(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
    headers: HeaderMap,
    Body(spec): Body<ServiceSpec>,
) -> Result<Json<Value>> {
    let version = parameters.number("version")?;
    let version = version.ok_or_else(|| Error::invalid("invalid service version ''"))?;
    if parameters.get("rollback") == Some("previous") {
        let accepted = engine
            .client
            .roll_back(&name, Some(version))
            .await
            .map_err(Error::of_managers)?;
        return Ok(Json(json!({"Warnings": accepted.warnings})));
    }
    let current = engine.client.service(&name).await?;
    let mut spec = spec.apply_to(&current.spec, login(&headers)?)?;
    spec.of_takeover = parameters.get(OF_TAKEOVER).is_some();
    let change = Change { version, spec };
    let updated = engine.client.update_service(&name, &change).await;
    let warnings = updated.map_err(Error::of_managers)?.warnings;
    Ok(Json(json!({"Warnings": warnings})))
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    engine
        .client
        .remove(Resource::Service, &name)
        .await
        .map_err(Error::of_managers)?;
    Ok(StatusCode::OK)
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Created {
    #[serde(rename = "ID")]
    id: String,
    warnings: Vec<String>,
}

/// A service as clients see it.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shown<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    version: Version,
    created_at: Timestamp,
    updated_at: Timestamp,
    spec: ServiceSpec,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_spec: Option<ServiceSpec>,
    endpoint: Endpoint,
    #[serde(skip_serializing_if = "Option::is_none")]
    update_status: Option<UpdateStatus<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_status: Option<ServiceStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    job_status: Option<JobStatus>,
}

/// The last start of a job.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct JobStatus {
    job_iteration: Version,
    last_execution: Timestamp,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    index: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Endpoint {
    spec: EndpointSpec,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<PortConfig>,
    #[serde(rename = "VirtualIPs", skip_serializing_if = "Vec::is_empty")]
    virtual_ips: Vec<VirtualIp>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct VirtualIp {
    #[serde(rename = "NetworkID")]
    network_id: String,
    addr: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct UpdateStatus<'a> {
    state: &'a str,
    started_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    completed_at: Option<Timestamp>,
    message: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceStatus {
    running_tasks: u64,
    desired_tasks: u64,
    completed_tasks: u64,
}

impl<'a> Shown<'a> {
    fn new(it: &'a wire::Service, names: &Names) -> Self {
        let spec = ServiceSpec::show(&it.spec, names);
        let previous = it.previous_spec.as_ref();
        // Published ports need no VIP here. Docker shows one first, and Prometheus finds no service without any.
        let is_published = it.ports.iter().any(|it| it.mode == PortMode::Ingress);
        let ingress = names.ingress().filter(|_| is_published);
        let own = it
            .vips
            .iter()
            .map(|vip| (vip.network.as_str(), vip.address));
        let vips = ingress.into_iter().chain(own);
        let vips = vips.map(|(network, address)| VirtualIp {
            network_id: names.network(network),
            addr: names.with_prefix(network, address),
        });
        let endpoint = spec.endpoint_spec.clone().unwrap_or_default();
        let ports = it.ports.iter().map(PortConfig::allocated);
        Self {
            id: &it.id,
            version: Version { index: it.version },
            created_at: it.created,
            updated_at: it.updated,
            endpoint: Endpoint {
                ports: ports.map(|it| it.named(&endpoint)).collect(),
                spec: endpoint,
                virtual_ips: vips.collect(),
            },
            spec,
            previous_spec: previous.map(|it| ServiceSpec::show(it, names)),
            update_status: update_status(it),
            service_status: None,
            job_status: is_job(&it.spec).then_some(JobStatus {
                job_iteration: Version {
                    index: it.iteration,
                },
                last_execution: it.updated,
            }),
        }
    }
}

/// A deploy does not run a scheduled job. Docker's client would wait for a run unless the update is complete.
fn update_status(service: &wire::Service) -> Option<UpdateStatus<'_>> {
    let schedule = service.schedule.as_ref();
    if schedule.is_some_and(|schedule| schedule.running_since.is_none()) {
        return Some(UpdateStatus {
            state: "completed",
            started_at: service.updated,
            completed_at: Some(service.updated),
            message: "the job waits for its next run",
        });
    }
    service.update.as_ref().map(|update| UpdateStatus {
        state: &update.state,
        started_at: update.started,
        completed_at: update.ended,
        message: &update.message,
    })
}

pub(crate) const fn is_job(spec: &wire::ServiceSpec) -> bool {
    matches!(
        spec.mode,
        wire::Mode::ReplicatedJob { .. } | wire::Mode::GlobalJob
    )
}
