//! Obstacles and differences of nodes, and of the swarm as a whole.

use std::collections::BTreeSet;

use api::cluster::Availability;
use api::{Finding, NodeApi as _, Verdict};
use futures_util::future::try_join_all;
use serde_json::Value;

use super::Remarks;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::journal::{Group, Phase};
use crate::objects::{Object, list, text};
use crate::session::{Migration, Options};
use crate::spec;
use crate::step::Step;
use crate::survey::{Machine, Survey};

/// The checks of `doctor` without which tasks would not run or reach each other.
const CHECKS: [&str; 7] = [
    "containers",
    "encryption",
    "firewall",
    "forwarding",
    "gossip",
    "tunnel",
    "underlay",
];
/// The settings of a cluster that a move does not copy.
const SETTINGS: [(&str, &str); 3] = [
    (
        "/Spec/Orchestration/TaskHistoryRetentionLimit",
        "--task-history-limit",
    ),
    ("/Spec/Dispatcher/HeartbeatPeriod", "--dispatcher-heartbeat"),
    ("/Spec/CAConfig/NodeCertExpiry", "--cert-expiry"),
];
/// The room below which netd stores no image.
const RESERVE_BYTES: u64 = 256 << 20;

impl Migration {
    pub(super) async fn examine_nodes(&self, survey: &Survey, groups: &[Group]) -> Result<Remarks> {
        let mut remarks = self.doctors(survey).await?;
        remarks.blockers.extend(survey.absences());
        let own: Value = Call::get("/swarm").to(&self.netd).await?;
        let swarm: Value = self.dockerd(survey.manager(), Call::get("/swarm")).await?;
        let port = |it: &Value| {
            it["DataPathPort"]
                .as_u64()
                .filter(|it| *it > 0)
                .unwrap_or(4789)
        };
        if port(&own) == port(&swarm) {
            remarks.blockers.insert(format!(
                "both clusters use UDP port {}: create netd's with --data-path-port",
                port(&own)
            ));
        }
        self.check_autolock(survey, &mut remarks).await?;
        let is_due = groups.iter().any(|it| it.phase == Phase::Swarm);
        for (path, flag) in SETTINGS.into_iter().filter(|_| is_due) {
            if swarm.pointer(path) != own.pointer(path) {
                remarks.notes.insert(format!(
                    "the swarm has another {flag}: see `netctl cluster update`"
                ));
            }
        }
        if is_due && self.lifts_encryption(survey).await? {
            remarks.object(&self.options, "ingress", "only the swarm encrypts its ingress network: run `netctl network update ingress --encrypted`".to_owned());
        }
        for node in survey
            .outsiders()
            .filter(|it| is_due && it.spec.availability == Availability::Active)
        {
            remarks.object(&self.options, "outsiders", format!("{0} is only in netd, and tasks that start there may lack their files, take ports, and block an undo: first run `netctl node update --availability pause {0}`", node.name));
        }
        let leaves = |service: &Object| groups.iter().any(|it| it.has(&service.id));
        for reason in split_watchers(&survey.services, leaves) {
            remarks.object(&self.options, "sockets", reason);
        }
        for (machine, watcher) in survey.containers().filter(|it| is_due && it.1.is_watcher()) {
            remarks.object(&self.options, "sockets", format!("{}: container {} has Docker's socket, and would no longer see the moved services: make it a service, if it routes, starts or logs them", machine.node.name, watcher.name()));
        }
        remarks.notes.extend(groups.iter().flat_map(differences));
        for (_, machine) in survey.members() {
            examine(machine, groups, &self.options, &mut remarks);
        }
        Ok(remarks)
    }

    pub(crate) async fn check_autolock(
        &self,
        survey: &Survey,
        remarks: &mut Remarks,
    ) -> Result<()> {
        let own: Value = Call::get("/swarm").to(&self.netd).await?;
        let swarm: Value = self.dockerd(survey.manager(), Call::get("/swarm")).await?;
        let locks = |it: &Value| it["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true;
        if locks(&swarm) && !locks(&own) {
            remarks.object(
                &self.options,
                "autolock",
                "only the swarm has autolock: run `netctl cluster update --autolock`".to_owned(),
            );
        }
        Ok(())
    }

    /// The host's backups of a group with data.
    pub(crate) async fn check_scripts(
        &self,
        survey: &Survey,
        group: &Group,
        remarks: &mut Remarks,
    ) -> Result<()> {
        let volumes = group.volumes().into_iter().map(|it| &it.name);
        let names = group
            .stacks
            .iter()
            .chain(group.services.keys())
            .chain(volumes);
        let names = Vec::from_iter(names.cloned());
        for (_, machine) in survey.members().filter(|_| group.stops_first) {
            let node = &machine.node.name;
            let step = Step::Scripts {
                names: names.clone(),
                is_return: group.phase != Phase::Swarm,
            };
            for script in self.on::<Vec<String>>(&machine.node, step).await? {
                remarks.object(&self.options, "scripts", format!("{node}: {script} looks for volumes or services in the daemon that they leave, and a backup would succeed without their data: let it look in both"));
            }
        }
        Ok(())
    }

    /// Whether the requests to published ports would pass between nodes in clear text only in netd.
    async fn lifts_encryption(&self, survey: &Survey) -> Result<bool> {
        let is_encrypted =
            |it: &Value| it["Ingress"] == true && !it["Options"]["encrypted"].is_null();
        let own: Vec<Value> = Call::get("/networks").to(&self.netd).await?;
        Ok(survey.ingress.iter().any(is_encrypted)
            && !own.iter().any(is_encrypted)
            && !self.encrypts_all().await?)
    }

    /// Whether netd encrypts all networks, whatever their options are.
    pub(crate) async fn encrypts_all(&self) -> Result<bool> {
        let cluster = self.netd.membership().await?.cluster;
        Ok(cluster.is_some_and(|it| it.spec.encrypted == Some(true)))
    }

    /// Checks hosts, and the ports between them.
    pub(crate) async fn doctors(&self, survey: &Survey) -> Result<Remarks> {
        let ask = async |it: &Machine| {
            Ok::<_, Error>((
                it.node.name.clone(),
                self.on::<Vec<Finding>>(&it.node, Step::Doctor).await?,
            ))
        };
        let mut remarks = Remarks::default();
        for (node, findings) in try_join_all(survey.reachable().map(ask)).await? {
            for it in findings
                .iter()
                .filter(|it| it.verdict == Verdict::Fail && CHECKS.contains(&&*it.name))
            {
                remarks.object(
                    &self.options,
                    &it.name,
                    format!("{node}: {}: {}", it.message, it.advice),
                );
            }
            if findings.iter().any(|it| it.name == "masquerade") {
                remarks.object(&self.options, "masquerade", format!("{node}: with masquerading in eBPF, netd's tasks reach the unpublished ports of dockerd's containers: remove that setting until `finish`"));
            }
        }
        Ok(remarks)
    }
}

impl Survey {
    /// A sentence for each node that may run tasks or have data, and cannot be asked.
    pub(crate) fn absences(&self) -> Vec<String> {
        let silent = self.machines.iter().filter_map(|it| {
            Some(format!(
                "node {} of netd: {}",
                it.node.name,
                it.fault.as_ref()?
            ))
        });
        let missing = self.nodes.iter().filter_map(|node| {
            let name = text(&node.description["Hostname"]);
            if node.status["State"] != "ready" {
                return Some(format!("node {name} of the swarm is down, and may have data: start it, or use `docker node rm`"));
            }
            self.members().all(|it| it.0.id != node.id).then(|| format!("node {name} of the swarm needs a running, unlocked dockerd, and a netd in this cluster: see `netctl node add`"))
        });
        silent.chain(missing).collect()
    }
}

/// An obstacle for each of a cluster's services with Docker's socket, if some of them leave it and others stay.
pub(crate) fn split_watchers(services: &[Object], leaves: impl Fn(&Object) -> bool) -> Vec<String> {
    let live = || {
        services
            .iter()
            .filter(|it| !spec::is_parked(&it.spec) && !spec::is_job(&it.spec))
    };
    let is_split = live().any(&leaves) && !live().all(&leaves);
    let watchers = live()
        .filter(|it| is_split && spec::has_socket(&it.spec) && spec::replicas(&it.spec) != Some(0));
    let reason = |it: &Object| {
        format!(
            "{} has Docker's socket, and would see only the services of its own cluster: take all stacks at once, if it routes, starts or logs others",
            it.name()
        )
    };
    watchers.map(reason).collect()
}

/// The effects that the move of any group of this kind has.
fn differences(group: &Group) -> Vec<String> {
    let all = [
        (
            true,
            "a move replaces each task, as an update does: its open connections end, and so do its files outside of volumes and binds",
        ),
        (
            group.services.len() > 1,
            "unlike in an update, all services of a group stop, known clients before their servers: `plan` shows that order, and --stop-order changes it",
        ),
        (
            true,
            "servers on the nodes see netd's tasks at other addresses, by default in 172.30.0.0/16: add those to their lists of clients",
        ),
        (
            !group.stops_first,
            "in a move without a pause, old and new tasks run side by side for some seconds: first scale a service to 0 that must never run twice",
        ),
        (
            !group.volumes().is_empty(),
            "volumes leave dockerd's directory for netd's state directory: point the host's backups there",
        ),
    ];
    let due = all
        .into_iter()
        .filter(|it| it.0 && group.phase == Phase::Swarm);
    due.map(|it| it.1.to_owned()).collect()
}

fn examine(machine: &Machine, groups: &[Group], options: &Options, remarks: &mut Remarks) {
    let (node, facts) = (&machine.node.name, &machine.facts);
    for name in &facts.restrictions {
        match &**name {
            "userns-remap" => drop(remarks.blockers.insert(format!(
                "{node}: dockerd shifts the owners of files, and netd has no user namespaces"
            ))),
            "outbound" => remarks.object(options, name, format!("{node}: docker_gwbridge keeps the swarm's tasks from the outside, and netd does not: give them the label netd.allow.to")),
            _ => remarks.object(
                options,
                name,
                format!("{node}: the restriction {name} of dockerd does not hold in netd"),
            ),
        }
    }
    let waiting = || groups.iter().filter(|it| it.phase == Phase::Swarm);
    for name in facts.defaults.iter().filter(|_| waiting().next().is_some()) {
        remarks.object(options, name, format!("{node}: netd does not take the {name} of dockerd for its tasks: first state it in netd's settings or in the services, as docs/migrating.md says"));
    }
    if !facts.chains.is_empty() && waiting().next().is_some() {
        remarks.object(options, "chains", format!("{node}: the firewall has rules of its own in {}, and none holds for netd's published ports, nor one about dockerd's bridges or subnets for the outbound traffic of its tasks: see the labels netd.ports.from and netd.allow.to", list(&facts.chains)));
    }
    if !facts.routing.is_empty() && waiting().next().is_some() {
        remarks.object(options, "routes", format!("{node}: it has routes, routing rules, IPsec policies or filters such as {}, and netd's published ports and tasks may get past their restrictions: see the labels netd.ports.from and netd.allow.to", list(&facts.routing)));
    }
    if !facts.awaited_mounts.is_empty() && waiting().next().is_some() {
        remarks.object(options, "mounts", format!("{node}: only dockerd waits for {} at boot, so netd's tasks could start on empty directories: add RequiresMountsFor= to netd.service", list(&facts.awaited_mounts)));
    }
    if facts.has_linked_volumes
        && waiting()
            .flat_map(Group::volumes)
            .any(|it| it.unnamed_at.is_none())
    {
        remarks.blockers.insert(format!("{node}: dockerd's directory `volumes` is a link, so it could not remove the guards of moved volumes: use a bind mount"));
    }
    let is_api = |it: &(u64, String)| [2375, 2376].contains(&it.0) && it.1 == "tcp";
    if facts.servers.iter().any(is_api) && waiting().next().is_some() {
        remarks.object(options, "hosts", format!("{node}: if dockerd has the port of Docker's API, its clients would no longer see the moved services, and `finish` ends it: point them at netd's `docker_address`"));
    }
    if !facts.settings.is_empty() {
        remarks.notes.insert(format!(
            "{node}: netd does not read daemon.json, which has {}: see docs/migrating.md",
            list(&facts.settings)
        ));
    }
    let standalone = list(
        facts
            .containers
            .iter()
            .filter(|it| it.runs() && it.service().is_none())
            .map(|it| it.name()),
    );
    if !standalone.is_empty() {
        remarks.notes.insert(format!(
            "{node}: containers without a service stay with dockerd: {standalone}"
        ));
    }
    let tasks = facts.containers.iter().filter(|it| {
        it.runs()
            && it
                .service()
                .is_some_and(|id| waiting().any(|it| it.has(id)))
    });
    let images = BTreeSet::from_iter(tasks.map(|it| &it.image_id));
    // netd keeps a layer both as an archive and as files.
    let images = images
        .into_iter()
        .filter_map(|it| Some(2 * facts.image_bytes.get(it)?));
    let copies = waiting()
        .flat_map(Group::volumes)
        .filter(|it| it.node == *node)
        .filter_map(|it| machine.volume(&it.source)?.copy_bytes)
        .sum::<u64>();
    if facts.separate_free_bytes.is_some_and(|it| it < copies) {
        remarks.object(
            options,
            "disk",
            format!("{node}: dockerd's directory lacks room for the copies that would undo a move"),
        );
    }
    let needed = RESERVE_BYTES + images.sum::<u64>() + copies;
    if needed > facts.free_bytes {
        remarks.object(
            options,
            "disk",
            format!(
                "{node}: netd's state directory needs up to {} MiB, and has {} MiB free",
                needed >> 20,
                facts.free_bytes >> 20
            ),
        );
    }
}
