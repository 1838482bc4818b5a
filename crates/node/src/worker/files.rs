//! Builds the files that a task starts with, from the node's assignment.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use control::{
    Assignment, Attachment, BadTemplate, Config, Facts, Network, Node, Secret, Service, Task,
    Volume, VolumeFiles,
};
use dataplane::RESOLVER_ADDRESS;
use model::Id;
use model::spec::{Container, DataFile, Mount, Process, Source};
use runtime::{File, Keeping, NoSignal, Signal, TaskFiles, VolumeError, Volumes};

/// Where secrets are whose file is not absolute.
const SECRETS: &str = "/run/secrets";
/// The same of configs.
const CONFIGS: &str = "/";

/// Length of the host name of a task whose service states none.
const HOSTNAME: usize = 12;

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
    // A config of the service may take its place.
    let access = process.container.as_ref().map(|it| &it.host_access);
    let is_on_host = access.is_some_and(|it| it.has_host_network);
    let mut files = if is_on_host {
        host_files(process.container.as_deref())
    } else {
        vec![hosts(assignment, task, &process)]
    };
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
    if !is_on_host {
        if process.container.is_some() {
            let hostname = process.hostname.as_deref().unwrap_or_default();
            files.push(hostname_file(hostname));
        }
        files.push(resolver(process.container.as_deref()));
    }
    let has_input = process.container.as_ref().is_some_and(|it| it.has_input);
    Ok(TaskFiles {
        id: task.id,
        name: super::part::full_name(assignment, task),
        process,
        resources: task.spec.resources.clone(),
        network: (!is_on_host).then_some(network),
        files,
        root: None,
        keeping: Keeping {
            has_input,
            ..Keeping::default()
        },
    })
}

/// `/etc/hosts` and `/etc/resolv.conf` of the host, for a container that has its network.
pub fn host_files(container: Option<&Container>) -> Vec<File> {
    let none = Container::default();
    let container = container.unwrap_or(&none);
    let paths = ["/etc/hosts", "/etc/resolv.conf"];
    let read =
        |path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
    let [mut hosts, mut resolver] =
        paths.map(|path| read(path).lines().map(str::to_owned).collect::<Vec<_>>());
    hosts.extend(
        container
            .hosts
            .iter()
            .map(|(name, address)| format!("{address}\t{name}")),
    );
    let line = |words: &[String]| {
        (!words.is_empty())
            .then(|| words.join(" "))
            .into_iter()
            .collect()
    };
    let stated: [(_, Vec<_>); 3] = [
        (
            "nameserver",
            container
                .dns_servers
                .iter()
                .map(ToString::to_string)
                .collect(),
        ),
        ("search", line(&container.dns_search)),
        ("options", line(&container.dns_options)),
    ];
    for (keyword, values) in stated.iter().filter(|(_, it)| !it.is_empty()) {
        resolver.retain(|line| !line.starts_with(keyword));
        resolver.extend(values.iter().map(|it| format!("{keyword} {it}")));
    }
    let file = |(path, lines): (&str, Vec<String>)| File {
        path: path.into(),
        data: (lines.join("\n") + "\n").into_bytes(),
        owner: (0, 0),
        mode: 0o644,
    };
    paths.into_iter().zip([hosts, resolver]).map(file).collect()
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
fn facts<'a>(assignment: &'a Assignment, task: &'a Task) -> Result<Facts<'a>, Unfit> {
    let service = assignment.get::<Service>(task.service);
    let node = assignment.all::<Node>().next();
    Ok(Facts {
        task,
        service: service.ok_or_else(|| missing("service", &task.service))?,
        node: node.ok_or_else(|| missing("node", &"of the task"))?,
    })
}

/// Makes sure that this node has the valid copy of a volume that it owns. This blocks.
pub(crate) fn open_owned(volumes: &Volumes, volume: &Volume) -> Result<(), VolumeError> {
    let is_marked = volume.files == VolumeFiles::Marked;
    volumes.open(&volume.name, (volume.id, volume.copy), is_marked)
}

/// Makes sure that a task finds the data of the volumes whose user it is. This blocks.
pub(super) fn open_volumes(
    volumes: &Volumes,
    assignment: &Assignment,
    (task, container): (Id, Option<&Container>),
) -> Result<(), VolumeError> {
    for volume in assignment
        .all::<Volume>()
        .filter(|it| it.users.contains_key(&task))
    {
        let names_device = |mount: &Mount| matches!(&mount.source, Source::Volume { name: Some(name), options, .. } if *name == volume.name && !options.is_empty());
        if volume.owner.is_some() {
            open_owned(volumes, volume)?;
        } else if !container.iter().flat_map(|it| &it.mounts).any(names_device) {
            // It is on a device that another node's volume of this name mounts.
            let found = volumes.find(&volume.name).ok();
            let found = found.filter(|it| !it.settings.options.is_empty());
            found.ok_or_else(|| VolumeError::Missing(volume.name.clone()))?;
        }
    }
    Ok(())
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
    let environment = process.environment.iter().map(|it| facts.fill(it));
    let hostname = process.hostname.as_deref().map(|it| facts.fill(it));
    let hostname = hostname.transpose()?;
    // Programs in containers find their own one by this.
    let own = || match process.container {
        Some(_) => task.id.container_id().chars().take(HOSTNAME).collect(),
        None => task.id.to_string().chars().take(HOSTNAME).collect(),
    };
    let mut container = process.container.clone();
    for mount in container.iter_mut().flat_map(|it| &mut it.mounts) {
        match &mut mount.source {
            Source::Bind { path: text, .. }
            | Source::Volume {
                name: Some(text), ..
            } => {
                *text = facts.fill(text)?;
            }
            Source::Volume { name: None, .. } | Source::Memory { .. } => {}
        }
    }
    Ok(Process {
        environment: environment.collect::<Result<_, _>>()?,
        hostname: Some(hostname.unwrap_or_else(own)),
        container,
        ..process.clone()
    })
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

/// Has the task's own host name stand for its addresses, those on the ingress network last. The file stays as it is when
/// a network gets other subnets.
fn hosts(assignment: &Assignment, task: &Task, process: &Process) -> File {
    let is_ingress = |it: &&Attachment| {
        let network = assignment.get::<Network>(it.network);
        network.is_some_and(|network| network.spec.ingress)
    };
    let mut attachments: Vec<_> = task.attachments.iter().collect();
    attachments.sort_by_key(is_ingress);
    let addresses = attachments.into_iter().flat_map(|it| &it.addresses);
    let addresses = addresses.map(ToString::to_string).collect();
    let further = process.container.as_ref().map(|it| it.hosts.as_slice());
    let hostname = process.hostname.as_deref().unwrap_or_default();
    hosts_file(hostname, addresses, further.unwrap_or_default())
}

/// `/etc/hosts` for a task or container with these addresses.
pub fn hosts_file(
    hostname: &str,
    mut addresses: Vec<String>,
    further: &[(String, IpAddr)],
) -> File {
    let mut text = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n".to_owned();
    if addresses.is_empty() {
        addresses.push("127.0.1.1".to_owned());
    }
    for address in addresses {
        text.push_str(&format!("{address}\t{hostname}\n"));
    }
    for (name, address) in further {
        text.push_str(&format!("{address}\t{name}\n"));
    }
    File {
        path: "/etc/hosts".into(),
        data: text.into_bytes(),
        owner: (0, 0),
        mode: 0o644,
    }
}

/// `/etc/hostname` of a container.
pub fn hostname_file(hostname: &str) -> File {
    File {
        path: "/etc/hostname".into(),
        data: format!("{hostname}\n").into_bytes(),
        owner: (0, 0),
        mode: 0o644,
    }
}

/// Where the task finds the cluster's names.
pub fn resolver(container: Option<&Container>) -> File {
    let words = |stated: Option<&Vec<String>>, default: &str| {
        let stated = stated.filter(|it| !it.is_empty());
        stated.map_or_else(|| default.to_owned(), |it| it.join(" "))
    };
    let search = words(container.map(|it| &it.dns_search), ".");
    let options = words(container.map(|it| &it.dns_options), "ndots:0");
    let text = format!("nameserver {RESOLVER_ADDRESS}\nsearch {search}\noptions {options}\n");
    File {
        path: "/etc/resolv.conf".into(),
        data: text.into_bytes(),
        owner: (0, 0),
        mode: 0o644,
    }
}
