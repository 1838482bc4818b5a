//! The names, ports and volumes that have not moved. A twin in netd would take their clients, without their data.

use std::collections::BTreeMap;
use std::time::Duration;

use api::NodeApi;
use futures_util::future::select_ok;
use model::spec::SwarmClaim;

use crate::data::stray_volumes;
use crate::engine::Call;
use crate::journal::Journal;
use crate::objects::{Object, items, text};
use crate::spec;
use crate::step::{Request, Step};
use crate::survey::Survey;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Asks the swarm of a journal for the claims of its services. None if no manager answers: the journal's own list has to do then.
pub async fn live_claims(netd: &dyn NodeApi, journal: &[u8]) -> Vec<SwarmClaim> {
    let journal: Journal = serde_json::from_slice(journal).unwrap_or_default();
    if journal.is_final || journal.managers.is_empty() {
        return Vec::new();
    }
    let mut requests = Vec::new();
    for (node, socket) in journal.managers.clone() {
        requests.push(Box::pin(async move {
            let call = Call::get("/services");
            let request = serde_json::to_value(Request {
                socket,
                step: Step::Dockerd(call.clone()),
            })?;
            let answer = netd.migration_step(&node, &request).await?;
            call.read::<Vec<Object>>(serde_json::from_value(answer)?)
        }));
    }
    let Ok(Ok((services, _))) = tokio::time::timeout(TIMEOUT, select_ok(requests)).await else {
        return Vec::new();
    };
    let left = services
        .iter()
        .filter(|it| !journal.has_moved(it.name()) && !spec::is_parked(&it.spec));
    left.flat_map(of_service).collect()
}

/// All claims by service; those of none under an empty name.
pub(crate) fn of_swarm(survey: &Survey) -> BTreeMap<String, Vec<SwarmClaim>> {
    let containers = survey
        .containers()
        .filter(|(_, it)| it.runs() && it.service().is_none());
    let public = containers
        .flat_map(|(_, it)| items(&it.ports))
        .filter(|it| !text(&it["IP"]).starts_with("127."));
    let ports = public.filter_map(|it| {
        Some(SwarmClaim::Port(
            it["PublicPort"].as_u64()?,
            text(&it["Type"]).to_owned(),
        ))
    });
    let devices = stray_volumes(survey)
        .filter(|it| it.1.is_device())
        .map(|(_, it)| SwarmClaim::Volume(it.name.clone()));
    let services = survey
        .services
        .iter()
        .map(|it| (it.name().to_owned(), of_service(it)));
    services
        .chain([(
            String::new(),
            lasting(survey).chain(ports).chain(devices).collect(),
        )])
        .collect()
}

/// The claims that outlive the swarm.
pub(crate) fn lasting(survey: &Survey) -> impl Iterator<Item = SwarmClaim> {
    let volumes = stray_volumes(survey)
        .filter(|it| !it.1.is_device())
        .map(|(_, it)| SwarmClaim::Volume(it.name.clone()));
    volumes.chain(
        survey
            .nodes
            .iter()
            .map(|it| SwarmClaim::Node(it.id.clone())),
    )
}

fn of_service(service: &Object) -> Vec<SwarmClaim> {
    let ports = items(&service.endpoint["Ports"]).iter().filter_map(|it| {
        Some(SwarmClaim::Port(
            it["PublishedPort"].as_u64()?,
            text(&it["Protocol"]).to_owned(),
        ))
    });
    let volumes = spec::named_volumes(&service.spec)
        .map(|it| SwarmClaim::Volume(text(&it["Source"]).to_owned()));
    ports
        .chain(volumes)
        .chain([SwarmClaim::Service(service.name().to_owned())])
        .collect()
}
