//! The thread that writes a node's history, so that a slow disk delays no container and no request.
//!
//! Events with a message are also in a journal of their own, from which routine events do not displace them.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use api::Event;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::journal::{Journal, Past};

/// Jobs that may wait for the disk.
const QUEUE: usize = 1 << 16;

/// The journal that is read.
#[derive(Clone, Copy, Debug)]
pub enum Selection {
    /// All events but the intermediate states of tasks.
    All,
    /// Those with a message.
    Notable,
}

#[derive(Debug)]
pub(super) struct Store {
    jobs: mpsc::Sender<Job>,
    /// Events that have found no room in the queue.
    lost: Arc<AtomicU64>,
}

#[derive(Debug)]
enum Job {
    Append(Box<Event>),
    Read(Selection, oneshot::Sender<io::Result<Past>>),
}

impl Store {
    pub(super) fn start(directory: &Path) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel(QUEUE);
        let journals = ["all.jsonl", "notable.jsonl"].map(|it| Journal::new(directory.join(it)));
        let lost = Arc::<AtomicU64>::default();
        let counted = lost.clone();
        let thread = std::thread::Builder::new().name("history".to_owned());
        thread.spawn(move || run(journals, queue, &counted))?;
        Ok(Self { jobs, lost })
    }

    pub(super) fn append(&self, event: Event) {
        if self.jobs.try_send(Job::Append(Box::new(event))).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// All events that were appended before this call, and no later ones.
    pub(super) fn read(&self, selection: Selection) -> oneshot::Receiver<io::Result<Past>> {
        let (sender, past) = oneshot::channel();
        // A job that finds no room drops its sender.
        let _ = self.jobs.try_send(Job::Read(selection, sender));
        past
    }
}

fn run([mut all, mut notable]: [Journal; 2], mut queue: mpsc::Receiver<Job>, lost: &AtomicU64) {
    let mut is_failing = false;
    while let Some(job) = queue.blocking_recv() {
        match job {
            Job::Read(Selection::All, to) => drop(to.send(all.past())),
            Job::Read(Selection::Notable, to) => drop(to.send(notable.past())),
            Job::Append(event) => {
                let mut written = all.append(&event);
                if !event.message.is_empty() {
                    written = written.and(notable.append(&event));
                }
                if let (Err(error), false) = (&written, is_failing) {
                    warn!(%error, "cannot write the history: events are lost");
                }
                is_failing = written.is_err();
            }
        }
        if queue.is_empty()
            && let events @ 1.. = lost.swap(0, Ordering::Relaxed)
        {
            warn!(
                events,
                "the disk is too slow for the history: events are lost"
            );
        }
    }
}
