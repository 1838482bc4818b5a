//! The rows of the table of labels.

use super::{Label, Place};
use crate::spec::{SCOPE_LABEL, ServiceSpec, policy};
use crate::steering::Handover;

/// The labels, below the headings of their page.
pub const GROUPS: &[(&str, &[Label])] = &[
    ("Access", ACCESS),
    ("Load balancing and names", BALANCING),
    ("Proxies and external load balancers", DISCOVERY),
    ("Data", DATA),
    ("Scheduling", SCHEDULING),
    ("Written by netctl", WRITTEN_BY_NETCTL),
];

const ACCESS: &[Label] = &[
    Label {
        name: policy::FROM,
        place: Place::Either,
        values: "clients, such as `api:5432, backup`; `none`; `any`",
        effect: "Only these clients on the service's networks may connect. `any` removes the label. On a network, the label is the default for all members.",
        page: "network/policy.md",
    },
    Label {
        name: policy::TO,
        place: Place::Either,
        values: "destinations, such as `*.example.com:443`; `none`; `any`",
        effect: "The tasks reach only these destinations outside the cluster. `any` removes the label.",
        page: "network/policy.md",
    },
    Label {
        name: policy::MODE,
        place: Place::Either,
        values: "`enforce` (default), `audit`",
        effect: "With `audit`, netd counts the connections that no rule allows, and lets them pass.",
        page: "network/policy.md",
    },
    Label {
        name: ServiceSpec::PORTS_FROM,
        place: Place::Either,
        values: "addresses and subnets, such as `192.0.2.0/24, 2001:db8::/32`; `any`",
        effect: "Only these clients may connect to the service's published ports, and use its routes. `any` removes the label.",
        page: "network/ports.md",
    },
    Label {
        name: ServiceSpec::RATE,
        place: Place::Either,
        values: "`100/s`, `600/m`; `any`",
        effect: "Limits the new connections of each client to each published port. `any` removes the label.",
        page: "network/ports.md",
    },
    Label {
        name: "netd.api",
        place: Place::Either,
        values: "`discover`",
        effect: "Each task gets the socket `/run/netd-api/docker.sock`, which shows names, labels and addresses, and changes nothing.",
        page: "operate/access.md",
    },
];

const BALANCING: &[Label] = &[
    Label {
        name: "netd.algorithm",
        place: Place::Service,
        values: "`rr`, `wrr`, `lc`, `wlc`, `sed`, `nq`, `p2c`, `sh`, `dh`, `mh`, `lblc`, `lblcr`",
        effect: "Chooses how new connections are spread over the backends. netctl has `--algorithm` for this.",
        page: "internals/topology.md",
    },
    Label {
        name: "netd.affinity",
        place: Place::Service,
        values: "seconds, up to a week",
        effect: "A client stays with its backend for this time. netctl has `--affinity` for this.",
        page: "internals/topology.md",
    },
    Label {
        name: ServiceSpec::PREFER,
        place: Place::Either,
        values: "`node`, `zone`, `node,zone`",
        effect: "A node prefers the backends on itself, or on nodes with the same value of the node label `zone`.",
        page: "network/traffic.md",
    },
    Label {
        name: ServiceSpec::BEFORE_HEALTHY,
        place: Place::Either,
        values: "`true`, `false`",
        effect: "The service's names lead to a task before the task is healthy. The default is `true` only for a file that was written for Compose.",
        page: "reference/names.md",
    },
    Label {
        name: ServiceSpec::NETWORK_OF,
        place: Place::Container,
        values: "a service's name",
        effect: "The tasks share the network namespace of that service's task, as with `network_mode: service:NAME`.",
        page: "network/overlay.md",
    },
    Label {
        name: ServiceSpec::ADDRESSES,
        place: Place::Container,
        values: "addresses, separated by commas",
        effect: "The service's only task has these addresses, as with `ipv4_address` and `ipv6_address`.",
        page: "reference/compose.md",
    },
    Label {
        name: Handover::LABEL,
        place: Place::Either,
        values: "`standby`, `active`",
        effect: "Shares the published ports with another program of the nodes. With `standby`, that program gets the new connections.",
        page: "reference/ports.md",
    },
];

const DISCOVERY: &[Label] = &[
    Label {
        name: ServiceSpec::HTTP,
        place: Place::Service,
        values: "routes, such as `example.com=8080, example.com/api=9000/h2c, http://wiki.lan=80`",
        effect: "The cluster's proxy forwards the requests for each host and path to this port of the tasks.",
        page: "reference/proxy.md",
    },
    Label {
        name: ServiceSpec::MAIN_PORT,
        place: Place::Either,
        values: "a port of the task",
        effect: "Chooses the service's main port in Consul's API.",
        page: "reference/discovery.md",
    },
    Label {
        name: "netd.tags",
        place: Place::Either,
        values: "tags, separated by commas",
        effect: "Sets the tags of the main port in Consul's API.",
        page: "reference/discovery.md",
    },
    Label {
        name: "netd.tags.PORT",
        place: Place::Either,
        values: "tags, separated by commas",
        effect: "Sets the tags of a further port, as in `netd.tags.9090`.",
        page: "reference/discovery.md",
    },
    Label {
        name: ServiceSpec::DEREGISTER_DELAY,
        place: Place::Either,
        values: "`2s`, `500ms`; at most `45s`",
        effect: "A task that has to stop serves for this time after it has left the catalog.",
        page: "reference/discovery.md",
    },
];

const DATA: &[Label] = &[
    Label {
        name: SCOPE_LABEL,
        place: Place::Service,
        values: "`node`, `shared`",
        effect: "With `node`, each node has its own copy of the files, as for a cache. With `shared`, all nodes see the same files. A volume can have the label, too.",
        page: "data/volumes.md",
    },
    Label {
        name: "netd.writers",
        place: Place::Service,
        values: "`many`",
        effect: "Lets services of different stacks write one volume. A volume can have the label, too.",
        page: "data/volumes.md",
    },
    Label {
        name: "netd.backup",
        place: Place::Either,
        values: "`true` (default), `false`, `owned`, `allow-empty`",
        effect: "`false` leaves the files out of backups. `owned` ends the warning about mounts that no backup covers. `allow-empty` accepts a volume that has lost all its files. A volume can have the label, too.",
        page: "data/backups.md",
    },
    Label {
        name: "netd.backup.schedule",
        place: Place::Either,
        values: "a cron expression",
        effect: "Backs up the service's data at these times, instead of the cluster's times.",
        page: "data/backups.md",
    },
    Label {
        name: "netd.backup.command",
        place: Place::Either,
        values: "a shell command",
        effect: "Runs in the task before each backup. Its output is stored as a dump beside the files.",
        page: "data/backups.md",
    },
    Label {
        name: "netd.backup.load",
        place: Place::Either,
        values: "a shell command",
        effect: "Reads the dump in `netctl backup restore --dump`. The service needs a health check.",
        page: "data/backups.md",
    },
];

const SCHEDULING: &[Label] = &[
    Label {
        name: ServiceSpec::SCHEDULE,
        place: Place::Either,
        values: "a cron expression, `@daily` and the like, `@every 90m`, `manual`",
        effect: "Runs a job at these times, and never at a deploy.",
        page: "applications/jobs.md",
    },
    Label {
        name: ServiceSpec::TIME_ZONE,
        place: Place::Either,
        values: "a zone, such as `Europe/Berlin`",
        effect: "Sets the time zone of the schedule. The default is UTC.",
        page: "applications/jobs.md",
    },
    Label {
        name: ServiceSpec::RUN_TIMEOUT,
        place: Place::Either,
        values: "a duration, such as `30m`; `0` (default) for no limit",
        effect: "Stops a job's run that takes longer. The run counts as failed.",
        page: "applications/jobs.md",
    },
    Label {
        name: "netd.rebalance",
        place: Place::Either,
        values: "`true` (default), `false`",
        effect: "With `false`, rebalancing moves no task of the service.",
        page: "applications/services.md",
    },
];

const WRITTEN_BY_NETCTL: &[Label] = &[
    Label {
        name: ServiceSpec::COMPOSE,
        place: Place::Service,
        values: "any",
        effect: "Marks a service whose file was written for Compose, and has no `deploy`.",
        page: "reference/compose.md",
    },
    Label {
        name: ServiceSpec::DEPENDS_ON,
        place: Place::Service,
        values: "services, separated by commas",
        effect: "A task waits up to 3 s until its node reaches these services. The label comes from `depends_on`.",
        page: "reference/compose.md",
    },
    Label {
        name: ServiceSpec::DATA_DIRS,
        place: Place::Service,
        values: "targets of bind mounts, one on each line",
        effect: "Asks the managers to tie the service to the node that has these directories.",
        page: "data/volumes.md",
    },
];
