use api::Accepted;
use api::cluster::{Change, Scale, Service, ServicePort, ServiceSpec, ServiceVip, UpdateStatus};
use control::command::{self, Origin, Request, Verb};
use control::{Draft, State, TaskState, UpdateState};
use images::Name;
use model::spec::{Capabilities, Container, Mode};
use raft::NotDone;

use super::observation::observe;
use super::spec::{self, Same as _};
use super::{BadSpec, own_ports, timestamp};
use crate::Handle;
use crate::ThisNode;
use crate::list_filter::ListFilter;
use crate::refusal::Refusal;
use crate::server::run_on;

pub(crate) async fn list(
    agent: &ThisNode,
    label: Option<String>,
    prefixes: &[String],
) -> Result<Vec<Service>, Refusal> {
    let filter = ListFilter::new(label.as_deref(), prefixes)?;
    let state = agent.manager()?.latest().await?;
    let services = filter.select(&state, labels).into_iter();
    Ok(services.map(|found| service(&state, found)).collect())
}

/// The labels of a service, and of its containers.
pub(super) const fn labels(service: &control::Service) -> [&api::cluster::Labels; 2] {
    [&service.spec.labels, &service.spec.task.process.labels]
}

pub(crate) async fn show(agent: &ThisNode, name: &str) -> Result<Service, Refusal> {
    let state = agent.manager()?.latest().await?;
    let found = state.find::<control::Service>(name)?;
    Ok(service(&state, &found))
}

/// Converts a client's spec, with the checks that need this node's settings.
pub(super) fn accept(
    agent: &Handle,
    state: &State,
    wanted: &ServiceSpec,
) -> Result<model::spec::ServiceSpec, Refusal> {
    let mut spec = spec::service(state, wanted)?;
    if wanted.docker.is_some() {
        command::order_networks(state, &mut spec);
    }
    own_ports::check(agent, state, &spec)?;
    if let Some(container) = &spec.task.process.container {
        runtime::check_log_patterns(&container.log)
            .map_err(|error| Refusal::Unusable(error.to_string()))?;
    }
    Ok(spec)
}

/// Makes sure that services use networks of the cluster.
pub(super) async fn check_networks(agent: &Handle, spec: &ServiceSpec) -> Result<(), Refusal> {
    if spec.task.networks.is_empty() {
        return Ok(());
    }
    // The node's networks are locked while they are written to disk.
    let containers = agent.containers.clone();
    let own = run_on(&agent.runtime, async move { containers.networks() }).await;
    let mut uses = spec.task.networks.iter();
    match uses.find(|it| own.contains_key(&it.network)) {
        Some(used) => Err(Refusal::Unusable(format!(
            "network {} cannot be used with services. Only networks scoped to the swarm can be used, such as those created \
             with the overlay driver.",
            used.network
        ))),
        None => Ok(()),
    }
}

/// Adds the digest to a new name of the service's image, and returns a warning if tasks may get an old image. A failed lookup is refused.
///
/// Docker's clients add digests themselves where they want them, as with Swarm. Without one each task resolves the tag.
pub(super) async fn resolve_image(
    agent: &Handle,
    stated: &ServiceSpec,
    spec: &mut model::spec::ServiceSpec,
    now: Option<&model::spec::ServiceSpec>,
) -> Result<Option<String>, Refusal> {
    let is_forced = now.is_some_and(|now| now.task.force != spec.task.force);
    let Some(container) = &mut spec.task.process.container else {
        return Ok(None);
    };
    let before = now.and_then(|it| it.task.process.container.as_ref());
    let is_new = before.is_none_or(|it| it.image != container.image);
    if !is_new && !is_forced {
        return Ok(None);
    }
    let name: Name = container.image.parse().map_err(images::Error::from)?;
    let pins = is_new
        && (stated.docker.is_none()
            || now.is_some_and(|now| super::lookup::has_client_failed(stated, now)));
    if let Some(pinned) = agent.images.try_pin(&name) {
        if pins {
            container.image = pinned.short();
        }
        return Ok(moved_tag(agent, &container.image).filter(|_| !is_new));
    }
    let images = agent.images.clone();
    let login = container.login.as_ref().map(workloads::images::credentials);
    // Boxed: the state of a request to a registry would make the future of every caller large.
    if !pins {
        let checking = Box::pin(async move { images.check(&name, login.as_ref()).await });
        return Ok(run_on(&agent.runtime, checking).await?);
    }
    let pinning = Box::pin(super::lookup::pin(images, name, login));
    let warning;
    (container.image, warning) = run_on(&agent.runtime, pinning).await?;
    Ok(warning)
}

/// Renews the digest that a takeover has added, in an update that replaces the tasks. Returns a warning if the tag has moved, or is unknown.
async fn follow_tag(
    agent: &Handle,
    spec: &mut model::spec::ServiceSpec,
    now: &model::spec::ServiceSpec,
) -> Result<Option<String>, Refusal> {
    let replaces = control::restarts_process(&now.task, &spec.task);
    let Some(container) = spec.task.process.container.as_mut().filter(|_| replaces) else {
        return Ok(None);
    };
    let Some((tag, digest)) = container.image.split_once('@') else {
        return Ok(None);
    };
    let name: Name = tag.parse().map_err(images::Error::from)?;
    let images = agent.images.clone();
    let login = container.login.as_ref().map(workloads::images::credentials);
    let pinning = Box::pin(async move { images.pin(&name, login.as_ref()).await });
    let (pinned, fault) = run_on(&agent.runtime, pinning).await?;
    if fault.is_some() {
        return Ok(Some(format!(
            "the service keeps its image: {tag} is neither on a manager nor in a registry"
        )));
    }
    if pinned.ends_with(digest) {
        return Ok(None);
    }
    let notice = format!("{tag} stands for another image now: the tasks get {pinned}");
    container.image = pinned;
    Ok(Some(notice))
}

/// A warning if the tag next to a digest stands for another image on this node.
pub(super) fn moved_tag(agent: &Handle, image: &str) -> Option<String> {
    let (tag, digest) = image.split_once('@')?;
    let loaded = agent.images.try_pin(&tag.parse().ok()?)?.digest()?;
    (loaded.to_string() != digest).then(|| {
        format!("the service keeps another image than {tag}: update it with --image {tag}, or use `netctl stack deploy --pull`")
    })
}

/// Keeps the login for the registry unless there is another: clients do not get it back. Another registry does not get it either.
pub(super) fn keep_login(wanted: &mut model::spec::ServiceSpec, now: &model::spec::ServiceSpec) {
    let registry = |container: &Container| {
        let name = container.image.parse::<Name>().ok();
        name.map(|it| it.registry().to_owned())
    };
    if let Some(now) = &now.task.process.container
        && let Some(container) = &mut wanted.task.process.container
        && container.login.is_none()
        && registry(container) == registry(now)
    {
        container.login.clone_from(&now.login);
    }
}

/// Whether an admission is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Plan,
    Commit { forces_data: bool },
}

const COMMIT: (Origin, Effect) = (Origin::Operator, Effect::Commit { forces_data: false });
pub(super) const PLAN: (Origin, Effect) = (Origin::Operator, Effect::Plan);

const fn origin(stated: &ServiceSpec) -> Origin {
    if stated.of_takeover {
        Origin::Takeover
    } else {
        Origin::Operator
    }
}

/// Has `control` admit a change, with what the nodes know about it.
pub(super) async fn submit(
    agent: &ThisNode,
    state: &State,
    verb: Verb<'_>,
    (origin, effect): (Origin, Effect),
) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let (present, stated) = verb.resolve(state).map_err(NotDone::from)?;
    let observation = observe(agent, state, &[&stated], origin).await;
    let request = Request {
        verb,
        origin,
        forces_data: effect == Effect::Commit { forces_data: true },
        observed: &observation.observed,
    };
    let admit = |draft: &mut Draft| command::admit(draft, request.clone());
    let (id, notes) = if effect == Effect::Plan {
        let admitted = admit(&mut Draft::new(state, manager.now(), 0)).map_err(NotDone::from)?;
        (String::new(), admitted.notes)
    } else {
        let admitted = manager.command(admit).await?;
        (admitted.id.to_string(), admitted.notes)
    };
    let mut warnings = Vec::from_iter(notes.iter().map(ToString::to_string));
    warnings.extend([observation.warnings, observation.other_options].concat());
    if present.is_some_and(|present| command::changes_access(&present.spec, &stated)) {
        warnings.extend(super::gather::unreached(agent, state).await);
    }
    Ok(Accepted { id, warnings })
}

/// Answers as [`create`] does, but looks up no image.
pub(crate) async fn plan(agent: &ThisNode, wanted: &ServiceSpec) -> Result<Accepted, Refusal> {
    let state = agent.manager()?.latest().await?;
    check_networks(agent, wanted).await?;
    let spec = accept(agent, &state, wanted)?;
    submit(
        agent,
        &state,
        Verb::Create(spec),
        (origin(wanted), Effect::Plan),
    )
    .await
}

pub(crate) async fn create(agent: &ThisNode, stated: &ServiceSpec) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let task = &stated.task;
    // The log itself refuses a name that is taken.
    let needs_others =
        task.networks.len() + task.secrets.len() + task.configs.len() + stated.ports.len() > 0;
    let state = if needs_others || !manager.leads() {
        manager.latest().await?
    } else {
        manager.state()
    };
    check_networks(agent, stated).await?;
    let mut wanted = accept(agent, &state, stated)?;
    let warning = resolve_image(agent, stated, &mut wanted, None).await?;
    let effect = Effect::Commit {
        forces_data: stated.force_data,
    };
    let mut accepted = submit(
        agent,
        &state,
        Verb::Create(wanted),
        (origin(stated), effect),
    )
    .await?;
    accepted.warnings.extend(warning);
    Ok(accepted)
}

/// Converts the spec of an update or a canary, and keeps the present settings that clients cannot state.
pub(super) async fn accept_change(
    agent: &Handle,
    state: &State,
    found: &control::Service,
    stated: &ServiceSpec,
) -> Result<model::spec::ServiceSpec, Refusal> {
    check_networks(agent, stated).await?;
    let mut wanted = accept(agent, state, stated)?;
    let task = &stated.task;
    let now = found.spec.task.process.capabilities;
    if task.cap_add.is_none() && task.cap_drop.is_none() {
        wanted.task.process.capabilities = now;
    } else if now == Capabilities::UNLIMITED {
        // It has more than the default, which nothing has said before.
        let drop = task.cap_drop.as_deref().unwrap_or_default();
        let add = task.cap_add.as_deref().unwrap_or_default();
        let changed = now.changed(add, drop).map_err(BadSpec::from)?;
        wanted.task.process.capabilities = changed;
    }
    keep_login(&mut wanted, &found.spec);
    Ok(wanted)
}

pub(crate) async fn update(
    agent: &ThisNode,
    name: &str,
    change: &Change<ServiceSpec>,
) -> Result<Accepted, Refusal> {
    let state = agent.manager()?.latest().await?;
    let found = state.find::<control::Service>(name)?;
    let mut wanted = accept_change(agent, &state, &found, &change.spec).await?;
    let (mut origin, mut stale) = (origin(&change.spec), None);
    let follows_tag = state
        .moved(&found.spec)
        .is_some_and(|moved| moved.follows_tag);
    if follows_tag && origin == Origin::Operator && wanted.image() == found.spec.image() {
        origin = Origin::FollowedTag;
        stale = follow_tag(agent, &mut wanted, &found.spec).await?;
    }
    let warning = resolve_image(agent, &change.spec, &mut wanted, Some(&found.spec)).await?;
    let verb = Verb::Update {
        id: found.id,
        version: change.version,
        spec: wanted,
    };
    let effect = Effect::Commit {
        forces_data: change.spec.force_data,
    };
    let mut accepted = submit(agent, &state, verb, (origin, effect)).await?;
    accepted.warnings.extend(warning.or(stale));
    Ok(accepted)
}

pub(crate) async fn scale(
    agent: &ThisNode,
    name: &str,
    scale: &Scale,
) -> Result<Accepted, Refusal> {
    let state = agent.manager()?.latest().await?;
    let verb = Verb::Scale {
        id: state.find::<control::Service>(name)?.id,
        replicas: scale.replicas,
        keeps_previous: scale.keep_previous,
    };
    submit(agent, &state, verb, COMMIT).await
}

pub(crate) async fn restart(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let state = agent.manager()?.latest().await?;
    let found = state.find::<control::Service>(name)?;
    let mut accepted = submit(agent, &state, Verb::Restart(found.id), COMMIT).await?;
    accepted.warnings.extend(restart_warning(agent, &found));
    Ok(accepted)
}

/// A warning if the new tasks of a restart keep an image that its tag has left.
pub(super) fn restart_warning(agent: &Handle, service: &control::Service) -> Option<String> {
    let container = service.spec.task.process.container.as_ref()?;
    moved_tag(agent, &container.image)
}

pub(crate) async fn roll_back(
    agent: &ThisNode,
    name: &str,
    version: Option<u64>,
) -> Result<Accepted, Refusal> {
    let state = agent.manager()?.latest().await?;
    let id = state.find::<control::Service>(name)?.id;
    submit(agent, &state, Verb::Rollback { id, version }, COMMIT).await
}

pub(super) fn tie(state: &State, service: &str, tie: &control::Tie) -> api::Tie {
    api::Tie {
        service: service.to_owned(),
        source: tie.source.clone(),
        target: tie.target.clone(),
        node: tie.node.clone(),
        is_absent: tie.absence(state).is_some(),
    }
}

/// The numbers of a service's tasks that run, and that are to run.
pub(super) fn task_counts(state: &State, service: &control::Service) -> (u64, u64) {
    let wanted: Vec<_> = state
        .tasks_of(service.id)
        .filter(|it| it.is_wanted() && !state.is_stranded(it))
        .collect();
    let running = wanted
        .iter()
        .filter(|it| it.status.state == TaskState::Running);
    let desired = match service.spec.mode {
        Mode::Replicated { replicas } => replicas,
        Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => wanted.len() as u64,
    };
    (running.count() as u64, desired)
}

pub(super) fn service(state: &State, service: &control::Service) -> Service {
    let (running, desired) = task_counts(state, service);
    let completed = state.tasks_of(service.id).filter(|it| {
        service.spec.mode.is_job()
            && it.iteration == service.iteration
            && it.status.state == TaskState::Complete
    });
    let vip = |it: &control::Vip| ServiceVip {
        network: spec::network_name(state, it.network),
        address: it.address,
    };
    let previous = service.previous.as_ref();
    Service {
        id: service.id.to_string(),
        name: service.spec.name.to_string(),
        version: service.meta.version,
        created: timestamp(service.meta.created),
        updated: timestamp(service.meta.updated),
        running,
        desired,
        completed: completed.count() as u64,
        failed: service.spec.mode.is_job() && control::has_job_failed(state, service),
        iteration: service.iteration,
        spec: spec::wire_service(state, &service.spec),
        previous_spec: previous.map(|spec| spec::wire_service(state, spec)),
        vips: service.endpoint.vips.iter().map(vip).collect(),
        ports: service.endpoint.ports.iter().map(port).collect(),
        update: service.update.as_ref().map(update_status),
        schedule: super::upkeep::schedule(service),
        ties: Vec::from_iter(
            service
                .holding_ties()
                .iter()
                .map(|own| tie(state, service.spec.name.as_str(), own)),
        ),
        canary: super::canary_status::describe(state, service).map(Box::new),
        rebalance: service.rebalance.as_ref().map(|it| api::RebalanceStatus {
            remaining: it.moves.len() as u64,
            error: it.error.clone(),
        }),
    }
}

pub(super) fn port(it: &control::Published) -> ServicePort {
    ServicePort {
        port: it.port.get(),
        target: it.spec.target.get(),
        protocol: it.spec.protocol.same(),
        mode: it.spec.mode.same(),
    }
}

pub(super) fn update_status(update: &control::Update) -> UpdateStatus {
    let state = match update.state {
        UpdateState::Updating => "updating",
        UpdateState::Paused => "paused",
        UpdateState::Completed => "completed",
        UpdateState::RollbackStarted => "rollback_started",
        UpdateState::RollbackPaused => "rollback_paused",
        UpdateState::RollbackCompleted => "rollback_completed",
    };
    UpdateStatus {
        state: state.to_owned(),
        started: timestamp(update.started),
        ended: update.ended.map(timestamp),
        message: update.message.clone(),
    }
}
