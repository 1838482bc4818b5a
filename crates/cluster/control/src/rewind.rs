//! Brings times in the future back to the present, after a leader whose clock was ahead. Delays and deadlines count
//! from these times. The time at which an object was created stays.

use std::sync::Arc;
use std::time::Duration;

use crate::draft::Draft;
use crate::object::{Cluster, Node, Service, Stored, Task, Volume};
use crate::time::Time;

/// Times that are ahead by less than this pass by themselves.
const TOLERANCE: Duration = Duration::from_secs(10);

pub(crate) fn decide(draft: &mut Draft) {
    rewind::<Cluster>(draft);
    rewind::<Node>(draft);
    rewind::<Service>(draft);
    rewind::<Task>(draft);
    rewind::<Volume>(draft);
}

fn rewind<T: Stored>(draft: &mut Draft) {
    let now = draft.time();
    let is_ahead = |time: Time| time.since(now) > TOLERANCE;
    for id in draft.changed(T::KIND) {
        let object = draft.get::<T>(id).filter(|it| is_ahead(it.meta().updated));
        let Some(mut object) = object.map(|it| T::clone(it)) else {
            continue;
        };
        object.meta_mut().updated = now;
        let mut object = T::wrap(Arc::new(object));
        object.change_times(|time| *time = now.min(*time));
        T::unwrap(&object)
            .into_iter()
            .for_each(|it| draft.put(T::clone(it)));
    }
}
