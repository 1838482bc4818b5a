//! Every key of the Compose Specification, with its form and its effect on a cluster.
//!
//! A key is applied unless its row gives the reason for a warning or a refusal. `docs/reference/compose-keys.md` has the same table.

use crate::shape::Shape::{Any, Fields, IntegerOr, List, Named, Required, Set, Short, Whole};
use crate::shape::{Key, Scalar, Shape, Support};
use crate::short;
use crate::tree::Node;

macro_rules! fields {
    ($($name:literal: $shape:expr $(=> $support:ident $reason:expr)?,)*) => {
        Fields(&[$(Key {
            name: $name,
            shape: $shape,
            support: fields!(@support $($support $reason)?),
        },)*])
    };
    (@support) => { Support::Applied };
    (@support $support:ident $reason:expr) => { Support::$support($reason) };
}

const TEXT: Shape = Shape::Scalar(Scalar::Text);
const FLAG: Shape = Shape::Scalar(Scalar::Flag);
const INTEGER: Shape = Shape::Scalar(Scalar::Integer);
const NUMBER: Shape = Shape::Scalar(Scalar::Number);
const SIZE: Shape = Shape::Scalar(Scalar::Size);
const DURATION: Shape = Shape::Scalar(Scalar::Duration);
const PATH: Shape = Shape::Scalar(Scalar::Path);
const VARIABLE: Shape = Shape::Scalar(Scalar::Variable);
const TEXTS: Shape = Set(&TEXT, |it| it.as_str().to_owned());
const TEXT_OR_TEXTS: Shape = Short(short::one_item, &TEXTS);
const PATHS: Shape = Short(short::one_item, &List(&PATH));
const OPTIONS: Shape = Named(&Whole(&Shape::Scalar(Scalar::Label)));
const LABELS: Shape = Short(short::pairs, &OPTIONS);
const ENVIRONMENT: Shape = Short(
    short::pairs,
    &Named(&Whole(&Shape::Scalar(Scalar::Inherited))),
);
const COMMAND: Shape = Whole(&Short(short::command, &List(&TEXT)));
const HOSTS: Shape = Short(short::hosts, &Named(&TEXT_OR_TEXTS));
const LIMIT: Shape = fields! { "hard": Required(&INTEGER), "soft": Required(&INTEGER), };
const ULIMITS: Shape = Named(&Whole(&IntegerOr(LIMIT.keys())));

const fn choice(words: &'static [&'static str]) -> Shape {
    Shape::Scalar(Scalar::Choice(words))
}

const WINDOWS: &str = "it is for Windows";
const BUILDKIT: &str = "it needs BuildKit; build and push the image first";
const NO_CACHE: &str = "builds use the cache of the node";
const NO_ATTESTATION: &str = "builds make no attestations";
const NO_HOOKS: &str = "tasks have no hooks; use the entrypoint, or a service that others wait for";
const NO_MODELS: &str = "netd runs no models; run a model server as a service";
const NO_REAL_TIME: &str = "tasks get no real-time CPU budget";
const FIXED_ADDRESS: &str = "managers choose the addresses of tasks; dial the service's name";
const FIXED_MAC: &str = "the MAC address of a task follows from its IP address";
const ONE_GATEWAY: &str = "tasks reach the outside through their node, not through a network";
const NO_OPTIONS: &str = "the driver has no such options";
const DESCRIPTION: &str = "published ports have no description";

pub(crate) const PROJECT: Shape = fields! {
    "configs": Named(&Short(short::external, &CONFIG)),
    "include": List(&Short(|reader, it| short::field(reader, it, "path"), &INCLUDE)),
    "models": Named(&MODEL) => Refused NO_MODELS,
    "name": TEXT,
    "networks": Named(&Short(short::external, &NETWORK)),
    "secrets": Named(&Short(short::external, &SECRET)),
    "services": SERVICES,
    "version": TEXT,
    "volumes": Named(&Short(short::external, &VOLUME)),
};

pub(crate) const SERVICES: Shape = Named(&SERVICE);

pub(crate) const SERVICE: Shape = fields! {
    "annotations": LABELS,
    "attach": FLAG => Warned "a deploy shows no output of services",
    "blkio_config": BLOCK_IO,
    "build": Short(|reader, it| short::field(reader, it, "context"), &BUILD),
    "cap_add": TEXTS,
    "cap_drop": TEXTS,
    "cgroup": choice(&["host", "private"]),
    "cgroup_parent": TEXT => Warned "tasks are in netd's own cgroup",
    "command": COMMAND,
    "configs": Set(&DATA_USE, |it| target_in("", it)),
    "container_name": TEXT,
    "cpu_count": INTEGER => Warned WINDOWS,
    "cpu_percent": NUMBER => Warned WINDOWS,
    "cpu_period": INTEGER,
    "cpu_quota": INTEGER,
    "cpu_rt_period": TEXT => Warned NO_REAL_TIME,
    "cpu_rt_runtime": TEXT => Warned NO_REAL_TIME,
    "cpu_shares": INTEGER,
    "cpus": NUMBER,
    "cpuset": TEXT,
    "credential_spec": fields! { "config": TEXT, "file": TEXT, "registry": TEXT, } => Warned WINDOWS,
    "depends_on": Short(short::dependencies, &Named(&DEPENDENCY)),
    "deploy": DEPLOY,
    "develop": fields! { "watch": List(&WATCH), } => Warned "it is for `docker compose watch`",
    "device_cgroup_rules": TEXTS,
    "devices": Set(&Short(short::device, &DEVICE), |it| target_in("", it)),
    "dns": TEXT_OR_TEXTS,
    "dns_opt": TEXTS,
    "dns_search": TEXT_OR_TEXTS,
    "domainname": TEXT,
    "entrypoint": COMMAND,
    "env_file": Short(short::one_item, &Set(&ENV_FILE, |it| it["path"].as_str().to_owned())),
    "environment": ENVIRONMENT,
    "expose": TEXTS,
    "extends": Short(|reader, it| short::field(reader, it, "service"), &fields! { "file": PATH, "service": TEXT, }),
    "external_links": TEXTS => Warned "services on a shared network reach each other by their own names",
    "extra_hosts": HOSTS,
    "gpus": Short(short::gpus, &List(&DEVICE_REQUEST)),
    "group_add": TEXTS,
    "healthcheck": HEALTH,
    "hostname": TEXT,
    "image": TEXT,
    "init": FLAG,
    "ipc": TEXT,
    "isolation": TEXT => Warned WINDOWS,
    "label_file": PATHS,
    "labels": LABELS,
    "links": TEXTS,
    "logging": fields! { "driver": TEXT, "options": OPTIONS, },
    "mac_address": TEXT => Warned FIXED_MAC,
    "mem_limit": SIZE,
    "mem_reservation": SIZE,
    "mem_swappiness": SIZE,
    "memswap_limit": SIZE,
    "models": Short(short::names, &Named(&fields! { "endpoint_var": TEXT, "model_var": TEXT, })) => Refused NO_MODELS,
    "network_mode": TEXT,
    "networks": Short(short::names, &Named(&NETWORK_USE)),
    "oom_kill_disable": FLAG => Warned "cgroup v2 cannot exempt a task from the OOM killer",
    "oom_score_adj": INTEGER,
    "pid": TEXT,
    "pids_limit": INTEGER,
    "platform": TEXT,
    "ports": Short(short::ports, &Set(&PORT, port_identity)),
    "post_start": List(&HOOK) => Refused NO_HOOKS,
    "pre_start": Any => Refused NO_HOOKS,
    "pre_stop": List(&HOOK) => Refused NO_HOOKS,
    "privileged": FLAG,
    "profiles": TEXTS,
    "provider": fields! { "options": Any, "type": TEXT, } => Refused "netd runs no plugins of Docker Compose",
    "pull_policy": TEXT,
    "pull_refresh_after": TEXT => Warned "images are looked up only by a deploy",
    "read_only": FLAG,
    "restart": TEXT,
    "runtime": TEXT => Refused "each node chooses its runtime; request GPUs with `gpus`",
    "scale": INTEGER,
    "secrets": Set(&DATA_USE, |it| target_in("/run/secrets", it)),
    "security_opt": TEXTS,
    "shm_size": SIZE,
    "stdin_open": FLAG,
    "stop_grace_period": DURATION,
    "stop_signal": TEXT,
    "storage_opt": OPTIONS => Warned "the root file system of a task has no options",
    "sysctls": LABELS,
    "tmpfs": TEXT_OR_TEXTS,
    "tty": FLAG,
    "ulimits": ULIMITS,
    "use_api_socket": FLAG => Refused "set the label netd.api, or mount /var/run/docker.sock",
    "user": TEXT,
    "userns_mode": TEXT,
    "uts": TEXT,
    "volumes": Set(&Short(short::mount, &MOUNT), |it| target_in("", it)),
    "volumes_from": TEXTS => Refused "mount the same named volume in both services",
    "working_dir": TEXT,
};

const BLOCK_RATES: Shape = List(&fields! { "path": Required(&TEXT), "rate": Required(&SIZE), });

const BLOCK_IO: Shape = fields! {
    "device_read_bps": BLOCK_RATES,
    "device_read_iops": BLOCK_RATES,
    "device_write_bps": BLOCK_RATES,
    "device_write_iops": BLOCK_RATES,
    "weight": INTEGER,
    "weight_device": List(&fields! { "path": Required(&TEXT), "weight": Required(&INTEGER), }),
};

const BUILD: Shape = fields! {
    "additional_contexts": LABELS => Refused BUILDKIT,
    "args": ENVIRONMENT,
    "cache_from": TEXTS => Warned NO_CACHE,
    "cache_to": TEXTS => Warned NO_CACHE,
    "context": Shape::Scalar(Scalar::Context),
    "dockerfile": TEXT,
    "dockerfile_inline": TEXT,
    "entitlements": TEXTS => Refused BUILDKIT,
    "extra_hosts": HOSTS,
    "isolation": TEXT => Warned WINDOWS,
    "labels": LABELS,
    "network": TEXT,
    "no_cache": FLAG,
    "no_cache_filter": TEXT_OR_TEXTS => Refused BUILDKIT,
    "platforms": TEXTS,
    "privileged": FLAG => Refused BUILDKIT,
    "provenance": TEXT => Warned NO_ATTESTATION,
    "pull": FLAG,
    "sbom": TEXT => Warned NO_ATTESTATION,
    "secrets": List(&DATA_USE) => Refused BUILDKIT,
    "shm_size": SIZE,
    "ssh": Any => Refused BUILDKIT,
    "tags": TEXTS,
    "target": TEXT,
    "ulimits": ULIMITS,
};

const DATA_USE: Shape = Short(
    |reader, it| short::field(reader, it, "source"),
    &fields! {
        "gid": TEXT,
        "mode": Shape::Scalar(Scalar::Mode),
        "source": Required(&TEXT),
        "target": TEXT,
        "uid": TEXT,
    },
);

const DEPENDENCY: Shape = fields! {
    "condition": choice(&["service_started", "service_healthy", "service_completed_successfully"]),
    "required": FLAG,
    "restart": FLAG,
};

const DEPLOY: Shape = fields! {
    "endpoint_mode": choice(&["vip", "dnsrr"]),
    "labels": LABELS,
    "mode": choice(&["replicated", "global", "replicated-job", "global-job"]),
    "placement": fields! {
        "constraints": List(&TEXT),
        "max_replicas_per_node": INTEGER,
        "preferences": List(&fields! { "spread": Required(&TEXT), }),
    },
    "replicas": INTEGER,
    "resources": fields! {
        "limits": fields! { "cpus": NUMBER, "memory": SIZE, "pids": INTEGER, },
        "reservations": fields! {
            "cpus": NUMBER,
            "devices": List(&DEVICE_REQUEST),
            "generic_resources": List(&fields! {
                "discrete_resource_spec": Required(&fields! { "kind": Required(&TEXT), "value": INTEGER, }),
            }),
            "memory": SIZE,
        },
    },
    "restart_policy": fields! { "condition": TEXT, "delay": DURATION, "max_attempts": INTEGER, "window": DURATION, },
    "rollback_config": UPDATE,
    "update_config": UPDATE,
};

const UPDATE: Shape = fields! {
    "delay": DURATION,
    "failure_action": choice(&["pause", "continue", "rollback"]),
    "max_failure_ratio": NUMBER,
    "monitor": DURATION,
    "order": choice(&["start-first", "stop-first"]),
    "parallelism": INTEGER,
};

const DEVICE: Shape = fields! { "permissions": TEXT, "source": Required(&TEXT), "target": TEXT, };

const DEVICE_REQUEST: Shape = fields! {
    "capabilities": TEXTS,
    "count": Shape::Scalar(Scalar::Count),
    "device_ids": TEXTS,
    "driver": TEXT,
    "options": LABELS => Warned NO_OPTIONS,
};

const ENV_FILE: Shape = Short(
    |reader, it| short::field(reader, it, "path"),
    &fields! {
        "format": choice(&["raw"]),
        "path": Required(&PATH),
        "required": FLAG,
    },
);

const HEALTH: Shape = fields! {
    "disable": FLAG,
    "interval": DURATION,
    "retries": INTEGER,
    "start_interval": DURATION,
    "start_period": DURATION,
    "test": Whole(&Short(short::health_test, &List(&TEXT))),
    "timeout": DURATION,
};

const HOOK: Shape = fields! {
    "command": COMMAND,
    "environment": ENVIRONMENT,
    "privileged": FLAG,
    "user": TEXT,
    "working_dir": TEXT,
};

const WATCH: Shape = fields! {
    "action": TEXT,
    "exec": HOOK,
    "ignore": TEXT_OR_TEXTS,
    "include": TEXT_OR_TEXTS,
    "initial_sync": FLAG,
    "path": PATH,
    "target": TEXT,
};

const NETWORK_USE: Shape = fields! {
    "aliases": TEXTS,
    "driver_opts": OPTIONS => Warned NO_OPTIONS,
    "gw_priority": INTEGER => Warned ONE_GATEWAY,
    "interface_name": TEXT => Warned "interfaces are named eth0, eth1 and so on",
    "ipv4_address": TEXT,
    "ipv6_address": TEXT,
    "link_local_ips": TEXTS => Refused FIXED_ADDRESS,
    "mac_address": TEXT => Warned FIXED_MAC,
    "priority": INTEGER,
};

const PORT: Shape = fields! {
    "app_protocol": TEXT => Warned DESCRIPTION,
    "host_ip": TEXT,
    "mode": choice(&["ingress", "host"]),
    "name": TEXT => Warned DESCRIPTION,
    "protocol": TEXT,
    "published": TEXT,
    "target": Required(&INTEGER),
};

const MOUNT: Shape = fields! {
    "bind": fields! {
        "create_host_path": FLAG,
        "propagation": TEXT,
        "recursive": choice(&["enabled", "disabled", "writable", "readonly"]),
        "selinux": choice(&["z", "Z"]) => Warned "netd sets no SELinux labels",
    },
    "consistency": TEXT => Warned "it is for Docker Desktop",
    "image": fields! { "subpath": TEXT, } => Refused "images cannot be mounted",
    "read_only": FLAG,
    "source": TEXT,
    "target": Required(&TEXT),
    "tmpfs": fields! { "mode": Shape::Scalar(Scalar::ModeNumber), "size": SIZE, },
    "type": Required(&choice(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    "volume": fields! { "labels": LABELS, "nocopy": FLAG, "subpath": TEXT, },
};

const INCLUDE: Shape = fields! { "env_file": PATHS, "path": PATHS, "project_directory": PATH, };

const SUBNET: Shape = fields! {
    "aux_addresses": OPTIONS => Refused "an overlay network reserves no addresses; exclude them by ip_range",
    "gateway": TEXT,
    "ip_range": TEXT,
    "subnet": Required(&TEXT),
};

const NETWORK: Shape = fields! {
    "attachable": FLAG,
    "driver": TEXT,
    "driver_opts": OPTIONS,
    "enable_ipv4": FLAG,
    "enable_ipv6": FLAG,
    "external": FLAG,
    "internal": FLAG,
    "ipam": fields! {
        "config": Set(&SUBNET, |it| it["subnet"].as_str().to_owned()),
        "driver": TEXT,
        "options": OPTIONS => Warned NO_OPTIONS,
    },
    "labels": LABELS,
    "name": TEXT,
};

const VOLUME: Shape = fields! {
    "driver": TEXT,
    "driver_opts": OPTIONS,
    "external": FLAG,
    "labels": LABELS,
    "name": TEXT,
};

const NO_SECRET_DRIVERS: &str = "netd has no plugins for secrets";

const SECRET: Shape = fields! {
    "driver": TEXT => Refused NO_SECRET_DRIVERS,
    "driver_opts": OPTIONS => Refused NO_SECRET_DRIVERS,
    "environment": VARIABLE,
    "external": FLAG,
    "file": PATH,
    "labels": LABELS,
    "name": TEXT,
    "template_driver": choice(&["golang"]),
};

const CONFIG: Shape = fields! {
    "content": TEXT,
    "environment": VARIABLE,
    "external": FLAG,
    "file": PATH,
    "labels": LABELS,
    "name": TEXT,
    "template_driver": choice(&["golang"]),
};

const MODEL: Shape = fields! {
    "context_size": INTEGER,
    "model": TEXT,
    "name": TEXT,
    "runtime_flags": List(&TEXT),
};

/// The absolute path of a mount, device, secret or config in its container.
pub(crate) fn target_in(directory: &str, item: &Node) -> String {
    match item["target"].text().unwrap_or(item["source"].as_str()) {
        path if path.starts_with('/') => path.to_owned(),
        name => format!("{directory}/{name}"),
    }
}

fn port_identity(port: &Node) -> String {
    let address = port["host_ip"].text().unwrap_or("0.0.0.0");
    let protocol = port["protocol"].text().unwrap_or("tcp");
    let (published, target) = (port["published"].as_str(), port["target"].integer());
    format!("{address} {published} {target:?} {protocol}")
}

/// Names of services and networks are one label of DNS.
pub(crate) fn dns_label(name: &str) -> String {
    name.replace('.', "-")
        .trim_end_matches(['-', '_'])
        .to_owned()
}
