//! A task without a health check counts as healthy before it serves. The sockets of the swarm's tasks show what it has to open.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use futures_util::future::try_join_all;
use model::FIRST_EPHEMERAL;

use crate::code::Code;
use crate::error::Result;
use crate::finding::{Finding, Ignore, lines};
use crate::journal::{Group, Member};
use crate::objects::items;
use crate::plan::stated_texts;
use crate::session::{Migration, unless_aside};
use crate::step::{Listener, Step};
use crate::survey::{Machine, Survey};
use crate::switch::Side;

impl Migration {
    /// Records the ports that all of the swarm's tasks of a service have.
    pub(crate) async fn note_listeners(&self, survey: &Survey, group: &mut Group) -> Result<()> {
        let all = self
            .listeners(Side::Swarm(survey.manager()), survey)
            .await?;
        let used = used_ports(survey, &all, group);
        for (name, member) in &mut group.services {
            let own = Listener::of(&all, name);
            let service = survey.service(&member.id);
            let published = service.map_or(&[][..], |it| items(&it.endpoint["Ports"]));
            let is_target = |port: &&u16| published.iter().any(|it| it["TargetPort"] == **port);
            let local = own
                .clone()
                .map(|it| it.local_ports.clone())
                .reduce(|all, it| &all & &it);
            let served = own.map(|it| {
                let bound = it.bound_ports.iter().filter(is_target);
                BTreeSet::from_iter(it.ports.iter().chain(bound).copied())
            });
            let common = served.reduce(|all, it| &all & &it);
            // The sockets of the network `host` are those of all processes of the node.
            let is_on_host = service.is_some_and(|it| survey.is_on_host(it));
            let is_known = member.running > 0 && !is_on_host;
            // Others may be another port at the next start.
            let is_used = |port: &u16| used.iter().any(|it| it.0 != name && it.1.contains(port));
            let is_fixed = |port: &u16| {
                is_known && (*port < FIRST_EPHEMERAL || is_target(&port) || is_used(port))
            };
            [member.listeners, member.local_listeners] =
                [common, local].map(|it| it.into_iter().flatten().filter(is_fixed).collect());
        }
        Ok(())
    }

    /// Waits until each task of a cluster listens on those.
    pub(crate) async fn await_listeners(
        &self,
        side: Side<'_>,
        survey: &Survey,
        group: &Group,
    ) -> Result<()> {
        self.until(async || Ok(lines(&self.late_listeners(side, survey, group).await?)))
            .await
    }

    /// An obstacle for each service with a task that does not listen on them yet.
    pub(crate) async fn late_listeners(
        &self,
        side: Side<'_>,
        survey: &Survey,
        group: &Group,
    ) -> Result<Vec<Finding>> {
        if self.options.ignore.contains(&Ignore::Code(Code::Listeners)) {
            return Ok(Vec::new());
        }
        let is_awaited = |name: &str| !self.ignores(Code::Tasks, name);
        // No switch of ports follows the start of a group with data.
        let is_needed = |machine: &Machine| {
            let mut data = group.services.values().flat_map(Member::data_nodes);
            !group.stops_first || data.any(|it| *it == machine.node.name)
        };
        let all = self.listeners_of(side, survey, is_needed).await?;
        let awaited = group.services.iter().filter(|it| is_awaited(it.0));
        Ok(awaited
            .filter_map(|(name, member)| late(&all, name, member))
            .collect())
    }

    pub(crate) async fn listeners(&self, side: Side<'_>, survey: &Survey) -> Result<Vec<Listener>> {
        self.listeners_of(side, survey, |_| true).await
    }

    async fn listeners_of(
        &self,
        side: Side<'_>,
        survey: &Survey,
        is_needed: impl Fn(&Machine) -> bool,
    ) -> Result<Vec<Listener>> {
        let asked = survey.members().map(|(_, it)| {
            let asking = self.on::<Vec<Listener>>(&it.node, Step::Listeners);
            unless_aside(is_needed(it), asking)
        });
        let all = try_join_all(asked).await?.into_iter().flatten();
        Ok(all
            .filter(|it| it.is_in_netd == matches!(side, Side::Netd))
            .collect())
    }
}

/// The ports that each service of a group states, or has connections to.
fn used_ports(
    survey: &Survey,
    sockets: &[Listener],
    group: &Group,
) -> BTreeMap<String, BTreeSet<u16>> {
    let services = group
        .services
        .values()
        .filter_map(|it| survey.service(&it.id));
    let used = services.map(|service| {
        let texts = stated_texts(service, survey);
        let words = texts.split(|it: char| !it.is_ascii_alphanumeric());
        let peers = Listener::of(sockets, service.name()).flat_map(|it| &it.peers);
        // A peer may have learnt a random port, and the undo of a group that is down must not wait for that.
        let peers = peers.filter(|_| !group.stops_first);
        let ports = words.filter_map(|it| it.parse().ok());
        (
            service.name().to_owned(),
            ports.chain(peers.map(SocketAddr::port)).collect(),
        )
    });
    used.collect()
}

/// An obstacle unless a service has a task, and all have their ports. One that has ended has none.
fn late(all: &[Listener], name: &str, member: &Member) -> Option<Finding> {
    let own = Vec::from_iter(Listener::of(all, name));
    let is_served = |port: &&u16| !own.is_empty() && own.iter().all(|it| it.serves(**port));
    let is_local = |port: &&u16| {
        own.iter()
            .all(|it| it.ports.contains(port) || it.local_ports.contains(port))
    };
    let local = || {
        Some((
            member.local_listeners.iter().find(|it| !is_local(it))?,
            "127.0.0.1, not `localhost`,",
        ))
    };
    let port = member.listeners.iter().find(|it| !is_served(it));
    let (port, address) = port.map(|it| (it, "0.0.0.0 or `::`")).or_else(local)?;
    (member.replicas != Some(0)).then(|| {
        Finding::new(
            Code::Listeners,
            format!("{name} does not listen on port {port} in all tasks: it needs {address} there"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_late_without_a_task_or_with_one_that_lacks_a_port() {
        let member = Member {
            listeners: [80].into(),
            local_listeners: [3000].into(),
            ..Member::default()
        };
        let is_late = |tasks: &[&[u16]]| {
            let task = |ports: &&[u16]| Listener {
                task: "web.1.a".to_owned(),
                is_in_netd: true,
                ports: ports.iter().copied().filter(|it| *it <= 1023).collect(),
                local_ports: ports.iter().copied().filter(|it| *it > 1023).collect(),
                ..Listener::default()
            };
            late(&Vec::from_iter(tasks.iter().map(task)), "web", &member).is_some()
        };
        assert!(is_late(&[]) && is_late(&[&[80, 3000], &[81, 3000]]) && is_late(&[&[80]]));
        assert!(!is_late(&[&[80, 3000], &[80, 81, 3000]]));
    }
}
