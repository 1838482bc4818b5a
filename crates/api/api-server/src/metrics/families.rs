//! The names, help and labels of all metrics. `docs/operate/monitoring.md` lists them for operators.

use std::collections::BTreeMap;
use std::fmt;
use std::time::UNIX_EPOCH;

use api::{
    DnsCounts, DropCount, Member, NodeMetrics, NodeState, Overview, ServiceSummary, Status,
    TaskUsage, TrafficRow,
};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;

/// The answers of one scrape.
#[derive(Debug)]
pub(super) struct Scrape {
    pub(super) node: NodeMetrics,
    pub(super) status: Status,
    pub(super) tasks: Vec<TaskUsage>,
    pub(super) overview: Option<Overview>,
    pub(super) drops: Vec<DropCount>,
    pub(super) dns: Option<DnsCounts>,
    pub(super) members: Vec<Member>,
    /// Only the leader has them.
    pub(super) certificates: Vec<api::Certificate>,
}

/// Type, name without `netd_` and `_total`, help, and the value for an object; `None` for no series.
type Family<T> = (
    MetricType,
    &'static str,
    &'static str,
    fn(&T) -> Option<f64>,
);

#[rustfmt::skip]
const NODE: [Family<Scrape>; 14] = [
    (Gauge, "ready", "Whether the kernel has the node's desired state", |it| flag(it.status.state == NodeState::Ready)),
    (Gauge, "start_time_seconds", "Start of this netd", |it| seconds(it.status.since)),
    (Counter, "audit_repairs", "Objects restored after changes by other programs", |it| count(it.status.audit.repaired)),
    (Gauge, "certificate_expiry_timestamp_seconds", "End of the node's certificate", |it| seconds(it.node.certificate_expiry?)),
    (Gauge, "disk_bytes", "Size of the fullest disk of the state directory", |scrape| count(scrape.node.disk.as_ref()?.bytes)),
    (Gauge, "disk_free_bytes", "Free space on that disk", |scrape| count(scrape.node.disk.as_ref()?.free_bytes)),
    (Gauge, "disk_inodes", "Inodes of that disk", |scrape| count(scrape.node.disk.as_ref()?.inodes)),
    (Gauge, "disk_free_inodes", "Free inodes of that disk", |scrape| count(scrape.node.disk.as_ref()?.free_inodes)),
    (Gauge, "raft_leader", "Whether this manager is the leader", |it| flag(it.overview.as_ref()?.is_leader)),
    (Gauge, "raft_quorum", "Whether this manager reaches a quorum", |it| flag(it.overview.as_ref()?.has_quorum)),
    (Gauge, "raft_voters", "Managers that count for the quorum", |it| count(it.node.raft?.voters)),
    (Gauge, "raft_applied_index", "Index of the last applied log entry", |it| count(it.node.raft?.index)),
    (Counter, "raft_writes", "Writes to the log, each with an fsync", |it| count(it.node.raft?.writes)),
    (Counter, "raft_write_seconds", "Time of these writes", |it| Some(it.node.raft?.write_seconds)),
];

#[rustfmt::skip]
const SERVICE: [Family<ServiceSummary>; 8] = [
    (Gauge, "job_failed", "Whether the last run of a scheduled job has failed", |it| flag(it.schedule.as_ref()?.last.as_ref()?.exit_code != 0)),
    (Gauge, "job_next_timestamp_seconds", "Its next due time, which is past while a run is late", |it| seconds(it.schedule.as_ref()?.next?)),
    (Counter, "service_task_failures", "Tasks that have failed", |it| count(it.failures)),
    (Counter, "service_task_restarts", "Tasks that have replaced one which had ended by itself", |it| count(it.restarts)),
    (Gauge, "service_tasks_desired", "Tasks that are to run", |it| count(it.desired)),
    (Gauge, "service_tasks_running", "Tasks that run", |it| count(it.running)),
    (Gauge, "service_recent_task_failures", "Tasks that have failed in the last ten minutes", |it| positive(it.recent_failures)),
    (Gauge, "service_update_paused", "Whether an update or a rollback is paused", |it| it.update.ends_with("paused").then_some(1.0)),
];

#[rustfmt::skip]
const TASK: [Family<api::Usage>; 7] = [
    (Counter, "task_oom_kills", "Processes that the kernel has killed for want of memory", |it| count(it.oom_kills)),
    (Counter, "task_cpu_seconds", "CPU time", |it| Some(it.cpu_ns as f64 / 1e9)),
    (Gauge, "task_memory_bytes", "Memory, without inactive files", |it| count(it.memory)),
    (Gauge, "task_memory_limit_bytes", "Memory limit", |it| count(it.memory_limit?)),
    (Gauge, "task_processes", "Processes and threads", |it| count(it.pids)),
    (Counter, "task_network_receive_bytes", "Bytes received", |it| count(it.interfaces.values().map(|it| it.received_bytes).sum())),
    (Counter, "task_network_transmit_bytes", "Bytes sent", |it| count(it.interfaces.values().map(|it| it.sent_bytes).sum())),
];

#[rustfmt::skip]
const EDGE: [Family<TrafficRow>; 7] = [
    (Counter, "edge_connections", "Established TCP connections", |it| count(it.connections)),
    (Gauge, "edge_open_connections", "Open TCP connections", |it| count(it.open)),
    (Counter, "edge_failures", "Attempts that were refused, had no answer or were given up", |it| count(it.failures)),
    (Counter, "edge_sent_bytes", "Bytes from the client to the server", |it| count(it.sent_bytes)),
    (Counter, "edge_received_bytes", "Bytes from the server to the client", |it| count(it.received_bytes)),
    (Counter, "edge_retransmissions", "Segments sent again", |it| count(it.retransmissions)),
    (Gauge, "edge_round_trip_seconds", "Mean round-trip time of the connections", |it| Some(it.round_trip_us as f64 / 1e6)),
];

#[rustfmt::skip]
const BACKUP: [Family<api::BackupItem>; 4] = [
    (Gauge, "backup_age_seconds", "Age of the last good backup", |it| count(it.last?.age(std::time::SystemTime::now()).as_secs())),
    (Gauge, "backup_pause_seconds", "Time for which it has paused tasks", |it| it.last.map(|_| it.pause_ms as f64 / 1e3)),
    (Gauge, "backup_missing", "Whether a volume has no backup", |it| flag(it.last.is_none()).filter(|_| !it.node.is_empty())),
    (Gauge, "backup_failed", "Whether a backup has failed or is overdue", |it| flag(!it.remedy.is_empty())),
];

#[rustfmt::skip]
const PROBLEM: [Family<api::ClusterProblem>; 1] = [
    (Gauge, "problem_start_time_seconds", "Beginning of a problem in netctl problems", |problem| seconds(problem.since)),
];

#[rustfmt::skip]
const CERTIFICATE: [Family<api::Certificate>; 2] = [
    (Gauge, "proxy_certificate_expiry_timestamp_seconds", "End of a certificate that a route uses", |certificate| seconds(certificate.expires.filter(|_| certificate.is_used)?)),
    (Gauge, "proxy_certificate_failures", "Failed orders of a certificate in a row", |certificate| certificate.next_order.map(|_| f64::from(certificate.failures))),
];

const MAP: [Family<(u64, u64)>; 2] = [
    (Gauge, "map_entries", "Entries of an eBPF map", |it| {
        count(it.0)
    }),
    (
        Gauge,
        "map_capacity",
        "Maximum entries of an eBPF map",
        |it| count(it.1),
    ),
];

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = Output(encoder);
        let no_labels: [(&str, &str); 0] = [];
        out.families(&NODE, &[(no_labels, self)])?;
        self.daemon(&mut out)?;
        self.network(&mut out)?;
        // While a task is replaced, its slot may have two on one node.
        let tasks = self.tasks.iter().map(|it| {
            let labels = [
                ("service", &*it.service),
                ("stack", &it.stack),
                ("slot", &it.slot),
            ];
            (labels, &it.usage)
        });
        out.families(&TASK, &Vec::from_iter(BTreeMap::from_iter(tasks)))?;
        self.problems(&mut out)?;
        let certificates = self.certificates.iter().map(|certificate| {
            let labels = [
                ("certificate", &*certificate.name),
                ("source", &certificate.source),
            ];
            (labels, certificate)
        });
        out.families(&CERTIFICATE, &Vec::from_iter(certificates))?;
        // Only the leader has these, so that sums over all nodes are right.
        let Some(cluster) = self.overview.as_ref().filter(|it| it.is_leader) else {
            return Ok(());
        };
        let services = cluster
            .services
            .iter()
            .map(|it| ([("service", &*it.name), ("stack", &it.stack)], it));
        out.families(&SERVICE, &services.collect::<Vec<_>>())?;
        let backups = cluster
            .backups
            .items
            .iter()
            .filter(|it| it.state != "excluded");
        out.families(
            &BACKUP,
            &Vec::from_iter(backups.map(|it| ([("volume", &*it.name)], it))),
        )?;
        let states = ["ready", "down", "unknown"].map(|it| (it, 0)).into_iter();
        let states = states.chain(cluster.nodes.iter().map(|it| (&*it.node.state, 1)));
        out.sums((Gauge, "nodes", "Nodes of the cluster"), "state", states)
    }
}

impl Scrape {
    fn daemon(&self, out: &mut Output<'_>) -> fmt::Result {
        out.sums(
            (Gauge, "build_info", "Version of netd"),
            "version",
            [(&*self.status.version, 1)],
        )?;
        let problems = self.status.problems.iter().map(|it| (&*it.code, 1));
        out.sums(
            (Gauge, "problems", "Problems in netctl status"),
            "code",
            problems,
        )?;
        let members = self.members.iter().map(|it| (it.state.as_str(), 1));
        out.sums(
            (Gauge, "gossip_members", "Members as this node sees them"),
            "state",
            members,
        )
    }

    /// The leader has the cluster's problems. A manager without a quorum has the problems that it sees.
    fn problems(&self, out: &mut Output<'_>) -> fmt::Result {
        let cluster = self.overview.iter();
        let cluster = cluster.filter(|cluster| cluster.is_leader || !cluster.has_quorum);
        let problems = cluster
            .flat_map(|cluster| &cluster.problems)
            .map(|problem| {
                let severity = if problem.is_critical {
                    "critical"
                } else {
                    "warning"
                };
                let labels = [
                    ("problem", &*problem.id),
                    ("code", &problem.code),
                    ("object", &problem.object),
                    ("severity", severity),
                    ("effect_of", &problem.effect_of),
                ];
                (labels, problem)
            });
        out.families(&PROBLEM, &Vec::from_iter(problems))
    }

    fn network(&self, out: &mut Output<'_>) -> fmt::Result {
        let passes = self
            .status
            .audit
            .full_passes
            .iter()
            .map(|(cause, count)| (&**cause, *count));
        out.sums(
            (
                Counter,
                "full_passes",
                "Passes that have read the whole kernel state",
            ),
            "cause",
            passes,
        )?;
        let drops = self.drops.iter().map(|it| (&*it.reason, it.count));
        out.sums(
            (Counter, "dropped_packets", "Dropped and refused packets"),
            "reason",
            drops,
        )?;
        let queries = self.dns.iter().flat_map(|it| {
            [
                ("answered", it.answered),
                ("forwarded", it.forwarded),
                ("refused", it.refused.values().sum()),
            ]
        });
        out.sums(
            (Counter, "dns_queries", "DNS queries of tasks"),
            "result",
            queries,
        )?;
        let open = self
            .node
            .connections
            .iter()
            .map(|(service, open)| (&**service, *open));
        out.sums(
            (
                Gauge,
                "balanced_connections",
                "Open connections that this node has balanced",
            ),
            "service",
            open,
        )?;

        let maps = self
            .node
            .maps
            .iter()
            .map(|it| (&*it.name, (it.entries, it.capacity)));
        let maps: Vec<_> = maps.collect();
        out.families(
            &MAP,
            &Vec::from_iter(maps.iter().map(|(name, it)| ([("map", *name)], it))),
        )?;
        let edges = self.node.traffic.iter().map(|it| {
            let ends = [("client", &*it.client), ("server", &it.server)];
            ((ends, [("port", it.port)]), it)
        });
        out.families(&EDGE, &edges.collect::<Vec<_>>())
    }
}

struct Output<'a>(DescriptorEncoder<'a>);

impl Output<'_> {
    /// Writes each family with a series for each object.
    fn families<T>(
        &mut self,
        families: &[Family<T>],
        objects: &[(impl EncodeLabelSet, &T)],
    ) -> fmt::Result {
        for &(kind, name, help, value) in families {
            let series = objects
                .iter()
                .filter_map(|(labels, it)| Some((labels, value(it)?)));
            let mut series = series.peekable();
            if series.peek().is_none() {
                continue;
            }
            let mut family = self.0.encode_descriptor(name, help, None, kind)?;
            for (labels, value) in series {
                let mut metric = family.encode_family(labels)?;
                if matches!(kind, Counter) {
                    ConstCounter::new(value).encode(metric)?;
                } else {
                    metric.encode_gauge(&value)?;
                }
            }
        }
        Ok(())
    }

    /// Writes a family with one label, and the sum for each of its values.
    fn sums<'a>(
        &mut self,
        (kind, name, help): (MetricType, &'static str, &'static str),
        label: &'a str,
        values: impl IntoIterator<Item = (&'a str, u64)>,
    ) -> fmt::Result {
        let mut sums = BTreeMap::<_, u64>::new();
        for (key, value) in values {
            *sums.entry(key).or_default() += value;
        }
        let sums: Vec<_> = sums
            .iter()
            .map(|(key, sum)| ([(label, *key)], sum))
            .collect();
        self.families(&[(kind, name, help, |it: &u64| count(*it))], &sums)
    }
}

const fn count(value: u64) -> Option<f64> {
    Some(value as f64)
}

fn positive(value: u64) -> Option<f64> {
    count(value).filter(|_| value > 0)
}

fn flag(value: bool) -> Option<f64> {
    count(value.into())
}

fn seconds(time: api::Timestamp) -> Option<f64> {
    count(time.0.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
