//! A task without a health check counts as healthy before it serves. The sockets of the old tasks show what it has to open.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;

use crate::error::Result;
use crate::journal::Group;
use crate::objects::service_of_task;
use crate::session::Migration;
use crate::step::{Listener, Step};
use crate::survey::Survey;
use crate::switch::Side;

impl Migration {
    /// Waits until each task of a cluster listens on the ports that all tasks of its service have in the other.
    pub(crate) async fn await_listeners(
        &self,
        side: Side<'_>,
        survey: &Survey,
        group: &Group,
    ) -> Result<()> {
        let is_awaited = |name: &&String| !self.options.ignore.contains(&format!("tasks:{name}"));
        self.until(async || {
            let asked = survey
                .members()
                .map(|it| self.on::<Vec<Listener>>(&it.1.node, Step::Listeners));
            let all = Vec::from_iter(try_join_all(asked).await?.into_iter().flatten());
            let services = group.services.keys().filter(is_awaited);
            Ok(services
                .flat_map(|it| late(&all, it, matches!(side, Side::Netd)))
                .collect())
        })
        .await
    }
}

fn late(all: &[Listener], service: &str, is_for_netd: bool) -> Vec<String> {
    let tasks = all
        .iter()
        .filter(|it| service_of_task(&it.task) == Some(service));
    let (new, old): (Vec<_>, Vec<_>) = tasks.partition(|it| it.is_in_netd == is_for_netd);
    let ports = old.iter().map(|it| it.ports.clone());
    let common: BTreeSet<u16> = ports.reduce(|all, it| &all & &it).unwrap_or_default();
    let reason = |it: &&Listener| {
        let port = common.difference(&it.ports).next()?;
        Some(format!("{} does not listen on port {port} yet", it.task))
    };
    new.iter().filter_map(reason).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_task_needs_the_ports_of_all_old_ones() {
        let task = |task: &str, is_in_netd, ports: &[u16]| Listener {
            task: task.to_owned(),
            is_in_netd,
            ports: ports.iter().copied().collect(),
        };
        let all = [
            task("web.1.a", false, &[80, 9000]),
            task("web.2.b", false, &[80]),
            task("web.1.c", true, &[80]),
            task("web.2.d", true, &[]),
            task("db.1.e", true, &[]),
        ];
        assert_eq!(
            late(&all, "web", true),
            ["web.2.d does not listen on port 80 yet"]
        );
        assert!(late(&all, "web", false).is_empty() && late(&all, "db", true).is_empty());
    }
}
