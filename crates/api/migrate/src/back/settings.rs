//! The settings of services, nodes and networks that only netd has or enforces. A return would drop them.

use std::collections::BTreeSet;

use api::cluster::{Availability, Container, NetworkSpec, Publish, Service, ServiceSpec};
use model::Algorithm;
use model::spec::policy::FROM;
use serde_json::{Value, json};

use super::readings::NetdState;
use crate::code::Code;
use crate::data::binds;
use crate::finding::Remarks;
use crate::journal::{Group, Member};
use crate::objects::{Object, items, list, text};
use crate::spec;
use crate::survey::{Survey, attachments};

/// The fields of a container that Docker's form has: a change of them shows in the fingerprint, but for the login.
const IN_DOCKER: &str = "DnsOptions DnsSearch DnsServers Entrypoint GatewayHosts Groups Hosts Image Init LogDriver \
    LogOptions Login Mounts NoNewPrivileges OomScore OpenStdin ReadOnly Seccomp SwapBytes Swappiness Sysctls Tty Ulimits Unfiltered";

pub(super) fn check_settings(all: &[Service], group: &Group, remarks: &mut Remarks) {
    let has_moved = |name: &str| {
        group
            .services
            .get(name)
            .is_some_and(|it| it.fingerprint.is_some())
    };
    for it in all.iter().filter(|it| has_moved(&it.name)) {
        let (name, own) = (&it.name, list(own_settings(&it.spec)));
        if !own.is_empty() {
            remarks.add_about(Code::Changed, name, format!("{name} has changed in netd, and the swarm has no setting for its {own}: undo the change"));
        }
    }
}

/// No API shows a login, so any update may have renewed it.
pub(super) fn check_logins(survey: &Survey, group: &Group, remarks: &mut Remarks) {
    for (name, _) in group
        .services
        .iter()
        .filter(|(_, member)| member.has_login && !member.entry.is_moving)
    {
        let previous = survey.own(name).map(|it| &it.previous_spec);
        if previous.is_some_and(Value::is_object) {
            remarks.add(Code::Logins, format!("{name} has been updated in netd, and the swarm has its registry login from before the move: if that has changed, use `--with-registry-auth` at its next deploy there"));
        }
    }
}

/// The swarm has to keep a service off the nodes that netd keeps it off.
pub(super) fn check_nodes(
    survey: &Survey,
    service: &Object,
    member: &Member,
    remarks: &mut Remarks,
) {
    let name = service.name();
    for (theirs, machine) in survey.members() {
        let (node, own) = (&machine.node.name, &machine.node.spec);
        for key in spec::placing_labels(&service.spec).filter(|it| {
            own.labels.get(*it).map(String::as_str) != theirs.spec["Labels"][it].as_str()
        }) {
            remarks.add(Code::Labels, format!("{name} is placed by the label {key}, which differs on {node} in the swarm: see `docker node update`"));
        }
        if own.availability != Availability::Active
            && theirs.spec["Availability"] == "active"
            && spec::allows(&service.spec, theirs)
            && (member.may_run_on(node) || member.is_loose || spec::is_global(&service.spec))
        {
            remarks.add(Code::Drains, format!("{node} takes no tasks only in netd, and the swarm could start {name} there: give it the same availability in both"));
        }
    }
}

/// The swarm cannot follow a task to a node that it lacks.
pub(super) fn check_outsiders(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    remarks: &mut Remarks,
) {
    let running = netd
        .tasks
        .iter()
        .filter(|it| it.state == "running" && group.services.contains_key(&it.service));
    for task in running.filter(|task| survey.outsiders().any(|it| it.name == task.node)) {
        let is_bound = |it: &Object| {
            spec::is_global(&it.spec)
                || survey.is_on_host(it)
                || binds(&it.spec).next().is_some()
                || spec::host_ports(&it.spec).next().is_some()
        };
        if survey
            .service(&group.services[&task.service].id)
            .is_some_and(is_bound)
        {
            remarks.add(Code::Outsiders, format!("{} would leave {}, with its files and ports there: let that node join the swarm", task.service, task.node));
        }
    }
}

/// `networks` are those of the swarm. It stores netd's lists as options, and enforces none.
pub(super) fn check_networks(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    networks: &[Value],
    remarks: &mut Remarks,
) {
    let is_used = |network: &&Value| {
        let mut services = group.services.keys().filter_map(|it| survey.own(it));
        services.any(|it| {
            let mut ports = items(&it.endpoint["Ports"]).iter();
            attachments(&it.spec)
                .iter()
                .any(|it| it["Target"] == network["Id"])
                || network["Ingress"] == true && ports.any(|it| it["PublishMode"] != "host")
        })
    };
    for network in netd
        .networks
        .iter()
        .filter(|it| it["Driver"] == "overlay")
        .filter(is_used)
    {
        let (name, options) = (text(&network["Name"]), &network["Options"]);
        let is_twin =
            |it: &&Value| it["Name"] == name || it["Ingress"] == true && network["Ingress"] == true;
        let theirs = networks.iter().find(is_twin).unwrap_or(&Value::Null);
        let lost = [
            (FROM, !options[FROM].is_null()),
            (
                "enable_icc",
                NetworkSpec::boolean(text(&options[NetworkSpec::ICC])) == Some(false),
            ),
            (
                "encrypted",
                (netd.encrypts_all || !options["encrypted"].is_null())
                    && theirs["Options"]["encrypted"].is_null(),
            ),
            (
                "internal",
                network["Internal"] == true && theirs["Internal"] != true,
            ),
        ];
        for (option, _) in lost.into_iter().filter(|it| it.1) {
            remarks.add_about(
                Code::NetworkRestriction,
                name,
                format!("network {name} has the restriction {option} only in netd"),
            );
        }
    }
}

/// Their names, as `netctl service inspect` has them.
fn own_settings(spec: &ServiceSpec) -> BTreeSet<String> {
    let fields = |container: &Container| {
        let mut all = json!(container);
        let cgroup = all["Cgroup"].take();
        let objects = [all, cgroup]
            .into_iter()
            .filter_map(|it| it.as_object().cloned());
        Value::from_iter(objects.flatten())
    };
    let defaults = fields(&Container::default());
    let mut stated = spec.task.container.as_ref().map(fields).unwrap_or_default();
    // Docker's form has no other profile.
    if stated["Apparmor"] == "unconfined" {
        stated["Apparmor"] = defaults["Apparmor"].clone();
    }
    let changed = stated
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, value)| {
            defaults[name] != **value && IN_DOCKER.split(' ').all(|it| it != *name)
        });
    let label = |name: &str| spec.labels.get(name).map(String::as_str);
    let has_port = |has: fn(&Publish) -> bool| spec.ports.iter().any(has);
    let algorithm = label(ServiceSpec::ALGORITHM_LABEL).unwrap_or(Algorithm::DEFAULT_VIP.as_str());
    let affinity = label(ServiceSpec::AFFINITY_LABEL).and_then(|it| it.parse().ok());
    let entrypoint = spec
        .task
        .container
        .as_ref()
        .and_then(|it| it.entrypoint.as_ref());
    let others = [
        (
            "Algorithm",
            is_other(spec.algorithm.as_deref(), algorithm)
                || has_port(|it| {
                    is_other(
                        it.algorithm.as_deref(),
                        Algorithm::DEFAULT_PUBLISHED.as_str(),
                    )
                }),
        ),
        (
            "Affinity",
            spec.affinity != affinity.unwrap_or(0) || has_port(|it| it.affinity > 0),
        ),
        // Docker's form takes an empty one for that of the image.
        ("Entrypoint", entrypoint.is_some_and(Vec::is_empty)),
        ("DirectReturn", has_port(|it| it.direct_return)),
    ];
    let others = others
        .into_iter()
        .filter(|it| it.1)
        .map(|it| it.0.to_owned());
    changed.map(|it| it.0.clone()).chain(others).collect()
}

fn is_other(algorithm: Option<&str>, usual: &str) -> bool {
    algorithm.is_some_and(|it| it != usual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_settings_that_a_swarm_lacks_are_named() {
        let mut container = Container {
            image: "web".to_owned(),
            no_new_privileges: true,
            ..Container::default()
        };
        container.cgroup.swap_bytes = Some(1);
        container.apparmor = "unconfined".to_owned();
        let mut spec = ServiceSpec {
            algorithm: Some("rr".to_owned()),
            ..ServiceSpec::default()
        };
        spec.task.container = Some(container.clone());
        assert_eq!(list(own_settings(&spec)), "");
        (container.shm_size, spec.affinity) = (1 << 20, 5);
        container.apparmor = "own".to_owned();
        container.cgroup.cpuset_cpus = "0".to_owned();
        spec.task.container = Some(container);
        assert_eq!(
            list(own_settings(&spec)),
            "Affinity, Apparmor, CpusetCpus, ShmSize"
        );
    }
}
