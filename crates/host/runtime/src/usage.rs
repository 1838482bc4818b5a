//! What a task uses, by its control groups, and its processes.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::{Error, Running, to};

/// What a task uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time since its start, in nanoseconds.
    pub cpu_ns: u64,
    /// Memory in bytes, without files that could be dropped.
    pub memory: u64,
    /// Its limit; `None` without one.
    pub memory_limit: Option<u64>,
    /// Processes and threads.
    pub pids: u64,
    /// Processes that the kernel has killed for want of memory.
    pub oom_kills: u64,
    /// Bytes that it has read from disks, and written.
    pub disk: (u64, u64),
    /// Its interfaces; none if it has the host's.
    pub interfaces: BTreeMap<String, Traffic>,
}

/// What an interface has carried: bytes and packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// To the task.
    pub received: (u64, u64),
    /// From the task.
    pub sent: (u64, u64),
}

/// A process of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// Its number on the host.
    pub pid: u32,
    /// The number of its user.
    pub user: u32,
    /// Its program with arguments.
    pub command: String,
}

impl Running {
    /// What it uses now.
    ///
    /// # Errors
    /// When its status cannot be read.
    pub fn usage(&self) -> Result<Usage, Error> {
        let groups = self.status()?.groups;
        let mut usage = usage(&groups);
        usage.interfaces = interfaces(&groups).unwrap_or_default();
        Ok(usage)
    }

    /// Its processes, the first one first.
    ///
    /// # Errors
    /// When its status or its control groups cannot be read.
    pub fn processes(&self) -> Result<Vec<Process>, Error> {
        let groups = self.status()?.groups;
        let Some(group) = groups.first() else {
            return Ok(Vec::new());
        };
        let numbers = members(group).map_err(to("list the task's processes"))?;
        // One may have ended just now.
        Ok(numbers.into_iter().filter_map(process).collect())
    }
}

/// The processes of a control group and of those below it, which a privileged container may create.
fn members(group: &Path) -> io::Result<Vec<u32>> {
    let list = match fs::read_to_string(group.join("cgroup.procs")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        list => list?,
    };
    let mut all: Vec<_> = list.lines().filter_map(|line| line.parse().ok()).collect();
    // Groups may be removed meanwhile.
    for entry in fs::read_dir(group).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            all.extend(members(&entry.path()).unwrap_or_default());
        }
    }
    Ok(all)
}

fn process(pid: u32) -> Option<Process> {
    let directory = PathBuf::from(format!("/proc/{pid}"));
    let status = fs::read_to_string(directory.join("status")).ok()?;
    let field = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        line?.split_whitespace().next().map(str::to_owned)
    };
    let line = fs::read(directory.join("cmdline")).ok()?;
    let words = line.split(|byte| *byte == 0).filter(|it| !it.is_empty());
    let words: Vec<_> = words.map(String::from_utf8_lossy).collect();
    let name = || format!("[{}]", field("Name:").unwrap_or_default());
    Some(Process {
        pid,
        user: field("Uid:")?.parse().ok()?,
        command: if words.is_empty() {
            name()
        } else {
            words.join(" ")
        },
    })
}

/// Interfaces of a task, by one of its processes.
fn interfaces(groups: &[PathBuf]) -> Option<BTreeMap<String, Traffic>> {
    let processes = members(groups.first()?).ok()?;
    let process = PathBuf::from(format!("/proc/{}", processes.first()?));
    let namespace = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    if namespace(&process)? == namespace(Path::new("/proc/self"))? {
        return None;
    }
    let text = fs::read_to_string(process.join("net/dev")).ok()?;
    Some(traffic(&text))
}

/// Reads `/proc/PID/net/dev`, without the loopback interface.
fn traffic(text: &str) -> BTreeMap<String, Traffic> {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    let lines = lines.filter(|(name, _)| name.trim() != "lo");
    let read = lines.filter_map(|(name, numbers)| {
        let numbers = numbers.split_whitespace().map(str::parse);
        let numbers: Vec<u64> = numbers.collect::<Result<_, _>>().ok()?;
        // The ninth column is the first one of what was sent.
        let traffic = Traffic {
            received: (*numbers.first()?, *numbers.get(1)?),
            sent: (*numbers.get(8)?, *numbers.get(9)?),
        };
        Some((name.trim().to_owned(), traffic))
    });
    read.collect()
}

/// Bytes read and written in `io.stat`: `8:0 rbytes=1 wbytes=2 …`.
fn disk(text: &str) -> (u64, u64) {
    let sum = |name: &str| {
        let words = text.split_whitespace();
        let values = words.filter_map(|word| word.strip_prefix(name)?.parse::<u64>().ok());
        values.sum()
    };
    (sum("rbytes="), sum("wbytes="))
}

/// Reads the files of whichever version of control groups has them.
fn usage(groups: &[PathBuf]) -> Usage {
    let text = |name: &str| {
        groups
            .iter()
            .find_map(|it| fs::read_to_string(it.join(name)).ok())
    };
    let number = |name: &str| text(name)?.trim().parse::<u64>().ok();
    let field = |file: &str, name: &str| {
        let text = text(file)?;
        let mut lines = text.lines().filter_map(|line| line.split_once(' '));
        lines.find(|(it, _)| *it == name)?.1.parse::<u64>().ok()
    };
    let cpu_ns = field("cpu.stat", "usage_usec").map(|it| it * 1000);
    let memory = number("memory.current").or_else(|| number("memory.usage_in_bytes"));
    let files = field("memory.stat", "total_inactive_file");
    let files = files.or_else(|| field("memory.stat", "inactive_file"));
    let limit = number("memory.max").or_else(|| number("memory.limit_in_bytes"));
    Usage {
        cpu_ns: cpu_ns
            .or_else(|| number("cpuacct.usage"))
            .unwrap_or_default(),
        memory: memory
            .unwrap_or_default()
            .saturating_sub(files.unwrap_or_default()),
        // Version 1 has a very large number for none.
        memory_limit: limit.filter(|limit| *limit < 1 << 60),
        pids: number("pids.current").unwrap_or_default(),
        oom_kills: shim::cgroup::oom_kills(groups),
        disk: text("io.stat").map(|it| disk(&it)).unwrap_or_default(),
        interfaces: BTreeMap::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(files: &[(&str, &str)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(directory.path().join(name), text).unwrap();
        }
        directory
    }

    fn read(directory: &Path) -> Usage {
        usage(&[PathBuf::from("/no/such/group"), directory.to_owned()])
    }

    #[test]
    fn both_versions_of_control_groups_are_read() {
        let second = group(&[
            ("cpu.stat", "usage_usec 7\nuser_usec 5\n"),
            ("memory.current", "5000\n"),
            ("memory.stat", "anon 1\ninactive_file 1000\n"),
            ("memory.max", "max\n"),
            ("pids.current", "3\n"),
            (
                "io.stat",
                "8:0 rbytes=5 wbytes=3 rios=1 wios=1\n8:16 rbytes=1 wbytes=7 rios=1 wios=1\n",
            ),
        ]);
        let expected = Usage {
            cpu_ns: 7000,
            memory: 4000,
            memory_limit: None,
            pids: 3,
            oom_kills: 0,
            disk: (6, 10),
            interfaces: BTreeMap::new(),
        };
        assert_eq!(read(second.path()), expected);
        // The first version has no such file.
        let expected = Usage {
            disk: (0, 0),
            ..expected
        };
        let first = group(&[
            ("cpuacct.usage", "7000\n"),
            ("memory.usage_in_bytes", "5000\n"),
            ("memory.stat", "inactive_file 1\ntotal_inactive_file 1000\n"),
            ("memory.limit_in_bytes", "9223372036854771712\n"),
            ("pids.current", "3\n"),
        ]);
        assert_eq!(read(first.path()), expected);
    }

    #[test]
    fn traffic_is_that_of_all_interfaces_but_the_loopback() {
        let text = "Inter-|   Receive  |  Transmit\n face |bytes    packets errs drop fifo frame compressed multicast|bytes\n    \
            lo:     100       1    0    0    0     0          0         0      100       1    0    0    0     0       0          0\n  \
            eth0:     200       2    0    0    0     0          0         0      300       3    0    0    0     0       0          0\n";
        let expected = Traffic {
            received: (200, 2),
            sent: (300, 3),
        };
        assert_eq!(
            traffic(text),
            BTreeMap::from([("eth0".to_owned(), expected)])
        );
    }
}
