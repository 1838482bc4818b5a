//! Plans of an operator's actions. Each runs the command of its action on a draft that is never committed.

use api::cluster::Availability;
use api::{Accepted, OperatorAction};
use control::command::{self, CommandError, StackRollback, Verb};
use control::{Draft, Node, Service};
use model::spec::NodeSpec;
use raft::NotDone;

use super::address;
use super::service::{PLAN, restart_warning, submit};
use super::spec::Same as _;
use crate::ThisNode;
use crate::refusal::Refusal;

pub(crate) async fn plan(agent: &ThisNode, action: &OperatorAction) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let draft = || Draft::new(&state, manager.now(), fastrand::u128(..));
    let (verb, warning) = match action {
        OperatorAction::Scale { name, replicas } => {
            let verb = Verb::Scale {
                id: state.find::<Service>(name)?.id,
                replicas: *replicas,
                keeps_previous: true,
            };
            (verb, None)
        }
        OperatorAction::Restart { name } => {
            let service = state.find::<Service>(name)?;
            (Verb::Restart(service.id), restart_warning(agent, &service))
        }
        OperatorAction::Rollback { name } => {
            let id = state.find::<Service>(name)?.id;
            (Verb::Rollback { id, version: None }, None)
        }
        OperatorAction::Run { name } => {
            let id = state.find::<Service>(name)?.id;
            return answer(command::run_job(&mut draft(), id).map(|()| Vec::new()));
        }
        OperatorAction::StackRollback { name } => return answer(roll_back(&mut draft(), name)),
        OperatorAction::Availability { name, availability } => {
            return answer(set_availability(agent, &mut draft(), name, *availability));
        }
    };
    let mut planned = submit(agent, &state, verb, PLAN).await?;
    planned.warnings.extend(warning);
    Ok(planned)
}

fn roll_back(draft: &mut Draft, stack: &str) -> Result<Vec<String>, CommandError> {
    command::check_hold(draft, stack, None)?;
    let remarks = command::roll_back_stack(draft, stack, StackRollback::default())?;
    Ok([remarks.failures, remarks.warnings].concat())
}

fn set_availability(
    agent: &ThisNode,
    draft: &mut Draft,
    name: &str,
    availability: Availability,
) -> Result<Vec<String>, CommandError> {
    let addresses = address::reports(agent, draft);
    let node = draft.find::<Node>(name)?;
    let spec = NodeSpec {
        availability: availability.same(),
        ..node.spec.clone()
    };
    command::update_node(draft, node.id, node.meta.version, spec)?;
    let losses = command::address_losses(draft, &node, &addresses);
    Ok(losses.into_iter().map(|loss| loss.text).collect())
}

fn answer(warnings: Result<Vec<String>, CommandError>) -> Result<Accepted, Refusal> {
    Ok(Accepted {
        id: String::new(),
        warnings: warnings.map_err(NotDone::from)?,
    })
}
