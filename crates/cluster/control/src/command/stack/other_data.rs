//! Finds the files that a rollback would take from a single task.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::spec::{Mode, Mount, ServiceSpec, Source};

use super::Transition;
use crate::command::volume::is_cache;
use crate::object::{Service, Task};
use crate::volumes::claim::mounts;
use crate::volumes::unnamed;

/// Where the files of a mount are.
#[derive(Debug, PartialEq)]
enum Place<'a> {
    Volume {
        name: &'a str,
        subpath: Option<&'a str>,
    },
    Directory(&'a str),
    Unnamed,
    Memory,
}

impl Transition<'_> {
    /// A service that would return to other files, with their path in its tasks.
    pub(super) fn other_data(&self) -> Option<(String, String)> {
        let all = self.wanted.services.iter();
        all.filter(|it| matches!(it.mode, Mode::Replicated { replicas: 0 | 1 }))
            .find_map(|earlier| {
                let now = self.draft.named::<Service>(earlier.name.as_str())?;
                let (had, has) = (places(now, earlier), places(now, &now.spec));
                let (target, _) = has.iter().find(|(target, place)| {
                    had.get(*target).is_some_and(|it| it != *place) && self.is_written(now, target)
                })?;
                Some((earlier.name.to_string(), (*target).to_owned()))
            })
    }

    /// Whether tasks may have written data to the files that a service has at a path.
    fn is_written(&self, service: &Service, target: &str) -> bool {
        let mount = mounts(&service.spec.task).find(|it| it.target == target);
        let is_data = |it: &Mount| {
            let is_directory = service
                .holding_ties()
                .iter()
                .any(|tie| tie.target == it.target && tie.has_files);
            !it.is_read_only && !is_cache(it) && (it.volume_name().is_some() || is_directory)
        };
        let has_it = |task: &&Arc<Task>| mounts(&task.spec).find(|it| it.target == target) == mount;
        let mut tasks = self.draft.tasks_of(service.id).filter(has_it).peekable();
        // A scale to 0 removes all tasks.
        mount.is_none_or(is_data)
            && (tasks.peek().is_none() || tasks.any(|it| it.status.running.is_some()))
    }
}

/// The places of a service with this spec, by their paths in its tasks.
fn places<'a>(service: &'a Service, spec: &'a ServiceSpec) -> BTreeMap<&'a str, Place<'a>> {
    let place = |mount: &'a Mount| match &mount.source {
        Source::Volume {
            name: Some(name), ..
        } => Place::Volume {
            name,
            subpath: mount.subpath.as_deref(),
        },
        Source::Volume { name: None, .. } => Place::Unnamed,
        Source::Bind { path, .. } => Place::Directory(path),
        Source::Memory { .. } => Place::Memory,
    };
    let unnamed =
        unnamed::passed(service, &spec.task).map(|(path, _)| (path.as_str(), Place::Unnamed));
    unnamed
        .chain(mounts(&spec.task).map(|it| (it.target.as_str(), place(it))))
        .collect()
}
