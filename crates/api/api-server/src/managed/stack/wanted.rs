//! Converts the spec of a stack to the revision that `control` deploys.

use std::collections::BTreeSet;
use std::fmt::Display;

use api::StackStep;
use api::cluster::DataSpec;
use control::command::VERSION_LABEL;
use control::{Config, Draft, Meta, Network, Revision, STACK_LABEL, Secret, State, Stored};
use model::spec::Labels;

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
        }
        revision.services.push(spec);
    }
    Ok(revision)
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
        return Err(Refusal::Unusable(format!(
            "{name:?} is not a valid name for a stack"
        )));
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
            "a stack cannot have a local network: use an overlay network",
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
