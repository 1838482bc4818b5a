//! Reservations of CPUs and memory. Each scheduler counts only its own tasks, and places them in the order of their arrival.

use std::collections::BTreeMap;
use std::time::Duration;

use api::cluster::{Availability, Task};
use serde_json::Value;

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::finding::Remarks;
use crate::journal::{Group, Member};
use crate::objects::{Object, list, text};
use crate::session::Migration;
use crate::spec::{self, amounts, reserved, reserves};
use crate::survey::Survey;
use crate::switch::Side;

/// Time for a scheduler to place one service, before the next one starts all the same.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);

fn less(free: [i64; 2], service: &Object) -> [i64; 2] {
    let taken = reserved(service);
    [0, 1].map(|it| free[it] - taken[it])
}

fn fits(free: [i64; 2], service: &Object) -> bool {
    reserved(service)
        .into_iter()
        .zip(free)
        .all(|(needed, free)| needed <= free.max(0))
}

/// The names of the nodes on which the tasks of a service can run.
fn nodes<'a>(survey: &'a Survey, service: &Object, member: &Member) -> Vec<&'a str> {
    let allowed = survey.members().filter(|(node, machine)| {
        node.spec["Availability"] != "drain"
            && spec::allows(&service.spec, node)
            && member.may_run_on(&machine.node.name)
    });
    allowed.map(|it| &*it.1.node.name).collect()
}

/// The key by which the services of a group start: the least choice of nodes first, then those with data, then the large ones.
pub(crate) fn start_order(survey: &Survey, member: &Member) -> Option<(usize, bool, [i64; 2])> {
    let service = survey.service(&member.id)?;
    let choice = if spec::is_global(&service.spec) {
        1
    } else {
        nodes(survey, service, member).len()
    };
    Some((choice, member.volumes.is_empty(), less([0; 2], service)))
}

/// Places a group beside `others`, the nodes and services of running tasks. Returns each service that does not fit, and its nodes.
fn unplaced<'a>(
    side: Side<'_>,
    survey: &'a Survey,
    group: &Group,
    others: &[(&str, &Object)],
) -> Vec<(&'a str, String)> {
    let mut free = BTreeMap::from_iter(survey.members().map(|(node, machine)| {
        let name = &*machine.node.name;
        let here = others
            .iter()
            .filter(|it| it.0 == name && !group.services.contains_key(it.1.name()));
        let is_active = match side {
            Side::Netd => machine.node.spec.availability == Availability::Active,
            Side::Swarm(_) => node.spec["Availability"] == "active",
        };
        let all = if is_active {
            amounts(&node.description["Resources"])
        } else {
            [0; 2]
        };
        (name, here.map(|it| it.1).fold(all, less))
    }));
    let mut members = Vec::from_iter(group.services.values());
    members.sort_by_cached_key(|it| start_order(survey, it));
    let place = |member: &Member| {
        let service = survey.service(&member.id)?;
        let mut tasks =
            BTreeMap::from_iter(nodes(survey, service, member).into_iter().map(|it| (it, 0)));
        let is_global = spec::is_global(&service.spec);
        let count = if is_global || tasks.is_empty() {
            member.running.min(tasks.len())
        } else {
            member.tasks()
        };
        for index in 0..count {
            // Each node with files needs a task.
            let is_first = is_global || !member.nodes.is_empty() && index < tasks.len();
            let open = tasks
                .iter_mut()
                .filter(|(node, own)| fits(free[*node], service) && !(is_first && **own > 0));
            let Some((node, own)) = open.min_by_key(|it| *it.1) else {
                return Some((service.name(), list(tasks.keys())));
            };
            *own += 1;
            free.insert(node, less(free[node], service));
        }
        None
    };
    members.into_iter().filter_map(place).collect()
}

/// The swarm's other tasks that wait for room or for their restart, on each node that they may take.
fn waiters<'a>(survey: &'a Survey, group: &Group) -> Vec<(&'a str, &'a Object)> {
    let all = survey.unhealthy.iter().filter(|it| !group.has(it));
    let all = all
        .filter_map(|it| survey.service(it))
        .filter(|it| reserves(it));
    let places = |service: &'a Object| {
        let nodes = survey.members().filter(move |(node, _)| {
            spec::allows(&service.spec, node)
                && fits(amounts(&node.description["Resources"]), service)
        });
        nodes.map(move |it| (&*it.1.node.name, service))
    };
    all.flat_map(places).collect()
}

impl Migration {
    /// Waits until the tasks of a service that reserves have their nodes, so that the next one cannot take their room.
    pub(crate) async fn await_nodes(
        &self,
        side: Side<'_>,
        service: &Object,
        member: &Member,
    ) -> Result<()> {
        if !reserves(service) {
            return Ok(());
        }
        let unplaced = async || {
            let tasks: Vec<Value> = self.call(side, Call::get("/tasks")).await?;
            let placed = tasks.iter().filter(|it| {
                it["ServiceID"] == service.id
                    && it["DesiredState"] != "shutdown"
                    && it["DesiredState"] != "remove"
                    && !["new", "pending"].contains(&text(&it["Status"]["State"]))
            });
            Ok(Vec::from_iter(
                (placed.count() < member.tasks()).then(|| service.name().to_owned()),
            ))
        };
        match self.with_timeout(PLACEMENT_TIMEOUT).until(unplaced).await {
            Err(Error::Timeout(_)) => Ok(()),
            other => other,
        }
    }
}

/// Adds an obstacle for each service of a group for which a cluster has no room, or the swarm none in an undo.
pub(crate) fn check_room(
    side: Side<'_>,
    survey: &Survey,
    tasks: &[Task],
    group: &Group,
    remarks: &mut Remarks,
) {
    if !survey
        .services
        .iter()
        .any(|it| group.has(&it.id) && reserves(it))
    {
        return;
    }
    let (waiters, swarm) = (waiters(survey, group), Side::Swarm(survey.manager()));
    if matches!(side, Side::Netd) {
        let live = tasks.iter().filter(|it| it.desired_state == "running");
        let others =
            Vec::from_iter(live.filter_map(|it| Some((&*it.node, survey.own(&it.service)?))));
        for (name, nodes) in unplaced(side, survey, group, &others) {
            remarks.add(Code::Room, format!("netd has no room for the reservations of {name} on {nodes}: make them active, or give its other services there a constraint"));
        }
        if !group.stops_first || waiters.is_empty() {
            return;
        }
    }
    let live = survey.containers().filter(|it| it.1.runs());
    let live = live
        .filter_map(|(machine, it)| Some((&*machine.node.name, survey.service(it.service()?)?)));
    let others = Vec::from_iter(live.chain(waiters));
    for (name, nodes) in unplaced(swarm, survey, group, &others) {
        remarks.add(Code::Room, format!("the swarm has no room for the reservations of {name} on {nodes} in a return: make them active, or give its other services there a constraint, also those that wait"));
    }
}
