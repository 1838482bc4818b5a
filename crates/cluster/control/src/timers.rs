//! The next time of each of many objects, at no cost while none is due.

use std::collections::{BTreeMap, BTreeSet};

use model::Id;

use crate::time::Time;

#[derive(Debug, Default)]
pub(crate) struct Timers {
    by_time: BTreeSet<(Time, Id)>,
    by_object: BTreeMap<Id, Time>,
}

impl Timers {
    pub(crate) fn set(&mut self, id: Id, time: Option<Time>) {
        if let Some(old) = self.by_object.remove(&id) {
            self.by_time.remove(&(old, id));
        }
        self.by_object.extend(time.map(|it| (id, it)));
        self.by_time.extend(time.map(|it| (it, id)));
    }

    /// The objects whose time has come. They stay until it is set again.
    pub(crate) fn expired(&self, now: Time) -> impl Iterator<Item = Id> {
        self.by_time
            .iter()
            .take_while(move |(time, _)| *time <= now)
            .map(|(_, id)| *id)
    }

    pub(crate) fn due(&self) -> Option<Time> {
        self.by_time.first().map(|(time, _)| *time)
    }
}
