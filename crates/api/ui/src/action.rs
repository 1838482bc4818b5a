//! The changes that the page can make: those of the role `operate`.

use api::cluster::{Change, Scale};
use api::{ClientError, NodeApi, OperatorAction};

/// Attempts of a change that another one may overtake.
const ATTEMPTS: usize = 5;

/// Returns the warnings of the manager.
pub(crate) async fn run(
    api: &dyn NodeApi,
    action: OperatorAction,
) -> Result<Vec<String>, ClientError> {
    for _ in 1..ATTEMPTS {
        match attempt(api, &action).await {
            Err(error) if error.is_out_of_sequence() => {}
            done => return done,
        }
    }
    attempt(api, &action).await
}

async fn attempt(api: &dyn NodeApi, action: &OperatorAction) -> Result<Vec<String>, ClientError> {
    let accepted = match action {
        OperatorAction::Scale { name, replicas } => {
            api.scale(
                name,
                &Scale {
                    replicas: *replicas,
                    keep_previous: true,
                },
            )
            .await?
        }
        OperatorAction::Rollback { name } => api.roll_back(name, None).await?,
        OperatorAction::Run { name } => return api.run_job(name).await.map(|_| Vec::new()),
        OperatorAction::StackRollback { name } => {
            let report = api.roll_back_stack(name, None, false, None).await?;
            return Ok([report.failures, report.warnings].concat());
        }
        OperatorAction::Restart { name } => api.restart_service(name).await?,
        OperatorAction::Availability { name, availability } => {
            let node = api.node(name).await?;
            let (version, mut spec) = (node.version, node.spec);
            spec.availability = *availability;
            api.update_node(&node.id, false, &Change { version, spec })
                .await?
        }
    };
    Ok(accepted.warnings)
}
