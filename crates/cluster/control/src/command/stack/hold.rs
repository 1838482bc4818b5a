//! One deploy of a stack at a time: its client holds the stack, and names the hold in each step.

use std::time::Duration;

use model::Id;

use super::stack_members;
use crate::command::{CommandError, StackRefusal};
use crate::draft::Draft;
use crate::object::{Service, StackHistory, StackHold};

/// Time for which a client that has died keeps others out.
const LEASE: Duration = Duration::from_secs(20);
/// Maximum length of a holder's description in bytes; the rest is cut off.
const MAX_HOLDER: usize = 256;

/// A client's request to hold a stack.
#[derive(Clone, Debug)]
pub struct HoldRequest {
    pub id: Id,
    pub holder: String,
    /// Whether the hold of another client ends.
    pub takes_over: bool,
    /// See [`StackHold::is_forced`].
    pub forces_data: bool,
}

/// Holds a stack, which need not exist.
///
/// # Errors
/// When another client holds it.
pub fn hold_stack(
    draft: &mut Draft,
    name: &str,
    request: &HoldRequest,
) -> Result<(), CommandError> {
    let known = draft.named::<StackHistory>(name).cloned();
    let is_own = known
        .as_ref()
        .is_some_and(|it| it.hold.as_ref().is_some_and(|it| it.id == request.id));
    if !request.takes_over && !is_own {
        check_hold(draft, name, None)?;
    }
    let mut history = match known {
        Some(known) if !stack_members::<Service>(draft, name).is_empty() => {
            StackHistory::clone(&known)
        }
        // That of a removed stack, which the leader has yet to remove.
        Some(known) => crate::releases::forget(draft, &known),
        None => StackHistory::new(draft.new_id(), name),
    };
    history.hold = Some(StackHold {
        id: request.id,
        holder: request.holder[..request.holder.floor_char_boundary(MAX_HOLDER)].to_owned(),
        since: draft.time(),
        is_forced: request.forces_data,
        until: draft.time().after(LEASE),
    });
    draft.put(history);
    Ok(())
}

/// Extends a hold, also one that has run out and that no other client has taken.
///
/// # Errors
/// When it has ended.
pub fn renew_hold(draft: &mut Draft, name: &str, hold: Id) -> Result<(), CommandError> {
    let (id, until) = (own(draft, name, hold)?, draft.time().after(LEASE));
    draft.change(id, |it: &mut StackHistory| {
        it.hold.iter_mut().for_each(|it| it.until = until)
    });
    Ok(())
}

/// Ends a hold, unless it has ended.
pub fn release_stack(draft: &mut Draft, name: &str, hold: Id) {
    if let Ok(id) = own(draft, name, hold) {
        draft.change(id, |it: &mut StackHistory| it.hold = None);
    }
}

/// Admits a change of a stack by the client with this hold, or by one without while it is not held. A client's hold is
/// renewed, so that the log refuses the change if another has taken over meanwhile.
///
/// # Errors
/// When the stack is not the client's.
pub fn check_hold(draft: &mut Draft, name: &str, hold: Option<Id>) -> Result<(), CommandError> {
    if let Some(hold) = hold {
        return renew_hold(draft, name, hold);
    }
    let history = draft.named::<StackHistory>(name);
    let Some(other) = history.and_then(|it| it.held_at(draft.time())) else {
        return Ok(());
    };
    let (name, holder) = (name.to_owned(), other.holder.clone());
    let seconds = draft.time().since(other.since).as_secs();
    Err(StackRefusal::Held {
        name,
        holder,
        seconds,
    }
    .into())
}

/// The history that has this hold.
fn own(draft: &Draft, name: &str, hold: Id) -> Result<Id, StackRefusal> {
    let history = draft.named::<StackHistory>(name);
    let history = history.filter(|it| it.hold.as_ref().is_some_and(|it| it.id == hold));
    history
        .map(|it| it.id)
        .ok_or_else(|| StackRefusal::HoldLost(name.to_owned()))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::World;

    fn request(number: u128, takes_over: bool) -> HoldRequest {
        let (id, holder) = (Id::new(number), format!("client {number}"));
        HoldRequest {
            id,
            holder,
            takes_over,
            forces_data: false,
        }
    }

    fn held() -> World {
        let mut world = World::with_nodes(1);
        world
            .ask(|draft| hold_stack(draft, "s", &request(1, false)))
            .unwrap();
        world
    }

    #[test]
    fn a_second_deploy_is_refused_until_the_first_has_ended_or_died() {
        let mut world = held();
        world.wait(LEASE / 2);
        world.ask(|it| renew_hold(it, "s", Id::new(1))).unwrap();
        world.wait(LEASE / 2);
        world.lead();
        let (_, text) = world.refusal(|it| hold_stack(it, "s", &request(2, false)));
        assert_eq!(text, "stack s is being deployed by client 1, for 20 s now");
        world.refusal(|it| check_hold(it, "s", None));
        world.wait(LEASE / 2);
        world
            .ask(|it| hold_stack(it, "s", &request(2, false)))
            .unwrap();
        world.decide(|it| release_stack(it, "s", Id::new(1)));
        world.refusal(|it| check_hold(it, "s", None));
        world.decide(|it| release_stack(it, "s", Id::new(2)));
        world.ask(|it| check_hold(it, "s", None)).unwrap();
    }

    #[test]
    fn a_deploy_that_is_taken_over_takes_no_further_step() {
        let mut world = held();
        world
            .ask(|it| hold_stack(it, "s", &request(2, true)))
            .unwrap();
        let (_, text) = world.refusal(|it| check_hold(it, "s", Some(Id::new(1))));
        assert!(text.starts_with("another deploy has taken stack s over"));
    }
}
