//! Repeats updates on version conflicts: managers change objects, too, and each change makes another version.

use api::ClientError;

const MAX_ATTEMPTS: usize = 10;

/// Runs `update`, which reads an object and writes it back, until the version that it has read is the newest.
pub(super) async fn retry<T>(
    mut update: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut retries = 1..MAX_ATTEMPTS;
    loop {
        match update().await {
            Err(error) if error.is_out_of_sequence() && retries.next().is_some() => {}
            answer => return answer,
        }
    }
}
