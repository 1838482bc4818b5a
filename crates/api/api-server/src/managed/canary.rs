//! The commands for canaries.

use api::Accepted;
use api::cluster::{Canaries, Canary, CanaryOptions, CanaryStart};
use control::{CanarySettings, Key, Service, command};
use model::Id;

use super::canary_status::describe;
use super::service::{accept_change, resolve_image};
use super::{gather, http_traffic};
use crate::ThisNode;
use crate::refusal::Refusal;

const DEFAULTS: CanarySettings = CanarySettings {
    replicas: 1,
    share: 10,
    max_errors: None,
};

pub(crate) async fn list(agent: &ThisNode) -> Result<Canaries, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut services = Vec::from_iter(state.candidates::<Service>(Key::Canary));
    services.sort_by(|one, other| one.spec.name.as_str().cmp(other.spec.name.as_str()));
    let routed: Vec<String> = services
        .iter()
        .filter(|service| service.spec.labels.contains_key(api::ROUTES_LABEL))
        .map(|service| service.spec.name.to_string())
        .collect();
    let (counters, warnings) = if routed.is_empty() {
        (Vec::new(), Vec::new())
    } else {
        http_traffic::collect(agent, &state, &routed).await
    };
    let canaries = services.into_iter().filter_map(|service| {
        let canary = describe(&state, service)?;
        let is_routed = routed.contains(&canary.service);
        let traffic = is_routed.then(|| http_traffic::of_canary(&state, service, &counters));
        Some(Canary { traffic, ..canary })
    });
    Ok(Canaries {
        canaries: canaries.collect(),
        warnings,
    })
}

pub(crate) async fn start(
    agent: &ThisNode,
    name: &str,
    start: &CanaryStart,
) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let found = state.find::<Service>(name)?;
    let mut spec = accept_change(agent, &state, &found, &start.spec).await?;
    let warning = resolve_image(agent, &start.spec, &mut spec, Some(&found.spec)).await?;
    let settings = apply(start.options, DEFAULTS);
    let starting = manager.command(|draft| {
        command::start_canary(draft, found.id, start.version, spec.clone(), settings)
    });
    let notes = starting.await?;
    let warnings = notes.iter().map(ToString::to_string).chain(warning);
    Ok(accepted(found.id, warnings.collect()))
}

pub(crate) async fn update(
    agent: &ThisNode,
    name: &str,
    options: &CanaryOptions,
) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let updating = manager.command(|draft| {
        let service = draft.find::<Service>(name)?;
        // `control` refuses a service without a canary.
        let present = service.canary.as_ref();
        let present = present.map_or(DEFAULTS, |canary| canary.settings);
        command::update_canary(draft, service.id, apply(*options, present))?;
        Ok(service.id)
    });
    Ok(accepted(updating.await?, Vec::new()))
}

pub(crate) async fn promote(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let promoting = manager.command(|draft| {
        let before = draft.find::<Service>(name)?;
        let admitted = command::promote_canary(draft, before.id)?;
        let after = draft.find::<Service>(name)?;
        Ok((admitted, command::changes_access(&before.spec, &after.spec)))
    });
    let (admitted, changes_access) = promoting.await?;
    let mut warnings = Vec::from_iter(admitted.notes.iter().map(ToString::to_string));
    if changes_access {
        warnings.extend(gather::unreached(agent, &manager.state()).await);
    }
    Ok(accepted(admitted.id, warnings))
}

pub(crate) async fn abort(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let aborting = manager.command(|draft| {
        let id = draft.find::<Service>(name)?.id;
        command::abort_canary(draft, id)?;
        Ok(id)
    });
    Ok(accepted(aborting.await?, Vec::new()))
}

fn apply(options: CanaryOptions, present: CanarySettings) -> CanarySettings {
    let kept_limit = present.max_errors.filter(|_| !options.lifts_max_errors);
    CanarySettings {
        replicas: options.replicas.unwrap_or(present.replicas),
        share: options.share.unwrap_or(present.share),
        max_errors: options.max_errors.or(kept_limit),
    }
}

fn accepted(service: Id, warnings: Vec<String>) -> Accepted {
    Accepted {
        id: service.to_string(),
        warnings,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stated_settings_change() {
        let present = CanarySettings {
            replicas: 3,
            share: 20,
            max_errors: Some(200),
        };
        assert_eq!(apply(CanaryOptions::default(), present), present);
        let options = CanaryOptions {
            share: Some(0),
            lifts_max_errors: true,
            ..CanaryOptions::default()
        };
        let expected = CanarySettings {
            replicas: 3,
            share: 0,
            max_errors: None,
        };
        assert_eq!(apply(options, present), expected);
    }
}
