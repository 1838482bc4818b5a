//! Tasks.

use std::collections::{BTreeMap, BTreeSet};

use api::{ClientError, cluster as wire};
use axum::Json;
use axum::extract::{Path, State};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::names::Names;
use crate::query::{Filters, Parameters};
use crate::server::Engine;
use crate::service::is_job;
use crate::spec::{PortConfig, ServiceSpec};

const FILTERS: [&str; 8] = [
    "_up-to-date",
    "desired-state",
    "id",
    "label",
    "name",
    "node",
    "runtime",
    "service",
];

/// States in which a task has no container yet, or never gets one.
const WITHOUT_CONTAINER: [&str; 6] = [
    "new",
    "pending",
    "assigned",
    "accepted",
    "preparing",
    "rejected",
];

pub(crate) async fn list(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let states = [
        "new",
        "pending",
        "assigned",
        "accepted",
        "preparing",
        "ready",
        "starting",
        "running",
        "complete",
        "shutdown",
        "failed",
        "rejected",
        "remove",
        "orphaned",
    ];
    let filters = parameters
        .filters(&FILTERS)?
        .restrict("desired-state", &states)?;

    let mut nodes = Vec::new();
    for name in filters.values("node") {
        nodes.push(match name.as_str() {
            "self" => engine.client.membership().await?.node_id,
            name => engine.client.node(name).await?.id,
        });
    }
    let (services, tasks) = read(&engine, &filters, &nodes).await?;
    let view = View::new(&engine, services, &tasks).await?;
    let tasks = tasks.iter().filter(|it| {
        // Attachments without a service are no containers.
        !it.service_id.is_empty()
            // `docker service scale` and `update` would count these as replicas.
            && !it.is_canary()
            && filters.any("id", |id| it.id.starts_with(id))
            && filters.any("name", |name| it.name.starts_with(name))
            && filters.any("node", |_| nodes.contains(&it.node_id))
            && filters.any("desired-state", |state| match state {
                "running" => ["running", "ready"].contains(&it.desired_state.as_str()),
                "accepted" => it.desired_state == "ready",
                state => it.desired_state == state,
            })
            && filters.any("_up-to-date", |_| it.up_to_date)
            && filters.any("runtime", |runtime| runtime == "container")
            && filters.labels("label", view.labels(it))
    });
    Ok(Json(tasks.map(|it| view.task(it)).collect()))
}

/// The tasks that may pass the filters of services, nodes and labels, and their services. Proxies ask for each service in turn.
async fn read(
    engine: &Engine,
    filters: &Filters,
    nodes: &[String],
) -> Result<(Vec<wire::Service>, Vec<wire::Task>)> {
    let (client, names, label) = (
        &engine.client,
        filters.values("service"),
        filters.stated_label(),
    );
    if names.is_empty() && nodes.is_empty() {
        let services = client.list_services(label.clone(), &[]).await?;
        return Ok((services, client.list_tasks(None, None, label).await?));
    }
    if names.is_empty() {
        let mut tasks = Vec::new();
        for node in BTreeSet::from_iter(nodes) {
            tasks.extend(
                client
                    .list_tasks(None, Some(node.clone()), label.clone())
                    .await?,
            );
        }
        tasks.retain(|task| !task.service_id.is_empty());
        let ids = Vec::from_iter(BTreeSet::from_iter(
            tasks.iter().map(|task| task.service_id.clone()),
        ));
        let services = if ids.is_empty() {
            Vec::new()
        } else {
            client.list_services(None, &ids).await?
        };
        return Ok((services, tasks));
    }
    let (mut services, mut tasks) = (Vec::<wire::Service>::new(), Vec::new());
    for name in names {
        let service = client.service(name).await?;
        if services.iter().all(|it| it.id != service.id) {
            tasks.extend(client.tasks_of(&service.id).await?);
            services.push(service);
        }
    }
    Ok((services, tasks))
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>> {
    let found = engine.client.task(&name).await?;
    if found.service_id.is_empty() {
        return Err(Error::not_found(format!("task {name} not found")));
    }
    let services = match engine.client.service(&found.service_id).await {
        // Tasks outlive their service while they end.
        Err(ClientError::Refused { status: 404, .. }) => Vec::new(),
        service => vec![service?],
    };
    let view = View::new(&engine, services, std::slice::from_ref(&found)).await?;
    Ok(Json(view.task(&found)))
}

/// What tasks refer to.
struct View {
    names: Names,
    services: BTreeMap<String, (wire::ServiceSpec, Value)>,
}

impl View {
    async fn new(
        engine: &Engine,
        services: Vec<wire::Service>,
        tasks: &[wire::Task],
    ) -> Result<Self> {
        let names = Names::read(&engine.client, &services, tasks).await?;
        let used: BTreeSet<_> = tasks.iter().map(|it| &it.service_id).collect();
        let services = services.into_iter().filter(|it| used.contains(&it.id));
        let template = |it: wire::Service| {
            let template = json!(ServiceSpec::show(&it.spec, &names).task_template);
            (it.id, (it.spec, template))
        };
        let services = services.map(template).collect();
        Ok(Self { names, services })
    }

    fn labels(&self, task: &wire::Task) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        let service = self.services.get(&task.service_id);
        service.map_or(&NONE, |(spec, _)| &spec.task.labels)
    }

    fn task(&self, it: &wire::Task) -> Value {
        let service = self.services.get(&it.service_id);
        let spec = match &it.spec {
            Some(own) => {
                let service = wire::ServiceSpec {
                    task: (**own).clone(),
                    ..wire::ServiceSpec::default()
                };
                json!(ServiceSpec::of(&service, &self.names).task_template)
            }
            None => {
                let mut spec = service.map_or_else(|| json!({}), |(_, template)| template.clone());
                // The service may have changed since it was read.
                spec["ContainerSpec"]["Image"] = json!(it.image);
                spec
            }
        };
        let mut status = json!({
            "Timestamp": it.since,
            "State": it.state,
            "Message": it.message,
            "PortStatus": {},
        });
        if it.state == "running" && !it.host_ports.is_empty() {
            let ports: Vec<_> = it.host_ports.iter().map(PortConfig::allocated).collect();
            status["PortStatus"]["Ports"] = json!(ports);
        }
        if !it.error.is_empty() {
            status["Err"] = json!(it.error);
        }
        if !it.container_id.is_empty() && !WITHOUT_CONTAINER.contains(&it.state.as_str()) {
            status["ContainerStatus"] = json!({
                "ContainerID": it.container_id,
                "PID": it.pid.unwrap_or_default(),
                "ExitCode": it.exit.map_or(0, |code| if code < 0 { 128 - code } else { code }),
            });
        }
        let attachments = it.networks.iter().map(|place| {
            let addresses = place.addresses.iter();
            let addresses = addresses.map(|it| self.names.with_prefix(&place.network, *it));
            json!({
                "Network": {
                    "ID": self.names.network(&place.network),
                    "Spec": {"Name": place.network},
                },
                "Addresses": addresses.collect::<Vec<_>>(),
            })
        });
        let mut task = json!({
            "ID": it.id,
            "Version": {"Index": it.version},
            "CreatedAt": it.created,
            "UpdatedAt": it.updated,
            "Labels": {},
            "Spec": spec,
            "ServiceID": it.service_id,
            "NodeID": it.node_id,
            "Status": status,
            "DesiredState": it.desired_state,
            "NetworksAttachments": attachments.collect::<Vec<_>>(),
        });
        // Docker counts the tasks of jobs from 0, which it omits.
        let is_job = service.is_some_and(|(spec, _)| is_job(spec));
        let slot = it.slot.saturating_sub(u64::from(is_job));
        if slot != 0 {
            task["Slot"] = json!(slot);
        }
        if is_job {
            task["JobIteration"] = json!({"Index": it.iteration});
        }
        task
    }
}
