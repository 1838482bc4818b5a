//! Builds the files that a task starts with, from the node's assignment.

pub(crate) mod etc;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use control::{
    Assignment, Attachment, BadTemplate, Config, Facts, Network, Node, Secret, Service, Task,
    Volume, VolumeFiles, device_of,
};
use dataplane::Namespace;
use model::Id;
use model::spec::{Container, DataFile, Mount, Process, ServiceSpec, Source};
use runtime::{File, Keeping, NoSignal, Signal, TaskFiles, VolumeError, Volumes};

use etc::{host_files, hostname_file, hosts_file, resolver};

/// Where secrets are whose file is not absolute.
const SECRETS: &str = "/run/secrets";
/// The same of configs.
const CONFIGS: &str = "/";

/// Why a task cannot be started on any node.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unfit {
    /// It was assigned without something that it needs.
    #[error("{noun} {name} is not there")]
    Missing {
        /// The kind of object.
        noun: &'static str,
        /// Its name, or what identifies it.
        name: String,
    },
    /// The data of a secret or config is a template that cannot be filled in. The error names no data.
    #[error("the template {name} is not text, or refers to a value that the task does not have")]
    Template {
        /// Its name.
        name: String,
    },
    /// One of its values cannot be filled in.
    #[error(transparent)]
    Value(#[from] BadTemplate),
    /// It is to be stopped by what is no signal.
    #[error(transparent)]
    Signal(#[from] NoSignal),
}

/// Puts together what a task is started with, in the network namespace at `network`.
pub(super) fn files(
    assignment: &Assignment,
    task: &Task,
    network: PathBuf,
) -> Result<TaskFiles, Unfit> {
    let facts = facts(assignment, task)?;
    if let Some(signal) = &task.spec.process.stop_signal {
        signal.parse::<Signal>()?;
    }
    let process = process(&task.spec.process, (task, facts))?;
    let is_on_host = is_on_host(&process);
    let mut files = Vec::new();
    let (mut secrets, mut configs) = (Vec::new(), Vec::new());
    for used in &task.spec.process.secrets {
        let secret = assignment.get::<Secret>(used.id);
        let spec = &secret.ok_or_else(|| missing("secret", &used.name))?.spec;
        secrets.push((used, &*spec.data, spec.is_template));
    }
    for used in &task.spec.process.configs {
        let config = assignment.get::<Config>(used.id);
        let spec = &config.ok_or_else(|| missing("config", &used.name))?.spec;
        configs.push((used, &*spec.data, spec.is_template));
    }
    let others = control::Files {
        environment: &process.environment,
        secrets: by_target(&secrets),
        configs: by_target(&configs),
    };
    for (directory, all) in [(SECRETS, &secrets), (CONFIGS, &configs)] {
        for (used, data, is_template) in all {
            let data = if *is_template {
                fill(data, (facts, &others)).ok_or_else(|| Unfit::Template {
                    name: used.name.clone(),
                })?
            } else {
                (*data).to_owned()
            };
            files.push(file(used, directory, data));
        }
    }
    if process.container.is_some() {
        let hostname = process.hostname.as_deref().unwrap_or_default();
        files.push(hostname_file(hostname));
    }
    if !is_on_host && task.network_of.is_none() {
        files.push(resolver(process.container.as_deref()));
    }
    let has_input = process.container.as_ref().is_some_and(|it| it.has_input);
    Ok(TaskFiles {
        id: task.id,
        name: super::part::full_name(assignment, task),
        process: Process {
            labels: super::assigned::labels(assignment, task),
            ..process
        },
        resources: task.spec.resources.clone(),
        network: (!is_on_host).then_some(network),
        files,
        root: None,
        keeping: Keeping {
            has_input,
            resolver_of: task.network_of,
            is_proxy: facts.service.spec.runs_proxy(&task.spec),
            ..Keeping::default()
        },
    })
}

/// Secrets or configs by their files.
fn by_target<'a>(all: &[(&'a DataFile, &'a [u8], bool)]) -> BTreeMap<&'a str, &'a [u8]> {
    let file = |used: &'a DataFile| used.target.trim_start_matches('/');
    all.iter()
        .map(|(used, data, _)| (file(used), *data))
        .collect()
}

fn missing(noun: &'static str, name: &dyn ToString) -> Unfit {
    let name = name.to_string();
    Unfit::Missing { noun, name }
}

/// Values that a task's templates can refer to.
pub(super) fn facts<'a>(assignment: &'a Assignment, task: &'a Task) -> Result<Facts<'a>, Unfit> {
    let service = assignment.get::<Service>(task.service);
    let node = assignment.all::<Node>().next();
    Ok(Facts {
        task,
        service: service.ok_or_else(|| missing("service", &task.service))?,
        node: node.ok_or_else(|| missing("node", &"of the task"))?,
    })
}

/// Makes sure that this node has the valid copy of a volume that it owns. This blocks.
pub fn open_owned(volumes: &Volumes, volume: &Volume) -> Result<(), VolumeError> {
    let is_marked = volume.files == VolumeFiles::Marked;
    volumes.open(&volume.name, (volume.id, volume.copy), is_marked)
}

/// Makes sure that a task finds the data of the volumes whose user it is. This blocks.
pub(super) fn open_volumes(
    volumes: &Volumes,
    assignment: &Assignment,
    (task, container): (Id, Option<&Container>),
) -> Result<(), VolumeError> {
    let node = assignment.get::<Task>(task).and_then(|it| it.node);
    // A task without a claim, too, gets the copy that has just arrived.
    let is_mounted = |volume: &Volume| {
        let mut mounts = container.iter().flat_map(|it| &it.mounts);
        volume.owner.is_some_and(|it| Some(it) == node)
            && mounts.any(|it| it.volume_name() == Some(&volume.name))
    };
    for mount in container.iter().flat_map(|it| &it.mounts) {
        if let Some(Err(error)) = mount.volume_name().map(|it| volumes.note_service(it)) {
            tracing::warn!(%error, "cannot note that a service has a volume");
        }
        // Docker would take the volume that exists, such as an empty one that a container has left.
        if let Source::Volume {
            name: Some(name),
            options,
            labels,
            ..
        } = &mount.source
            && control::is_shared_device(options, labels)
            && volumes.marker(name).is_none()
            && volumes.find(name).is_ok_and(|it| {
                // A volume that tasks have used keeps its device when the service states another one.
                let own = &it.settings.options;
                own.is_empty()
                    || device_of(own) != device_of(options) && !volumes.has_had_task(name)
            })
        {
            return Err(VolumeError::NoDevice(name.clone()));
        }
    }
    let all = assignment.all::<Volume>();
    for volume in all.filter(|it| it.users.contains_key(&task) || is_mounted(it)) {
        let names_device = |mount: &Mount| matches!(&mount.source, Source::Volume { name: Some(name), options, .. } if *name == volume.name && !options.is_empty());
        if volume.owner.is_some() {
            open_owned(volumes, volume)?;
        } else if !container.iter().flat_map(|it| &it.mounts).any(names_device) {
            // It is on a device that another node's volume of this name mounts.
            let found = volumes.find(&volume.name).ok();
            let found = found.filter(|it| !it.settings.options.is_empty());
            found.ok_or_else(|| VolumeError::Missing(volume.name.clone()))?;
        } else if volume.files == VolumeFiles::Marked
            && container
                .iter()
                .flat_map(|it| &it.mounts)
                .any(|it| names_device(it) && is_unmounted(it))
        {
            return Err(VolumeError::Missing(volume.name.clone()));
        }
    }
    Ok(())
}

/// Whether a bind that is shared by its file system alone would show a directory of the host's root instead.
fn is_unmounted(mount: &Mount) -> bool {
    let Source::Volume {
        options, labels, ..
    } = &mount.source
    else {
        return false;
    };
    let device = |path: &str| Some(std::fs::metadata(path).ok().filter(|it| it.is_dir())?.dev());
    !control::is_shared_device(options, labels)
        && options
            .get("device")
            .is_some_and(|it| device(it) == device("/"))
}

/// Volumes of this node's tasks, also of those that do not run just now, with the tasks.
pub fn volumes(assignment: &Assignment) -> BTreeMap<String, Vec<Id>> {
    let mut volumes = BTreeMap::<_, Vec<_>>::new();
    for task in assignment.tasks() {
        // Without them it does not start.
        let Ok(facts) = facts(assignment, task) else {
            continue;
        };
        let mounts = task.spec.process.container.iter().flat_map(|it| &it.mounts);
        for mount in mounts {
            if let Source::Volume {
                name: Some(name), ..
            } = &mount.source
                && let Ok(name) = facts.fill(name)
            {
                volumes.entry(name).or_default().push(task.id);
            }
        }
    }
    volumes
}

fn process(process: &Process, (task, facts): (&Task, Facts<'_>)) -> Result<Process, BadTemplate> {
    let mut filled = facts.fill_process(process)?;
    filled.hostname.get_or_insert_with(|| {
        if is_on_host(process) {
            rustix::system::uname().nodename().to_string_lossy().into()
        } else {
            default_hostname(task)
        }
    });
    Ok(filled)
}

fn is_on_host(process: &Process) -> bool {
    let container = process.container.as_ref();
    container.is_some_and(|it| it.host_access.has_host_network)
}

/// The host name of a task whose service states none. Programs in containers find their own container by it.
pub(super) fn default_hostname(task: &Task) -> String {
    let id = match task.spec.process.container {
        Some(_) => task.id.container_id(),
        None => task.id.to_string(),
    };
    id.chars().take(topology::HOSTNAME_LENGTH).collect()
}

/// The data of a template with its values.
fn fill(data: &[u8], (facts, others): (Facts<'_>, &control::Files<'_>)) -> Option<Vec<u8>> {
    let filled = facts.expand(str::from_utf8(data).ok()?, others);
    filled.ok().map(String::into_bytes)
}

fn file(used: &DataFile, directory: &str, data: Vec<u8>) -> File {
    File {
        path: Path::new(directory).join(&used.target),
        data,
        owner: used.owner,
        mode: used.mode,
    }
}

/// Adds `/etc/hosts` when the task has its addresses: its host name stands for them. The file
/// stays as it is when a network gets other subnets.
pub(super) fn add_hosts(files: &mut TaskFiles, assignment: &Assignment, node: IpAddr) {
    let process = &files.process;
    let Some(namespace) = files.network.clone() else {
        files.files.splice(..0, host_files(process, node));
        return;
    };
    let is_ingress = |it: &&Attachment| {
        let network = assignment.get::<Network>(it.network);
        network.is_some_and(|network| network.spec.ingress)
    };
    let provider = assignment
        .get::<Task>(files.id)
        .and_then(|task| task.network_of);
    let task = assignment
        .get::<Task>(provider.unwrap_or(files.id))
        .into_iter();
    let (ingress, others): (Vec<_>, Vec<_>) =
        task.flat_map(|it| &it.attachments).partition(is_ingress);
    let mut addresses = Vec::from_iter(others.into_iter().flat_map(|it| it.addresses.clone()));
    // A server that binds to its host name takes any of them, and no peer reaches one on the ingress network.
    if addresses.is_empty() {
        let ingress = ingress
            .into_iter()
            .flat_map(|it| &it.addresses)
            .min()
            .copied();
        let outbound = || {
            Namespace::at(namespace)
                .outbound_addresses()
                .first()
                .copied()
        };
        addresses.extend(ingress.or_else(outbound));
    }
    let mut process = process.clone();
    if let Some(container) = &mut process.container {
        container
            .hosts
            .extend(own_names(assignment, files.id).unwrap_or_default());
    }
    // A config of the service may take its place.
    files
        .files
        .insert(0, hosts_file(&process, &addresses, node));
}

/// The names of a Compose service, for its only task. Its VIP has no backend until a health check has passed, which may dial it.
fn own_names(assignment: &Assignment, task: Id) -> Option<Vec<(String, IpAddr)>> {
    let task = assignment.get::<Task>(task)?;
    let spec = &assignment.get::<Service>(task.service)?.spec;
    let is_only = !spec.mode.is_global() && spec.mode.tasks_at_a_time(0) == 1;
    let mut names = Vec::new();
    for used in task
        .spec
        .networks
        .iter()
        .filter(|_| is_only && spec.labels.contains_key(ServiceSpec::COMPOSE))
    {
        let attachment = task
            .attachments
            .iter()
            .find(|it| it.network == used.network)?;
        for name in used
            .aliases
            .iter()
            .map(ToString::to_string)
            .chain([spec.name.to_string()])
        {
            names.extend(attachment.addresses.iter().map(|it| (name.clone(), *it)));
        }
    }
    Some(names)
}
