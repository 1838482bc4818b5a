//! Finds the data of a service, and the nodes on which it has to stay. The swarm keeps no record of either.

use std::collections::BTreeSet;
use std::path::Path;

use model::spec::{SCOPE_LABEL, clean_path, holds_data};
use serde_json::Value;

use crate::code::Code;
use crate::finding::Finding;
use crate::journal::{Group, Member, Phase, VolumeCopy};
use crate::objects::{Object, Volume, items, list, text};
use crate::spec;
use crate::survey::{Machine, Survey};

const HOSTNAME: &str = "{{.Node.Hostname}}";
const SLOT: &str = "{{.Task.Slot}}";
/// Sources of binds that every node has, and that hold no data.
const OF_SYSTEM: [&str; 14] = [
    "/dev/fuse",
    "/dev/kmsg",
    "/dev/log",
    "/dev/net",
    "/dev/null",
    "/dev/random",
    "/dev/urandom",
    "/dev/zero",
    "/proc",
    "/run/docker.sock",
    "/sys",
    "/var/run/docker.sock",
    "/etc/localtime",
    "/etc/timezone",
];

#[derive(Debug, Default)]
pub(crate) struct Located {
    pub(crate) member: Member,
    pub(crate) stops_first: bool,
    pub(crate) notes: BTreeSet<String>,
    pub(crate) blockers: BTreeSet<Finding>,
    /// The paths at which its replicas have unnamed volumes with files. These do not move.
    pub(crate) left: BTreeSet<String>,
    /// A sentence for each copy of its volumes that does not move.
    pub(crate) unused: BTreeSet<String>,
}

fn is_below(path: &str, roots: &[&str]) -> bool {
    roots.iter().any(|it| Path::new(path).starts_with(it))
}

pub(crate) fn binds(spec: &Value) -> impl Iterator<Item = &Value> {
    // A single device, such as a serial port, is that of one node, and may bear only one user.
    let is_of_system = |it: &str| Path::new(it) == Path::new("/dev") || is_below(it, &OF_SYSTEM);
    spec::mounts(spec).filter(move |it| it["Type"] == "bind" && !is_of_system(text(&it["Source"])))
}

pub(crate) fn has_writable_bind(spec: &Value) -> bool {
    binds(spec).any(|it| it["ReadOnly"] != true)
}

/// The paths that a node needs for a new task of a service. A running one outlives their removal.
pub(crate) fn needed_paths(spec: &Value, machine: &Machine) -> Vec<String> {
    let devices = spec::named_volumes(spec)
        .filter_map(|it| machine.volume(text(&it["Source"]))?.bound_path());
    let stated = binds(spec)
        .filter(|it| it["BindOptions"]["CreateMountpoint"] != true)
        .map(|it| text(&it["Source"]));
    stated
        .chain(devices)
        .filter(|it| !it.contains("{{"))
        .map(str::to_owned)
        .collect()
}

pub(crate) fn has_volumes_by_slot(spec: &Value) -> bool {
    spec::named_volumes(spec).any(|it| text(&it["Source"]).contains(".Task.Slot"))
}

fn template(service: &Object, mount: &Value) -> String {
    text(&mount["Source"])
        .replace(' ', "")
        .replace("{{.Service.Name}}", service.name())
}

/// Whether a mount has a volume for each slot, by a template that [`names`] does not follow.
pub(crate) fn hides_slots(service: &Object, mount: &Value) -> bool {
    let template = template(service, mount);
    template.contains(".Task.Slot") && template.replacen(SLOT, "", 1).contains("{{")
}

/// Whether a mount of a service means the volume with this name, in any slot.
pub(crate) fn names(service: &Object, mount: &Value, name: &str) -> bool {
    let template = template(service, mount);
    let slot = |(before, after)| {
        name.strip_prefix(before)?
            .strip_suffix(after)?
            .parse::<u64>()
            .ok()
    };
    template == name || template.split_once(SLOT).and_then(slot).is_some()
}

/// The named volumes that may have files, and that no service has. No move takes them.
pub(crate) fn stray_volumes(survey: &Survey) -> impl Iterator<Item = (&Machine, &Volume)> {
    let is_used = |name: &str| {
        survey.services.iter().any(|service| {
            spec::named_volumes(&service.spec).any(|it| names(service, it, name))
                || survey
                    .tasks(&service.id)
                    .flat_map(|it| it.1.volumes())
                    .any(|it| it.name == name)
        })
    };
    let filled = survey.members().flat_map(|(_, machine)| {
        machine
            .facts
            .volumes
            .iter()
            .filter(|it| it.holds_data())
            .map(move |it| (machine, it))
    });
    filled.filter(move |(_, it)| !is_used(&it.name))
}

/// The volumes with the names of a group's on its other nodes.
pub(crate) fn other_copies<'a>(
    group: &'a Group,
    survey: &'a Survey,
) -> impl Iterator<Item = (&'a Machine, &'a Volume)> {
    let all = survey
        .members()
        .flat_map(|(_, machine)| machine.facts.volumes.iter().map(move |it| (machine, it)));
    let moved = group.volumes();
    all.filter(move |(machine, volume)| {
        let namesakes = || moved.iter().filter(|it| it.name == volume.name);
        namesakes().next().is_some() && namesakes().all(|it| it.node != machine.node.name)
    })
}

/// An obstacle for each running container of dockerd that has a volume of a group, and is none of its tasks.
pub(crate) fn foreign_users(group: &Group, survey: &Survey) -> Vec<Finding> {
    let volumes = group.volumes();
    let others = survey
        .containers()
        .filter(|(_, it)| it.runs() && !it.service().is_some_and(|id| group.has(id)));
    let obstacles = others.filter_map(|(machine, container)| {
        let node = &machine.node.name;
        let shared = container.volumes().find(|mount| {
            volumes
                .iter()
                .any(|it| it.node == *node && it.source == mount.name)
        })?;
        Some(Finding::new(
            Code::UsedVolume,
            format!(
                "container {} on {node} uses volume {}: stop it",
                container.name(),
                shared.name
            ),
        ))
    });
    obstacles.collect()
}

/// The swarm's services that only a guard keeps from a volume of a moved group, each with that. `all` return with it.
pub(crate) fn waiting_users<'a>(
    survey: &'a Survey,
    group: &'a Group,
    all: &'a [Group],
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let returns =
        |id: &str| group.has(id) || all.iter().any(|it| it.phase != Phase::Swarm && it.has(id));
    let others = survey.services.iter().filter(move |it| {
        !returns(&it.id)
            && !spec::is_parked(&it.spec)
            && !spec::is_job(&it.spec)
            && spec::replicas(&it.spec) != Some(0)
    });
    others.filter_map(|service| {
        let is_meant = |it: &&VolumeCopy| {
            spec::named_volumes(&service.spec).any(|mount| names(service, mount, &it.name))
        };
        Some((
            service.name(),
            &*group.volumes().into_iter().find(is_meant)?.name,
        ))
    })
}

/// An obstacle for each copy of a volume that has no task in the swarm, although its service has enough for all.
pub(crate) fn idle_copies(group: &Group, survey: &Survey) -> Vec<Finding> {
    let mut idle = Vec::new();
    for (name, member) in &group.services {
        let nodes = BTreeSet::from_iter(
            member
                .volumes
                .iter()
                .filter(|it| it.had_files)
                .map(|it| &it.node),
        );
        let busy = Vec::from_iter(survey.tasks(&member.id).map(|it| &it.0.node.name));
        let left = nodes.iter().filter(|it| {
            member.replicas.is_some() && busy.len() >= nodes.len() && !busy.contains(it)
        });
        idle.extend(left.map(|it| format!("the swarm has put no task of {name} on {it}, which has files of it: run `docker service update --force {name}`")));
    }
    Vec::from_iter(
        idle.into_iter()
            .map(|message| Finding::new(Code::IdleCopy, message)),
    )
}

/// The directories of the host that a service has: by binds, and by volumes with `o=bind`.
pub(crate) fn host_paths(spec: &Value, survey: &Survey) -> BTreeSet<String> {
    let stated = binds(spec).map(|it| text(&it["Source"]).to_owned());
    survey
        .members()
        .flat_map(|it| needed_paths(spec, it.1))
        .chain(stated)
        .collect()
}

/// The directories of the host that these services and dockerd's standalone containers have, each with its user.
pub(crate) fn bound_paths<'a>(
    survey: &'a Survey,
    services: impl Iterator<Item = &'a Object>,
) -> Vec<(&'a str, String)> {
    let live = services.filter(|it| !spec::is_parked(&it.spec));
    let of_services = live.flat_map(|service| {
        host_paths(&service.spec, survey)
            .into_iter()
            .map(|it| (service.name(), it))
    });
    let containers = survey
        .containers()
        .map(|it| it.1)
        .filter(|it| it.runs() && it.service().is_none());
    let of_containers = containers.flat_map(|container| {
        let binds = container.mounts.iter().filter(|it| it.name.is_empty());
        binds.map(|it| (container.name(), it.source.clone()))
    });
    of_services.chain(of_containers).collect()
}

/// netd follows a volume by itself only if one task has it, and no global service makes copies of it.
fn has_loose_copy(spec: &Value, member: &Member, survey: &Survey) -> bool {
    let has_replicas = spec::replicas(spec).is_some_and(|it| it > 1);
    member.volumes.iter().any(|it| {
        it.unnamed_at.is_some() && spec::is_job(spec)
            || survey.machine(&it.node).is_ok_and(|node| {
                node.volume(&it.source)
                    .is_some_and(|it| !it.options.is_empty() || it.labels.contains_key(SCOPE_LABEL))
            })
    }) || spec::named_volumes(spec).any(|it| {
        let source = text(&it["Source"]);
        let runs = spec["Mode"]["ReplicatedJob"]["MaxConcurrent"].as_u64();
        let mut global = survey
            .services
            .iter()
            .filter(|it| spec::is_global(&it.spec));
        source.contains(".Node.")
            || global.any(|other| spec::named_volumes(&other.spec).any(|it| it["Source"] == source))
            || !it["VolumeOptions"]["Labels"][SCOPE_LABEL].is_null()
            || (has_replicas || runs > Some(1)) && !source.contains(".Task.Slot")
    })
}

pub(crate) fn locate(service: &Object, survey: &Survey) -> Located {
    let (spec, tasks) = (&service.spec, Vec::from_iter(survey.tasks(&service.id)));
    let member = Member {
        id: service.id.clone(),
        replicas: spec::replicas(spec),
        running: survey
            .healthy
            .iter()
            .filter(|it| **it == service.id)
            .count(),
        image_id: tasks.first().map(|it| it.1.image_id.clone()),
        image_identity: tasks
            .first()
            .map(|(machine, task)| machine.image_of(task).clone()),
        origin: spec::origin(spec),
        ..Member::default()
    };
    let mut found = Located {
        member,
        ..Located::default()
    };
    let has_replicas = spec::replicas(spec).is_some_and(|it| it > 1);
    for (machine, task) in &tasks {
        for mount in task.volumes() {
            let path = &clean_path(&mount.destination);
            let is_named = spec::named_volumes(spec).any(|it| spec::is_at(it, path));
            let is_data = holds_data(path) && spec["Labels"][SCOPE_LABEL] != "node";
            if is_named || !has_replicas && is_data {
                found.add(
                    survey,
                    &machine.node.name,
                    &mount.name,
                    (!is_named).then(|| path.clone()),
                );
            } else if is_data && survey.has_files(&machine.node.name, &mount.name) {
                found.left.insert(path.clone());
            } else {
                found.notes.insert(format!("{path} starts empty, as with each new task of the swarm; its files stay in dockerd"));
            }
        }
    }
    let mounted = found.member.volumes.iter();
    found.member.mounted = mounted
        .map(|it| (it.node.clone(), it.source.clone()))
        .collect();
    found.add_idle_volumes(service, survey);
    found.add_host_volumes(service, survey);
    for mount in spec::returned_mounts(spec).filter(|_| tasks.is_empty()) {
        let (name, path) = (text(&mount["Source"]), text(&mount["Target"]));
        for node in survey
            .members()
            .map(|it| &it.1.node.name)
            .filter(|it| survey.has_files(it, name))
        {
            found.add(survey, node, name, Some(path.to_owned()));
        }
    }
    let is_on_host = survey.is_on_host(service);
    let has_host_ports = items(&service.endpoint["Ports"])
        .iter()
        .any(|it| it["PublishMode"] == "host");
    let member = &mut found.member;
    // Another placement may leave no room for the next service.
    let needs_room = spec::reserves(service)
        && !tasks.is_empty()
        && member.volumes.is_empty()
        && spec::named_volumes(spec).next().is_none();
    let stays = is_on_host
        || has_host_ports
        || has_loose_copy(spec, member, survey)
        || needs_room
        || binds(spec).next().is_some();
    if !spec::is_global(spec)
        && (stays || member.volumes.iter().any(|copy| copy.unnamed_at.is_some()))
    {
        member.is_followed = !stays;
        let past = survey
            .containers()
            .filter(|(_, it)| it.service() == Some(&service.id) && (tasks.is_empty() || it.runs()));
        member.nodes = past.map(|(it, _)| it.node.name.clone()).collect();
        let containers = survey
            .containers()
            .filter(|(_, it)| it.runs() && it.service().is_none());
        let mut taken = containers.flat_map(|(_, it)| items(&it.ports));
        member.is_loose = member.volumes.is_empty()
            && !taken.any(|it| spec::host_ports(spec).any(|(port, _)| it["PublicPort"] == port))
            && spec::named_volumes(spec)
                .chain(binds(spec))
                .next()
                .is_none();
        if tasks.is_empty() && !member.volumes.is_empty() {
            member.nodes = member.volumes.iter().map(|it| it.node.clone()).collect();
        }
    }
    found.stops_first = is_on_host || !member.volumes.is_empty() || has_writable_bind(spec);
    found
}

impl Located {
    fn add(&mut self, survey: &Survey, node: &str, name: &str, unnamed_at: Option<String>) {
        self.member.volumes.insert(VolumeCopy {
            node: node.to_owned(),
            source: name.to_owned(),
            name: name.to_owned(),
            unnamed_at,
            had_files: survey.has_files(node, name),
        });
    }

    /// Adds the volumes that a global service names after its nodes, also where it has no task now.
    fn add_host_volumes(&mut self, service: &Object, survey: &Survey) {
        let mounts = spec::named_volumes(&service.spec).filter(|_| spec::is_global(&service.spec));
        for template in mounts
            .map(|it| template(service, it))
            .filter(|it| it.contains(HOSTNAME))
        {
            for (theirs, machine) in survey.members() {
                let name = template.replace(HOSTNAME, text(&theirs.description["Hostname"]));
                if survey.has_files(&machine.node.name, &name) {
                    self.add(survey, &machine.node.name, &name, None);
                }
            }
        }
    }

    /// Adds the named volumes that no task of the service has now.
    fn add_idle_volumes(&mut self, service: &Object, survey: &Survey) {
        let all = || {
            survey
                .members()
                .flat_map(|(_, machine)| machine.facts.volumes.iter().map(move |it| (machine, it)))
        };
        let is_meant =
            |name: &&String| spec::named_volumes(&service.spec).any(|it| names(service, it, name));
        for name in BTreeSet::from_iter(all().map(|(_, it)| &it.name).filter(is_meant)) {
            let users = survey
                .containers()
                .filter(|(_, it)| it.runs() && it.volumes().any(|it| it.name == *name));
            let used = BTreeSet::from_iter(users.map(|(it, _)| &it.node.name));
            let copies = || all().filter(|(_, it)| it.name == *name);
            let filled = BTreeSet::from_iter(
                copies()
                    .filter(|(_, it)| it.has_files)
                    .map(|(it, _)| &it.node.name),
            );
            let devices = copies()
                .filter(|(_, it)| !it.options.is_empty() || it.driver != "local")
                .map(|(it, _)| &it.node.name);
            let is_known = self.member.volumes.iter().any(|it| it.name == *name);
            let allowed = survey
                .members()
                .filter(|it| spec::allows(&service.spec, it.0));
            let allowed = BTreeSet::from_iter(allowed.map(|it| &it.1.node.name));
            let mut chosen = if used.is_empty() || spec::is_global(&service.spec) {
                filled.iter().copied().chain(devices).collect()
            } else if !is_known && used.is_disjoint(&allowed) && !filled.is_disjoint(&allowed) {
                &filled & &allowed
            } else {
                used
            };
            if chosen.is_empty() {
                // An empty one has an owner and a mode.
                chosen.extend(
                    copies()
                        .map(|it| &it.0.node.name)
                        .find(|it| allowed.contains(it))
                        .filter(|_| copies().count() == 1),
                );
            }
            let is_single = !spec::is_global(&service.spec)
                && spec::replicas(&service.spec).is_none_or(|it| it < 2);
            if is_single && chosen.intersection(&filled).count() > 1 {
                let remedy = if is_known {
                    "its users have separate copies, so give the copies different names"
                } else {
                    "run its tasks only on the node with the right copy"
                };
                self.blockers.insert(Finding::new(
                    Code::SplitVolume,
                    format!("volume {name} has files on {}: {remedy}", list(&chosen)),
                ));
            } else if !filled.is_subset(&chosen) {
                self.unused.insert(format!(
                    "volume {name} also has files on {}, which may be the right ones after a failover, and stay in dockerd as `_data.unused`: compare them",
                    list(filled.difference(&chosen))
                ));
            }
            for node in chosen
                .into_iter()
                .filter(|_| !is_known || spec::is_global(&service.spec))
            {
                self.add(survey, node, name, None);
            }
        }
    }
}
