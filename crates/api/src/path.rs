//! Where each noun lives.

/// Where netd listens unless told otherwise.
pub const SOCKET: &str = "/run/netd/netd.sock";

/// [`crate::Status`].
pub const STATUS: &str = "/netd/v1/status";
/// A list of [`crate::Network`]; with `/{name or id}` one [`crate::NetworkDetail`]. On managers a
/// [`crate::cluster::NetworkSpec`] that is posted makes one, [`REMOVE`] removes it, and [`UPDATE`] gives it other
/// subnets, by a [`crate::cluster::NetworkChange`].
pub const NETWORKS: &str = "/netd/v1/networks";
/// A list of [`crate::Endpoint`]; with `/{name or id}` one of them.
pub const ENDPOINTS: &str = "/netd/v1/endpoints";
/// Behind the path of an endpoint of the node's own, POST: it gets no new flows; a
/// [`crate::Acknowledged`].
pub const DRAIN: &str = "/drain";
/// Likewise: it gets new flows again.
pub const READY: &str = "/ready";
/// A list of [`crate::Vip`]; with `/{service or id}` one of them.
pub const VIPS: &str = "/netd/v1/vips";
/// A list of [`crate::Port`].
pub const PORTS: &str = "/netd/v1/ports";
/// A list of [`crate::Flow`].
pub const FLOWS: &str = "/netd/v1/flows";
/// A list of [`crate::DropCount`].
pub const DROPS: &str = "/netd/v1/drops";

/// A list of [`crate::Member`]. This and what follows, up to [`LEAVE`], is refused with status 409 where the
/// topology is a file's.
pub const MEMBERS: &str = "/netd/v1/members";
/// A list of [`crate::Convergence`]; members are asked anew with every request.
pub const CONVERGENCE: &str = "/netd/v1/convergence";
/// POST: the members get a new key; a [`crate::KeyRotation`].
pub const KEYS_ROTATE: &str = "/netd/v1/keys/rotate";
/// POST: the node leaves the cluster, and its netd ends once it has answered; a [`crate::Departure`].
pub const LEAVE: &str = "/netd/v1/leave";

/// A [`crate::cluster::Membership`]. This and what is behind it is refused with status 503 where files say what
/// nodes have.
pub const CLUSTER: &str = "/netd/v1/cluster";
/// POST of a [`crate::cluster::Founding`]: makes a cluster of the node; a [`crate::cluster::Reference`] to the node.
pub const CLUSTER_INIT: &str = "/netd/v1/cluster/init";
/// POST of a [`crate::cluster::Joining`]: makes the node one of a cluster's; likewise.
pub const CLUSTER_JOIN: &str = "/netd/v1/cluster/join";
/// POST: the node's tasks end, and it is in no cluster any more; likewise.
pub const CLUSTER_LEAVE: &str = "/netd/v1/cluster/leave";
/// POST: likewise, also if a manager is lost by it.
pub const CLUSTER_FORCE_LEAVE: &str = "/netd/v1/cluster/leave/force";
/// POST of a [`crate::cluster::Change`] to a manager: gives the cluster another spec.
pub const CLUSTER_UPDATE: &str = "/netd/v1/cluster/update";
/// [`crate::cluster::Backup`], on managers.
pub const CLUSTER_BACKUP: &str = "/netd/v1/cluster/backup";
/// POST of a [`crate::cluster::Restoring`]: makes a cluster of the node that has what another had; a
/// [`crate::cluster::Reference`] to the node.
pub const CLUSTER_RESTORE: &str = "/netd/v1/cluster/restore";
/// POST of a [`crate::cluster::UnlockKey`]: has a locked manager go on; likewise.
pub const CLUSTER_UNLOCK: &str = "/netd/v1/cluster/unlock";
/// [`crate::cluster::UnlockKey`], on managers.
pub const CLUSTER_UNLOCK_KEY: &str = "/netd/v1/cluster/unlock-key";
/// POST to a manager: managers need another key after a restart; likewise.
pub const ROTATE_UNLOCK_KEY: &str = "/netd/v1/cluster/unlock-key/rotate";
/// Header of a question to a manager: the answer is what it knows, though too few others may be reachable to say
/// whether that is the newest.
pub const STALE: &str = "netd-stale";
/// [`crate::cluster::Authority`], on managers.
pub const CLUSTER_CA: &str = "/netd/v1/cluster/ca";
/// POST of a [`crate::cluster::Succession`], or of nothing, to a manager: has another authority take the present one's
/// place; likewise.
pub const ROTATE_CA: &str = "/netd/v1/cluster/ca/rotate";
/// [`crate::cluster::JoinTokens`], on managers.
pub const CLUSTER_TOKENS: &str = "/netd/v1/cluster/tokens";
/// POST to a manager: newcomers need another token to become workers; [`crate::cluster::JoinTokens`].
pub const ROTATE_WORKER: &str = "/netd/v1/cluster/tokens/worker/rotate";
/// POST to a manager: likewise for managers.
pub const ROTATE_MANAGER: &str = "/netd/v1/cluster/tokens/manager/rotate";

/// A list of [`crate::cluster::Node`]; with `/{hostname or id}` one of them. This and what follows, up to
/// [`CONFIGS`], is refused with status 503 on nodes that are no managers. What is behind [`UPDATE`],
/// [`SCALE`], [`ROLLBACK`] and [`REMOVE`] is POST and answered with a [`crate::cluster::Reference`].
pub const NODES: &str = "/netd/v1/nodes";
/// Likewise [`crate::cluster::Service`]; a [`crate::cluster::ServiceSpec`] that is posted makes one.
pub const SERVICES: &str = "/netd/v1/services";
/// Likewise [`crate::cluster::Task`]; with `service=ID` the list has those of one service.
pub const TASKS: &str = "/netd/v1/tasks";
/// POST of a [`crate::cluster::Attaching`]: gives a node a place on a network, for whoever enters it there; a
/// [`crate::cluster::Reference`] to the task that stands for it. [`REMOVE`] takes it back.
pub const ATTACHMENTS: &str = "/netd/v1/attachments";
/// Likewise [`crate::cluster::Data`], made by a [`crate::cluster::DataSpec`].
pub const SECRETS: &str = "/netd/v1/secrets";
/// Likewise.
pub const CONFIGS: &str = "/netd/v1/configs";
/// [`crate::cluster::References`], on managers.
pub const REFERENCES: &str = "/netd/v1/references";
/// Behind the path of an object: gives it another spec, by a [`crate::cluster::Change`].
pub const UPDATE: &str = "/update";
/// Behind that of a service: gives it more or fewer tasks, by a [`crate::cluster::Scale`].
pub const SCALE: &str = "/scale";
/// Behind that of a service: makes it what it was before its last change.
pub const ROLLBACK: &str = "/rollback";
/// Behind the path of a service or task: its logs. The query has the fields of [`crate::cluster::LogQuery`]; each line of the
/// response is a [`crate::cluster::LogEvent`], or empty.
pub const LOGS: &str = "/logs";
/// Behind the path of a container: a [`crate::DiskSize`] of the files that it has changed; of a volume: of its files.
pub const SIZE: &str = "/size";
/// Behind the path of an object: removes it.
pub const REMOVE: &str = "/remove";
/// Behind that of a node: removes it though it may come back.
pub const FORCE_REMOVE: &str = "/remove/force";

/// A list of [`crate::Image`] that the node has; with `/{name, digest or id}` one of them. POST of a [`crate::ImagePull`]:
/// pulls one; each line of the response is a [`crate::PullEvent`]. [`REMOVE`] takes a name from its image, with `force=true` also the
/// last one of an image that a container uses.
pub const IMAGES: &str = "/netd/v1/images";
/// Behind the path of an image: gives it another name, by a [`crate::ImageTag`].
pub const TAG: &str = "/tag";
/// POST of an archive of images: adds them to the node; a list of [`crate::Image`]. GET with `name`, which may be repeated: an
/// archive of these images.
pub const IMAGE_ARCHIVE: &str = "/netd/v1/image-archive";
/// POST of an archive with the files of a root directory: makes an image of them, with the name `name` and the instructions
/// `change`, which may be repeated; an [`crate::Image`].
pub const IMAGE_IMPORT: &str = "/netd/v1/image-import";
/// POST of a [`crate::ImagePull`]: the [`crate::ImageOutline`] with the digest that a service with this image would get.
pub const IMAGE_DIGEST: &str = "/netd/v1/image-digest";
/// POST of a [`crate::ImagePull`]: uploads an image to its registry; answered as a pull is.
pub const IMAGE_PUSH: &str = "/netd/v1/image-push";
/// POST of a [`crate::RegistryCheck`]: asks a registry whether it accepts a login; refused with status 401 if not.
pub const REGISTRY_LOGIN: &str = "/netd/v1/registry-login";
/// POST: removes files that no image needs, with `all=true` also images that no task uses; a [`crate::Pruned`].
pub const IMAGE_PRUNE: &str = "/netd/v1/image-prune";

/// Each line of the response is a [`crate::Event`], or empty; with `since` also remembered ones from that moment on.
pub const EVENTS: &str = "/netd/v1/events";

/// A list of [`crate::Volume`]; with `/{name}` one of them. POST of a [`crate::VolumeSpec`] creates one, [`REMOVE`] removes it
/// with its files; both are answered with the volume.
pub const VOLUMES: &str = "/netd/v1/volumes";

/// A list of [`crate::Container`] that belong to no service, with `tasks=true` also those of tasks, with `ended=true` even of
/// ended ones; with `/{name or id}` one of them. POST of a
/// [`crate::ContainerSpec`]: makes one; a [`crate::cluster::Reference`]. What follows is behind the path of a container, POST and
/// answered with the container unless it says otherwise; [`LOGS`] and [`REMOVE`], with `force=true` for one that runs, are as for
/// other objects.
pub const CONTAINERS: &str = "/netd/v1/containers";
/// Starts it.
pub const START: &str = "/start";
/// Stops it, by a [`crate::Stop`]; answered when it has ended.
pub const STOP: &str = "/stop";
/// Stops it likewise, and starts it again.
pub const RESTART: &str = "/restart";
/// Sends it the signal `signal`.
pub const SIGNAL: &str = "/signal";
/// GET: answered when it has ended, with `removed=true` when it has been removed.
pub const WAIT: &str = "/wait";
/// Gives it the name `name`.
pub const RENAME: &str = "/rename";
/// Gives it another restart policy: `restart`, and the number `max_restarts`.
pub const RESTART_POLICY: &str = "/restart-policy";
/// Gives it other limits, by the limits of a [`crate::cluster::Resources`].
pub const LIMITS: &str = "/limits";
/// Puts it on one more network, by a [`crate::Connecting`].
pub const CONNECT: &str = "/connect";
/// Takes it from the network `network`.
pub const DISCONNECT: &str = "/disconnect";
/// GET: a list of [`crate::FileChange`].
pub const CHANGES: &str = "/changes";
/// GET: a tar archive of its files, without what is mounted in it.
pub const EXPORT: &str = "/export";
/// Makes an image of it, by a [`crate::Commit`]; an [`crate::Image`].
pub const COMMIT: &str = "/commit";
/// Stops its processes where they are.
pub const PAUSE: &str = "/pause";
/// Has them go on.
pub const RESUME: &str = "/resume";
/// GET with `path`: a tar archive of this file or directory. POST of an archive: extracts it into the directory `path`.
pub const FILES: &str = "/files";
/// GET with `path`: what is there, a [`crate::FileStat`].
pub const FILE: &str = "/file";
/// Upgrades the connection to a stream of its input and output: the protocol [`STREAM`].
pub const ATTACH: &str = "/attach";
/// Likewise of a further process, by a [`crate::Exec`]. The name may be that of a task of the node, too.
pub const EXEC: &str = "/exec";
/// GET: a list of [`crate::Process`]. The name may be that of a task of the node, too.
pub const PROCESSES: &str = "/processes";
/// GET: [`crate::Usage`]; likewise.
pub const USAGE: &str = "/usage";
/// Frames: the kind in a byte, three zeros, the length in four bytes, the data. Kinds of the client are 0, input, which ends with
/// an empty frame, and 5, rows and columns of the terminal, two bytes each. Kinds of netd are 1 for output, 2 for errors, 3 for
/// the exit code in four bytes, and 4 for the reason why there is no process.
pub const STREAM: &str = "netd-stream";

/// A [`crate::DnsAnswer`]; asked with the fields of [`crate::DnsQuestion`].
pub const DNS: &str = "/netd/v1/dns";
/// [`crate::DnsCounts`].
pub const DNS_COUNTS: &str = "/netd/v1/dns/counts";

/// A list of [`crate::Finding`]; looked for anew with every request, which takes a second or so.
pub const DOCTOR: &str = "/netd/v1/doctor";

/// A [`crate::Trace`]; asked with the fields of [`crate::TraceQuestion`].
pub const TRACE: &str = "/netd/v1/trace";

/// POST: has the node's programs note what they do with a probe; a [`crate::Watched`]. Asked with the
/// fields of [`crate::TraceQuestion`], as [`PROBE_SEND`], and `milliseconds`, how long an answer is waited
/// for.
pub const PROBE_WATCH: &str = "/netd/v1/probe/watch";
/// POST: sends a probe; a [`crate::ProbeSent`].
pub const PROBE_SEND: &str = "/netd/v1/probe/send";
/// POST: a list of [`crate::Sighting`]; nothing is noted any more.
pub const PROBE_COLLECT: &str = "/netd/v1/probe/collect";

/// The path of one object in `collection`, whatever characters `name` has.
#[must_use]
pub fn of(collection: &str, name: &str) -> String {
    let mut path = String::from(collection);
    path.push('/');
    for byte in name.bytes() {
        escape(byte, &mut path);
    }
    path
}

/// The path with parameters, whatever characters their values have.
#[must_use]
pub fn with(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut path = String::from(path);
    for (index, (name, value)) in parameters.iter().enumerate() {
        path.push(if index == 0 { '?' } else { '&' });
        path.push_str(name);
        path.push('=');
        value.bytes().for_each(|byte| escape(byte, &mut path));
    }
    path
}

/// RFC 3986 §2.3, unreserved characters.
fn escape(byte: u8, path: &mut String) {
    if byte.is_ascii_alphanumeric() || b"-_~.".contains(&byte) {
        path.push(char::from(byte));
    } else {
        path.push_str(&format!("%{byte:02X}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_leave_their_segment() {
        assert_eq!(of(VIPS, "web-1.a_b"), "/netd/v1/vips/web-1.a_b");
        let query = with(TRACE, &[("a", "x&y=1"), ("b", "[::]:1")]);
        assert_eq!(query, "/netd/v1/trace?a=x%26y%3D1&b=%5B%3A%3A%5D%3A1");
        assert_eq!(of(VIPS, "../x?y#ä"), "/netd/v1/vips/..%2Fx%3Fy%23%C3%A4");
    }
}
