//! The steps that both directions share: changing services, switching their ports, and waiting for tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use api::cluster::Node;
use api::{NodeApi as _, Port};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use model::steering::Handover;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result, refuse};
use crate::finding::{Finding, lines};
use crate::journal::{Group, Phase};
use crate::objects::{Container, Object, items, text};
use crate::session::{Migration, unless_aside};
use crate::spec;
use crate::step::Step;
use crate::survey::{Machine, Survey, is_healthy};

/// Attempts of an update: managers change a service, too.
const ATTEMPTS: usize = 10;

/// Time for which all new tasks have to run: one without a health check counts as healthy at once.
const MONITOR: Duration = Duration::from_secs(3);

/// The states in which a task has a container, or is about to.
pub(crate) const LIVE: [&str; 6] = [
    "assigned",
    "accepted",
    "preparing",
    "ready",
    "starting",
    "running",
];

/// One of the two clusters.
#[derive(Clone, Copy)]
pub(crate) enum Side<'a> {
    Netd,
    /// By this manager.
    Swarm(&'a Node),
}

impl Group {
    /// Fails if one of the swarm's services has got a change during the switch, which netd's lacks.
    pub(crate) fn check_origins(&self, services: &[Object]) -> Result<()> {
        let has_changed = |it: &Object| {
            let member = &self.services[it.name()];
            spec::origin(&it.spec) != member.origin
                || !spec::is_parked(&it.spec) && spec::replicas(&it.spec) != member.replicas
        };
        if self.phase != Phase::Switching || !services.iter().any(has_changed) {
            Ok(())
        } else if self.has_taken {
            Err(Error::Diverged(self.name()))
        } else {
            Err(Error::Changed(self.name()))
        }
    }
}

impl Migration {
    pub(crate) async fn call<T: DeserializeOwned>(&self, side: Side<'_>, call: Call) -> Result<T> {
        match side {
            Side::Netd if call.is_change() => {
                self.check_hold().await?;
                call.to(&self.netd).await
            }
            Side::Netd => call.to(&self.netd).await,
            Side::Swarm(manager) => self.dockerd(manager, call).await,
        }
    }

    /// The services of a group that a cluster has.
    pub(crate) async fn services(&self, side: Side<'_>, group: &Group) -> Result<Vec<Object>> {
        let mut all: Vec<Object> = self.call(side, Call::get("/services")).await?;
        all.retain(|it| match side {
            Side::Netd => group.services.contains_key(it.name()),
            Side::Swarm(_) => group.has(&it.id),
        });
        Ok(all)
    }

    pub(crate) async fn update(
        &self,
        side: Side<'_>,
        id: &str,
        edit: impl Fn(&mut Value),
    ) -> Result<()> {
        let mut attempts = 1..ATTEMPTS;
        loop {
            let mut service: Object = self
                .call(side, Call::get(format!("/services/{id}")))
                .await?;
            edit(&mut service.spec);
            let mut path = service.update_path("services");
            if matches!(side, Side::Netd) {
                path += "&takeover=1";
            }
            match self
                .call::<Value>(side, Call::post(path, service.spec))
                .await
            {
                Err(Error::Refused { message, .. })
                    if message.contains("out of sequence") && attempts.next().is_some() => {}
                other => return other.map(drop),
            }
        }
    }

    /// Waits until a cluster runs as many healthy tasks as the swarm had before the move.
    pub(crate) async fn await_tasks(&self, side: Side<'_>, group: &Group) -> Result<()> {
        self.until(async || Ok(lines(&self.lacking_tasks(side, group).await?)))
            .await
    }

    /// The tasks that a cluster lacks after [`MONITOR`], or loses in that time.
    pub(crate) async fn unsteady_tasks(
        &self,
        side: Side<'_>,
        group: &Group,
    ) -> Result<Vec<Finding>> {
        self.watch_tasks(side, group, tokio::time::sleep(MONITOR).map(Ok))
            .await
    }

    /// Gives the ports to one cluster, and fails unless its tasks last through the drain of the other's.
    pub(crate) async fn hand_ports_to(
        &self,
        side: Side<'_>,
        survey: &Survey,
        group: &Group,
    ) -> Result<()> {
        (self.report)(format!("{}: switching the ports", group.name()));
        let handover = match side {
            Side::Netd => Handover::Active,
            Side::Swarm(_) => Handover::Standby,
        };
        self.start_watch(survey).await?;
        let switching = async {
            self.set_ports(survey, group, Some(handover)).await?;
            self.drain(group).await
        };
        refuse(self.watch_tasks(side, group, Box::pin(switching)).await?)
    }

    async fn watch_tasks(
        &self,
        side: Side<'_>,
        group: &Group,
        during: impl Future<Output = Result<()>>,
    ) -> Result<Vec<Finding>> {
        let healthy = async || {
            let mut all: Vec<Value> = self.call(side, Call::get("/tasks")).await?;
            all.retain(is_healthy);
            Ok::<_, Error>(all)
        };
        let (services, before) = (self.services(side, group).await?, healthy().await?);
        during.await?;
        let after = healthy().await?;
        let ids = |tasks: &[Value], service: &Object| {
            let own = tasks.iter().filter(|it| it["ServiceID"] == service.id);
            BTreeSet::from_iter(own.map(|it| text(&it["ID"]).to_owned()))
        };
        let ended = services.iter().filter(|it| {
            group.services[it.name()].running > 0
                && !self.ignores(Code::Tasks, it.name())
                && ids(&before, it) != ids(&after, it)
        });
        let ended = ended.map(|service| {
            let name = service.name();
            Finding::about(
                Code::Tasks,
                name,
                format!("tasks of {name} have just started or ended"),
            )
        });
        Ok(ended
            .chain(self.lacking_tasks(side, group).await?)
            .collect())
    }

    pub(crate) async fn lacking_tasks(
        &self,
        side: Side<'_>,
        group: &Group,
    ) -> Result<Vec<Finding>> {
        let (services, tasks) = (
            self.services(side, group).await?,
            self.call::<Vec<Value>>(side, Call::get("/tasks")).await?,
        );
        let own = match side {
            Side::Swarm(_) if services.len() < group.services.len() => {
                self.services(Side::Netd, group).await?
            }
            Side::Swarm(_) | Side::Netd => Vec::new(),
        };
        let nodes: Vec<Object> = self.call(side, Call::get("/nodes")).await?;
        let ready = nodes.iter().filter(|it| it.status["State"] == "ready");
        // A global service has no task on a lost node.
        let ready = ready.count().max(1) as u64;
        let lack = group.services.iter().filter_map(|(name, member)| {
            let service = services.iter().find(|it| it.name() == name);
            // The operator has removed it.
            if service.is_none() && matches!(side, Side::Swarm(_)) {
                let is_left = own.iter().any(|it| it.name() == name);
                return is_left.then(|| {
                    Finding::new(
                        Code::Removed,
                        format!(
                            "only netd has {name} now: keep it by `move`, or remove it there, too"
                        ),
                    )
                });
            }
            let (id, replicas) = (
                service.map(|it| &it.id),
                service.and_then(|it| spec::replicas(&it.spec)),
            );
            let wanted = (member.running as u64).min(replicas.unwrap_or(ready));

            let own = || tasks.iter().filter(|it| it["ServiceID"] == json!(id));
            let running = own().filter(|it| is_healthy(it)).count();
            let failed = own()
                .filter(|it| !text(&it["Status"]["Err"]).is_empty())
                .max_by_key(|it| text(&it["UpdatedAt"]));
            let reason = failed
                .map(|it| format!(" ({})", text(&it["Status"]["Err"])))
                .unwrap_or_default();
            ((running as u64) < wanted && !self.ignores(Code::Tasks, name)).then(|| {
                Finding::about(
                    Code::Tasks,
                    name,
                    format!("{name} runs {running} of {wanted} tasks{reason}"),
                )
            })
        });
        Ok(lack.collect())
    }

    /// Changes the handover of netd's ports, and waits until every node has that.
    pub(crate) async fn set_ports(
        &self,
        survey: &Survey,
        group: &Group,
        handover: Option<Handover>,
    ) -> Result<()> {
        self.label_ports(group, handover).await?;
        let wanted = handover.map(Handover::as_str);
        self.await_ports(survey, group, |it| it.handover.as_deref() == wanted)
            .await
    }

    pub(crate) async fn label_ports(
        &self,
        group: &Group,
        handover: Option<Handover>,
    ) -> Result<()> {
        let wanted = handover.map(Handover::as_str);
        for service in self.services(Side::Netd, group).await? {
            if !items(&service.spec["EndpointSpec"]["Ports"]).is_empty()
                && service.spec["Labels"][Handover::LABEL].as_str() != wanted
            {
                self.update(Side::Netd, &service.id, |it| {
                    spec::set_label(it, Handover::LABEL, wanted)
                })
                .await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn await_ports(
        &self,
        survey: &Survey,
        group: &Group,
        is_ready: impl Fn(&Port) -> bool,
    ) -> Result<()> {
        self.await_ports_of(survey, group, is_ready, |_| true).await
    }

    pub(crate) async fn await_ports_of(
        &self,
        survey: &Survey,
        group: &Group,
        is_ready: impl Fn(&Port) -> bool,
        is_needed: impl Fn(&Machine) -> bool,
    ) -> Result<()> {
        let lagging = async |machine: &Machine| {
            let asking = self.on(&machine.node, Step::Ports);
            let ports: Vec<Port> = unless_aside(is_needed(machine), asking).await?;
            let port = ports
                .iter()
                .find(|it| group.services.contains_key(&it.service) && !is_ready(it));
            Ok::<_, Error>(
                port.map(|it| format!("{} has not switched port {}", machine.node.name, it.id)),
            )
        };
        self.until(async || {
            Ok(try_join_all(survey.reachable().map(&lagging))
                .await?
                .into_iter()
                .flatten()
                .collect())
        })
        .await
    }

    /// Gives open requests time to end.
    pub(crate) async fn drain(&self, group: &Group) -> Result<()> {
        if self
            .netd
            .ports()
            .await?
            .iter()
            .any(|it| group.services.contains_key(&it.service))
        {
            tokio::time::sleep(self.options.drain).await;
        }
        Ok(())
    }

    /// Stops the swarm's tasks, and sees their containers end. Jobs stay as they are: any update would run them.
    pub(crate) async fn park(&self, survey: &Survey, group: &Group) -> Result<()> {
        for part in group.parts(&self.options.stop_order) {
            self.park_at_once(survey, &part).await?;
        }
        Ok(())
    }

    /// This command with time for the slowest stop of a group's tasks.
    pub(crate) fn for_stops(&self, survey: &Survey, group: &Group) -> Self {
        let all = group
            .services
            .iter()
            .flat_map(|(name, it)| [survey.service(&it.id), survey.own(name)]);
        let periods = all.filter_map(|it| spec::container(&it?.spec)["StopGracePeriod"].as_u64());
        let longest = Duration::from_nanos(periods.max().unwrap_or(0));
        self.with_timeout(self.options.timeout.saturating_add(longest))
            .urgent()
    }

    async fn park_at_once(&self, survey: &Survey, group: &Group) -> Result<()> {
        let swarm = Side::Swarm(survey.manager());
        let mut services = self.services(swarm, group).await?;
        services.retain(|it| !spec::is_job(&it.spec) && !spec::is_parked(&it.spec));
        if !group.has_taken {
            group.check_origins(&services)?;
        }
        // The survey lacks the tasks that have started since.
        let tasks: Vec<Value> = self.call(swarm, Call::get("/tasks")).await?;
        let is_involved = |machine: &Machine| {
            let mut known = machine.facts.containers.iter().filter(|it| it.runs());
            known.any(|it| it.service().is_some_and(|id| group.has(id)))
                || tasks.iter().any(|it| {
                    group.has(text(&it["ServiceID"]))
                        && it["NodeID"] == machine.swarm_id()
                        && LIVE.contains(&text(&it["Status"]["State"]))
                })
        };
        let keep = |it| unless_aside(is_involved(it), self.keep_files(it, &services));
        try_join_all(survey.members().map(|it| keep(it.1))).await?;
        try_join_all(
            services
                .iter()
                .map(|it| self.update(swarm, &it.id, spec::retire)),
        )
        .await?;
        let running = async |machine: &Machine| {
            let asking = self.dockerd(&machine.node, Call::get("/containers/json"));
            let all: Vec<Container> = unless_aside(is_involved(machine), asking).await?;
            let own = all
                .iter()
                .filter(|it| it.service().is_some_and(|id| group.has(id)));
            Ok::<_, Error>(Vec::from_iter(own.map(|it| {
                format!("{} still runs on {}", it.name(), machine.node.name)
            })))
        };
        self.for_stops(survey, group)
            .until(async || {
                Ok(try_join_all(survey.members().map(|it| running(it.1)))
                    .await?
                    .concat())
            })
            .await
    }
}
