//! Control groups of tasks, of version 2 or 1, whichever has the controller.
//!
//! They are made below the group that the caller is in: what holds for netd holds for its tasks. In version 2 a group with
//! processes cannot limit those below it: there, tasks have their groups beside the daemon's if systemd has made one for it
//! alone, and else below a group of their own at the top, as Docker's containers do.

mod tuning;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use crate::Limits;
pub use tuning::{Setting, probe, tune};

/// A group for the daemon alone, which systemd makes by `DelegateSubgroup=`.
const DAEMON: &str = "supervisor";
/// The group of all tasks where the daemon's has processes.
const TASKS: &str = "netd";

const CONTROLLERS: [&str; 5] = ["memory", "cpu", "pids", "cpuset", "io"];

/// `cpu.cfs_period_us` of a new group, and the period of `cpu.max`.
const PERIOD_US: u64 = 100_000;

/// Makes the groups of a task: one of version 2, and those of version 1 that its limits need, as moving a process
/// into a group takes the kernel some 10 ms.
///
/// # Errors
/// When one cannot be made, or a limit cannot be applied; then none is left.
pub fn create(name: &str, limits: &Limits) -> io::Result<Vec<PathBuf>> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let own = fs::read_to_string("/proc/self/cgroup")?;
    let settings = settings(limits);
    let wanted: Vec<&str> = settings.iter().map(|(controller, _)| *controller).collect();
    let mut groups = Vec::new();
    for parent in parents(&own, &mounts, &wanted) {
        prepare(&parent)?;
        let group = parent.join(name);
        if let Err(error) = fs::create_dir_all(&group) {
            remove(&groups)?;
            return Err(error);
        }
        groups.push(group);
    }
    if let Err(error) = limit(&groups, limits) {
        remove(&groups)?;
        return Err(error);
    }
    Ok(groups)
}

/// Gives the groups below `parent` their controllers.
fn prepare(parent: &Path) -> io::Result<()> {
    if parent.ends_with(TASKS) {
        parent.parent().into_iter().for_each(enable);
        fs::create_dir_all(parent)?;
    }
    enable(parent);
    Ok(())
}

/// The path of a container's group, as its runtime takes it: from the top of each hierarchy.
#[must_use]
pub fn container_path(name: &str) -> PathBuf {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = own.lines().find_map(|line| line.strip_prefix("0::"));
    let own = own.map(Path::new).filter(|path| path.ends_with(DAEMON));
    let parent = own.and_then(Path::parent).unwrap_or(Path::new(TASKS));
    Path::new("/").join(parent).join(name)
}

/// The groups of a process that are called `name`.
///
/// # Errors
/// When the process is gone.
pub fn of(pid: i32, name: &str) -> io::Result<Vec<PathBuf>> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
    let group = |line: &str| {
        let (_, line) = line.split_once(':')?;
        let (controllers, path) = line.split_once(':')?;
        let mut mounts = mounts.lines();
        let mount = mounts.find_map(|mount| mount_point(mount, controllers))?;
        let path = path.trim_start_matches('/');
        path.ends_with(name).then(|| Path::new(mount).join(path))
    };
    Ok(groups.lines().filter_map(group).collect())
}

/// Has the groups below one limit what they have. Only version 2 has this file; what it refuses is missed when a limit is
/// set.
fn enable(group: &Path) {
    let file = group.join("cgroup.subtree_control");
    for controller in CONTROLLERS {
        let _ = fs::write(&file, format!("+{controller}"));
    }
}

/// The number of processes of these groups that the kernel has killed for want of memory.
#[must_use]
pub fn oom_kills(groups: &[PathBuf]) -> u64 {
    let files = ["memory.events", "memory.oom_control"];
    groups
        .iter()
        .flat_map(|group| files.map(|file| group.join(file)))
        .filter_map(|file| fs::read_to_string(file).ok())
        .filter_map(|text| {
            text.lines()
                .find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
        })
        .max()
        .unwrap_or(0)
}

/// Kills all processes of these groups.
///
/// # Errors
/// When the processes of one cannot be listed.
pub fn kill(groups: &[PathBuf]) -> io::Result<()> {
    for group in groups {
        let list = match fs::read_to_string(group.join("cgroup.procs")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            list => list?,
        };
        for pid in list.lines().filter_map(|line| line.parse().ok()) {
            // It may have ended just now.
            let _ = nix::sys::signal::kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }
    Ok(())
}

/// Files that stop the processes of a group, with what stops them and what has them go on, by version.
const FREEZERS: [(&str, [&str; 2]); 2] = [
    ("cgroup.freeze", ["1", "0"]),
    ("freezer.state", ["FROZEN", "THAWED"]),
];

/// Stops all processes of these groups where they are, or has them go on.
///
/// # Errors
/// When none of the groups can do that.
pub fn freeze(groups: &[PathBuf], is_frozen: bool) -> io::Result<()> {
    let mut error = io::Error::from(io::ErrorKind::Unsupported);
    let mut has_worked = false;
    for (file, [frozen, thawed]) in FREEZERS {
        for file in groups.iter().map(|group| group.join(file)) {
            if !file.exists() {
                continue;
            }
            // Two freezes at once may both stay incomplete while processes fork, so the first one ends first.
            let mut attempts = 0..1000;
            while is_frozen && has_worked && !is_quiescent(groups) && attempts.next().is_some() {
                thread::sleep(Duration::from_millis(1));
            }
            match fs::write(&file, if is_frozen { frozen } else { thawed }) {
                Ok(()) => has_worked = true,
                Err(refused) => error = refused,
            }
        }
    }
    if has_worked { Ok(()) } else { Err(error) }
}

/// The files by which [`freeze`] has the processes of these groups go on, each with its text.
#[must_use]
pub fn thawing(groups: &[PathBuf]) -> Vec<(PathBuf, &'static str)> {
    let files = FREEZERS
        .iter()
        .flat_map(|(file, [_, thawed])| groups.iter().map(move |it| (it.join(file), *thawed)));
    files.filter(|(file, _)| file.exists()).collect()
}

/// Whether [`freeze`] has reached all processes: one may be in the middle of a write.
#[must_use]
pub fn is_quiescent(groups: &[PathBuf]) -> bool {
    let states = [("cgroup.events", "frozen 1"), ("freezer.state", "FROZEN")];
    let shows = |group: &PathBuf| {
        states.iter().any(|(file, text)| {
            fs::read_to_string(group.join(file)).is_ok_and(|it| it.contains(text))
        })
    };
    groups.iter().any(shows)
}

/// Whether the processes of one of these groups are stopped.
#[must_use]
pub fn is_frozen(groups: &[PathBuf]) -> bool {
    FREEZERS.iter().any(|(file, [frozen, _])| {
        let mut texts = groups
            .iter()
            .map(|group| fs::read_to_string(group.join(file)));
        texts.any(|text| text.is_ok_and(|text| text.trim() == *frozen || text.trim() == "FREEZING"))
    })
}

/// Removes groups whose processes have ended or are about to.
///
/// # Errors
/// When one still has processes after a second.
pub fn remove(groups: &[PathBuf]) -> io::Result<()> {
    groups.iter().try_for_each(|group| remove_one(group))
}

fn remove_one(group: &Path) -> io::Result<()> {
    let mut attempts = 0;
    loop {
        match fs::remove_dir(group) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && attempts < 100 => {
                attempts += 1;
                thread::sleep(Duration::from_millis(10));
            }
            result => return result,
        }
    }
}

/// The groups below which a task's are made: that of version 2, and those of `wanted` controllers.
fn parents(own: &str, mounts: &str, wanted: &[&str]) -> Vec<PathBuf> {
    own.lines()
        .filter_map(|line| {
            let (_, line) = line.split_once(':')?;
            let (controllers, path) = line.split_once(':')?;
            let useful =
                controllers.is_empty() || controllers.split(',').any(|name| wanted.contains(&name));
            let mount = mounts
                .lines()
                .find_map(|mount| mount_point(mount, controllers))?;
            let path = Path::new(path.trim_start_matches('/'));
            let is_top = path == Path::new("");
            let path = match path.parent() {
                Some(parent) if path.ends_with(DAEMON) => parent,
                _ if controllers.is_empty() && !is_top => Path::new(TASKS),
                _ => path,
            };
            useful.then(|| Path::new(mount).join(path))
        })
        .collect()
}

/// Where a line of `mountinfo` has the hierarchy of `controllers`; that of version 2 has none.
fn mount_point<'a>(line: &'a str, controllers: &str) -> Option<&'a str> {
    let (place, what) = line.split_once(" - ")?;
    let mut what = what.split(' ');
    let kind = what.next()?;
    let options = what.nth(1)?;
    let fits = if controllers.is_empty() {
        kind == "cgroup2"
    } else {
        kind == "cgroup"
            && controllers
                .split(',')
                .all(|name| options.split(',').any(|option| option == name))
    };
    fits.then(|| place.split(' ').nth(4)).flatten()
}

type Files = Vec<(&'static str, String)>;

/// Gives the processes of these groups other limits.
///
/// # Errors
/// When the kernel refuses one, or no group can hold them to it.
pub fn limit(groups: &[PathBuf], limits: &Limits) -> io::Result<()> {
    // Version 1 refuses a memory limit above that of memory and swap.
    limit_swap(groups, 0);
    for (limit, controller, files) in all_settings(limits) {
        let mut error = (limit > 0).then(|| {
            io::Error::new(
                io::ErrorKind::Unsupported,
                "this host has no cgroup controller for it",
            )
        });
        for (file, value) in files {
            // Without a limit, each version has its own word for that.
            let value = if limit > 0 {
                value
            } else {
                match file {
                    "cpu.max" => format!("max {PERIOD_US}"),
                    "memory.limit_in_bytes" | "cpu.cfs_quota_us" => "-1".to_owned(),
                    _ => "max".to_owned(),
                }
            };
            for group in groups.iter().map(|group| group.join(file)) {
                if group.exists() {
                    error = fs::write(group, &value).err();
                }
            }
        }
        if let Some(error) = error {
            let text = format!("limit {controller}: {error}");
            return Err(io::Error::new(error.kind(), text));
        }
    }
    limit_swap(groups, limits.memory_bytes);
    Ok(())
}

/// Allows as much swap as memory, as Docker does; 0 is no limit.
fn limit_swap(groups: &[PathBuf], memory_bytes: u64) {
    let values = match memory_bytes {
        0 => ["max".to_owned(), "-1".to_owned()],
        bytes => [bytes, bytes.saturating_mul(2)].map(|it| it.to_string()),
    };
    let files = ["memory.swap.max", "memory.memsw.limit_in_bytes"];
    for (file, value) in files.into_iter().zip(values) {
        for group in groups {
            // Kernels without swap accounting have neither file.
            let _ = fs::write(group.join(file), &value);
        }
    }
}

/// The files that hold a task to its limits, by controller: those of version 2 and those of version 1.
fn settings(limits: &Limits) -> Vec<(&'static str, Files)> {
    let all = all_settings(limits).into_iter();
    all.filter(|(limit, ..)| *limit > 0)
        .map(|(_, controller, files)| (controller, files))
        .collect()
}

/// The same with those that are not limited, for which the limit is 0.
fn all_settings(limits: &Limits) -> [(u64, &'static str, Files); 3] {
    let quota = limits.nano_cpus.saturating_mul(PERIOD_US) / 1_000_000_000;
    // The kernel takes no less.
    let quota = quota.max(1_000);
    let memory = limits.memory_bytes.to_string();
    [
        (
            limits.memory_bytes,
            "memory",
            vec![
                ("memory.max", memory.clone()),
                ("memory.limit_in_bytes", memory),
            ],
        ),
        (
            limits.nano_cpus,
            "cpu",
            vec![
                ("cpu.max", format!("{quota} {PERIOD_US}")),
                ("cpu.cfs_quota_us", quota.to_string()),
            ],
        ),
        (
            limits.pids,
            "pids",
            vec![("pids.max", limits.pids.to_string())],
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_below_the_caller_in_the_hierarchies_that_limit_them() {
        let own = "3:name=systemd:/a\n2:cpu,cpuacct:/b\n1:freezer:/\n0::/c/supervisor\n";
        let mounts = "1 0 0:1 / /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct\n\
                      2 0 0:2 / /cg/freezer rw - cgroup cgroup rw,freezer\n\
                      3 0 0:3 / /cg/unified rw shared:1 - cgroup2 cgroup2 rw\n";
        assert_eq!(
            parents(own, mounts, &["cpu", "memory"]),
            [PathBuf::from("/cg/cpu/b"), PathBuf::from("/cg/unified/c")]
        );
        assert_eq!(parents(own, mounts, &[]), [PathBuf::from("/cg/unified/c")]);
        for (own, expected) in [("0::/", "/cg/unified/"), ("0::/c/d", "/cg/unified/netd")] {
            assert_eq!(parents(own, mounts, &[]), [PathBuf::from(expected)]);
        }
    }

    #[test]
    fn only_limits_that_are_given_are_set() {
        assert!(settings(&Limits::default()).is_empty());
        let half = Limits {
            nano_cpus: 500_000_000,
            ..Limits::default()
        };
        let files = vec![
            ("cpu.max", "50000 100000".to_owned()),
            ("cpu.cfs_quota_us", "50000".to_owned()),
        ];
        assert_eq!(settings(&half), [("cpu", files)]);
    }

    #[test]
    fn limits_change_in_whichever_version_there_is() {
        let group = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read_to_string(group.path().join(name)).unwrap();
        for name in ["memory.limit_in_bytes", "pids.max"] {
            fs::write(group.path().join(name), "7").unwrap();
        }
        let groups = [group.path().to_owned()];
        let pids = Limits {
            pids: 5,
            ..Limits::default()
        };
        limit(&groups, &pids).unwrap();
        assert_eq!(
            (
                read("pids.max").as_str(),
                read("memory.limit_in_bytes").as_str()
            ),
            ("5", "-1")
        );
        let cpu = Limits {
            nano_cpus: 5,
            ..Limits::default()
        };
        assert!(limit(&groups, &cpu).is_err());
    }

    #[test]
    fn a_freeze_reaches_all_processes_while_they_fork() {
        let [own, mounts] = ["cgroup", "mountinfo"]
            .map(|it| fs::read_to_string(format!("/proc/self/{it}")).unwrap());
        let name = format!("forks-{}", std::process::id());
        let groups = Vec::from_iter(
            parents(&own, &mounts, &["freezer"])
                .iter()
                .map(|it| it.join(&name)),
        );
        for group in &groups {
            fs::create_dir_all(group).unwrap();
        }
        let script = "for it; do echo $$ >$it/cgroup.procs; done; echo
            for _ in 1 2; do while :; do (:); sleep 0.001; done & done; wait";
        let mut shell = std::process::Command::new("sh");
        let shell = shell.args(["-c", script, "sh"]).args(&groups);
        let mut shell = shell.stdout(std::process::Stdio::piped()).spawn().unwrap();
        io::Read::read_exact(shell.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        let is_complete = (0..200).all(|_| {
            freeze(&groups, true).unwrap();
            let has_ended = (0..5000).any(|_| {
                thread::sleep(Duration::from_millis(1));
                is_quiescent(&groups)
            });
            freeze(&groups, false).unwrap();
            thread::sleep(Duration::from_millis(1));
            has_ended
        });
        kill(&groups).unwrap();
        shell.wait().unwrap();
        remove(&groups).unwrap();
        assert!(is_complete);
    }
}
