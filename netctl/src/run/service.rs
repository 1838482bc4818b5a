//! `netctl service`.

use std::collections::BTreeSet;
use std::io::Write;

use api::cluster::{Change, RegistryLogin, Scale, ServiceSpec};
use api::{Accepted, Client, ClientError, NodeApi as _, Resource};

use super::each::{each, remove_each};
use super::logs::{self, Origin};
use super::print::{self, say, warn};
use super::progress::Reach;
use super::{conflict, image, login, progress, upkeep};
use crate::args::Verbs;
use crate::args::managed::{Detach, ServiceVerb, Tasks};
use crate::args::service::{Create, Update};
use crate::args::value::Pair;
use crate::failure::Failure;
use crate::judge::Goal;
use crate::noun::service::describe;

pub(super) async fn execute(
    client: &Client,
    verb: ServiceVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let is_forced = matches!(&verb, ServiceVerb::Restart { .. })
        || matches!(&verb, ServiceVerb::Update(it) if it.force);
    let (detach, goal, id) = match verb {
        ServiceVerb::Known(Verbs::Ls { list, .. }) => {
            return print::rows(&client.services().await?, &list, out);
        }
        ServiceVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| client.service(name)).await?;
            return found.show(&format, describe, out);
        }
        ServiceVerb::Run { name, detach } => {
            return upkeep::follow_run(client, client.run_job(&name).await?, detach, out).await;
        }
        ServiceVerb::Rebalance {
            services,
            dry_run,
            list,
            detach,
        } => {
            return upkeep::rebalance(
                client,
                &api::RebalanceRequest { services, dry_run },
                &list,
                detach,
                out,
            )
            .await;
        }
        ServiceVerb::Ps(it) => return list_tasks(client, &it, out).await,
        ServiceVerb::Logs(it) => return logs::show(client, Origin::Service, &it, out).await,
        ServiceVerb::Rm(of) => return remove_each(client, Resource::Service, &of.names, out).await,
        ServiceVerb::Scale {
            scales,
            keep_previous,
            detach,
        } => return scale(client, (&scales, keep_previous), detach, out).await,
        ServiceVerb::Restart { name, detach } => (
            detach,
            (Goal::NewSpec, Reach::Nodes),
            accepted(client.restart_service(&name).await?),
        ),
        ServiceVerb::Create(it) => {
            let detach = it.detach;
            let (id, reach) = create(client, *it).await?;
            (detach, (Goal::NewSpec, reach), id)
        }
        ServiceVerb::Update(it) => match update(client, &it).await? {
            (id, _, true) => return say(&[id], out),
            (id, reach, false) => (it.detach, (Goal::NewSpec, reach), id),
        },
        ServiceVerb::Rollback { name, detach } => (
            detach,
            (Goal::Rollback, Reach::Nodes),
            accepted(client.roll_back(&name, None).await?),
        ),
    };
    if is_forced
        && let job = client.service(&id).await?
        && job.schedule.is_some()
    {
        return upkeep::follow_run(client, job, detach, out).await;
    }
    let ids = [id];
    say(&ids, out)?;
    progress::services(client, &ids, goal, detach).await
}

async fn list_tasks(client: &Client, args: &Tasks, out: &mut impl Write) -> Result<(), Failure> {
    let mut services = BTreeSet::new();
    for name in &args.of.names {
        services.insert(client.service(name).await?.id);
    }
    let mut tasks = Vec::new();
    for service in services {
        tasks.extend(client.tasks_of(&service).await?);
    }
    tasks.retain(|it| args.filter.takes(it));
    print::rows(&tasks, &args.list, out)
}

async fn scale(
    client: &Client,
    (scales, keep_previous): (&[Pair<u64>], bool),
    detach: Detach,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let names: Vec<_> = scales.iter().map(|it| it.name.clone()).collect();
    let scale = async |name: &str| {
        let wanted = scales.iter().rfind(|it| it.name == name);
        let replicas = wanted.map_or(0, |it| it.value);
        accepted(
            client
                .scale(
                    name,
                    &Scale {
                        replicas,
                        keep_previous,
                    },
                )
                .await?,
        );
        Ok(format!("{name} scaled to {replicas}"))
    };
    each(&names, scale).await?.report(out)?;
    progress::services(client, &names, (Goal::Scale, Reach::Managers), detach).await
}

/// Returns the ID of the service.
async fn create(client: &Client, args: Create) -> Result<(String, Reach), ClientError> {
    let has_login = args.with_registry_auth;
    let mut spec = args.spec();
    if has_login {
        add_login(&mut spec);
    }
    let id = accepted(client.create_service(&spec).await?);
    Ok((id, Reach::of_creation(&spec)))
}

/// Returns the ID of the service, and whether an earlier update stays paused, as after a change of restrictions.
async fn update(client: &Client, update: &Update) -> Result<(String, Reach, bool), ClientError> {
    let (mut warnings, mut pause, mut reach) = (Vec::new(), None, Reach::Nodes);
    let answer = conflict::retry(async || {
        warnings.clear();
        let service = client.service(&update.name).await?;
        let (version, mut spec) = (service.version, service.spec.clone());
        let before = spec.task.container.as_ref().map(|it| it.image.clone());
        let (mut options, mode) = (update.clone(), spec.mode);
        options.allocated = service.ports;
        warnings = options.apply(&mut spec);
        pause = service
            .update
            .filter(|it| it.state.ends_with("paused") && spec.mode == mode);
        if update.with_registry_auth {
            add_login(&mut spec);
        }
        if update.has_image() {
            image::pin(client, &mut spec, before).await?;
        }
        reach = Reach::of_update(&service.spec, &spec);
        let change = Change { version, spec };
        client.update_service(&service.id, &change).await
    });
    let answer = answer.await;
    warn(&warnings);
    let id = accepted(answer?);
    let stays_paused = pause.is_some() && client.service(&id).await?.update == pause;
    Ok((id, reach, stays_paused))
}

/// Prints the managers' warnings about a service, and returns its ID.
fn accepted(Accepted { id, warnings }: Accepted) -> String {
    warn(&warnings);
    id
}

/// Adds the stored login for the registry of the service's image, if there is one.
pub(super) fn add_login(spec: &mut ServiceSpec) {
    if let Some(container) = &mut spec.task.container {
        let login = login::credentials(&container.image);
        container.login = login.map(|(user, password)| RegistryLogin { user, password });
    }
}
