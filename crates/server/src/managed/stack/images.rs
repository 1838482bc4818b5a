//! The digests of a stack's images. A service keeps its digest while the name of its image stays the same.

use std::collections::BTreeMap;
use std::mem::discriminant;

use ::images::Name;
use api::{StackReport, StackStep};
use control::{Revision, Service, State};
use model::spec::RegistryLogin;
use tokio::task::JoinSet;

use crate::ThisNode;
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

/// Adds digests to the images of the step's services. The report has the images that were looked up, and as failures the
/// lookups without which a deploy would leave an old release, or none.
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
        // Its task stops before a node has fetched the next image.
        let stops_early = match state.named::<Service>(&service) {
            Some(now) => {
                now.spec
                    .task
                    .fixed_addresses()
                    .is_some_and(|it| !it.is_empty())
                    || discriminant(&now.spec.mode) != discriminant(&spec.mode)
            }
            None => {
                step.prune
                    && spec
                        .endpoint
                        .ports
                        .iter()
                        .filter_map(|it| it.published)
                        .any(|port| {
                            state
                                .all::<Service>()
                                .flat_map(|it| &it.endpoint.ports)
                                .any(|it| it.port == port)
                        })
            }
        };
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
            waiting.push((service, key, (is_kept, stops_early), container));
        }
    }
    let answers = look_up(agent, questions).await?;
    let (mut images, mut failures) = (BTreeMap::new(), Vec::new());
    for (service, key, (is_kept, stops_early), container) in waiting {
        match &answers[&key] {
            // A registry that is down must not replace tasks.
            (_, Some(_)) if is_kept => failures.push(format!(
                "service {service} keeps its image, since the lookup of {key} failed"
            )),
            (pinned, _) => container.image.clone_from(pinned),
        }
        if container.image.contains('@') {
            images.insert(service, container.image.clone());
        } else if stops_early && !is_kept {
            failures.push(format!(
                "service {service} would be down if no node can fetch {key}, whose lookup failed"
            ));
        }
    }
    warnings.extend(answers.into_values().filter_map(|(_, warning)| warning));
    Ok(StackReport {
        warnings,
        failures,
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

/// Looks up all images at once; returns the pinned name of each, and a warning if it could not be resolved.
async fn look_up(
    agent: &ThisNode,
    questions: BTreeMap<String, (Name, Option<RegistryLogin>)>,
) -> Result<BTreeMap<String, (String, Option<String>)>, ::images::Error> {
    let mut asking = JoinSet::new();
    for (key, (name, login)) in questions {
        let (images, login) = (
            agent.images.clone(),
            login.as_ref().map(node::images::credentials),
        );
        let pinning = async move { images.pin(&name, login.as_ref()).await.map(|it| (key, it)) };
        asking.spawn_on(pinning, &agent.runtime);
    }
    asking.join_all().await.into_iter().collect()
}
