//! Requests cluster-wide changes and reports nodes that have not confirmed.

use std::io::Write;

use api::{Client, NodeApi as _};

use crate::failure::Failure;
use crate::noun::{endpoint, key, member};
use crate::output::{Format, single};
use crate::request::Change;

/// Has it done; that some nodes have not confirmed it is a failure, though they may still follow.
pub(super) async fn change(
    client: &Client,
    change: &Change,
    format: &Format,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let missing = match change {
        Change::Drain(name) => {
            let answer = client.drain(name).await?;
            single(&answer, format, endpoint::describe_state, out)?;
            answer.missing
        }
        Change::Ready(name) => {
            let answer = client.ready(name).await?;
            single(&answer, format, endpoint::describe_state, out)?;
            answer.missing
        }
        Change::RotateKey => {
            let answer = client.rotate_key().await?;
            single(&answer, format, key::describe, out)?;
            answer.missing
        }
        Change::Leave => {
            let answer = client.leave().await?;
            single(&answer, format, member::describe_departure, out)?;
            answer.missing
        }
    };
    if missing.is_empty() {
        Ok(())
    } else {
        Err(Failure::Unconfirmed)
    }
}
