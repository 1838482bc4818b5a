//! The HTTPS proxy of the routing mesh.
//!
//! The main thread talks to netd (`control`), and gives each new connection to the worker that has the fewest (`listen`). A worker
//! is a thread with its own tables, counters and connections to tasks (`shard`), so a request shares no memory with other threads.
//!
//! ```text
//! connection → forward → dispatch → pool → task
//!     └ activity (time limits)  └ download (the answer's way back)
//! ```
#![forbid(unsafe_code)]

use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::{env, thread};

use anyhow::{Context as _, bail};
use listenfd::ListenFd;
use rustix::process::{self, DumpableBehavior, Resource};
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::control::Control;
use crate::listen::Listeners;
use crate::log::log;
use crate::worker::Workers;

mod activity;
mod call;
mod certificates;
mod connection;
mod control;
mod counters;
mod dispatch;
mod download;
mod forward;
mod headers;
mod limits;
mod listen;
mod log;
mod picker;
mod pool;
mod refusal;
mod router;
mod shard;
mod socket;
mod upload;
mod worker;

#[expect(clippy::print_stdout, reason = "the version is the output")]
fn main() -> ExitCode {
    let arguments = Vec::from_iter(env::args_os().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(|text| text.to_str().unwrap_or("")));
    let threads = match arguments[..] {
        ["--version"] => {
            println!("netd-proxy {}", env!("CARGO_PKG_VERSION"));
            return ExitCode::SUCCESS;
        }
        [] => thread::available_parallelism().or(Ok(NonZeroUsize::MIN)),
        ["--threads", count] => count.parse().map_err(drop),
        _ => Err(()),
    };
    let Ok(threads) = threads else {
        log!("usage: netd-proxy [--version | --threads N]");
        return ExitCode::from(2);
    };
    if let Err(error) = run(threads.get().min(limits::THREADS)) {
        log!("{error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(threads: usize) -> anyhow::Result<()> {
    // Other processes of the same user must not read the keys, nor may a core dump have them.
    process::set_dumpable_behavior(DumpableBehavior::NotDumpable).context("forbid core dumps")?;
    let connections = limits::connections(raise_file_limit());
    // This changes the environment, so it comes before the threads.
    let mut inherited = ListenFd::from_env();
    let index = |descriptor: i32| usize::try_from(descriptor - proxy::HTTP_FD);
    let (Some(plain), Some(tls), Some(control)) = (
        inherited.take_tcp_listener(index(proxy::HTTP_FD)?)?,
        inherited.take_tcp_listener(index(proxy::HTTPS_FD)?)?,
        inherited.take_unix_listener(index(proxy::CONTROL_FD)?)?,
    ) else {
        bail!("no listening sockets were inherited: start the proxy with `netctl proxy create`");
    };
    control.set_nonblocking(true)?;
    let workers = Workers::start(threads).context("start the threads")?;
    worker::runtime()?.block_on(async {
        let stop = signal(SignalKind::terminate()).context("handle SIGTERM")?;
        let listeners = Listeners::new(plain, tls, connections).context("listen")?;
        let updated = Notify::new();
        let mut tables = Control::new(&workers, &updated)?;
        // Updates go on during the stop, because requests may be waiting for a task.
        tokio::select! {
            result = tables.serve(UnixListener::from_std(control)?) => result,
            result = listeners.serve(&workers, &updated, stop) => result,
        }
    })
}

/// Returns the limit that holds afterwards.
fn raise_file_limit() -> u64 {
    let mut limit = process::getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = process::setrlimit(Resource::Nofile, limit) {
        log!("raise the limit of open files: {error}");
    }
    (process::getrlimit(Resource::Nofile).current).unwrap_or(u64::MAX)
}
