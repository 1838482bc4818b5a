//! Warnings for labels that look like netd's and have no meaning.

use model::spec::{ServiceSpec, policy};

use crate::{API_LABEL, Network, ScopeLabel, State, backups, rebalancer};

/// The labels of services that netd reads. `netd.tags.PORT` is the only family.
const KNOWN: [&str; 25] = [
    ServiceSpec::ADDRESSES,
    "netd.affinity",
    "netd.algorithm",
    policy::FROM,
    policy::TO,
    API_LABEL,
    backups::LABEL,
    backups::COMMAND,
    backups::LOAD,
    ServiceSpec::COMPOSE,
    ServiceSpec::DATA_DIRS,
    ServiceSpec::DEPENDS_ON,
    ServiceSpec::DEREGISTER_DELAY,
    model::steering::Handover::LABEL,
    policy::MODE,
    ServiceSpec::MAIN_PORT,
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

/// Warnings of the restrictions of a service and its networks that are misspelt, that another label hides, or that have a prefix, as `com.netd.allow.from`.
pub(super) fn idle_restrictions(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let networks = spec
        .task
        .networks
        .iter()
        .filter_map(|it| state.get::<Network>(it.network));
    let of_networks =
        networks.flat_map(|it| it.spec.driver_options.keys().chain(it.spec.labels.keys()));
    let names = spec
        .labels
        .keys()
        .chain(spec.task.process.labels.keys())
        .chain(of_networks);
    let idle = names
        .clone()
        .filter(|it| is_meant_for_netd(it) && !it.starts_with("netd."));
    let lists = [policy::FROM, policy::TO, ServiceSpec::PORTS_FROM].into_iter();
    let misspelt = names.filter(|label| {
        let restricts = ["rate", "limit", "from", "form", "low.", "polic"]
            .iter()
            .any(|it| label.contains(it));
        restricts && label.starts_with("netd.") && is_unknown(label)
    });
    idle.map(|it| format!("{it} restricts nothing: netd's labels and options begin with `netd.`"))
        .chain(misspelt.map(|it| format!("{it} restricts nothing: netd knows no such label")))
        .chain(lists.filter_map(|it| hidden(spec, it)))
        .collect()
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

        spec.labels
            .insert("netd.alow.form".to_owned(), "none".to_owned());
        let idle = idle_restrictions(&State::default(), &spec);
        assert!(
            idle.concat()
                .starts_with("netd.alow.form restricts nothing")
        );
    }
}
