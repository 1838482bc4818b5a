//! The hold by which one deploy of a stack keeps others out.

use api::{HoldRequest, StackHold};
use control::command::{self, CommandError, StackRefusal};
use model::Id;
use raft::NotDone;

use crate::ThisNode;
use crate::refusal::Refusal;

pub(super) fn id(text: &str) -> Result<Id, Refusal> {
    text.parse().map_err(|_| {
        Refusal::Unusable(format!(
            "{text:?} is not the ID of a deploy's hold on a stack"
        ))
    })
}

pub(crate) async fn hold(
    agent: &ThisNode,
    name: &str,
    request: &HoldRequest,
) -> Result<StackHold, Refusal> {
    super::wanted::check_name(name)?;
    let manager = agent.manager()?;
    let held = match request {
        HoldRequest::Take {
            holder,
            force,
            force_data,
        } => {
            let request = command::HoldRequest {
                id: Id::new(fastrand::u128(..)),
                holder: holder.replace(char::is_control, " "),
                takes_over: *force,
                forces_data: *force_data,
            };
            let taken = manager
                .command(|draft| command::hold_stack(draft, name, &request))
                .await;
            taken.map(|()| Some(request.id))
        }
        HoldRequest::Renew(hold) => {
            let hold = id(hold)?;
            let renewed = manager
                .command(|draft| command::renew_hold(draft, name, hold))
                .await;
            renewed.map(|()| Some(hold))
        }
        HoldRequest::Release(hold) => {
            let hold = id(hold)?;
            let releasing = manager.command(|draft| {
                command::release_stack(draft, name, hold);
                Ok(None)
            });
            releasing.await
        }
    };
    match held {
        Err(NotDone::Refused(CommandError::Stack(
            refusal @ (StackRefusal::Held { .. } | StackRefusal::HoldLost(_)),
        ))) => Ok(StackHold::Refused(refusal.to_string())),
        held => Ok(held?.map_or(StackHold::None, |id| StackHold::Held(id.to_string()))),
    }
}
