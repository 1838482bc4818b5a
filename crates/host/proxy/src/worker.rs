//! The threads that serve connections, and the commands by which the main thread reaches them.

use std::cell::Cell;
use std::net::{IpAddr, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;
use std::{io, thread};

use anyhow::Context as _;
use proxy::Counters;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::{self, LocalSet};

use crate::connection::{self, Listener};
use crate::counters;
use crate::shard::{Change, Shard};

const FAILED: &str = "a thread has failed";

pub(crate) struct Workers {
    all: Vec<Worker>,
    /// The one that got the latest connection. Among equals, the next one goes to its successor.
    latest: Cell<usize>,
}

struct Worker {
    /// The limit of connections bounds the queue, and netd waits for each answer.
    commands: UnboundedSender<Command>,
    /// Each of its connections holds a reference.
    load: Arc<()>,
}

/// A client's new connection.
pub(crate) struct Accepted {
    pub(crate) stream: TcpStream,
    pub(crate) peer: IpAddr,
    pub(crate) listener: Listener,
    pub(crate) permit: OwnedSemaphorePermit,
}

enum Command {
    Serve(Accepted, Arc<()>),
    Apply(Arc<Change>, Instant, oneshot::Sender<()>),
    Report(Instant, oneshot::Sender<Vec<Counters>>),
    Stop,
}

pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

impl Workers {
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let start = |index| {
            let (commands, queue) = mpsc::unbounded_channel();
            let runtime = runtime()?;
            let run = move || LocalSet::new().block_on(&runtime, obey(index, queue));
            thread::Builder::new()
                .name(format!("worker-{index}"))
                .spawn(run)?;
            Ok(Worker {
                commands,
                load: Arc::default(),
            })
        };
        Ok(Self {
            all: (0..count as u64).map(start).collect::<io::Result<_>>()?,
            latest: Cell::new(0),
        })
    }

    /// Gives a connection to the thread that has the fewest.
    pub(crate) fn serve(&self, accepted: Accepted) -> anyhow::Result<()> {
        let order =
            (1..=self.all.len()).map(|offset| (self.latest.get() + offset) % self.all.len());
        let index = order.min_by_key(|&index| Arc::strong_count(&self.all[index].load));
        self.latest.set(index.unwrap_or_default());
        let worker = &self.all[self.latest.get()];
        let command = Command::Serve(accepted, Arc::clone(&worker.load));
        worker.commands.send(command).ok().context(FAILED)
    }

    /// Returns when all threads use the new tables.
    pub(crate) async fn apply(&self, change: Change) -> anyhow::Result<()> {
        let (change, now) = (Arc::new(change), Instant::now());
        self.ask(|reply| Command::Apply(Arc::clone(&change), now, reply))
            .await?;
        Ok(())
    }

    pub(crate) async fn report(&self) -> anyhow::Result<Vec<Counters>> {
        // With one time for all, the threads forget a task together.
        let now = Instant::now();
        let reports = self.ask(|reply| Command::Report(now, reply)).await?;
        Ok(counters::merge(reports.into_iter().flatten().collect()))
    }

    pub(crate) fn stop(&self) {
        for worker in &self.all {
            let _ = worker.commands.send(Command::Stop);
        }
    }

    /// All threads have the command before the first wait, so a cancelled call leaves them alike.
    async fn ask<T>(
        &self,
        command: impl Fn(oneshot::Sender<T>) -> Command,
    ) -> anyhow::Result<Vec<T>> {
        let pending = Vec::from_iter(self.all.iter().map(|worker| {
            let (reply, answer) = oneshot::channel();
            let _ = worker.commands.send(command(reply));
            answer
        }));
        let mut answers = Vec::new();
        for answer in pending {
            answers.push(answer.await.context(FAILED)?);
        }
        Ok(answers)
    }
}

async fn obey(index: u64, mut queue: UnboundedReceiver<Command>) {
    let shard = Rc::new(Shard::new(index));
    while let Some(command) = queue.recv().await {
        match command {
            Command::Serve(accepted, load) => {
                let shard = Rc::clone(&shard);
                task::spawn_local(async move {
                    let _held = (accepted.permit, load);
                    if let Ok(stream) = tokio::net::TcpStream::from_std(accepted.stream) {
                        connection::serve(shard, stream, accepted.peer, accepted.listener).await;
                    }
                });
            }
            Command::Apply(change, now, reply) => {
                shard.apply(&change, now);
                let _ = reply.send(());
            }
            Command::Report(now, reply) => drop(reply.send(shard.ledger.borrow_mut().report(now))),
            Command::Stop => {
                shard.is_stopping.set(true);
                shard.stopped.notify_waiters();
            }
        }
    }
    // The process is ending. Dropping the remaining tasks would only delay that.
    std::future::pending().await
}
