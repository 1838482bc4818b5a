//! The settings of netd's services that Docker's form of a spec lacks. A move sets none, and a return would drop them.

use std::collections::BTreeSet;

use api::NodeApi as _;
use api::cluster::{Container, ServiceSpec};
use serde_json::{Value, json};

use crate::error::Result;
use crate::journal::Group;
use crate::objects::list;
use crate::plan::Remarks;
use crate::session::Migration;

/// The fields of a container that Docker's form has: a change of them shows in the fingerprint.
const IN_DOCKER: &str = "Apparmor DnsOptions DnsSearch DnsServers Entrypoint GatewayHosts Groups Hosts Image Init LogDriver \
    LogOptions Login Mounts NoNewPrivileges OomScore OpenStdin ReadOnly Seccomp SwapBytes Swappiness Sysctls Tty Ulimits Unfiltered";

impl Migration {
    pub(super) async fn check_settings(&self, group: &Group, remarks: &mut Remarks) -> Result<()> {
        let all = self.netd.services().await?;
        for it in all
            .iter()
            .filter(|it| group.services.contains_key(&it.name))
        {
            let (name, own) = (&it.name, list(own_settings(&it.spec)));
            if !own.is_empty() {
                remarks.object(&self.options, name, format!("{name} has changed in netd, and the swarm has no setting for its {own}: undo the change"));
            }
        }
        Ok(())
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
    let stated = spec.task.container.as_ref().map(fields).unwrap_or_default();
    let changed = stated
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, value)| {
            defaults[name] != **value && IN_DOCKER.split(' ').all(|it| it != *name)
        });
    let has_label = |name| spec.labels.contains_key(name);
    let has_port = |has: fn(&api::cluster::Publish) -> bool| spec.ports.iter().any(has);
    let others = [
        (
            "Algorithm",
            spec.algorithm.is_some() && !has_label(ServiceSpec::ALGORITHM_LABEL)
                || has_port(|it| it.algorithm.is_some()),
        ),
        (
            "Affinity",
            spec.affinity > 0 && !has_label(ServiceSpec::AFFINITY_LABEL)
                || has_port(|it| it.affinity > 0),
        ),
        ("DirectReturn", has_port(|it| it.direct_return)),
    ];
    let others = others
        .into_iter()
        .filter(|it| it.1)
        .map(|it| it.0.to_owned());
    changed.map(|it| it.0.clone()).chain(others).collect()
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
        let mut spec = ServiceSpec::default();
        spec.task.container = Some(container.clone());
        assert_eq!(list(own_settings(&spec)), "");
        (container.shm_size, spec.affinity) = (1 << 20, 5);
        container.cgroup.cpuset_cpus = "0".to_owned();
        spec.task.container = Some(container);
        assert_eq!(list(own_settings(&spec)), "Affinity, CpusetCpus, ShmSize");
    }
}
