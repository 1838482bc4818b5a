//! The requests of the last minute, summed over the nodes that have a proxy.

use std::collections::BTreeSet;

use api::cluster::CanaryTraffic;
use api::{HttpCounters, HttpRow, HttpTraffic, SharedApi};
use control::command::stack_members;
use control::{Node, Service, State, TaskState, stack_of};

use super::gather::gather;
use super::http_routes::{proxy_service, routed};
use crate::ThisNode;
use crate::http_counters::{percentile_us, sum};
use crate::refusal::Refusal;

pub(crate) async fn show(
    agent: &ThisNode,
    stack: Option<String>,
    service: Option<String>,
) -> Result<HttpTraffic, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut services = routed(&state, service.as_deref())?;
    let is_filtered = stack.is_some() || service.is_some();
    if let Some(name) = stack {
        if stack_members::<Service>(&state, &name).is_empty() {
            let noun = "stack";
            return Err(Refusal::NotFound { noun, name });
        }
        services.retain(|service| stack_of(&service.spec.labels) == Some(name.as_str()));
    }
    if services.is_empty() {
        return Ok(HttpTraffic::default());
    }
    let mut names = Vec::new();
    if is_filtered {
        names.extend(services.iter().map(|service| service.spec.name.to_string()));
    }
    let (counters, warnings) = collect(agent, &state, &names).await;
    let rows = counters.into_iter().filter_map(row).collect();
    Ok(HttpTraffic { rows, warnings })
}

/// The sums of these services, or of all without names, and a warning for each proxy's node that has not answered.
pub(super) async fn collect(
    agent: &ThisNode,
    state: &State,
    services: &[String],
) -> (Vec<HttpCounters>, Vec<String>) {
    let Some(proxy) = proxy_service(state) else {
        return (Vec::new(), Vec::new());
    };
    let hosts: BTreeSet<_> = state
        .tasks_of(proxy.id)
        .filter(|task| task.status.state == TaskState::Running)
        .filter_map(|task| task.node)
        .filter(|node| !state.is_down(*node))
        .collect();
    let nodes: Vec<_> = hosts
        .into_iter()
        .filter_map(|node| state.get::<Node>(node))
        .collect();
    let ask = |node: SharedApi| {
        let services = services.to_vec();
        async move { node.http_counters(&services).await }
    };
    let (answers, warnings) = gather(agent, nodes, "HTTP traffic", ask).await;
    (sum(answers.into_iter().flatten()), warnings)
}

/// `None` for the counter without a task, unless requests have found no task.
fn row(counters: HttpCounters) -> Option<HttpRow> {
    let recent = &counters.recent;
    if counters.task.is_empty() && recent.requests == 0 {
        return None;
    }
    let (task, id) = counters.task.rsplit_once('.').unwrap_or_default();
    Some(HttpRow {
        task: task.to_owned(),
        task_id: id.to_owned(),
        requests: recent.requests,
        errors: recent.errors,
        median_us: percentile_us(recent, 50),
        p99_us: percentile_us(recent, 99),
        route: counters.route,
        service: counters.service,
    })
}

/// The requests of a service's canary, and those of its replicas.
///
/// For a minute, proxies still count the tasks of an earlier canary, which had the same slots. Those belong to neither side.
pub(super) fn of_canary(state: &State, service: &Service, all: &[HttpCounters]) -> CanaryTraffic {
    let started = service.canary.as_ref().map(|canary| canary.started);
    let own = state
        .canary_tasks(service.id)
        .filter(|task| started.is_some_and(|started| task.meta.created >= started));
    let ids = BTreeSet::from_iter(own.map(|task| task.id.to_string()));
    split(service.spec.name.as_str(), &ids, all)
}

fn split(service: &str, canary_tasks: &BTreeSet<String>, all: &[HttpCounters]) -> CanaryTraffic {
    let mut traffic = CanaryTraffic::default();
    for counters in all.iter().filter(|counters| counters.service == service) {
        let mut parts = counters.task.rsplit('.');
        let (requests, errors) = match (parts.next(), parts.next()) {
            (Some(id), _) if canary_tasks.contains(id) => {
                (&mut traffic.requests, &mut traffic.errors)
            }
            (_, Some(slot)) if !slot.starts_with("canary-") => {
                (&mut traffic.stable_requests, &mut traffic.stable_errors)
            }
            _ => continue,
        };
        *requests = requests.saturating_add(counters.recent.requests);
        *errors = errors.saturating_add(counters.recent.errors);
    }
    traffic
}

#[cfg(test)]
mod tests {
    use api::HttpCounts;

    use super::*;

    #[test]
    fn a_canary_is_not_charged_with_the_errors_of_an_earlier_one() {
        let all = [
            counters("web", "web.1.a", 100, 1),
            counters("web", "web.2.b", 100, 2),
            counters("web", "web.canary-1.new", 20, 4),
            counters("web", "web.canary-1.old", 50, 50),
            counters("web", "", 7, 7),
            counters("db", "db.1.c", 9, 9),
        ];
        let expected = CanaryTraffic {
            requests: 20,
            errors: 4,
            stable_requests: 200,
            stable_errors: 3,
        };
        assert_eq!(
            split("web", &BTreeSet::from(["new".to_owned()]), &all),
            expected
        );
    }

    #[test]
    fn a_row_without_a_task_needs_requests() {
        assert_eq!(row(counters("web", "", 0, 0)), None);
        assert_eq!(row(counters("web", "", 3, 3)).unwrap().task, "");
        let idle = row(counters("web", "web.1.a", 0, 0)).unwrap();
        assert_eq!((&*idle.task, &*idle.task_id), ("web.1", "a"));
    }

    fn counters(service: &str, task: &str, requests: u64, errors: u64) -> HttpCounters {
        HttpCounters {
            service: service.to_owned(),
            task: task.to_owned(),
            recent: HttpCounts {
                requests,
                errors,
                ..HttpCounts::default()
            },
            ..HttpCounters::default()
        }
    }
}
