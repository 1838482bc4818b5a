//! The specification of a container, `config.json`, with Docker's defaults.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use images::Tree;
use model::spec::{Container, Source};
use nix::sys::resource::{Resource, getrlimit};
use serde_json::{Value, json};

use super::exec::{GROUPS_KEY, capabilities, set_all};
use super::identity::Identity;
use super::runtimes::{Hierarchy, OciRuntime, find_init};
use super::volumes::{bind, resolve};
use super::{BadContainer, ROOT, apparmor, cdi, devices, namespaces, seccomp, tmpfs, to};
use crate::executor::TaskFiles;
use crate::volumes::PROGRAM_KEY;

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
    pub(super) tree: &'a Tree,
    /// The task's directory.
    pub(super) directory: &'a Path,
    pub(super) runtime: &'a OciRuntime,
    /// Mounts besides the kernel's file systems.
    pub(super) mounts: Vec<Value>,
}

/// A file of the task in its container.
pub(super) fn file(
    tree: &Tree,
    file: &shim::Mount,
    settings: &Container,
) -> Result<Value, BadContainer> {
    let target = file.target.to_string_lossy();
    let place = resolve(tree, &target)?;
    // Programs change them, as they do in Docker.
    let access = if !settings.is_read_only
        && ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"].contains(&&*target)
    {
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
    if task.network.is_some() {
        // Any user may listen on port 80 and ping: the namespace is the task's own.
        sysctls.extend([
            ("net.ipv4.ip_unprivileged_port_start", "0"),
            ("net.ipv4.ping_group_range", "0 2147483647"),
        ]);
    }
    if !settings.domain_name.is_empty() && !access.has_host_uts {
        // runc 1.1 does not know the specification's `domainname`.
        sysctls.insert("kernel.domainname", settings.domain_name.as_str());
    }
    let stated = settings.sysctls.iter();
    sysctls.extend(stated.map(|(name, value)| (name.as_str(), value.as_str())));
    let mut mounts = kernel_mounts(parts.runtime.groups, settings);
    mounts.push(shared_memory(parts)?);
    mounts.extend(parts.mounts.iter().cloned());
    let (process, init) = process(parts)?;
    mounts.extend(init);
    let hidden = |stated: &Option<Vec<String>>, usual: Vec<String>| {
        let usual = (!access.is_privileged).then_some(usual);
        stated.clone().or(usual).unwrap_or_default()
    };
    let (devices, rules) = devices::of(access).map_err(to("look at the host's devices"))?;
    let mut spec = json!({
        "ociVersion": "1.0.2",
        "process": process,
        "root": {"path": parts.directory.join(ROOT), "readonly": settings.is_read_only},
        "hostname": task.process.hostname.as_ref().filter(|_| !access.has_host_uts),
        "mounts": mounts,
        "annotations": settings.annotations,
        GROUPS_KEY: settings.groups,
        PROGRAM_KEY: task.process.program(),
        "linux": {
            "namespaces": namespaces::of(task, access, parts.runtime.groups),
            "cgroupsPath": shim::cgroup::container_path(&task.group()),
            "devices": devices,
            "resources": resources(task, rules),
            "sysctl": sysctls,
            "maskedPaths": hidden(&access.masked_paths, masked()),
            "readonlyPaths": hidden(&access.read_only_paths, READ_ONLY.map(String::from).into()),
            "rootfsPropagation": propagation(settings),
            "seccomp": seccomp::of(access, bounding_set(parts))?,
        },
    });
    cdi::add(&mut spec, &access.cdi_devices, parts.tree)?;
    Ok(spec)
}

/// [`MASKED`], and the counters of thermal throttling, which are a side channel.
fn masked() -> Vec<String> {
    let cpus = fs::read_dir("/sys/devices/system/cpu")
        .into_iter()
        .flatten();
    let counters = cpus.flatten().map(|it| it.path().join("thermal_throttle"));
    let counters = counters.filter(|it| it.exists());
    let counters = counters.map(|it| it.display().to_string());
    MASKED
        .map(String::from)
        .into_iter()
        .chain(counters)
        .collect()
}

fn bounding_set(parts: &Parts<'_>) -> u64 {
    let limit = parts.task.process.capabilities.limit();
    let limit = limit.filter(|_| !parts.settings.host_access.is_privileged);
    limit.unwrap_or(u64::MAX)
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
    let Parts { task, settings, .. } = parts;
    let process = &task.process;
    let mut command = settings.entrypoint.clone().unwrap_or_default();
    command.extend_from_slice(&process.command);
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
    let user = process.user.as_deref().unwrap_or_default();
    let identity = Identity::find(parts.tree, user, &settings.groups)?;
    let capabilities = capabilities(bounding_set(parts));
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
        "env": environment(parts, &identity)?,
        "cwd": Path::new("/").join(process.directory.as_deref().unwrap_or_default()),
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

/// Docker's variables, then those of the task.
fn environment(parts: &Parts<'_>, identity: &Identity) -> Result<Vec<String>, BadContainer> {
    let process = &parts.task.process;
    let mut own = vec![PATH.to_owned(), format!("HOME={}", identity.home)];
    own.extend(process.hostname.iter().map(|it| format!("HOSTNAME={it}")));
    if parts.settings.has_terminal {
        own.push("TERM=xterm".to_owned());
    }
    set_all(&mut own, &process.environment)?;
    Ok(own)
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
    let mount = |target: &str, kind: &str, options: &[&str]| json!({"destination": target, "type": kind, "source": kind, "options": options});
    let [nosuid, noexec, nodev] = BARE;
    let group = match groups {
        Hierarchy::V1 => vec![access, nosuid, noexec, nodev],
        Hierarchy::V2 => vec![access, nosuid, noexec, nodev, "relatime"],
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
    ]
}

fn shared_memory(parts: &Parts<'_>) -> Result<Value, BadContainer> {
    let target = Path::new(namespaces::SHM);
    if let Some(pid) = parts.task.keeping.ipc_namespace_of {
        let source = namespaces::borrow_shm(pid, parts.directory);
        let source = source.map_err(to("share /dev/shm with the other container"))?;
        return Ok(bind(&source, target, &["rw", "rprivate"]));
    }
    if parts.settings.host_access.has_host_ipc {
        return Ok(bind(target, target, &["rw", "rprivate"]));
    }
    let size = Some(parts.settings.shm_bytes).filter(|it| *it > 0);
    Ok(tmpfs::mount(
        target,
        size.unwrap_or(64 << 20),
        0o1777,
        "rw",
        &[],
    ))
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
