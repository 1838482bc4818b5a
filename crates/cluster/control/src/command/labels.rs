//! Labels that look like netd's and have no meaning.

use std::collections::BTreeSet;

use model::spec::labels::{Label, Place, correction};
use model::spec::{ServiceSpec, policy};

pub(super) fn is_meant_for_netd(label: &str) -> bool {
    label.starts_with("netd.")
        || ["netd.", "netctl."].iter().any(|it| {
            label.contains(&format!("{it}allow.")) || label.ends_with(&format!("{it}policy"))
        })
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

/// Warnings for the labels of a service that have no effect.
pub(super) fn warnings(spec: &ServiceSpec) -> Vec<String> {
    let names = spec.labels.keys().chain(spec.task.process.labels.keys());
    let names = BTreeSet::from_iter(names.filter(|name| is_meant_for_netd(name)));
    let warnings = names.into_iter().filter_map(|name| warning(spec, name));
    warnings.collect()
}

fn warning(spec: &ServiceSpec, name: &str) -> Option<String> {
    let own = spec.labels.get(name);
    let of_containers = spec.task.process.labels.get(name);
    let place = Label::named(name).map(|label| label.place);
    let (kind, reason) = match (place, own, of_containers) {
        (None, ..) => (
            "label",
            format!("netd does not know the label; {}", correction(name)),
        ),
        (Some(Place::Service), None, Some(_)) => (
            "container label",
            "netd reads it from the service's labels; move it to `deploy.labels` or `--label`"
                .to_owned(),
        ),
        (Some(Place::Container), Some(_), _) if own != of_containers => (
            "label",
            "netd reads it from the container's labels; move it to `labels` or `--container-label`"
                .to_owned(),
        ),
        (Some(_), Some(own), Some(other)) if own != other => (
            "container label",
            format!("the service's own label `{own}` counts; remove the container label"),
        ),
        (Some(_), ..) => return None,
    };
    Some(format!(
        "the {kind} {name} of {} has no effect: {reason}",
        spec.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::service;
    use crate::{API_LABEL, backups, rebalancer};

    #[test]
    fn the_table_has_the_labels_of_this_crate() {
        for name in [
            API_LABEL,
            backups::LABEL,
            backups::COMMAND,
            backups::LOAD,
            backups::SCHEDULE,
            rebalancer::LABEL,
        ] {
            assert!(Label::named(name).is_some(), "{name}");
        }
    }

    #[test]
    fn labels_without_an_effect_are_reported() {
        for (name, own, of_containers, expected) in [
            ("netd.policy", Some("audit"), None, None),
            ("netd.policy", None, Some("audit"), None),
            ("netd.tags.80", Some("a"), Some("a"), None),
            ("netdata.role", Some("a"), Some("b"), None),
            (
                "netd.polcy",
                Some("a"),
                Some("a"),
                Some("write netd.policy"),
            ),
            ("com.netd.allow.from", Some("a"), None, Some("not know")),
            ("netctl.allow.to", Some("a"), None, Some("not know")),
            ("netd.rate", Some("1/s"), Some("2/s"), Some("`1/s` counts")),
            ("netd.scope", None, Some("node"), Some("`deploy.labels`")),
            ("netd.network-of", Some("vpn"), None, Some("`labels`")),
        ] {
            let mut spec = service(1, "web", 1).spec;
            let label = |value: &str| (name.to_owned(), value.to_owned());
            spec.labels.extend(own.map(label));
            spec.task.process.labels.extend(of_containers.map(label));
            let warnings = warnings(&spec);
            assert_eq!(warnings.len(), expected.iter().count(), "{warnings:?}");
            assert!(warnings.concat().contains(expected.unwrap_or_default()));
        }
    }
}
