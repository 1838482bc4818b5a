//! Labels that look like netd's and have no meaning.

use model::spec::{ServiceSpec, policy};

use crate::{API_LABEL, ScopeLabel, backups, rebalancer};

/// The labels of services that netd reads. `netd.tags.PORT` is the only family.
const KNOWN: [&str; 28] = [
    ServiceSpec::ADDRESSES,
    "netd.affinity",
    "netd.algorithm",
    policy::FROM,
    policy::TO,
    API_LABEL,
    backups::LABEL,
    backups::COMMAND,
    backups::LOAD,
    backups::SCHEDULE,
    ServiceSpec::BEFORE_HEALTHY,
    ServiceSpec::COMPOSE,
    ServiceSpec::DATA_DIRS,
    ServiceSpec::DEPENDS_ON,
    ServiceSpec::DEREGISTER_DELAY,
    model::steering::Handover::LABEL,
    policy::MODE,
    ServiceSpec::MAIN_PORT,
    ServiceSpec::NETWORK_OF,
    ServiceSpec::PORTS_FROM,
    ServiceSpec::PREFER,
    ServiceSpec::RATE,
    rebalancer::LABEL,
    ServiceSpec::SCHEDULE,
    ScopeLabel::NAME,
    "netd.tags",
    ServiceSpec::TIME_ZONE,
    "netd.writers",
];

pub(super) fn is_meant_for_netd(label: &str) -> bool {
    label.starts_with("netd.")
        || ["netd.", "netctl."].iter().any(|it| {
            label.contains(&format!("{it}allow.")) || label.ends_with(&format!("{it}policy"))
        })
}

fn is_unknown(label: &str) -> bool {
    is_meant_for_netd(label) && !label.starts_with("netd.tags.") && !KNOWN.contains(&label)
}

/// The labels of a service that are a restricting one after a prefix, as `com.netd.allow.from`, each with that one.
pub(super) fn prefixed_restrictions(
    spec: &ServiceSpec,
) -> impl Iterator<Item = (&str, &'static str)> {
    let labels = spec.labels.keys().chain(spec.task.process.labels.keys());
    labels.filter_map(|label| {
        let is_meant = |meant: &&str| {
            label
                .strip_suffix(meant)
                .is_some_and(|prefix| prefix.ends_with('.'))
        };
        Some((
            label.as_str(),
            policy::RESTRICTING.into_iter().find(is_meant)?,
        ))
    })
}

fn hidden(spec: &ServiceSpec, label: &str) -> Option<String> {
    let (own, of_containers) = spec
        .labels
        .get(label)
        .zip(spec.task.process.labels.get(label))?;
    (own != of_containers).then(|| {
        format!(
            "the container label {label} of {} has no effect: the service's own counts, `{own}`",
            spec.name
        )
    })
}

pub(super) fn warnings(spec: &ServiceSpec) -> Vec<String> {
    let labels = spec.labels.keys().chain(spec.task.process.labels.keys());
    let warning = |label| {
        let (name, known) = (&spec.name, KNOWN.join(", "));
        format!("the label {label} of {name} has no effect: netd knows {known}")
    };
    labels
        .filter(|it| is_unknown(it))
        .map(warning)
        .chain(KNOWN.iter().filter_map(|it| hidden(spec, it)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::service;

    #[test]
    fn only_unknown_labels_of_netd_are_reported() {
        let mut spec = service(1, "web", 1).spec;
        for label in ["netd.policy", "netd.tags.80", "netdata.role", "netd.polcy"] {
            spec.labels.insert(label.to_owned(), "audit".to_owned());
        }
        assert!(is_meant_for_netd("com.netd.allow.from") && is_meant_for_netd("netctl.allow.to"));
        let [warning] = &warnings(&spec)[..] else {
            panic!("{:?}", warnings(&spec));
        };
        assert!(warning.starts_with("the label netd.polcy of web"));
    }
}
