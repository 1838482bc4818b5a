//! The log options of a service.

use model::Id;
use model::spec::{BadLog, LogSpec, ServiceSpec};

use crate::command::CommandError;
use crate::draft::Draft;
use crate::object::Service;

pub(in crate::command) fn of(spec: &ServiceSpec) -> Option<&LogSpec> {
    Some(&spec.task.process.container.as_ref()?.log)
}

pub(super) fn check(draft: &Draft, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let Some(log) = of(spec) else { return Ok(()) };
    // Earlier releases have accepted any tag.
    let known = draft
        .get::<Service>(id)
        .into_iter()
        .flat_map(|it| it.previous.as_deref().into_iter().chain([&it.spec]));
    let mut known = known.filter_map(|it| of(it)?.option("tag"));
    let new = log.option("tag").filter(|tag| known.all(|it| it != *tag));
    Ok(new
        .map_or(Ok(()), templates::check_log_tag)
        .map_err(BadLog::Tag)?)
}
