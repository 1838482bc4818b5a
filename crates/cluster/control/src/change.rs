//! The kinds of changes of a service's spec.

use model::spec::policy::{MODE, RESTRICTING};
use model::spec::{Labels, ServiceSpec};
use model::steering::Handover;

/// The widest part in which two specs differ. Each kind may include those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpecChange {
    None,
    /// The ports switch between netd and another program.
    Handover,
    /// The restricting labels, or the clients and rates of ports.
    Access,
    /// The number of tasks.
    Scale,
    /// Other labels of the service.
    Labels,
    /// New tasks that are like the old ones.
    Restart,
    /// Anything else.
    Release,
}

/// Takes back the changes of one kind.
type Undo = fn(&mut ServiceSpec, &ServiceSpec);

const KINDS: [(SpecChange, Undo); 6] = [
    (SpecChange::None, |new, old| {
        new.docker.clone_from(&old.docker)
    }),
    (SpecChange::Handover, |new, old| {
        copy_label(&mut new.labels, &old.labels, Handover::LABEL);
    }),
    (SpecChange::Access, |new, old| {
        for name in RESTRICTING.into_iter().chain([MODE]) {
            copy_label(&mut new.labels, &old.labels, name);
        }
        for (new, old) in new.endpoint.ports.iter_mut().zip(&old.endpoint.ports) {
            (new.from, new.rate) = (old.from.clone(), old.rate);
            new.addresses.clone_from(&old.addresses);
            new.is_within_labels = old.is_within_labels;
        }
    }),
    (SpecChange::Scale, |new, old| new.mode = old.mode),
    (SpecChange::Labels, |new, old| {
        new.labels.clone_from(&old.labels)
    }),
    (SpecChange::Restart, |new, old| {
        new.task.force = old.task.force
    }),
];

pub(crate) fn classify(old: &ServiceSpec, new: &ServiceSpec) -> SpecChange {
    let mut rest = new.clone();
    let mut kinds = KINDS.into_iter();
    let widest = kinds.find(|(_, undo)| {
        undo(&mut rest, old);
        rest == *old
    });
    widest.map_or(SpecChange::Release, |(kind, _)| kind)
}

/// Gives a label the value that it has in `source`, or removes it.
pub(crate) fn copy_label(labels: &mut Labels, source: &Labels, name: &str) {
    match source.get(name) {
        Some(value) => labels.insert(name.to_owned(), value.clone()),
        None => labels.remove(name),
    };
}

/// Whether two specs are equal in all that a stack's files can state.
pub(crate) fn is_same_in_files(present: &ServiceSpec, wanted: &ServiceSpec) -> bool {
    // Docker's clients add the platforms of the image.
    let adds_platforms = !present.docker.is_empty() && wanted.task.placement.platforms.is_empty();
    let stated = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        if adds_platforms {
            spec.task.placement.platforms.clear();
        }
        spec.docker.clear();
        // It matters only to tasks that start.
        spec.labels.remove(ServiceSpec::DEPENDS_ON);
        spec.task.force = 0;
        if let Some(container) = &mut spec.task.process.container {
            container.login = None;
        }
        spec
    };
    stated(present) == stated(wanted)
}

#[cfg(test)]
mod tests {
    use model::spec::Mode;

    use super::*;
    use crate::testing::{port, service};

    #[test]
    fn a_change_has_the_kind_of_its_widest_part() {
        type Part = (SpecChange, fn(&mut ServiceSpec));
        fn label(spec: &mut ServiceSpec, name: &str) {
            spec.labels.insert(name.to_owned(), "1".to_owned());
        }
        let parts: [Part; 8] = [
            (SpecChange::None, |spec| spec.docker.push('x')),
            (SpecChange::Handover, |spec| label(spec, Handover::LABEL)),
            (SpecChange::Access, |spec| label(spec, ServiceSpec::RATE)),
            (SpecChange::Access, |spec| {
                spec.endpoint.ports[0].from = model::Sources::loopback()
            }),
            (SpecChange::Scale, |spec| {
                spec.mode = Mode::Replicated { replicas: 2 }
            }),
            (SpecChange::Labels, |spec| label(spec, "team")),
            (SpecChange::Restart, |spec| spec.task.force += 1),
            (SpecChange::Release, |spec| spec.endpoint.ports.clear()),
        ];
        let mut old = service(1, "web", 1).spec;
        old.endpoint.ports.push(port(80));
        let mut all = old.clone();
        for (kind, change) in parts {
            let mut alone = old.clone();
            change(&mut alone);
            change(&mut all);
            assert_eq!([classify(&old, &alone), classify(&old, &all)], [kind; 2]);
        }
    }
}
