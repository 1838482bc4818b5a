//! Networks.

use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::spec::{NetworkSpec, NetworkUse, Process, ServiceSpec, SubnetSpec, TaskSpec};
use model::{Alias, Family, Id};
use serde::{Deserialize, Serialize};

use super::CommandError;
use crate::allocator;
use crate::draft::Draft;
use crate::hosts;
use crate::object::{
    Kind, Meta, Network, Node, NodeContainers, Service, Slot, Task, TaskState, TaskStatus,
};
use crate::state::Key;
use crate::state::{FindError, Refusal, State};

/// Creates a network and returns its identifier.
///
/// # Errors
/// When the spec is invalid, the name is taken, or there is another ingress network.
pub fn create_network(draft: &mut Draft, mut spec: NetworkSpec) -> Result<Id, CommandError> {
    /// The eBPF map of networks has room for so many, besides those of a node itself.
    const LIMIT: u64 = 8000;
    crate::restrictions::take_lifted_list(&mut spec);
    spec.check()?;
    let wanted = draft.tables.networks.len() as u64 + 1;
    if wanted > LIMIT {
        return Err(CommandError::Limit {
            owner: "a cluster",
            limit: LIMIT,
            what: "networks",
            wanted,
        });
    }
    if spec.ingress
        && let Some(network) = draft.ingress()
    {
        return Err(CommandError::SecondIngress {
            network: network.id,
        });
    }
    let id = draft.new_id();
    draft.check_name((Kind::Network, id), spec.name.as_str())?;
    check_subnets(draft, id, &spec)?;
    draft.put(Network {
        id,
        meta: Meta::default(),
        spec,
        vni: None,
        subnets: Vec::new(),
    });
    Ok(id)
}

/// Replaces subnets of a network in use. Each replaces the present one of its family.
///
/// # Errors
/// When the network has no subnet of the family, the new one is too small, or something else uses its addresses.
pub fn renumber_network(
    draft: &mut Draft,
    id: Id,
    subnets: &[SubnetSpec],
) -> Result<(), CommandError> {
    let network = draft.existing::<Network>(id)?;
    let name = network.spec.name.to_string();
    if network.spec.vni.is_some() {
        return Err(CommandError::FixedVni { name });
    }
    let mut spec = network.spec.clone();
    for wanted in subnets {
        let family = Family::of_subnet(wanted.subnet);
        let is_other = |subnet: &IpNetwork| Family::of_subnet(*subnet) != family;
        let present = network.subnets.iter().find(|it| !is_other(it)).copied();
        let is_new = network.vni.is_none();
        match present {
            None if !is_new => return Err(CommandError::OtherFamily { name, family }),
            Some(present) if !allocator::fits(draft, &network, (present, wanted.subnet)) => {
                let subnet = wanted.subnet;
                return Err(CommandError::Smaller { subnet, present });
            }
            _ => {}
        }
        spec.subnets.retain(|it| is_other(&it.subnet));
        spec.subnets.push(*wanted);
    }
    spec.check()?;
    check_subnets(draft, id, &spec)?;
    draft.change(id, |network: &mut Network| network.spec = spec);
    Ok(())
}

/// Switches the encryption of a network in use.
///
/// # Errors
/// When the network does not exist, or encryption is to end while the cluster encrypts all
/// networks or a node is down.
pub fn encrypt_network(draft: &mut Draft, id: Id, is_encrypted: bool) -> Result<(), CommandError> {
    let network = draft.existing::<Network>(id)?;
    if !is_encrypted && draft.cluster().is_some_and(|it| it.spec.encrypted) {
        let name = network.spec.name.to_string();
        return Err(CommandError::ClusterEncrypts { name });
    }
    if !is_encrypted && network.spec.is_encrypted() {
        check_decryption(draft)?;
    }
    draft.change(id, |network: &mut Network| {
        network.spec.encrypt(is_encrypted);
    });
    Ok(())
}

/// Makes sure that all nodes learn of the end of encryption.
pub(super) fn check_decryption(draft: &Draft) -> Result<(), CommandError> {
    let silent = draft.all::<Node>().find(|it| it.is_silent());
    silent.map_or(Ok(()), |it| {
        Err(CommandError::NodeEncrypts {
            node: it.description.hostname.clone(),
        })
    })
}

/// Makes sure that nothing else uses the requested subnets.
fn check_subnets(draft: &Draft, id: Id, spec: &NetworkSpec) -> Result<(), CommandError> {
    let overlap = |one: IpNetwork, other: IpNetwork| {
        one.contains(other.network()) || other.contains(one.network())
    };
    for SubnetSpec { subnet, .. } in spec.subnets.iter().copied() {
        if let Some(kept) = model::kept_ranges().find(|it| overlap(*it, subnet)) {
            return Err(CommandError::SubnetKept { subnet, kept });
        }
        let mut others = draft.all::<Network>().filter(|it| it.id != id);
        let other = others.find(|it| it.subnets.iter().any(|it| overlap(*it, subnet)));
        if let Some(other) = other {
            let network = other.spec.name.to_string();
            return Err(CommandError::SubnetTaken { subnet, network });
        }
        if let Some(address) = draft
            .all::<crate::object::Edge>()
            .flat_map(|it| it.addresses.keys().copied())
            .find(|it| subnet.contains(*it))
        {
            return Err(CommandError::SubnetFloating { subnet, address });
        }
        if let Some((node, prefix)) = hosts::user(draft, subnet) {
            let node = node.description.hostname.clone();
            return Err(CommandError::SubnetUsed {
                subnet,
                prefix,
                node,
            });
        }
    }
    Ok(())
}

/// Removes a network.
///
/// # Errors
/// When services or tasks use it.
pub fn remove_network(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    let network = draft.existing::<Network>(id)?;
    if network.spec.ingress {
        let mut services = draft.all::<Service>();
        // Ports in host mode pass it, too.
        if let Some(service) = services.find(|it| !it.spec.endpoint.ports.is_empty()) {
            let user = format!("service {}", service.id);
            return Err(CommandError::IngressUsed { user });
        }
        let mut containers = draft.all::<NodeContainers>().flat_map(|it| &it.containers);
        if let Some(container) = containers.find(|it| !it.ports.is_empty()) {
            let user = format!("container {}", container.name);
            return Err(CommandError::IngressUsed { user });
        }
    } else if let Some((kind, user)) = user(draft, id) {
        let network = id;
        return Err(CommandError::NetworkUsed {
            network,
            kind,
            user,
        });
    }
    draft.remove::<Network>(id);
    Ok(())
}

/// Most containers that one node may have on networks, and most networks for each: more than a node has addresses for.
const MAX_CONTAINERS: usize = 1024;
const MAX_NETWORKS: usize = 64;
/// Maximum number of a container's DNS names on all networks.
const MAX_ALIASES: usize = 256;
/// Maximum length of a container's name.
const MAX_NAME: usize = 1024;

/// A node's request for a container of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerAttachment {
    /// The identifier of its task, which the node chooses.
    pub task: Id,
    pub name: String,
    /// Names or identifiers of networks, with the container's DNS names there.
    pub networks: Vec<(String, Vec<Alias>)>,
}

/// Attaches a container of a node to networks. Nothing changes if it is attached already.
///
/// # Errors
/// When a network does not exist, or is for tasks of services only, or the node has too many containers.
pub fn attach_container(
    draft: &mut Draft,
    node: Id,
    wanted: &ContainerAttachment,
) -> Result<(), CommandError> {
    if draft.get::<Task>(wanted.task).is_some() {
        return Ok(());
    }
    let node = draft.existing::<Node>(node)?.id;
    let tasks = draft.tasks_on(node);
    let containers = tasks.filter(|it| it.slot == Slot::Container).count();
    let aliases: usize = wanted.networks.iter().map(|(_, it)| it.len()).sum();
    if aliases > MAX_ALIASES || wanted.name.len() > MAX_NAME {
        return Err(CommandError::LongAttachment);
    }
    if containers >= MAX_CONTAINERS || wanted.networks.len() > MAX_NETWORKS {
        return Err(CommandError::TooManyContainers);
    }
    let mut networks: Vec<NetworkUse> = Vec::new();
    for (name, aliases) in &wanted.networks {
        let network = draft.find::<Network>(name)?;
        check_attachable(&network)?;
        if networks.iter().any(|it| it.network == network.id) {
            let name = network.spec.name.to_string();
            return Err(CommandError::SameNetwork { name });
        }
        networks.push(NetworkUse {
            network: network.id,
            aliases: aliases.clone(),
        });
    }
    put_attachment(
        draft,
        (wanted.task, Slot::Container),
        (node, &wanted.name),
        networks,
    );
    Ok(())
}

fn check_attachable(network: &Network) -> Result<(), CommandError> {
    if network.spec.attachable {
        return Ok(());
    }
    let name = network.spec.name.to_string();
    Err(CommandError::NotAttachable { name })
}

/// Attaches a node to a network, for processes outside of tasks; returns the attachment's identifier. `name` is its DNS
/// name.
///
/// # Errors
/// When the node or network does not exist, the network is for tasks of services only, or the name is taken.
pub fn attach(draft: &mut Draft, node: Id, network: Id, name: &str) -> Result<Id, CommandError> {
    let network = draft.existing::<Network>(network)?;
    let node = draft.existing::<Node>(node)?.id;
    check_attachable(&network)?;
    let alias = name.parse().map_err(|why| CommandError::BadAlias {
        name: name.to_owned(),
        why,
    })?;
    let mut tasks = draft.candidates::<Task>(Key::Standalone);
    if tasks.any(|it| is_attachment(it, name)) {
        let (kind, name) = (Kind::Task, name.to_owned());
        return Err(Refusal::NameTaken { kind, name }.into());
    }
    drop(tasks);
    let id = draft.new_id();
    let networks = vec![NetworkUse {
        network: network.id,
        aliases: vec![alias],
    }];
    put_attachment(draft, (id, Slot::Attachment), (node, name), networks);
    Ok(id)
}

fn is_attachment(task: &Task, name: &str) -> bool {
    task.slot == Slot::Attachment && task.is_wanted() && task.own_name() == Some(name)
}

fn put_attachment(
    draft: &mut Draft,
    (id, slot): (Id, Slot),
    (node, name): (Id, &str),
    networks: Vec<NetworkUse>,
) {
    let spec = TaskSpec {
        process: Process {
            hostname: Some(name.to_owned()),
            ..Process::default()
        },
        networks,
        ..TaskSpec::default()
    };
    draft.put(Task {
        id,
        meta: Meta::default(),
        service: id,
        slot,
        spec: Arc::new(spec),
        endpoint: Arc::default(),
        generation: 0,
        iteration: 0,
        update: None,
        node: Some(node),
        attachments: Vec::new(),
        network_of: None,
        desired: TaskState::Running,
        status: TaskStatus {
            since: draft.time(),
            ..TaskStatus::default()
        },
    });
}

/// Removes an attachment by its name or identifier; returns the identifier.
///
/// # Errors
/// When it does not exist.
pub fn detach(draft: &mut Draft, text: &str) -> Result<Id, CommandError> {
    let mut tasks = draft.candidates::<Task>(Key::Standalone);
    let named = tasks.find(|it| is_attachment(it, text));
    let named = named.cloned();
    drop(tasks);
    let task = match named {
        Some(task) => task,
        None => draft.find::<Task>(text)?,
    };
    if task.slot != Slot::Attachment {
        let (kind, text) = (Kind::Task, text.to_owned());
        return Err(FindError::NotFound { kind, text }.into());
    }
    draft.change(task.id, |task: &mut Task| task.desired = TaskState::Remove);
    Ok(task.id)
}

/// The ingress network.
/// Orders the networks of a spec of a Docker client, which sends them in any order, for the search of names. Those that the service
/// has keep their places. Others follow in dockerd's order: by name, with internal ones last.
pub fn order_networks(state: &State, spec: &mut ServiceSpec) {
    let now = state.named::<Service>(spec.name.as_str());
    let joined = now.map_or(&[][..], |it| &it.spec.task.networks);
    spec.task.networks.sort_by_cached_key(|used| {
        let place = joined.iter().position(|it| it.network == used.network);
        let network = state.get::<Network>(used.network).map(|it| &it.spec);
        (
            place.unwrap_or(usize::MAX),
            network.map(|it| (it.internal, it.name.to_string())),
        )
    });
}

/// An object that uses a network. Tasks whose service was removed do not count: they are ending, and stacks are removed
/// at once with their networks.
fn user(draft: &Draft, network: Id) -> Option<(Kind, Id)> {
    let services = draft
        .with_tasks(&[Key::Network(network)])
        .into_iter()
        .find_map(|service| {
            let mut networks = service.spec.task.networks.iter();
            if networks.any(|it| it.network == network) {
                return Some((Kind::Service, service.id));
            }
            let mut tasks = draft.all_tasks_of(service.id);
            let task = tasks.find(|task| task.uses(network))?;
            Some((Kind::Task, task.id))
        });
    services.or_else(|| {
        let mut tasks = draft.candidates::<Task>(Key::Network(network));
        let attachment = tasks.find(|it| !it.slot.has_service() && it.uses(network))?;
        Some((Kind::Task, attachment.id))
    })
}

#[cfg(test)]
mod tests;
