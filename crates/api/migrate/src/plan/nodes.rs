//! Obstacles and differences of nodes, and of the swarm as a whole.

use std::collections::BTreeSet;

use api::Verdict;
use api::cluster::Availability;
use serde_json::Value;

use super::readings::{ClusterSettings, Doctors, HostReadings, Readings};
use crate::code::Code;
use crate::finding::{Finding, Remarks};
use crate::holders::exposure;
use crate::journal::{Group, Phase};
use crate::objects::{Object, list, text};
use crate::spec;
use crate::survey::{Machine, Survey};

/// The checks of `doctor` without which tasks would not run or reach each other.
const CHECKS: [Code; 7] = [
    Code::Containers,
    Code::Encryption,
    Code::Firewall,
    Code::Forwarding,
    Code::Gossip,
    Code::Tunnel,
    Code::Underlay,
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

pub(super) fn examine(survey: &Survey, readings: &Readings, groups: &[Group]) -> Remarks {
    let mut remarks = Remarks::default();
    check_doctors(&readings.doctors, &mut remarks);
    remarks.blockers.extend(survey.absences());
    let (own, swarm) = (&readings.settings.netd, &readings.settings.swarm);
    let port = |it: &Value| {
        it["DataPathPort"]
            .as_u64()
            .filter(|it| *it > 0)
            .unwrap_or(4789)
    };
    if port(own) == port(swarm) {
        remarks.add(
            Code::DataPathPort,
            format!(
                "both clusters use UDP port {}: create netd's with --data-path-port",
                port(own)
            ),
        );
    }
    check_autolock(&readings.settings, &mut remarks);
    let is_due = groups.iter().any(|it| it.phase == Phase::Swarm);
    for (path, flag) in SETTINGS.into_iter().filter(|_| is_due) {
        if swarm.pointer(path) != own.pointer(path) {
            remarks.notes.insert(format!(
                "the swarm has another {flag}: see `netctl cluster update`"
            ));
        }
    }
    if is_due && lifts_encryption(survey, readings) {
        remarks.add(Code::Ingress, "only the swarm encrypts its ingress network: run `netctl network update ingress --encrypted`");
    }
    if is_due && readings.encrypts_all {
        remarks.notes.insert("netd encrypts all networks, which lowers their MTU by 80 bytes; a return to a plain network of the swarm needs `--ignore network-restriction:NETWORK`".to_owned());
    }
    for node in survey
        .outsiders()
        .filter(|it| is_due && it.spec.availability == Availability::Active)
    {
        remarks.add(Code::Outsiders, format!("{0} is only in netd, and tasks that start there may lack their files, take ports, and block an undo: first run `netctl node update --availability pause {0}`", node.name));
    }
    let leaves = |service: &Object| groups.iter().any(|it| it.has(&service.id));
    for reason in split_watchers(&survey.services, leaves) {
        remarks.add(Code::Sockets, reason);
    }
    for (machine, watcher) in survey.containers().filter(|it| is_due && it.1.is_watcher()) {
        remarks.add(Code::Sockets, format!("{}: container {} has Docker's socket, and would no longer see the moved services: make it a service, if it routes, starts or logs them", machine.node.name, watcher.name()));
    }
    remarks.notes.extend(groups.iter().flat_map(differences));
    for (_, machine) in survey.members() {
        examine_machine(machine, groups, &mut remarks);
    }
    remarks
}

pub(crate) fn check_autolock(settings: &ClusterSettings, remarks: &mut Remarks) {
    let locks = |it: &Value| it["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true;
    if locks(&settings.swarm) && !locks(&settings.netd) {
        remarks.add(
            Code::Autolock,
            "only the swarm has autolock: run `netctl cluster update --autolock`",
        );
    }
}

/// The hosts' backups of a group with data, and the holders of its volumes.
pub(crate) fn check_hosts(hosts: &HostReadings, remarks: &mut Remarks) {
    for (node, script) in &hosts.scripts {
        remarks.add(Code::Scripts, format!("{node}: {script} looks for volumes or services in the daemon that they leave, and a backup would succeed without their data: let it look in both"));
    }
    for node in &hosts.nodes_without_holder {
        remarks.add(Code::Prunes, exposure(node, "install catatonit"));
    }
}

/// Whether the requests to published ports would pass between nodes in clear text only in netd.
fn lifts_encryption(survey: &Survey, readings: &Readings) -> bool {
    let is_encrypted = |it: &Value| it["Ingress"] == true && !it["Options"]["encrypted"].is_null();
    survey.ingress.iter().any(is_encrypted)
        && !readings.networks.iter().any(is_encrypted)
        && !readings.encrypts_all
}

/// Checks hosts, and the ports between them.
pub(crate) fn check_doctors(doctors: &Doctors, remarks: &mut Remarks) {
    for (node, checks) in doctors {
        for check in checks.iter().filter(|check| check.verdict == Verdict::Fail) {
            if let Some(code) = CHECKS.into_iter().find(|code| code.name() == check.name) {
                remarks.add(code, format!("{node}: {}: {}", check.message, check.advice));
            }
        }
        if checks.iter().any(|check| check.name == "masquerade") {
            remarks.add(Code::Masquerade, format!("{node}: with masquerading in eBPF, netd's tasks reach the unpublished ports of dockerd's containers: remove that setting until `finish`"));
        }
    }
}

impl Survey {
    /// An obstacle for each node that may run tasks or have data, and cannot be asked.
    pub(crate) fn absences(&self) -> Vec<Finding> {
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
        silent
            .chain(missing)
            .map(|message| Finding::new(Code::Absent, message))
            .collect()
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

fn examine_machine(machine: &Machine, groups: &[Group], remarks: &mut Remarks) {
    let (node, facts) = (&machine.node.name, &machine.facts);
    for &code in &facts.restrictions {
        let effect = if code == Code::UsernsRemap {
            "dockerd shifts the owners of files, and netd has no user namespaces"
        } else if code == Code::Outbound {
            "docker_gwbridge keeps the swarm's tasks from the outside, and netd does not: give them the label netd.allow.to"
        } else {
            &format!("the restriction {code} of dockerd does not hold in netd")
        };
        remarks.add(code, format!("{node}: {effect}"));
    }
    let waiting = || groups.iter().filter(|it| it.phase == Phase::Swarm);
    for &code in facts.defaults.iter().filter(|_| waiting().next().is_some()) {
        remarks.add(code, format!("{node}: netd does not take the {code} of dockerd for its tasks: first state it in netd's settings or in the services, as docs/start/migrating.md says"));
    }
    if !facts.chains.is_empty() && waiting().next().is_some() {
        remarks.add(Code::Chains, format!("{node}: the firewall has rules of its own in {}, which will not protect the moved services: moved ports bypass the firewall until `netctl port firewall obey`, and rules about dockerd's bridges or subnets miss the outbound traffic of netd's tasks; restrict the services with the labels netd.ports.from and netd.allow.to", list(&facts.chains)));
    }
    if !facts.routing.is_empty() && waiting().next().is_some() {
        remarks.add(Code::Routes, format!("{node}: it has routes, routing rules, IPsec policies or filters such as {}, and netd's published ports and tasks may get past their restrictions: see the labels netd.ports.from and netd.allow.to", list(&facts.routing)));
    }
    if !facts.awaited_mounts.is_empty() && waiting().next().is_some() {
        remarks.add(Code::Mounts, format!("{node}: only dockerd waits for {} at boot, so netd's tasks could start on empty directories: add RequiresMountsFor= to netd.service", list(&facts.awaited_mounts)));
    }
    if facts.has_linked_volumes
        && waiting()
            .flat_map(Group::volumes)
            .any(|it| it.unnamed_at.is_none())
    {
        remarks.add(Code::LinkedVolumes, format!("{node}: dockerd's directory `volumes` is a link, so it could not remove the guards of moved volumes: use a bind mount"));
    }
    let is_api = |it: &(u64, String)| [2375, 2376].contains(&it.0) && it.1 == "tcp";
    if facts.servers.iter().any(is_api) && waiting().next().is_some() {
        remarks.add(Code::Hosts, format!("{node}: if dockerd has the port of Docker's API, its clients would no longer see the moved services, and `finish` ends it: point them at netd's `docker_address`"));
    }
    if !facts.settings.is_empty() {
        remarks.notes.insert(format!(
            "{node}: netd does not read daemon.json, which has {}: see docs/start/migrating.md",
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
        remarks.add(
            Code::Disk,
            format!("{node}: dockerd's directory lacks room for the copies that would undo a move"),
        );
    }
    let needed = RESERVE_BYTES + images.sum::<u64>() + copies;
    if needed > facts.free_bytes {
        remarks.add(
            Code::Disk,
            format!(
                "{node}: netd's state directory needs up to {} MiB, and has {} MiB free",
                needed >> 20,
                facts.free_bytes >> 20
            ),
        );
    }
}
