//! The digests of a stack's images. A service keeps its digest while the name of its image stays the same.

use std::collections::BTreeMap;

use ::images::Name;
use api::{StackReport, StackStep};
use control::{Revision, Service, State};
use model::spec::RegistryLogin;
use tokio::task::JoinSet;

use crate::ThisNode;
use crate::managed::lookup;
use crate::managed::service::moved_tag;
use crate::refusal::Refusal;

/// The images that are looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookups {
    /// Those that the step asks for: only the registry knows whether they change. A new name is a change anyway.
    Requested,
    /// Those, and new names.
    All,
}

/// Adds digests to the images of the step's services. The report has the images that were looked up. A failed lookup
/// refuses the step.
pub(super) async fn pin(
    agent: &ThisNode,
    state: &State,
    (wanted, step): (&mut Revision, &StackStep),
    lookups: Lookups,
) -> Result<StackReport, Refusal> {
    let mut warnings = Vec::new();
    let mut questions = BTreeMap::<String, (Name, Option<RegistryLogin>)>::new();
    let mut waiting = Vec::new();
    for spec in &mut wanted.services {
        let service = spec.name.to_string();
        let container = spec.task.process.container.as_mut();
        let Some(container) = container.filter(|_| step.services.contains(&service)) else {
            continue;
        };
        let name = container.image.parse::<Name>();
        let name =
            name.map_err(|error| Refusal::Unusable(format!("service {service}: {error}")))?;
        let present = present_image(state, &service, &name);
        let is_kept = present.is_some();
        container.image = present.unwrap_or_else(|| name.short());
        if is_kept && !step.resolve.contains(&service) {
            let warning = moved_tag(agent, &container.image);
            warnings.extend(warning.map(|it| format!("service {service}: {it}")));
        } else if is_kept || lookups == Lookups::All {
            let key = name.short();
            let (_, login) = questions.entry(key.clone()).or_insert((name, None));
            *login = login.take().or_else(|| container.login.clone());
            waiting.push((service, key, container));
        }
    }
    let answers = look_up(agent, questions).await?;
    let mut images = BTreeMap::new();
    for (service, key, container) in waiting {
        container.image.clone_from(&answers[&key].0);
        images.insert(service, container.image.clone());
    }
    warnings.extend(answers.into_values().filter_map(|(_, warning)| warning));
    Ok(StackReport {
        warnings,
        images,
        ..StackReport::default()
    })
}

/// The image of a service, if it is the one with this name but for a digest that the name does not state.
fn present_image(state: &State, service: &str, name: &Name) -> Option<String> {
    let container = &state.named::<Service>(service)?.spec.task.process.container;
    let image = &container.as_ref()?.image;
    let now: Name = image.parse().ok()?;
    let digest = name.digest().or_else(|| now.digest());
    let pinned = digest.map_or_else(|| name.clone(), |it| name.at(&it));
    (pinned == now).then(|| image.clone())
}

/// Looks up all images at once; returns the pinned name of each, and its warning. A refusal names all that have failed.
async fn look_up(
    agent: &ThisNode,
    questions: BTreeMap<String, (Name, Option<RegistryLogin>)>,
) -> Result<BTreeMap<String, (String, Option<String>)>, Refusal> {
    let mut asking = JoinSet::new();
    for (key, (name, login)) in questions {
        let (images, login) = (
            agent.images.clone(),
            login.as_ref().map(workloads::images::credentials),
        );
        let pinning = async move { (key, lookup::pin(images, name, login).await) };
        asking.spawn_on(pinning, &agent.runtime);
    }
    let (mut answers, mut failures) = (BTreeMap::new(), Vec::new());
    for (key, answer) in asking.join_all().await {
        match answer {
            Ok(pinned) => drop(answers.insert(key, pinned)),
            Err(refusal) => failures.push(refusal.to_string()),
        }
    }
    if failures.is_empty() {
        return Ok(answers);
    }
    failures.sort();
    Err(Refusal::Unusable(failures.join("\n")))
}
