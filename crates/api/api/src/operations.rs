//! The operations of a node, in one table. [`NodeApi`], its HTTP client and netd's routes all follow from it.
//!
//! A row is a method of the trait, then its route below [`crate::path::PREFIX`], then how long a client waits:
//!
//! ```text
//! fn NAME[case: TYPE = VALUES](PLACE argument: TYPE, …) -> FORM TYPE = METHOD "ROUTE" LIMIT;
//! ```
//!
//! | place | the argument is |
//! |---|---|
//! | `[case]` | `{case}` in the route, which exists for each of the values |
//! | `path` | `{name}` in the route |
//! | `json`, `json_or_none`, `large_json` | the body; it may be empty; it may have any size |
//! | `upload` | the body, as a stream of bytes |
//! | `header` | JSON in the header [`crate::path::ARGUMENT`], where the body is an upload |
//! | `query` | the query, a parameter for each field |
//! | `param`, `text`, `option`, `list` | a parameter of that name: required; required text; optional; repeated |
//! | `millis` | the parameter `milliseconds` |
//!
//! | form | the response is |
//! |---|---|
//! | `json` | one value |
//! | `lines` | a value on each line; empty lines keep the connection alive |
//! | `download` | a tar archive |
//! | `upgrade` | a connection with the protocol [`crate::path::STREAM`] |
//!
//! A `name` is a name, an ID, or the beginning of an ID. The types of the table are exported here for its other users.
//!
//! Lists have filters, and an object has to pass all that are stated. A `label` is `NAME=VALUE`. With a `prefix`, the object's name or ID
//! begins with one of the values.

use std::pin::Pin;
use std::sync::Arc;
pub use std::time::Duration;

pub use serde_json::Value;

pub use crate::cluster::{
    Attaching, Authority, Backup, Change, ClusterSpec, Data, DataSpec, Entered, Founding,
    JoinTokens, Joining, LogEvent, LogQuery, Membership, NetworkChange, NetworkSpec, Node,
    NodeSpec, Reference, References, Restoring, Role, Scale, Service, ServiceSpec, Succession,
    Task, UnlockKey,
};
pub use crate::cluster::{Canaries, CanaryOptions, CanaryStart};
pub use crate::{
    Accepted, AddressSpec, AddressUpdate, Block, BlockSpec, BuildEvent, BuildSpec, Denial, Denials,
    FloatingAddress, Host, NodeAudit, OperatorAction, PolicyRule, PolicySuggestion, TrafficMap,
    TrafficRow,
};
pub use crate::{
    Acknowledged, Archive, Commit, Connecting, Container, ContainerSpec, ContainerUpdate,
    Convergence, DataKind, Departure, DiskSize, DnsAnswer, DnsCounts, DnsQuestion, DropCount,
    Endpoint, Event, Exec, Feed, FileChange, FileStat, Finding, Flow, Image, ImageOutline,
    ImagePull, ImageTag, KeyRotation, Member, Network, NetworkDetail, Port, ProbeSent, Process,
    ProcessTable, Pruned, PullEvent, RegistryCheck, Resource, RestartPolicy, Sighting, Status,
    Stop, Streams, Timestamp, Trace, TraceQuestion, Usage, Vip, Volume, VolumeOwner, VolumeSpec,
    Watched,
};
pub use crate::{
    Alert, AlertSpec, ClusterProblem, History, HistoryQuery, Mark, NodeMetrics, NodeWork, Overview,
    ServiceUsage, Subject, TaskUsage,
};
pub use crate::{
    BackupEvent, BackupItem, BackupSnapshot, BackupSpec, BackupStatus, ClusterRestore, NodeBackup,
    RebalanceReport, RebalanceRequest, RestoredCluster, VolumeRestore,
};
pub use crate::{
    Catalog, CatalogChange, CatalogQuery, HoldRequest, PortFirewallChange, PortRuleChange, Stack,
    StackHistory, StackHold, StackReport, StackStep, Token, TokenSecret, TokenSpec, VolumeNames,
};
pub use crate::{Certificate, CertificateSpec, Proxy, ProxySpec};
pub use crate::{HttpCounters, HttpRoutes, HttpTraffic};

/// The result of an operation.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, crate::ClientError>> + Send + 'a>>;

/// The API of this node or of another one.
pub type SharedApi = Arc<dyn NodeApi>;

/// Calls the macro `$with` with all rows.
#[macro_export]
macro_rules! operations {
    ($with:ident) => { $with! {
        /// What the node is doing. It does not wait for a reconciliation.
        fn status() -> json Status = GET "/status" Usual;
        /// The node's settings for containers and images.
        fn host() -> json Host = GET "/host" Usual;
        /// Checks the node's host, which takes about a second.
        fn doctor() -> json Vec<Finding> = GET "/doctor" Usual;
        /// Events from now on, or since a moment, as far as the node remembers them.
        fn events(option since: Option<Timestamp>) -> lines Feed<Event> = GET "/events" Never;
        /// Past events of this node.
        fn node_history(query query: &'a HistoryQuery) -> json History = GET "/history/node" Usual;
        /// The same; on a manager with those of the other managers, and of the node that the query names.
        fn history(query query: &'a HistoryQuery) -> json History = GET "/history" Confirmed;
        /// Measurements of this node.
        fn node_metrics() -> json NodeMetrics = GET "/metrics" Usual;
        /// The resources that this node's tasks use, or those of the service with this ID.
        fn task_usage(option service: Option<String>) -> json Vec<TaskUsage> = GET "/usage" Usual;

        /// Every endpoint of the cluster, or those on the network with this name.
        fn list_endpoints(option network: Option<String>) -> json Vec<Endpoint> = GET "/endpoints" Usual;
        /// One endpoint.
        fn endpoint(path name: &'a str) -> json Endpoint = GET "/endpoints/{name}" Usual;
        /// Has all nodes give an endpoint of this node no new flows.
        fn drain(path name: &'a str) -> json Acknowledged = POST "/endpoints/{name}/drain" Confirmed;
        /// Has all nodes give it new flows again.
        fn ready(path name: &'a str) -> json Acknowledged = POST "/endpoints/{name}/ready" Confirmed;
        /// The VIP of every service, or those on the network with this name.
        fn list_vips(option network: Option<String>) -> json Vec<Vip> = GET "/vips" Usual;
        /// The VIP of one service.
        fn vip(path name: &'a str) -> json Vip = GET "/vips/{name}" Usual;
        /// Every published port.
        fn ports() -> json Vec<Port> = GET "/ports" Usual;
        /// Every live flow of the node.
        fn flows() -> json Vec<Flow> = GET "/flows" Usual;
        /// Every drop reason, also those that never occurred.
        fn drops() -> json Vec<DropCount> = GET "/drops" Usual;
        /// The traffic that the policies of this node's tasks have refused or audited.
        fn node_denials() -> json Vec<Denial> = GET "/denials" Usual;
        /// This node's audits of policies. Their open connections are among the denials afterwards.
        fn node_audits() -> json Vec<NodeAudit> = GET "/audits" Usual;
        /// The connections of this node's tasks.
        fn node_traffic() -> json Vec<TrafficRow> = GET "/traffic/node" Usual;
        /// The counters of this node's proxy: all, or those of the services with these names. Empty without a proxy.
        fn http_counters(list service: &'a [String]) -> json Vec<HttpCounters> = GET "/http/counters" Usual;
        /// Resolves a name as a task would.
        fn dns(query question: &'a DnsQuestion) -> json DnsAnswer = GET "/dns" Usual;
        /// Counters of the DNS queries of this node's tasks.
        fn dns_counts() -> json DnsCounts = GET "/dns/counts" Usual;
        /// Predicts the path of a packet.
        fn trace(query question: &'a TraceQuestion) -> json Trace = GET "/trace" Usual;
        /// Records a probe until a few seconds after `timeout`, or until it is collected; 409 while another one is watched.
        fn watch(query question: &'a TraceQuestion, millis timeout: Duration) -> json Watched = POST "/probe/watch" Usual;
        /// Sends a probe from a source on this node, and waits for the answer; 409 if the source's port is taken.
        fn send(query question: &'a TraceQuestion, millis timeout: Duration) -> json ProbeSent = POST "/probe/send" Usual;
        /// Ends the recording, and returns it in order.
        fn collect() -> json Vec<Sighting> = POST "/probe/collect" Usual;

        /// Every node that this one has heard of. This and the next three are refused with 409 in static mode.
        fn members() -> json Vec<Member> = GET "/members" Usual;
        /// For each node, the members that have its newest records.
        fn convergence() -> json Vec<Convergence> = GET "/convergence" Usual;
        /// Gives all members a new gossip key.
        fn rotate_key() -> json KeyRotation = POST "/keys/rotate" Confirmed;
        /// Opens the port of the tunnel for a moment, and tells whether a manager's probe has arrived there.
        fn await_tunnel_probe() -> json bool = POST "/encryption/probe" Usual;
        /// Leaves a gossip cluster. netd ends after its answer.
        fn leave() -> json Departure = POST "/leave" Confirmed;

        /// The node's place in its cluster. Everything below `/cluster` is refused with 503 on a node with a topology file.
        fn membership() -> json Membership = GET "/cluster" Usual;
        /// Creates a cluster of this node; returns the node.
        fn found(json founding: &'a Founding) -> json Entered = POST "/cluster/init" Slow;
        /// Joins a cluster, and waits for the first assignment.
        fn join(json joining: &'a Joining) -> json Entered = POST "/cluster/join" Slow;
        /// Creates a cluster of this node from a backup.
        fn restore(large_json restoring: &'a Restoring) -> json Accepted = POST "/cluster/restore" Slow;
        /// Unlocks a manager; 401 for a wrong key, 409 if it is not locked.
        fn unlock(json key: &'a UnlockKey) -> json Reference = POST "/cluster/unlock" Usual;
        /// Ends the node's tasks, and leaves the cluster.
        fn leave_cluster() -> json Reference = POST "/cluster/leave" Long;
        /// The same even if the cluster loses a manager.
        fn force_leave_cluster() -> json Accepted = POST "/cluster/leave/force" Long;

        /// Gives the cluster another spec. From here to the networks, nodes that are no managers refuse with 503.
        fn update_cluster(json change: &'a Change<ClusterSpec>) -> json Reference = POST "/cluster/update" Usual;
        /// The whole state of the managers.
        fn back_up() -> json Backup = GET "/cluster/backup" Slow;
        /// The key that managers need after a restart.
        fn unlock_key() -> json UnlockKey = GET "/cluster/unlock-key" Usual;
        /// Replaces that key; 400 without autolock.
        fn rotate_unlock_key() -> json UnlockKey = POST "/cluster/unlock-key/rotate" Usual;
        /// The CA of the cluster.
        fn authority() -> json Authority = GET "/cluster/ca" Usual;
        /// Replaces the CA as soon as all nodes have certificates of the new one.
        fn replace_authority(json_or_none by: &'a Succession) -> json Authority = POST "/cluster/ca/rotate" Usual;
        /// The join tokens.
        fn join_tokens() -> json JoinTokens = GET "/cluster/tokens" Usual;
        /// Replaces the join token of a role.
        fn rotate_token[role: Role = [Role::Worker, Role::Manager]]() -> json JoinTokens = POST "/cluster/tokens/{case}/rotate" Usual;
        /// Removes an object of the cluster, or a network of this node.
        fn remove[resource: Resource = Resource::ALL](path name: &'a str) -> json Accepted = POST "/{case}/{name}/remove" Usual;
        /// All nodes and services in short, also without a quorum.
        fn overview() -> json Overview = GET "/overview" Usual;
        /// The problems of the cluster, each followed by its effects; also without a quorum.
        fn problems() -> json Vec<ClusterProblem> = GET "/problems" Usual;
        /// All receivers of alerts.
        fn alerts() -> json Vec<Alert> = GET "/alerts" Usual;
        /// Adds a receiver.
        fn create_alert(json spec: &'a AlertSpec) -> json Alert = POST "/alerts" Usual;
        /// Sends a receiver a test. The answer has the error if that is not delivered.
        fn test_alert(path name: &'a str) -> json Alert = POST "/alerts/{name}/test" Slow;
        /// Removes a receiver.
        fn remove_alert(path name: &'a str) -> json Alert = POST "/alerts/{name}/remove" Usual;
        /// The settings of the proxy.
        fn proxy() -> json Proxy = GET "/proxy" Usual;
        /// Creates the proxy. The answer has the ID of its service.
        fn create_proxy(json spec: &'a ProxySpec) -> json Accepted = POST "/proxy" Usual;
        /// Changes the stated settings of the proxy.
        fn update_proxy(json spec: &'a ProxySpec) -> json Accepted = POST "/proxy/update" Usual;
        /// Removes the proxy and its account with the CA.
        fn remove_proxy() -> json Accepted = POST "/proxy/remove" Usual;
        /// The certificates of the proxy, without their keys.
        fn certificates() -> json Vec<Certificate> = GET "/certificates" Usual;
        /// Adds a certificate, or replaces the added one with its name.
        fn add_certificate(json spec: &'a CertificateSpec) -> json Accepted = POST "/certificates" Usual;
        /// Has the leader order the certificate of a host now.
        fn renew_certificate(path name: &'a str) -> json Accepted = POST "/certificates/{name}/renew" Usual;
        /// Removes an added certificate, or an unused one from the CA.
        fn remove_certificate(path name: &'a str) -> json Accepted = POST "/certificates/{name}/remove" Usual;
        /// The tasks and volumes of a node.
        fn node_work(path name: &'a str) -> json NodeWork = GET "/nodes/{name}/work" Usual;
        /// The resources that the tasks of a service use, from their nodes.
        fn service_usage(path name: &'a str) -> json ServiceUsage = GET "/services/{name}/usage" Usual;
        /// The same for the tasks of a node.
        fn node_usage(path name: &'a str) -> json ServiceUsage = GET "/nodes/{name}/usage" Usual;
        /// The container of a task, from its node.
        fn task_container(path name: &'a str) -> json Container = GET "/tasks/{name}/container" Usual;
        /// Predicts the path of a packet by the maps of each node on it.
        fn cluster_trace(query question: &'a TraceQuestion) -> json Trace = GET "/cluster/trace" Confirmed;
        /// All nodes.
        fn nodes() -> json Vec<Node> = GET "/nodes" Usual;
        /// One node.
        fn node(path name: &'a str) -> json Node = GET "/nodes/{name}" Usual;
        /// Gives a node another spec.
        /// With `strict`, a change that leaves a floating address without a node is refused.
        fn update_node(path name: &'a str, option strict: bool, json change: &'a Change<NodeSpec>) -> json Accepted = POST "/nodes/{name}/update" Usual;
        /// A step of `netctl migrate` on a node. Its form is private to each release.
        fn migration_step(path name: &'a str, large_json step: &'a Value) -> json Value = POST "/nodes/{name}/migration" Never;
        /// The record of `netctl migrate`. Its form is private to each release.
        fn takeover() -> json Option<model::spec::TakeoverRecord> = GET "/takeover" Usual;
        /// Replaces that record. Returns `false`, and changes nothing, unless the new one has the next number.
        fn write_takeover(large_json record: &'a model::spec::TakeoverRecord) -> json bool = POST "/takeover" Usual;
        /// Removes that record.
        fn forget_takeover() -> json Accepted = POST "/takeover/forget" Usual;
        /// Removes a node, though it may come back.
        fn force_remove_node(path name: &'a str) -> json Accepted = POST "/nodes/{name}/remove/force" Slow;
        /// Waits until the digest of these objects differs from `since`, for at most a minute. Objects need not exist.
        fn await_change(param kind: Subject, list name: &'a [String], option since: Option<u64>, millis timeout: Duration) -> json Mark
            = GET "/changes" Usual;
        /// Services. The label is one of their own, or of their containers.
        fn list_services(option label: Option<String>, list prefix: &'a [String]) -> json Vec<Service> = GET "/services" Usual;
        /// One service.
        fn service(path name: &'a str) -> json Service = GET "/services/{name}" Usual;
        /// Creates a service. The manager may wait for the registry of its image.
        fn create_service(json spec: &'a ServiceSpec) -> json Accepted = POST "/services" Slow;
        /// Checks a new service without creating it. The ID of the answer is empty.
        fn plan_service(json spec: &'a ServiceSpec) -> json Accepted = POST "/service-plan" Usual;
        /// Gives a service another spec; [`crate::Reason::OutOfSequence`] if its spec has changed since the stated version, as for all objects.
        fn update_service(path name: &'a str, json change: &'a Change<ServiceSpec>) -> json Accepted = POST "/services/{name}/update" Slow;
        /// Gives a service more or fewer tasks.
        fn scale(path name: &'a str, json scale: &'a Scale) -> json Accepted = POST "/services/{name}/scale" Usual;
        /// Replaces the tasks of a service, and keeps its previous spec.
        fn restart_service(path name: &'a str) -> json Accepted = POST "/services/{name}/restart" Usual;
        /// Starts a run of a scheduled job; the answer has its iteration.
        fn run_job(path name: &'a str) -> json Service = POST "/services/{name}/run" Usual;
        /// Begins to move tasks to the nodes that have fewer.
        fn rebalance(json request: &'a RebalanceRequest) -> json RebalanceReport = POST "/rebalance" Slow;
        /// Gives a service its previous spec; with a version, only if the present spec is still that of this version.
        fn roll_back(path name: &'a str, option version: Option<u64>) -> json Accepted = POST "/services/{name}/rollback" Usual;
        /// The HTTP routes of all services, or of the one with this name.
        fn http_routes(option service: Option<String>) -> json HttpRoutes = GET "/http/routes" Usual;
        /// The requests of the last minute, from all proxies: of all routes, or of those of one stack or service.
        fn http_traffic(option stack: Option<String>, option service: Option<String>) -> json HttpTraffic = GET "/http/traffic" Usual;
        /// All canaries, also aborted ones.
        fn canaries() -> json Canaries = GET "/canaries" Usual;
        /// Starts a canary of a service. Versions and images are as for an update.
        fn start_canary(path name: &'a str, json start: &'a CanaryStart) -> json Accepted = POST "/services/{name}/canary" Slow;
        /// Changes the settings of a service's canary.
        fn update_canary(path name: &'a str, json options: &'a CanaryOptions) -> json Accepted = POST "/services/{name}/canary/update" Usual;
        /// Updates a service to the task specification of its canary.
        fn promote_canary(path name: &'a str) -> json Accepted = POST "/services/{name}/canary/promote" Slow;
        /// Removes the canary of a service, and changes nothing else.
        fn abort_canary(path name: &'a str) -> json Accepted = POST "/services/{name}/canary/abort" Usual;
        /// Returns the warnings or the refusal that an action would get, and changes nothing. The ID of the answer is empty.
        fn plan_action(json action: &'a OperatorAction) -> json Accepted = POST "/action-plan" Usual;
        /// Logs of a service.
        fn service_logs(path name: &'a str, query query: &'a LogQuery) -> lines Feed<LogEvent> = GET "/services/{name}/logs" Usual;
        /// Names and IDs of the objects that services refer to: all, or those with these names and the ingress network.
        fn list_references(list name: &'a [String]) -> json References = GET "/references" Usual;
        /// Tasks, by the ID of their service or of their node, or by a label as for their services.
        fn list_tasks(option service: Option<String>, option node: Option<String>, option label: Option<String>) -> json Vec<Task> = GET "/tasks" Usual;
        /// One task.
        fn task(path name: &'a str) -> json Task = GET "/tasks/{name}" Usual;
        /// Logs of a task.
        fn task_logs(path name: &'a str, query query: &'a LogQuery) -> lines Feed<LogEvent> = GET "/tasks/{name}/logs" Usual;
        /// Secrets or configs.
        fn list_data[kind: DataKind = DataKind::ALL](option label: Option<String>, list prefix: &'a [String]) -> json Vec<Data> = GET "/{case}" Usual;
        /// One of them.
        fn data[kind: DataKind = DataKind::ALL](path name: &'a str) -> json Data = GET "/{case}/{name}" Usual;
        /// Creates one.
        fn create_data[kind: DataKind = DataKind::ALL](json spec: &'a DataSpec) -> json Reference = POST "/{case}" Usual;
        /// Gives one other labels; nothing else may change.
        fn update_data[kind: DataKind = DataKind::ALL](path name: &'a str, json change: &'a Change<DataSpec>) -> json Reference
            = POST "/{case}/{name}/update" Usual;
        /// All stacks, or the one with this name.
        fn list_stacks(option name: Option<String>) -> json Vec<Stack> = GET "/stacks" Usual;
        /// Checks a step of a deploy, and returns its effect without changing anything.
        fn plan_stack(path name: &'a str, large_json step: &'a StackStep) -> json StackReport = POST "/stacks/{name}/plan" Slow;
        /// Applies a step of a deploy, wholly or not at all.
        fn apply_stack(path name: &'a str, large_json step: &'a StackStep) -> json StackReport = POST "/stacks/{name}/apply" Slow;
        /// Takes, renews or ends the hold that keeps other deploys of a stack out.
        fn hold_stack(path name: &'a str, json request: &'a HoldRequest) -> json StackHold = POST "/stacks/{name}/hold" Usual;
        /// The holder of a stack, its releases, and the effect of a rollback.
        fn stack_history(path name: &'a str, option values: bool) -> json StackHistory = GET "/stacks/{name}/history" Slow;
        /// Restores the release `to`, or else the newest good one before the running one; 409 if there is none. With `force` also
        /// to other files, and in part.
        fn roll_back_stack(path name: &'a str, option hold: Option<String>, option force: bool, option to: Option<u64>) -> json StackReport
            = POST "/stacks/{name}/rollback" Slow;
        /// Removes a stack but for its volumes, and returns when its tasks and networks are gone.
        fn remove_stack(path name: &'a str) -> json StackReport = POST "/stacks/{name}/remove" Long;
        /// The network policy of all services.
        fn policy_rules() -> json Vec<PolicyRule> = GET "/policy/rules" Usual;
        /// The traffic that policies have refused or audited, on all nodes.
        fn denials() -> json Denials = GET "/policy/denials" Usual;
        /// Rules for the audited traffic of all services, or of those in a stack.
        fn suggest_policy(option stack: Option<String>) -> json PolicySuggestion = GET "/policy/suggestion" Usual;
        /// The connections of the tasks of all nodes, or those from and to a stack.
        fn traffic(option stack: Option<String>) -> json TrafficMap = GET "/traffic" Usual;
        /// All floating addresses.
        fn addresses() -> json Vec<FloatingAddress> = GET "/addresses" Usual;
        /// Creates a floating address, and waits some seconds for its holder. One that another machine has is refused.
        fn create_address(json spec: &'a AddressSpec) -> json FloatingAddress = POST "/addresses/create" Slow;
        /// Has a node take a floating address, and waits until it has.
        fn move_address(path name: &'a str, text node: &'a str) -> json FloatingAddress = POST "/addresses/{name}/move" Slow;
        /// Changes a floating address.
        fn update_address(path name: &'a str, json update: &'a AddressUpdate) -> json FloatingAddress = POST "/addresses/{name}/update" Slow;
        /// Removes a floating address, and waits for the hook of its holder.
        fn remove_address(path name: &'a str) -> json Accepted = POST "/addresses/{name}/remove" Slow;
        /// Changes the clients or the rate of a published number.
        fn change_port_rule(json change: &'a PortRuleChange) -> json Accepted = POST "/ports/rule" Usual;
        /// Lets published ports obey the firewalls of the hosts, or bypass them.
        fn change_port_firewall(json change: &'a PortFirewallChange) -> json Accepted = POST "/ports/firewall" Usual;
        /// The clients that published ports ignore.
        fn blocks() -> json Vec<Block> = GET "/blocks" Usual;
        /// Blocks clients, and ends their connections.
        fn add_blocks(json spec: &'a BlockSpec) -> json Vec<Block> = POST "/blocks/add" Usual;
        /// Ends a block.
        fn remove_block(text prefix: &'a str) -> json Accepted = POST "/blocks/remove" Usual;
        /// All API tokens.
        fn tokens() -> json Vec<Token> = GET "/tokens" Usual;
        /// Creates an API token. Its secret is returned only here.
        fn create_token(json spec: &'a TokenSpec) -> json TokenSecret = POST "/tokens" Usual;
        /// Revokes an API token.
        fn remove_token(path name: &'a str) -> json Token = POST "/tokens/{name}/remove" Usual;
        /// The token that has this secret; 401 if there is none, or if it has expired.
        fn check_token(json secret: &'a TokenSecret) -> json Token = POST "/token-check" Usual;
        /// Gives a node an address on a network; returns the task that stands for it.
        fn attach(json attaching: &'a Attaching) -> json Reference = POST "/attachments" Usual;
        /// Gives a network other subnets or clients, or switches its encryption.
        fn update_network(path name: &'a str, json change: &'a NetworkChange) -> json Accepted = POST "/networks/{name}/update" Usual;

        /// The catalog now and after each change. Workers get it from a manager.
        fn catalog(query query: &'a CatalogQuery) -> lines Feed<Catalog> = GET "/catalog" Never;
        /// The same as differences, the first from an empty catalog.
        fn catalog_changes(query query: &'a CatalogQuery) -> lines Feed<CatalogChange> = GET "/catalog/changes" Never;

        /// Networks: on a manager those of the cluster, and those of the node.
        fn list_networks(option label: Option<String>, list prefix: &'a [String]) -> json Vec<Network> = GET "/networks" Usual;
        /// One network.
        fn network(path name: &'a str) -> json NetworkDetail = GET "/networks/{name}" Usual;
        /// Creates a network of the cluster, or of this node.
        fn create_network(json spec: &'a NetworkSpec) -> json Accepted = POST "/networks" Usual;

        /// All images.
        fn images() -> json Vec<Image> = GET "/images" Usual;
        /// One image, also by its digest.
        fn image(path name: &'a str) -> json Image = GET "/images/{name}" Usual;
        /// Pulls an image from its registry.
        fn pull_image(json pull: &'a ImagePull) -> lines Feed<PullEvent> = POST "/images" Never;
        /// Uploads an image to its registry.
        fn push_image(json push: &'a ImagePull) -> lines Feed<PullEvent> = POST "/image-push" Never;
        /// The digest that a service with this image would get.
        fn image_digest(json image: &'a ImagePull) -> json ImageOutline = POST "/image-digest" Long;
        /// Asks a registry whether it accepts a login; 401 if not.
        fn check_login(json check: &'a RegistryCheck) -> json Reference = POST "/registry-login" Long;
        /// An archive of the images with these names.
        fn save_images(list name: &'a [String]) -> download Archive = GET "/image-archive" Never;
        /// Adds the images of an archive.
        fn load_images(upload archive: Archive) -> json Vec<Image> = POST "/image-archive" Never;
        /// Makes an image of the files of a root directory, and of instructions of a Dockerfile.
        fn import_image(option name: Option<String>, option message: Option<String>, list change: &'a [String], upload archive: Archive) -> json Image
            = POST "/image-import" Never;
        /// Builds an image from a context, a tar archive that may be compressed. The build ends when the feed is dropped.
        fn build_image(header spec: &'a BuildSpec, upload context: Archive) -> lines Feed<BuildEvent> = POST "/image-build" Never;
        /// Removes the cache of builds; 409 while one runs.
        fn prune_builds() -> json Pruned = POST "/image-build-prune" Long;
        /// Gives an image another name.
        fn tag_image(path name: &'a str, json tag: &'a ImageTag) -> json Image = POST "/images/{name}/tag" Usual;
        /// Removes a name, or all names of an ID; 409 without `force` for several names, or for the last one of an image in use.
        fn remove_image(path name: &'a str, option force: bool) -> json Pruned = POST "/images/{name}/remove" Usual;
        /// Removes files that no image needs; with `all` also images that no task uses.
        fn prune_images(option all: bool) -> json Pruned = POST "/image-prune" Usual;

        /// All volumes.
        fn volumes() -> json Vec<Volume> = GET "/volumes" Usual;
        /// One volume.
        fn volume(path name: &'a str) -> json Volume = GET "/volumes/{name}" Usual;
        /// Size of its files; 400 for a volume that is a mount.
        fn volume_size(path name: &'a str) -> json DiskSize = GET "/volumes/{name}/size" Long;
        /// Creates a volume, unless there is one of the same name and settings.
        fn create_volume(json spec: &'a VolumeSpec) -> json Volume = POST "/volumes" Long;
        /// Removes a volume with its files; 409 if a container has it.
            fn remove_volume(path name: &'a str) -> json Volume = POST "/volumes/{name}/remove" Long;
            /// Its files as a tar archive. Its containers are paused until the end.
            fn export_volume(path name: &'a str) -> download Archive = GET "/volumes/{name}/archive" Never;
            /// Replaces its files by those of a tar archive, after stopping its containers.
            fn import_volume(path name: &'a str, upload archive: Archive) -> json Volume = POST "/volumes/{name}/archive" Never;
            /// Whether a container may open this node's copy of a volume; 409 if another node has the data.
            fn check_volume(path name: &'a str) -> json Accepted = GET "/volumes/{name}/check" Usual;
            /// The owner of each name, and the services that name it. Nodes ask managers for this.
            fn volume_claims(json names: &'a VolumeNames) -> json Vec<VolumeOwner> = POST "/cluster/volume-claims" Usual;
            /// Those of these volumes whose files a takeover has left in dockerd. Nodes ask managers for this.
            fn unmoved_volumes(json names: &'a VolumeNames) -> json Vec<String> = POST "/cluster/unmoved-volumes" Usual;
            /// The volumes of all nodes that answer, and all that have an owner; or those of one node. From here to the containers, only on managers.
            fn list_cluster_volumes(option node: Option<String>) -> json Vec<Volume> = GET "/cluster/volumes" Slow;
            /// The owner of a volume; 404 without one.
            fn volume_owner(path name: &'a str) -> json VolumeOwner = GET "/cluster/volumes/{name}" Usual;
            /// Begins to move it to a node.
            fn move_volume(path name: &'a str, text node: &'a str) -> json VolumeOwner = POST "/cluster/volumes/{name}/move" Usual;
            /// Gives up its tasks on nodes that are down, and makes the copy on `node` the valid one; with `empty` also if there is none.
            fn recover_volume(path name: &'a str, option node: Option<String>, option empty: bool) -> json Reference = POST "/cluster/volumes/{name}/recover" Slow;
            /// Removes a volume from any node.
            fn remove_volume_on(path name: &'a str, text node: &'a str) -> json Volume = POST "/cluster/volumes/{name}/remove" Long;
            /// Exports a volume from a node; by default from its owner, else from this node.
            fn export_volume_on(path name: &'a str, option node: Option<String>) -> download Archive = GET "/cluster/volumes/{name}/archive" Never;
            /// Imports it likewise.
            fn import_volume_on(path name: &'a str, option node: Option<String>, upload archive: Archive) -> json Volume = POST "/cluster/volumes/{name}/archive" Never;

        /// The settings of backups, and the last one of each volume.
        fn backup_status() -> json BackupStatus = GET "/backups" Usual;
        /// Enables backups or changes their settings, after opening or creating the repository.
        fn enable_backups(json spec: &'a BackupSpec) -> json BackupStatus = POST "/backups/enable" Long;
        /// Ends them. The repository stays as it is.
        fn disable_backups() -> json BackupStatus = POST "/backups/disable" Usual;
        /// Requests backups of these volumes, or of everything. Each has ended when `Answered` reaches this answer's `Requested`.
        fn start_backups(json names: &'a VolumeNames) -> json Vec<BackupItem> = POST "/backups/start" Slow;
        /// The backups, the oldest first: all, or those with this name.
        fn list_backups(option name: Option<String>) -> json Vec<BackupSnapshot> = GET "/backups/snapshots" Long;
        /// Reads and verifies the repository; with `quick` only its structure.
        fn check_backups(option quick: bool) -> lines Feed<BackupEvent> = POST "/backups/check" Long;
        /// Restores volumes. Dropping the feed cancels that until the files are fetched.
        fn restore_volumes(json request: &'a VolumeRestore) -> lines Feed<BackupEvent> = POST "/backups/restore" Long;
        /// Creates a cluster of this node from a repository. Its volumes follow as nodes join.
        fn restore_cluster(json request: &'a ClusterRestore) -> json RestoredCluster = POST "/backups/restore-cluster" Long;
        /// This node's part in a backup or a restore. Managers ask for it.
        fn node_backup(json request: &'a NodeBackup) -> lines Feed<BackupEvent> = POST "/backups/node" Usual;

        /// Standalone containers; with `tasks` also those of tasks, with `ended` even of ended ones.
        fn list_containers(option tasks: bool, option ended: bool) -> json Vec<Container> = GET "/containers" Usual;
        /// One container, also of a task.
        fn container(path name: &'a str) -> json Container = GET "/containers/{name}" Usual;
        /// Creates a container, which does not run yet; 404 if the node does not have the image.
        fn create_container(json spec: &'a ContainerSpec) -> json Accepted = POST "/containers" Long;
        /// Starts a container, unless it runs.
        fn start_container(path name: &'a str) -> json Container = POST "/containers/{name}/start" Long;
        /// Stops it, and returns when it has ended.
        fn stop_container(path name: &'a str, json stop: &'a Stop) -> json Container = POST "/containers/{name}/stop" Long;
        /// Stops it, and starts it again.
        fn restart_container(path name: &'a str, json stop: &'a Stop) -> json Container = POST "/containers/{name}/restart" Long;
        /// Sends it a signal; 409 if it does not run.
        fn signal_container(path name: &'a str, text signal: &'a str) -> json Container = POST "/containers/{name}/signal" Long;
        /// Freezes its processes; 409 if it does not run.
        fn pause_container(path name: &'a str) -> json Container = POST "/containers/{name}/pause" Long;
        /// Thaws them.
        fn resume_container(path name: &'a str) -> json Container = POST "/containers/{name}/resume" Long;
        /// Waits until it has ended, or until it has been removed.
        fn wait_for_container(path name: &'a str, option removed: bool) -> json Container = GET "/containers/{name}/wait" Never;
        /// Removes it; 409 without `force` if it runs.
        fn remove_container(path name: &'a str, option force: bool) -> json Reference = POST "/containers/{name}/remove" Long;
        /// Gives it another name; 409 if that is taken.
        fn rename_container(path old: &'a str, text name: &'a str) -> json Container = POST "/containers/{name}/rename" Long;
        /// Gives it another restart policy.
        fn set_restart_policy(path name: &'a str, param restart: RestartPolicy, option max_restarts: u64) -> json Container
            = POST "/containers/{name}/restart-policy" Long;
        /// Gives a container other limits and cgroup settings, at once if it runs.
        fn update_container(path name: &'a str, json update: &'a ContainerUpdate) -> json Accepted
            = POST "/containers/{name}/update" Long;
        /// Connects it to one more network; 409 for a network of the cluster while it runs.
        fn connect_container(path name: &'a str, json wanted: &'a Connecting) -> json Container = POST "/containers/{name}/connect" Long;
        /// Disconnects it from a network; likewise.
        fn disconnect_container(path name: &'a str, text network: &'a str) -> json Container = POST "/containers/{name}/disconnect" Long;
        /// The files that it has changed.
        fn container_changes(path name: &'a str) -> json Vec<FileChange> = GET "/containers/{name}/changes" Usual;
        /// Their size.
        fn container_size(path name: &'a str) -> json DiskSize = GET "/containers/{name}/size" Long;
        /// An archive of its files, without its mounts.
        fn export_container(path name: &'a str) -> download Archive = GET "/containers/{name}/export" Never;
        /// Makes an image of it.
        fn commit_container(path name: &'a str, json commit: &'a Commit) -> json Image = POST "/containers/{name}/commit" Long;
        /// Describes a file or directory in it; 404 if there is none.
        fn stat_file(path name: &'a str, text path: &'a str) -> json FileStat = GET "/containers/{name}/file" Usual;
        /// An archive of that file or directory.
        fn read_files(path name: &'a str, text path: &'a str) -> download Archive = GET "/containers/{name}/files" Never;
        /// Extracts an archive into a directory of it.
        fn write_files(path name: &'a str, text path: &'a str, upload archive: Archive) -> json Reference
            = POST "/containers/{name}/files" Never;
        /// The same, with the container's user as their owner.
        fn write_own_files(path name: &'a str, text path: &'a str, upload archive: Archive) -> json Reference
            = POST "/containers/{name}/own-files" Never;
        /// Its log.
        fn container_logs(path name: &'a str, query query: &'a LogQuery) -> lines Feed<LogEvent> = GET "/containers/{name}/logs" Usual;
        /// Connects to its input and output. A later start waits for this connection, so that no output is missed.
        fn attach_container(path name: &'a str) -> upgrade Streams = POST "/containers/{name}/attach" Usual;
        /// Starts a further process in it, or beside a task: of this node, and on a manager of any node.
        fn exec(path name: &'a str, json exec: &'a Exec) -> upgrade Streams = POST "/containers/{name}/exec" Usual;
        /// Its processes; likewise.
        fn processes(path name: &'a str) -> json Vec<Process> = GET "/containers/{name}/processes" Usual;
        /// Runs ps(1) of the host with these options, and keeps the rows of a container's processes.
        fn process_table(path name: &'a str, text options: &'a str) -> json ProcessTable = GET "/containers/{name}/process-table" Usual;
        /// The resources that it uses; likewise.
        fn usage(path name: &'a str) -> json Usage = GET "/containers/{name}/usage" Usual;
    } };
}

macro_rules! declare {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        /// Everything that a node can be asked: by [`crate::Client`] over HTTP, or inside netd by plain calls.
        pub trait NodeApi: std::fmt::Debug + Send + Sync {
            $(
                $(#[$doc])*
                #[doc = concat!("\n\n`", stringify!($method), " /netd/v1", $route, "`")]
                fn $name<'a>(&'a self, $($case: $of,)? $($argument: $type),*) -> Pending<'a, $output>;
            )*

            /// All endpoints.
            fn endpoints(&self) -> Pending<'_, Vec<Endpoint>> {
                self.list_endpoints(None)
            }

            /// All VIPs.
            fn vips(&self) -> Pending<'_, Vec<Vip>> {
                self.list_vips(None)
            }

            /// All services.
            fn services(&self) -> Pending<'_, Vec<Service>> {
                self.list_services(None, &[])
            }

            /// All names and IDs that services can refer to.
            fn references(&self) -> Pending<'_, References> {
                self.list_references(&[])
            }

            /// All stacks.
            fn stacks(&self) -> Pending<'_, Vec<Stack>> {
                self.list_stacks(None)
            }

            /// All networks.
            fn networks(&self) -> Pending<'_, Vec<Network>> {
                self.list_networks(None, &[])
            }

            /// The volumes of all nodes.
            fn cluster_volumes(&self) -> Pending<'_, Vec<Volume>> {
                self.list_cluster_volumes(None)
            }

            /// All tasks.
            fn tasks(&self) -> Pending<'_, Vec<Task>> {
                self.list_tasks(None, None, None)
            }

            /// The tasks of the service with this ID.
            fn tasks_of<'a>(&'a self, service: &'a str) -> Pending<'a, Vec<Task>> {
                self.list_tasks(Some(service.to_owned()), None, None)
            }

            /// All standalone containers.
            fn containers(&self) -> Pending<'_, Vec<Container>> {
                self.list_containers(false, false)
            }

            /// The same with those of tasks that run on the node.
            fn all_containers(&self) -> Pending<'_, Vec<Container>> {
                self.list_containers(true, false)
            }

            /// The same with those of ended tasks.
            fn container_history(&self) -> Pending<'_, Vec<Container>> {
                self.list_containers(true, true)
            }
        }
    };
}

operations!(declare);
