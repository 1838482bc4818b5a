//! The requests that netctl sends to single nodes, and their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::code::Code;
use crate::engine::Call;
use crate::finding::{Finding, Ignore};
use crate::objects::{Container, Object, Volume, service_of_task};

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    /// That of dockerd.
    pub(crate) socket: PathBuf,
    pub(crate) step: Step,
}

/// The answer to any step that meets an obstacle.
#[derive(Serialize, Deserialize)]
pub(crate) enum Obstructed {
    Findings(Vec<Finding>),
}

/// Each can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum Step {
    /// Returns [`Facts`], if dockerd listens.
    Facts,
    /// Returns its [`Holdings`], if it listens and is not locked.
    Holdings,
    /// Passes a request on to dockerd.
    Dockerd(Call),
    /// Returns the findings of netd's `doctor`.
    Doctor,
    /// Returns the published ports as this node has them.
    Ports,
    /// Returns the names of netd's containers, without those of ended tasks.
    Tasks,
    /// Returns the names of netd's running containers on these networks.
    Members(Vec<String>),
    /// Returns the [`Secrets`] of the swarm, on one of its managers.
    Secrets,
    /// Has netd pull an image that it lacks; returns the error, if any.
    Pull(api::ImagePull),
    /// Copies the image with this ID from dockerd; returns its digest in netd. It takes the name from another image only if it `replaces` that.
    Load {
        id: String,
        /// Its name, and the login with which it is pulled if dockerd cannot export it.
        source: api::ImagePull,
        replaces: bool,
        /// Whether netd finds the name in a registry, if the image is from one.
        is_served: bool,
    },
    /// Takes this name from an image that an earlier `Load` has copied.
    Untag(String),
    /// Keeps a volume of dockerd from prunes; `service` is as in `Give`. Returns the error if its holder does not start.
    Hold {
        name: String,
        service: Option<String>,
    },
    /// As `Hold`, for the place of a volume that netd has. No container can mount that until `Give`.
    Reserve {
        name: String,
        service: Option<String>,
    },
    /// Moves the files of dockerd's volume `from` to netd's volume `to`.
    Take { from: String, to: String },
    /// Gives dockerd the volume `name`: that of netd, or else its own volume `former`. Returns the place of files that were in the way.
    Give {
        name: String,
        former: Option<String>,
        /// The service whose holder keeps it from prunes, by its ID.
        service: Option<String>,
        /// Whether nothing is to be done if netd has no such volume. A container of dockerd may have kept it from leaving.
        may_have_stayed: bool,
    },
    /// Returns the needs of these volumes of netd, if dockerd has no room for them.
    Shortage(Vec<String>),
    /// Removes a volume of netd if it is an empty directory that no container has.
    RemoveEmpty(String),
    /// Gives netd a volume on a device.
    Declare(api::VolumeSpec),
    /// Returns those of these paths that do not exist.
    Missing(Vec<String>),
    /// Returns those of these paths that lead by links or mounts to the volumes of a daemon, each with its spellings there.
    Respell(BTreeSet<String>),
    /// Returns the host's scripts and schedules that would miss these stacks, services and volumes after a move or a return.
    Scripts { names: Vec<String>, is_return: bool },
    /// Returns the prefixes in each small file of settings that a container has by its mounts.
    Prefixes(Box<Container>),
    /// Returns the ports of a container that IPv6 clients reach only by dockerd's proxy.
    ProxiedPorts(Box<Container>),
    /// Returns the places at which one mount of a container covers another.
    CoveredMounts(Box<Container>),
    /// Returns a [`Listener`] for each running container of both daemons.
    Listeners,
    /// Keeps the logs of containers beyond their removal; returns their directory, if they have any.
    KeepLogs(Vec<Container>),
    /// Renames the files of an unused volume of dockerd, so that no task can mount it.
    Hide(String),
    /// Keeps dockerd from mounting or pruning a volume whose files have left.
    Block(String),
    /// Undoes both.
    Reveal(String),
    /// Sets those files aside for good.
    Outdate(String),
    /// Replaces the directory of a guard by a file, so that writes to the old path fail. Returns the new place of its files, if it has any.
    Seal(String),
    /// Has a manager give the ports back if the command ends during its switch. It has the command's options.
    Watch { socket: String, ignore: Vec<Ignore> },
    /// Saves a manager's directory of the swarm; returns the path of the archive.
    SaveSwarm,
    /// Ends dockerd for good, and restarts netd; returns the reason if it stays.
    RetireDockerd,
}

impl Step {
    /// Whether it could harm the work of another command.
    pub(crate) fn is_change(&self) -> bool {
        matches!(self, Self::Dockerd(call) if call.is_change())
            || matches!(
                self,
                Self::Take { .. }
                    | Self::Give { .. }
                    | Self::Reserve { .. }
                    | Self::Hide(_)
                    | Self::Block(_)
                    | Self::Reveal(_)
                    | Self::Outdate(_)
                    | Self::RemoveEmpty(_)
                    | Self::Seal(_)
            )
    }
}

/// The state of dockerd on a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Facts {
    /// The answer to `/info`.
    pub(crate) info: Value,
    pub(crate) containers: Vec<Container>,
    pub(crate) volumes: Vec<Volume>,
    /// The sizes of its images that netd lacks, by ID.
    pub(crate) image_bytes: BTreeMap<String, u64>,
    /// The identities of the images of tasks and holders, by ID.
    #[serde(default)]
    pub(crate) image_identities: BTreeMap<String, String>,
    /// The keys of `daemon.json`.
    pub(crate) settings: Vec<String>,
    /// The units of the mounts for which it waits at boot, and netd does not.
    pub(crate) awaited_mounts: BTreeSet<String>,
    /// Whether the node has an address in 2000::/3.
    pub(crate) has_public_ipv6: bool,
    /// The restrictions that hold for its containers alone.
    pub(crate) restrictions: Vec<Code>,
    /// Its other settings that change its containers, and that netd's do not match.
    #[serde(default)]
    pub(crate) defaults: Vec<Code>,
    /// The node's addresses on dockerd's bridges.
    #[serde(default)]
    pub(crate) bridges: BTreeSet<IpAddr>,
    /// The chains of the host's firewall with rules of neither daemon.
    pub(crate) chains: BTreeSet<String>,
    /// Examples of its routes, routing rules and IPsec policies that may restrict clients.
    pub(crate) routing: Vec<String>,
    /// The ports and protocols on which the node's own processes serve others.
    #[serde(default)]
    pub(crate) servers: BTreeSet<(u64, String)>,
    /// The connected UDP sockets of the node's own processes.
    #[serde(default)]
    pub(crate) senders: BTreeSet<Sender>,
    /// Of netd's state directory.
    pub(crate) free_bytes: u64,
    /// Of dockerd's volumes, if they are on another file system.
    pub(crate) separate_free_bytes: Option<u64>,
    /// Whether their directory is a symbolic link.
    pub(crate) has_linked_volumes: bool,
}

/// The peer of a connected UDP socket. It stays the same when a port passes to the other cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Sender {
    pub(crate) peer: SocketAddr,
    /// Whether it is the node itself.
    pub(crate) is_local: bool,
}

/// The ports that a container serves to others, by TCP unless they say otherwise, and its peers.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Listener {
    pub(crate) task: String,
    pub(crate) is_in_netd: bool,
    /// On all addresses.
    pub(crate) ports: BTreeSet<u16>,
    /// On one address. In netd only that of published ports counts.
    pub(crate) bound_ports: BTreeSet<u16>,
    /// On 127.0.0.1.
    pub(crate) local_ports: BTreeSet<u16>,
    /// Those of UDP sockets without a peer, unless the kernel may have chosen them.
    pub(crate) udp_ports: BTreeSet<u16>,
    /// The other ends of its open and recent connections.
    pub(crate) peers: BTreeSet<SocketAddr>,
}

impl Listener {
    /// Those of a service's tasks.
    pub(crate) fn of<'a>(
        all: &'a [Self],
        service: &'a str,
    ) -> impl Iterator<Item = &'a Self> + Clone {
        all.iter()
            .filter(move |it| service_of_task(&it.task) == Some(service))
    }

    pub(crate) fn has_ports(&self) -> bool {
        [&self.ports, &self.bound_ports, &self.udp_ports]
            .iter()
            .any(|it| !it.is_empty())
    }

    pub(crate) fn serves(&self, port: u16) -> bool {
        self.ports.contains(&port) || self.bound_ports.contains(&port)
    }
}

/// The objects of a dockerd that must get no twin in netd.
#[derive(Serialize, Deserialize)]
pub(crate) struct Holdings {
    /// Empty on a worker.
    pub(crate) services: Vec<Object>,
    pub(crate) containers: Vec<Container>,
    pub(crate) volumes: Vec<Volume>,
}

/// The values that Swarm's API leaves out.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Secrets {
    /// In Base64, by the ID of the secret.
    pub(crate) data: BTreeMap<String, String>,
    /// `X-Registry-Auth`, by the ID of the service.
    pub(crate) logins: BTreeMap<String, String>,
}
