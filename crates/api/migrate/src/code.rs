//! The table of obstacles. An entry declares the code, the way in which `--ignore` accepts it, and its line in the manual.
//!
//! To add an obstacle, add an entry and a row in `tests/`, and generate `docs/reference/obstacles.md` again:
//! `NETD_WRITE_DOCS=1 cargo xtask test reference_is_current`. Scripts use the names, so none may change.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The word with which `--ignore` accepts the findings of a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acceptance {
    /// None: the operator has to remove the cause.
    Never,
    /// It is only a note, so its code changes nothing.
    Always,
    /// The code.
    ByCode,
    /// `CODE:OBJECT`. The text is the kind of the object.
    ByPair(&'static str),
    /// The name of the object, which accepts all such findings about it, or `CODE:OBJECT`.
    ByObject(&'static str),
}

macro_rules! codes {
    ($($code:ident $name:literal $acceptance:expr, $meaning:literal;)*) => {
        /// The kind of an obstacle.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Code {
            $(#[doc = $meaning] #[serde(rename = $name)] $code,)*
        }

        impl Code {
            pub(crate) const ALL: &[Self] = &[$(Self::$code),*];

            /// Its name in `--ignore` and in JSON.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            pub(crate) const fn acceptance(self) -> Acceptance {
                use Acceptance::{Always, ByCode, ByObject, ByPair, Never};
                match self { $(Self::$code => $acceptance,)* }
            }

            /// One sentence in Markdown.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$code => $meaning,)* }
            }
        }
    };
}

codes! {
    Addresses "addresses" ByCode, "A floating address would not forward to the swarm's tasks after a return.";
    AuthorizationPlugins "authorization-plugins" ByCode, "dockerd has authorization plugins, and netd has none.";
    Autolock "autolock" ByCode, "Only the swarm has autolock.";
    Backups "backups" ByCode, "A return would end netd's backups of a volume.";
    Binding "binding" ByCode, "A port answers on one address, and would answer on all in netd.";
    Blocks "blocks" ByCode, "The swarm would admit the clients that netd blocks.";
    CgroupParent "cgroup-parent" ByCode, "netd does not take dockerd's parent of control groups.";
    Chains "chains" ByCode, "The host's firewall has rules that do not hold for netd's ports and tasks.";
    Clients "clients" ByCode, "A service trusts the subnet of the swarm's mesh, and in netd clients keep their own addresses.";
    Containers "containers" ByCode, "The check `containers` of `netctl doctor` fails.";
    Copies "copies" ByCode, "A volume has copies on several nodes, and no task shows which of them count.";
    Copy "copy" ByCode, "A volume is on another file system than netd's state, and would be copied while its stack is down.";
    Covered "covered" ByCode, "One mount of a task covers another by a link in the image.";
    DefaultRuntime "default-runtime" ByCode, "dockerd has another default runtime than netd.";
    DefaultShmSize "default-shm-size" ByCode, "netd does not take dockerd's size of `/dev/shm`.";
    DefaultStopTimeout "default-stop-timeout" ByCode, "netd does not take dockerd's default time for the stop of a task.";
    DefaultUlimits "default-ulimits" ByCode, "netd does not take dockerd's default ulimits.";
    Devices "devices" ByCode, "After `forget`, a prune could remove unused volumes on devices.";
    Disk "disk" ByCode, "A node lacks disk space for images or for copies of volumes.";
    Dns "dns" ByCode, "netd does not take dockerd's name servers.";
    DnsOpts "dns-opts" ByCode, "netd does not take dockerd's resolver options.";
    DnsSearch "dns-search" ByCode, "netd does not take dockerd's search domains.";
    Drains "drains" ByCode, "A node is paused or drained in only one cluster, and would get tasks in the other.";
    Encryption "encryption" ByCode, "The check `encryption` of `netctl doctor` fails.";
    Exposed "exposed" ByCode, "Published ports would also answer on public IPv6 addresses.";
    Failover "failover" Always, "Mounts keep a service on its nodes, where the swarm replaces its tasks on others.";
    Files "files" ByCode, "Something still writes to dockerd's directory of a moved volume.";
    Firewall "firewall" ByCode, "The check `firewall` of `netctl doctor` fails.";
    Forwarding "forwarding" ByCode, "The check `forwarding` of `netctl doctor` fails.";
    Gateway "gateway" ByCode, "A service uses `host-gateway` or the address of a bridge of dockerd.";
    Gossip "gossip" ByCode, "The check `gossip` of `netctl doctor` fails.";
    Hosts "hosts" ByCode, "A node serves the TCP port of Docker's API, whose clients would miss the moved services.";
    Icc "icc" ByCode, "`icc` of dockerd, or `enable_icc` of a network, has another effect in netd.";
    Images "images" ByCode, "The name of an image stands for another image than tasks run, or for none.";
    Ingress "ingress" ByCode, "Only the swarm encrypts its ingress network.";
    Init "init" ByCode, "netd does not take dockerd's default of `init`.";
    Ip "ip" ByCode, "dockerd publishes ports on one address, and netd does on all.";
    Ipv6 "ipv6" ByCode, "A server listens only on IPv4, so its port would refuse clients of a public IPv6 address in netd.";
    Journal "journal" ByCode, "`forget` would remove the journal that a stack needs.";
    Labels "labels" ByCode, "A node has other labels in the two clusters.";
    Links "links" ByCode, "The directory of a volume is a link, and its files would leave the target.";
    Listeners "listeners" ByCode, "New tasks do not listen on a port of the old ones.";
    LogDriver "log-driver" ByCode, "dockerd has another default log driver than netd.";
    LogOpts "log-opts" ByCode, "netd does not take the options of dockerd's log driver.";
    Logins "logins" ByCode, "The swarm may have an outdated registry login for a returning service.";
    Masquerade "masquerade" ByCode, "With masquerading in eBPF, netd's tasks reach unpublished ports of dockerd's containers.";
    Mounts "mounts" ByCode, "Only dockerd waits for a file system at boot.";
    NoNewPrivileges "no-new-privileges" ByCode, "dockerd's `no-new-privileges` does not hold in netd.";
    Nodes "nodes" ByCode, "A return would go on without a node that is down or does not answer.";
    Options "options" ByCode, "A volume lacks the options that its mount states, and netd would follow those.";
    Order "order" Always, "Nothing shows which of several services with data is the client of another.";
    Outbound "outbound" ByCode, "`docker_gwbridge` keeps the swarm's tasks from the outside, and netd does not.";
    Outsiders "outsiders" ByCode, "A node is only in netd.";
    Peers "peers" ByCode, "The tasks of a service are connected to each other, and would all end at once.";
    Places "places" ByCode, "Host ports answer on some nodes, and a deploy to netd may choose others.";
    Prunes "prunes" ByCode, "No container can keep volumes from a prune while their tasks are stopped.";
    Replicas "replicas" ByCode, "Replicas have files in unnamed volumes, which neither move nor return.";
    Reruns "reruns" ByCode, "Tasks that run only once would start anew in netd.";
    Restrictions "restrictions" ByCode, "The swarm does not enforce a restriction of a service's clients.";
    Roles "roles" ByCode, "A service is placed by role, and a node has another role in netd.";
    Rollback "rollback" ByCode, "A move would end the rollback of an update of the last day.";
    Room "room" ByCode, "A cluster has no room for the reservations of a service.";
    Routes "routes" ByCode, "The host has routes, rules or IPsec policies that netd's ports and tasks may get past.";
    Scattered "scattered" ByCode, "A volume of no service has files on several nodes at `finish`.";
    Scripts "scripts" ByCode, "A script of the host looks for volumes or services in the daemon that they leave.";
    SeccompProfile "seccomp-profile" ByCode, "dockerd's seccomp profile does not hold in netd.";
    SelinuxEnabled "selinux-enabled" ByCode, "dockerd's SELinux labels do not hold in netd.";
    Senders "senders" ByCode, "A process of a node has a UDP socket connected to a port that would switch.";
    Slots "slots" ByCode, "Volumes by slot are on several nodes, so a failed move cannot be undone.";
    Socket "socket" ByCode, "dockerd keeps Docker's socket on a node after `finish`.";
    Sockets "sockets" ByCode, "A service or container with Docker's socket would see only one of the clusters.";
    Sources "sources" ByCode, "A server of a node may refuse a task at its new address.";
    Subnets "subnets" ByCode, "A service uses an address that a subnet of netd hides.";
    Tunnel "tunnel" ByCode, "The check `tunnel` of `netctl doctor` fails.";
    Twice "twice" ByCode, "A single task without a port would run twice for some seconds.";
    Underlay "underlay" ByCode, "The check `underlay` of `netctl doctor` fails.";
    Unnamed "unnamed" ByCode, "In a return, an unnamed volume with files gets a name, which later deploys to the swarm have to state. A second move before such a deploy takes that name away.";
    Unused "unused" ByCode, "A volume also has files on a node without a task, which stay in dockerd.";
    Vips "vips" ByCode, "A service names a VIP, which changes.";
    Writers "writers" ByCode, "A deploy to the swarm would start a second writer of a job's files.";

    Empty "empty" ByPair("VOLUME"), "A volume has lost its files during an interrupted command.";
    Start "start" ByPair("SERVICE"), "The swarm could not start a returning service on a node.";
    Tasks "tasks" ByPair("SERVICE"), "The new tasks of a service do not all run, or do not last. No message offers this code.";
    Volumes "volumes" ByPair("SERVICE"), "A service runs in netd without one of its volumes.";

    ActiveJob "active-job" ByObject("SERVICE"), "A return would end a job that runs in netd.";
    Changed "changed" ByObject("SERVICE"), "A moved service has changed in one cluster, and the change would be lost.";
    ClosedPorts "closed-ports" ByObject("SERVICE"), "Internal networks close the host ports of a service, which would be open in netd.";
    Finished "finished" ByObject("SERVICE"), "The other cluster would run finished tasks again.";
    IdleBinds "idle-binds" ByObject("SERVICE"), "No task shows which node has the files of a service's binds.";
    InactiveNode "inactive-node" ByObject("NODE"), "A node with a task of a service is not active in one of the clusters.";
    LeftService "left-service" ByObject("SERVICE"), "A service of a returning stack would stay in netd.";
    LeftVolume "left-volume" ByObject("VOLUME"), "A volume of a returning stack would stay in netd.";
    Neighbour "neighbour" ByObject("NAME"), "A container or service would lose the services on its network.";
    NetworkRestriction "network-restriction" ByObject("NETWORK"), "A network has a restriction only in netd.";
    OnlyTasks "only-tasks" ByObject("SERVICE"), "The cluster that is to keep a service lacks its tasks, or the service.";
    PausedUpdate "paused-update" ByObject("SERVICE"), "An update is paused, and netd would start all tasks with the new spec.";
    Reader "reader" ByObject("NAME"), "A container or service binds the directory of volumes that leave.";
    RefusedDevice "refused-device" ByObject("VOLUME"), "netd does not get a volume on a device.";
    Restarts "restarts" ByObject("SERVICE"), "A service would stay down if it starts before its servers.";
    TakenPort "taken-port" ByObject("SERVICE"), "Another server or service has the same port.";
    Templates "templates" ByObject("SERVICE"), "Placeholders get other values, so tasks may miss their files.";
    Unhealthy "unhealthy" ByObject("SERVICE"), "Not all tasks of a service are healthy.";
    VolumeRival "volume-rival" ByObject("NAME"), "A container or service of dockerd has, or waits for, a volume of the same name.";

    Absent "absent" Never, "A node is down, does not answer, or lacks one of the daemons.";
    BlockedVolume "blocked-volume" Never, "An earlier move has replaced the directory of a volume by a link.";
    BusyVolume "busy-volume" Never, "netd is moving or restoring a volume.";
    Concurrent "concurrent" Never, "Another `netctl migrate` has changed the journal.";
    DataPathPort "data-path-port" Never, "Both clusters use the same UDP port for VXLAN.";
    Driver "driver" Never, "A secret, volume or network has a driver that netd lacks.";
    Ended "ended" Never, "`finish` has ended the swarm.";
    ForeignService "foreign-service" Never, "Something other than a move has created or started a service in netd.";
    IdleCopy "idle-copy" Never, "After a return, the swarm has no task on a node with files of a service.";
    LinkedVolumes "linked-volumes" Never, "dockerd's directory `volumes` is a link.";
    LostVolume "lost-volume" Never, "netd lacks a volume of a returning service.";
    MissingPath "missing-path" Never, "A node lacks the source of a bind or the device of a volume.";
    MixedImages "mixed-images" Never, "Nodes have different images under one name.";
    MountPoint "mount-point" Never, "The directory of a volume is a mount point.";
    NetworkConflict "network-conflict" Never, "netd has the name or the addresses of a network of the swarm.";
    NoImage "no-image" Never, "dockerd has no image with which to keep returned volumes from prunes.";
    NoSwarm "no-swarm" Never, "No node of the cluster manages a swarm.";
    NodeSettings "node-settings" Never, "netd lacks an engine label or a generic resource that places a service.";
    NotMoved "not-moved" Never, "The swarm still has a stack at `finish`.";
    OldRelease "old-release" Never, "A node runs a release of netd without takeovers.";
    OtherData "other-data" Never, "netd has a secret or config of the same name with other data.";
    OtherVolume "other-volume" Never, "The receiving daemon has another volume of the same name.";
    Parked "parked" Never, "An earlier move has parked a service, and the journal is gone.";
    Refused "refused" Never, "netd refuses the spec of a service or a network.";
    Removed "removed" Never, "A service has been removed from only one of the clusters.";
    Restore "restore" Never, "A backup is from a takeover, and the swarm cannot tell which stacks have returned since.";
    RunningJob "running-job" Never, "A job runs in the swarm.";
    SharedUnnamed "shared-unnamed" Never, "Replicas would share an unnamed volume after a return.";
    SilentWriter "silent-writer" Never, "A task of netd may still write on a node that does not answer.";
    SlotPlaces "slot-places" Never, "Slots would not meet their files again.";
    SplitVolume "split-volume" Never, "A volume has separate copies on several nodes, and netd would keep one.";
    Stacks "stacks" Never, "The command names an unknown stack, or only some stacks of a group.";
    StopOrder "stop-order" Never, "`--stop-order` names an unknown service, or omits a server.";
    UnknownName "unknown-name" Never, "`--ignore` has a word that is neither a code that it accepts nor the name of an object.";
    UnreadableSecret "unreadable-secret" Never, "A secret cannot be read from the swarm's log.";
    Updating "updating" Never, "The swarm is updating a service.";
    UsedVolume "used-volume" Never, "A container or service that stays behind uses a volume.";
    UsernsRemap "userns-remap" Never, "dockerd shifts the owners of files, and netd has no user namespaces.";
}

impl Code {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// Whether its messages propose `--ignore`. A move without its tasks is an outage, so only the manual names that way.
    pub(crate) fn is_offered(self) -> bool {
        self.acceptance() != Acceptance::Never && self != Self::Tasks
    }
}

impl fmt::Display for Code {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}
