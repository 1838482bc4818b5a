//! Converts the spec of a stack to the revision that `control` deploys.

use std::collections::BTreeSet;
use std::fmt::Display;

use api::StackStep;
use api::cluster::DataSpec;
use control::command::{VERSION_LABEL, stack_members};
use control::{Config, Draft, Meta, Network, Revision, STACK_LABEL, Secret, State, Stored};
use model::Port;
use model::spec::{Labels, PublishSpec, ServiceSpec, Source};

use crate::ThisNode;
use crate::managed::data::{config_spec, secret_spec};
use crate::managed::{service, spec};
use crate::refusal::Refusal;

/// The whole stack of a step. Its images are not looked up yet.
pub(super) async fn revision(
    agent: &ThisNode,
    state: &State,
    name: &str,
    step: &StackStep,
) -> Result<Revision, Refusal> {
    check(name, step)?;
    let stack = &step.spec;
    let own = |labels: &mut Labels| drop(labels.insert(STACK_LABEL.to_owned(), name.to_owned()));
    // Services refer to objects by name. In this draft, which is never committed, those of the stack exist already.
    let mut draft = Draft::new(state, state.time(), fastrand::u128(..));
    let mut revision = Revision::default();
    let meta = Meta::default();
    for network in &stack.networks {
        let mut spec = spec::network(network.clone()).map_err(about("network", &network.name))?;
        own(&mut spec.labels);
        let network = Network {
            id: draft.new_id(),
            meta,
            spec,
            vni: None,
            subnets: Vec::new(),
        };
        revision.networks.push(shadow(&mut draft, network));
    }
    let data = |spec: &DataSpec| {
        let mut spec = spec.clone();
        own(&mut spec.labels);
        spec
    };
    for spec in stack.secrets.iter().map(data).map(secret_spec) {
        let id = draft.new_id();
        revision
            .secrets
            .push(shadow(&mut draft, Secret { id, meta, spec }));
    }
    for spec in stack.configs.iter().map(data).map(config_spec) {
        let id = draft.new_id();
        revision
            .configs
            .push(shadow(&mut draft, Config { id, meta, spec }));
    }
    let members = stack_members::<control::Service>(state, name);
    for stated in &stack.services {
        if step.services.contains(&stated.name) {
            let checked = service::check_networks(agent, stated).await;
            checked.map_err(about("service", &stated.name))?;
        }
        let mut spec =
            service::accept(agent, &draft, stated).map_err(about("service", &stated.name))?;
        own(&mut spec.labels);
        if let Some(now) = state.named::<control::Service>(&stated.name) {
            service::keep_login(&mut spec, &now.spec);
            keep_restrictions(&mut spec, &now.spec);
            keep_tie(&mut spec, &now.spec);
        }
        // A port may pass to another service, as by a rename.
        for other in members
            .iter()
            .filter(|it| it.spec.name.as_str() != stated.name)
        {
            for port in spec
                .endpoint
                .ports
                .iter_mut()
                .filter(|it| it.published.is_some())
            {
                let mut known = other.spec.endpoint.ports.iter();
                let mut stated = stack
                    .services
                    .iter()
                    .filter(|it| it.name == other.spec.name.as_str())
                    .flat_map(|it| &it.ports);
                let is_kept = stated.any(|it| it.port == port.published.map(Port::get));
                if let Some(known) = known.find(|it| {
                    !is_kept && (it.published, it.protocol) == (port.published, port.protocol)
                }) {
                    restrict(port, known);
                }
            }
        }
        revision.services.push(spec);
    }
    Ok(revision)
}

/// Keeps a service on the node of its directories when the files name those by their absolute paths, as `stack config` does.
fn keep_tie(spec: &mut ServiceSpec, now: &ServiceSpec) {
    const OF_SYSTEM: [&str; 6] = ["/dev", "/etc/", "/proc", "/run/", "/sys", "/var/run/"];
    let written = |spec: &ServiceSpec| {
        let mounts = spec.task.process.container.iter().flat_map(|it| &it.mounts);
        let paths = mounts
            .filter(|it| it.creates_source && !it.is_read_only)
            .filter_map(|it| match &it.source {
                Source::Bind { path, .. } => Some(path.clone())
                    .filter(|path| OF_SYSTEM.iter().all(|it| !path.starts_with(it))),
                Source::Volume { .. } | Source::Memory { .. } => None,
            });
        BTreeSet::from_iter(paths)
    };
    if let Some((tie, label)) = now.tie().zip(now.labels.get(ServiceSpec::DATA_DIRS))
        && !spec.is_pinned()
        && !written(spec).is_disjoint(&written(now))
    {
        spec.task.placement.constraints.push(tie.clone());
        spec.labels
            .insert(ServiceSpec::DATA_DIRS.to_owned(), label.clone());
    }
}

/// Keeps the lists of allowed clients and the rate limits of ports, which a file cannot state but for the node itself.
fn keep_restrictions(spec: &mut ServiceSpec, now: &ServiceSpec) {
    for port in &mut spec.endpoint.ports {
        let is_same = |it: &PublishSpec| it.published == port.published;
        let alike = now.endpoint.ports.iter().filter(|it| {
            it.protocol == port.protocol
                && (it.target == port.target || it.published.is_some() && is_same(it))
        });
        if let Some(known) = alike.max_by_key(|it| (is_same(it), !it.from.is_empty())) {
            restrict(port, known);
        }
    }
}

fn restrict(port: &mut PublishSpec, known: &PublishSpec) {
    port.rate = port.rate.or(known.rate);
    if port.from.is_empty() && known.from.iter().any(|it| !it.ip().is_loopback()) {
        port.from = known.from.clone();
    }
}

/// Puts an object into the draft in place of the one with its name.
fn shadow<T: Stored>(draft: &mut Draft, object: T) -> T {
    let name = object.name().unwrap_or_default();
    if let Some(id) = draft.named::<T>(name).map(|it| it.id()) {
        draft.remove::<T>(id);
    }
    draft.put(object.clone());
    object
}

fn about<E: Display>(noun: &str, name: &str) -> impl FnOnce(E) -> Refusal {
    move |error| Refusal::Unusable(format!("{noun} {name}: {error}"))
}

pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    if name.trim().is_empty() || name.contains(char::is_control) {
        return Err(Refusal::Unusable(format!("{name:?} is no name of a stack")));
    }
    Ok(())
}

/// Refuses a step that contradicts itself.
fn check(name: &str, step: &StackStep) -> Result<(), Refusal> {
    let stack = &step.spec;
    check_name(name)?;
    let services = unique("service", stack.services.iter().map(|it| &it.name))?;
    unique("network", stack.networks.iter().map(|it| &it.name))?;
    for (noun, all) in [("secret", &stack.secrets), ("config", &stack.configs)] {
        unique(noun, all.iter().map(|it| &it.name))?;
        if let Some(it) = all.iter().find(|it| it.labels.contains_key(VERSION_LABEL)) {
            return Err(about(noun, &it.name)(format!(
                "the label {VERSION_LABEL} is reserved"
            )));
        }
    }
    if let Some(local) = stack.networks.iter().find(|it| it.local) {
        return Err(about("network", &local.name)(
            "a stack has only networks of the cluster",
        ));
    }
    let mut named = step.services.iter().chain(&step.resolve).chain(&step.rerun);
    match named.find(|it| !services.contains(it)) {
        Some(unknown) => Err(about("service", unknown)("the stack has no such service")),
        None => Ok(()),
    }
}

fn unique<'a>(
    noun: &str,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<BTreeSet<&'a String>, Refusal> {
    let mut seen = BTreeSet::new();
    match names.find(|it| !seen.insert(*it)) {
        Some(name) => Err(about(noun, name)("the stack has it twice")),
        None => Ok(seen),
    }
}
