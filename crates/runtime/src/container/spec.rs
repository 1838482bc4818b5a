//! The specification of a container, `config.json`, with Docker's defaults.

use std::collections::BTreeMap;
use std::path::Path;

use images::{ProcessDefaults, Tree};
use model::spec::{Container, Source};
use nix::sys::resource::{Resource, getrlimit};
use serde_json::{Value, json};

use super::exec::set;
use super::identity::Identity;
use super::runtimes::{Hierarchy, OciRuntime, find_init};
use super::volumes::{bind, resolve};
use super::{BadContainer, apparmor, devices, seccomp, to};
use crate::executor::TaskFiles;

const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Process 1 of containers that have one besides their program.
const INIT: &str = "/sbin/docker-init";
/// Where runtimes mount the kernel's and the devices' file systems.
const BARE: [&str; 3] = ["nosuid", "noexec", "nodev"];
/// Files that would tell about the host.
const MASKED: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
/// Files that would change the host.
const READ_ONLY: [&str; 5] = [
    "/proc/bus",
    "/proc/fs",
    "/proc/irq",
    "/proc/sys",
    "/proc/sysrq-trigger",
];
const PERIOD_US: u64 = 100_000;

/// All that a specification is made of.
pub(super) struct Parts<'a> {
    pub(super) task: &'a TaskFiles,
    pub(super) settings: &'a Container,
    pub(super) defaults: &'a ProcessDefaults,
    pub(super) tree: &'a Tree,
    pub(super) root: &'a Path,
    pub(super) runtime: &'a OciRuntime,
    /// Mounts besides the kernel's file systems.
    pub(super) mounts: Vec<Value>,
}

/// A file of the task in its container.
pub(super) fn file(tree: &Tree, file: &shim::Mount) -> Result<Value, BadContainer> {
    let target = file.target.to_string_lossy();
    let place = resolve(tree, &target)?;
    // Programs change them, as they do in Docker.
    let access = if ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"].contains(&&*target) {
        "rw"
    } else {
        "ro"
    };
    Ok(bind(&file.source, &place, &[access, "rprivate"]))
}

pub(super) fn spec(parts: &Parts<'_>) -> Result<Value, BadContainer> {
    let Parts { task, settings, .. } = parts;
    let access = &settings.host_access;
    let mut sysctls = BTreeMap::new();
    let mut namespaces = vec![json!({"type": "uts"}), json!({"type": "mount"})];
    if !access.has_host_processes {
        namespaces.push(json!({"type": "pid"}));
    }
    if !access.has_host_ipc {
        namespaces.push(json!({"type": "ipc"}));
    }
    if let Some(network) = &task.network {
        namespaces.push(json!({"type": "network", "path": network}));
        // Any user may listen on port 80 and ping: the namespace is the task's own.
        sysctls.extend([
            ("net.ipv4.ip_unprivileged_port_start", "0"),
            ("net.ipv4.ping_group_range", "0 2147483647"),
        ]);
    }
    if parts.runtime.groups == Hierarchy::V2 {
        namespaces.push(json!({"type": "cgroup"}));
    }
    let stated = settings.sysctls.iter();
    sysctls.extend(stated.map(|(name, value)| (name.as_str(), value.as_str())));
    let mut mounts = kernel_mounts(parts.runtime.groups, settings);
    mounts.extend(parts.mounts.iter().cloned());
    let (process, init) = process(parts)?;
    mounts.extend(init);
    let limit = task.process.capabilities.limit().unwrap_or(u64::MAX);
    let is_filtered = !access.is_privileged && !access.is_unfiltered;
    let hidden = |paths: &[&str]| {
        if access.is_privileged {
            json!([])
        } else {
            json!(paths)
        }
    };
    let (devices, rules) = devices::of(access).map_err(to("look at the host's devices"))?;
    Ok(json!({
        "ociVersion": "1.0.2",
        "process": process,
        "root": {"path": parts.root, "readonly": settings.is_read_only},
        "hostname": task.process.hostname,
        "mounts": mounts,
        "linux": {
            "namespaces": namespaces,
            "cgroupsPath": shim::cgroup::container_path(&task.group()),
            "devices": devices,
            "resources": resources(task, rules),
            "sysctl": sysctls,
            "maskedPaths": hidden(&MASKED),
            "readonlyPaths": hidden(&READ_ONLY),
            "rootfsPropagation": propagation(settings),
            "seccomp": is_filtered.then(|| seccomp::profile(limit)),
        },
    }))
}

/// The propagation of the root file system, which limits that of other mounts.
fn propagation(settings: &Container) -> &'static str {
    let asked = |word: &str| {
        let mut mounts = settings.mounts.iter();
        mounts.any(|mount| match &mount.source {
            Source::Bind {
                propagation: Some(it),
                ..
            } => it.ends_with(word),
            Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => false,
        })
    };
    if asked("shared") {
        "shared"
    } else if asked("slave") {
        "slave"
    } else {
        "private"
    }
}

/// The process, and the mount of its process 1.
fn process(parts: &Parts<'_>) -> Result<(Value, Option<Value>), BadContainer> {
    let Parts {
        task,
        settings,
        defaults,
        ..
    } = parts;
    let process = &task.process;
    let mut command = command(settings, &process.command, defaults);
    if command.is_empty() {
        return Err(BadContainer::NoCommand);
    }
    let mut init = None;
    if settings.has_init {
        let program = find_init().ok_or(BadContainer::NoInit)?;
        let target = resolve(parts.tree, INIT)?;
        command.splice(0..0, [INIT.to_owned(), "--".to_owned()]);
        init = Some(bind(&program, &target, &["ro", "rprivate"]));
    }
    let user = process.user.as_deref().unwrap_or(&defaults.user);
    let identity = Identity::find(parts.tree, user, &settings.groups)?;
    let directory = [process.directory.as_deref(), Some(&*defaults.working_dir)];
    let mut directory = directory.into_iter().flatten().filter(|it| !it.is_empty());
    let limit = process.capabilities.limit().unwrap_or(u64::MAX);
    let limit = if settings.host_access.is_privileged {
        u64::MAX
    } else {
        limit
    };
    let capabilities = capabilities(limit);
    // As for any process that changes its user.
    let effective = (identity.user == 0).then_some(&capabilities);
    let process = json!({
        "terminal": settings.has_terminal,
        "user": {
            "uid": identity.user,
            "gid": identity.group,
            "additionalGids": identity.others,
        },
        "args": command,
        "env": environment(parts, &identity),
        "cwd": directory.next().unwrap_or("/"),
        "capabilities": {
            "bounding": capabilities,
            "effective": effective,
            "permitted": effective,
        },
        "rlimits": limits(settings),
        "apparmorProfile": apparmor::profile(&settings.host_access)?,
        "oomScoreAdj": settings.oom_score,
        "noNewPrivileges": settings.no_new_privileges,
    });
    Ok((process, init))
}

/// The task's command, or the image's. Another entrypoint takes the image's arguments with it.
fn command(settings: &Container, arguments: &[String], defaults: &ProcessDefaults) -> Vec<String> {
    let entrypoint = settings
        .entrypoint
        .as_ref()
        .or(defaults.entrypoint.as_ref());
    let mut command = entrypoint.cloned().unwrap_or_default();
    if !arguments.is_empty() {
        command.extend_from_slice(arguments);
    } else if settings.entrypoint.is_none() {
        command.extend(defaults.cmd.iter().flatten().cloned());
    }
    command
}

/// Variables of the image, then those of the task.
fn environment(parts: &Parts<'_>, identity: &Identity) -> Vec<String> {
    let process = &parts.task.process;
    let mut own = vec![PATH.to_owned(), format!("HOME={}", identity.home)];
    own.extend(process.hostname.iter().map(|it| format!("HOSTNAME={it}")));
    if parts.settings.has_terminal {
        own.push("TERM=xterm".to_owned());
    }
    let image = parts.defaults.env.iter().flatten();
    let stated = image.chain(&process.environment);
    let mut all: Vec<String> = Vec::new();
    for variable in own.iter().chain(stated) {
        set(&mut all, variable.clone());
    }
    all
}

/// The names of capabilities. netd cannot give what it does not have itself.
fn capabilities(bits: u64) -> Vec<String> {
    let own = rustix::thread::capabilities(None);
    let own = own.map_or(u64::MAX, |own| own.permitted.bits());
    let names = model::spec::Capabilities::names(bits & own);
    names.map(|name| format!("CAP_{name}")).collect()
}

/// Resource limits of the process. One above netd's own limit cannot be set without `CAP_SYS_RESOURCE`.
fn limits(settings: &Container) -> Vec<Value> {
    let limits = settings.ulimits.iter().map(|(name, limit)| {
        let own = match name.as_str() {
            "nofile" => getrlimit(Resource::RLIMIT_NOFILE),
            "nproc" => getrlimit(Resource::RLIMIT_NPROC),
            "memlock" => getrlimit(Resource::RLIMIT_MEMLOCK),
            "core" => getrlimit(Resource::RLIMIT_CORE),
            "stack" => getrlimit(Resource::RLIMIT_STACK),
            _ => Ok((u64::MAX, u64::MAX)),
        };
        let most = if can_raise_limits() {
            u64::MAX
        } else {
            own.map_or(u64::MAX, |(_, hard)| hard)
        };
        json!({
            "type": format!("RLIMIT_{}", name.to_ascii_uppercase()),
            "soft": limit.soft.min(most),
            "hard": limit.hard.min(most),
        })
    });
    limits.collect()
}

fn can_raise_limits() -> bool {
    let own = rustix::thread::capabilities(None);
    own.is_ok_and(|own| {
        own.effective
            .contains(rustix::thread::CapabilitySet::SYS_RESOURCE)
    })
}

fn kernel_mounts(groups: Hierarchy, settings: &Container) -> Vec<Value> {
    let is_privileged = settings.host_access.is_privileged;
    let access = if is_privileged { "rw" } else { "ro" };
    let shm = match settings.shm_bytes {
        0 => "size=65536k".to_owned(),
        bytes => format!("size={bytes}"),
    };
    let mount = |target: &str, kind: &str, options: &[&str]| json!({"destination": target, "type": kind, "source": kind, "options": options});
    let [nosuid, noexec, nodev] = BARE;
    let group = match groups {
        Hierarchy::V1 => vec![access, nosuid, noexec, nodev],
        Hierarchy::V2 => vec![access, nosuid, noexec, nodev, "relatime"],
    };
    let memory = if settings.host_access.has_host_ipc {
        let shared = Path::new("/dev/shm");
        bind(shared, shared, &["rw", "rprivate"])
    } else {
        let options = [nosuid, noexec, nodev, "mode=1777", &shm];
        mount("/dev/shm", "tmpfs", &options)
    };
    vec![
        mount("/proc", "proc", &BARE),
        mount(
            "/dev",
            "tmpfs",
            &[nosuid, "strictatime", "mode=755", "size=65536k"],
        ),
        mount(
            "/dev/pts",
            "devpts",
            &[
                nosuid,
                noexec,
                "newinstance",
                "ptmxmode=0666",
                "mode=0620",
                "gid=5",
            ],
        ),
        mount("/sys", "sysfs", &[nosuid, noexec, nodev, access]),
        mount("/sys/fs/cgroup", "cgroup", &group),
        mount("/dev/mqueue", "mqueue", &BARE),
        memory,
    ]
}

fn resources(task: &TaskFiles, devices: Vec<Value>) -> Value {
    let mut resources = json!({"devices": devices});
    let limits = &task.resources;
    if limits.limit_memory_bytes > 0 {
        resources["memory"] = json!({"limit": limits.limit_memory_bytes});
    }
    if limits.limit_nano_cpus > 0 {
        let quota = limits.limit_nano_cpus.saturating_mul(PERIOD_US) / 1_000_000_000;
        // The kernel takes no less.
        resources["cpu"] = json!({"quota": quota.max(1_000), "period": PERIOD_US});
    }
    if limits.limit_pids > 0 {
        resources["pids"] = json!({"limit": limits.limit_pids});
    }
    resources
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn commands_are_put_together_as_docker_does() {
        let image = |entrypoint: Option<&str>, cmd: Option<&str>| ProcessDefaults {
            entrypoint: entrypoint.map(words),
            cmd: cmd.map(words),
            ..ProcessDefaults::default()
        };
        let nginx = image(Some("/entry"), Some("nginx -g x"));
        let container = |entrypoint: Option<&str>| Container {
            entrypoint: entrypoint.map(words),
            ..Container::default()
        };
        for (entrypoint, arguments, expected) in [
            (None, "", "/entry nginx -g x"),
            (None, "sh -c y", "/entry sh -c y"),
            (Some("/other a"), "", "/other a"),
            (Some("/other"), "b", "/other b"),
            (Some(""), "sh", "sh"),
        ] {
            let command = command(&container(entrypoint), &words(arguments), &nginx);
            assert_eq!(command, words(expected), "{entrypoint:?} {arguments}");
        }
        let none = command(&container(None), &[], &image(None, None));
        assert!(none.is_empty());
    }
}
