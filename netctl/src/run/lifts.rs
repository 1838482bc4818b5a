//! Lifts restrictions through a manager of the release before, which takes the value `any` for the name of a service.

use api::cluster::Labels;
use api::{Client, ClientError, NodeApi as _};

/// Removes the restricting labels with the value `any` if the manager has 0.10.0: there, a label ends by its absence.
pub(super) async fn adapt<'a, I: Iterator<Item = &'a mut Labels>>(
    client: &Client,
    all: I,
) -> Result<(), ClientError> {
    let is_lift =
        |name: &String, value: &String| name.starts_with("netd.") && value.trim() == "any";
    let lifting = Vec::from_iter(
        all.filter(|labels| labels.iter().any(|(name, value)| is_lift(name, value))),
    );
    if !lifting.is_empty() && client.status().await?.version.starts_with("0.10.") {
        for labels in lifting {
            labels.retain(|name, value| !is_lift(name, value));
        }
    }
    Ok(())
}
