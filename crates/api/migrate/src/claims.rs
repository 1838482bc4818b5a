//! The names, ports and volumes that have not moved. A twin in netd would take their clients, without their data.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use api::NodeApi;
use futures_util::future::join_all;
use model::spec::SwarmClaim;

use crate::data::stray_volumes;
use crate::journal::{Group, Journal};
use crate::objects::{Container, Object, items, text};
use crate::spec;
use crate::step::{Holdings, Request, Step};
use crate::survey::Survey;

/// The claims of dockerd as they are now.
#[derive(Debug, Default)]
pub struct LiveClaims {
    /// Those of services and containers.
    pub used: Vec<SwarmClaim>,
    /// The volumes that have files.
    pub volumes: Vec<String>,
    /// The IDs of the nodes without an answer. The journal's own list has to do for them.
    pub silent: Vec<String>,
}

/// Asks each dockerd of a journal.
pub async fn live_claims(netd: &dyn NodeApi, journal: &str, timeout: Duration) -> LiveClaims {
    let journal = Journal::parse(journal).unwrap_or_default();
    let mut requests = Vec::new();
    for (node, socket) in &journal.sockets {
        requests.push(tokio::time::timeout(
            timeout,
            holdings(netd, node, socket.clone()),
        ));
    }
    let answers = join_all(requests).await;
    let mut claims = LiveClaims::default();
    for (node, answer) in journal.sockets.keys().zip(answers) {
        let Ok(Some(found)) = answer else {
            // After `finish` it is meant to go.
            claims
                .silent
                .extend((!journal.is_final).then(|| node.clone()));
            continue;
        };
        let left = found
            .services
            .iter()
            .filter(|it| !journal.has_moved(&it.id) && !spec::is_parked(&it.spec));
        claims.used.extend(
            left.flat_map(of_service)
                .chain(found.containers.iter().flat_map(of_container)),
        );
        // `finish` has given netd those on devices.
        let left = found
            .volumes
            .into_iter()
            .filter(|it| it.holds_data() && !(journal.is_final && it.is_device()));
        claims.volumes.extend(left.map(|it| it.name));
    }
    let moved = Vec::from_iter(
        journal
            .groups
            .iter()
            .flat_map(Group::volumes)
            .map(|it| &it.name),
    );
    claims.volumes.retain(|it| !moved.contains(&it));
    claims
}

async fn holdings(netd: &dyn NodeApi, node: &str, socket: PathBuf) -> Option<Holdings> {
    let request = serde_json::to_value(Request {
        socket,
        step: Step::Holdings,
    })
    .ok()?;
    serde_json::from_value(netd.migration_step(node, &request).await.ok()?).ok()?
}

/// All claims by the IDs of their services; those of none under an empty one.
pub(crate) fn of_swarm(survey: &Survey) -> BTreeMap<String, Vec<SwarmClaim>> {
    let ports = survey.containers().flat_map(|it| of_container(it.1));
    let devices = stray_volumes(survey)
        .filter(|it| it.1.is_device())
        .map(|(_, it)| SwarmClaim::Volume(it.name.clone()));
    let services = survey.services.iter().map(|service| {
        let networks = survey
            .networks_of(service)
            .filter(|it| it["Driver"] == "overlay");
        let mut claims = of_service(service);
        claims.extend(networks.map(|it| SwarmClaim::Network(text(&it["Name"]).to_owned())));
        (service.id.clone(), claims)
    });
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

fn of_container(container: &Container) -> impl Iterator<Item = SwarmClaim> {
    let is_standalone = container.runs() && container.service().is_none();
    let public = items(&container.ports)
        .iter()
        .filter(move |it| is_standalone && !text(&it["IP"]).starts_with("127."));
    public.filter_map(|it| {
        Some(SwarmClaim::Port(
            it["PublicPort"].as_u64()?,
            text(&it["Type"]).to_owned(),
        ))
    })
}
