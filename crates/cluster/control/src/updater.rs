//! Replaces tasks that differ from their service's spec, a few at a time.
//!
//! The progress of an update is in the tasks: [`Task::update`] marks those that it has created. So the next leader
//! continues it, and only timers are kept here. A marked task is needed after its end, too: the reaper keeps it until
//! the service changes again.

mod service_update;
mod slot_update;

use std::collections::{BTreeMap, BTreeSet};

use model::Id;

use service_update::ServiceUpdate;
use slot_update::SlotUpdate;

use crate::draft::Draft;
use crate::object::{Kind, Service, Task};
use crate::time::Time;

/// Replaces outdated tasks.
#[derive(Debug, Default)]
pub(crate) struct Updater {
    /// Services with an update in progress, and the time of its next step.
    watched: BTreeMap<Id, Option<Time>>,
    /// Those of them with a task that finds no node, until another task ends.
    lacking: BTreeSet<Id>,
}

impl Updater {
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        for id in self.concerned(draft) {
            self.watched.remove(&id);
            self.lacking.remove(&id);
            let service = draft.get::<Service>(id).cloned();
            if let Some(service) =
                service.filter(|service| !service.spec.mode.is_job() && service.moves().is_empty())
            {
                self.look_at(draft, &service);
            }
        }
    }

    fn look_at(&mut self, draft: &mut Draft, service: &Service) {
        let slots = SlotUpdate::all(draft, service);
        let mut update = ServiceUpdate::new(draft, service, &slots);
        update.make_room();
        update.start_prepared();
        update.advance();
        if slots.iter().any(SlotUpdate::lacks_node) {
            self.lacking.insert(service.id);
        }
        let is_dirty = slots.iter().any(SlotUpdate::is_dirty);
        if is_dirty || update.is_under_way() || update.due.is_some() {
            self.watched.insert(service.id, update.due);
        }
    }

    /// The time of the next step of any update.
    pub(crate) fn due(&self) -> Option<Time> {
        self.watched.values().flatten().min().copied()
    }

    fn concerned(&self, draft: &Draft) -> BTreeSet<Id> {
        let mut services: BTreeSet<_> = draft.changed(Kind::Service).into_iter().collect();
        let tasks = draft.changed(Kind::Task).into_iter();
        let tasks = tasks.filter_map(|id| draft.get::<Task>(id));
        services.extend(
            tasks
                .map(|task| task.service)
                .filter(|id| self.watched.contains_key(id)),
        );
        let has_ended = |id| {
            draft
                .get::<Task>(id)
                .is_none_or(|it| it.status.state.has_ended())
        };
        if !self.lacking.is_empty() && draft.changed(Kind::Task).into_iter().any(has_ended) {
            services.extend(&self.lacking);
        }
        let has_nodes = !draft.changed(Kind::Node).is_empty();
        let is_due = |due: &Option<Time>| due.is_some_and(|due| due <= draft.time());
        let watched = self
            .watched
            .iter()
            .filter(|(_, due)| has_nodes || is_due(due));
        services.extend(watched.map(|(id, _)| *id));
        services
    }
}

#[cfg(test)]
mod tests;
