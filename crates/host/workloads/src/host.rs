//! The machine that this netd is on: its clock, its random numbers, and the places of netd's files.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use control::Time;
use rustix::rand::{GetRandomFlags, getrandom};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::ChildStderr;

/// Where tasks have their directories, in the state directory.
pub const TASKS: &str = runtime::TASKS;
/// Where standalone containers have theirs.
pub(crate) const CONTAINERS: &str = "containers";
/// The record of a standalone container, in its directory.
pub(crate) const RECORD: &str = "container.json";

/// The time by this host's clock.
pub fn now() -> Time {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    let millis = time.map_or(0, |time| time.as_millis());
    Time(u64::try_from(millis).unwrap_or(u64::MAX))
}

/// A random number.
pub fn random() -> u128 {
    let mut bytes = [0; 16];
    getrandom(&mut bytes, GetRandomFlags::empty()).expect("the kernel has random numbers");
    u128::from_ne_bytes(bytes)
}

/// The program that stays with tasks: beside this one.
pub fn shim() -> PathBuf {
    const NAME: &str = "netd-shim";
    let beside = std::env::current_exe().map(|it| it.with_file_name(NAME));
    beside.unwrap_or_else(|_| NAME.into())
}

/// Locks a mutex, also after a panic of another holder.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads the error output of a program to its end; returns the last lines as one.
pub async fn read_tail(errors: ChildStderr) -> String {
    const LINES: usize = 4;
    let (mut lines, mut tail) = (BufReader::new(errors).split(b'\n'), VecDeque::new());
    while let Ok(Some(line)) = lines.next_segment().await {
        tail.push_back(String::from_utf8_lossy(&line).trim().to_owned());
        tail.drain(..tail.len().saturating_sub(LINES));
    }
    Vec::from(tail).join("; ")
}
