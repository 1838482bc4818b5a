//! The thread that serves the connections of a socket.

use std::convert::Infallible;
use std::time::Duration;
use std::{io, panic, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

/// A timer of this length is always armed, before the timeouts of requests: tokio makes a system call for each new timer that
/// is the earliest one.
const TICK: Duration = Duration::from_secs(2);

/// Starts a thread with a runtime of its own. It ends with the caller's runtime, whose tasks may use its sockets until then.
pub(super) fn start() -> io::Result<Handle> {
    let (end, mut ended) = oneshot::channel::<Infallible>();
    let (started, runtime) = std::sync::mpsc::channel();
    let run = move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let _ = started.send(Ok(runtime.handle().clone()));
            runtime.block_on(async { while timeout(TICK, &mut ended).await.is_err() {} });
        }
        Err(error) => drop(started.send(Err(error))),
    };
    thread::Builder::new().name("api".to_owned()).spawn(run)?;
    tokio::spawn(async move {
        let _end = end;
        std::future::pending::<()>().await;
    });
    runtime.recv().map_err(io::Error::other)?
}

/// Runs a future on another runtime as if it ran here: it is cancelled with the caller, which also gets its panic.
pub(crate) async fn run_on<F>(runtime: &Handle, future: F) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut task = JoinSet::new();
    task.spawn_on(future, runtime);
    let ended = task.join_next().await;
    match ended.map(|it| it.map_err(JoinError::try_into_panic)) {
        Some(Ok(output)) => output,
        Some(Err(Ok(panic))) => panic::resume_unwind(panic),
        // The runtime shuts down, and so does the process.
        Some(Err(Err(_))) | None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_is_cancelled_with_its_caller() {
        let runtime = start().unwrap();
        let (started, is_started) = oneshot::channel();
        let (alive, ended) = oneshot::channel::<()>();
        let work = async move {
            let _alive = alive;
            let name = thread::current().name().map(str::to_owned);
            started.send(name).unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = run_on(&runtime, work) => unreachable!(),
            name = is_started => assert_eq!(name.unwrap().as_deref(), Some("api")),
        }
        let ended = timeout(Duration::from_secs(30), ended).await;
        assert!(ended.unwrap().is_err());
    }

    #[tokio::test]
    async fn a_panic_reaches_the_caller() {
        let runtime = start().unwrap();
        let caller = async move { run_on(&runtime, async { panic!("in the work") }).await };
        let panic = tokio::spawn(caller).await.unwrap_err().into_panic();
        assert_eq!(panic.downcast_ref(), Some(&"in the work"));
    }
}
