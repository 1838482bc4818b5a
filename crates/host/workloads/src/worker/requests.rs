//! Waits for the requests that proxies have sent to a draining task.

use std::time::Duration;

use control::Task;
use dataplane::traffic::has_peer_in;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::Host;

/// The pause between two looks at the task's sockets doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// Returns when no node has a connection to the task, or after its grace period. A proxy closes each connection after its last
/// answer.
pub(super) async fn await_end(host: &Host, task: &Task) {
    let topology = (host.agent.as_ref()).and_then(|agent| agent.borrow().topology.clone());
    let Some(subnets) = topology.and_then(|topology| Some(topology.ingress.as_ref()?.subnets))
    else {
        return;
    };
    let waiting = async {
        let mut pause = FIRST_PAUSE;
        loop {
            let namespace = host.namespace(task.id).path().to_owned();
            let subnets = Vec::from_iter(subnets.iter().copied());
            let look = spawn_blocking(move || has_peer_in(&namespace, &subnets));
            // A failed look is no proof that the requests have ended.
            if matches!(look.await, Ok(Ok(false))) {
                return;
            }
            sleep(pause).await;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    };
    // Streams may go on for ever.
    let _ = timeout(task.spec.process.stop_grace, waiting).await;
}
