//! The treatment of each field of each request with a JSON body. Tests hold it against Docker's description of the API, and against
//! the handlers.

use super::Rule;
use super::Treatment::{Applied, Map, Met, Object, Refused, Unless, Warned};

/// The fields of a `POST` to a route.
pub(super) fn of(route: &str) -> Option<&'static [&'static [Rule]]> {
    Some(match route {
        "/containers/create" => &[CONTAINER],
        "/containers/{name}/update" => &[RESOURCES, UPDATE],
        "/containers/{name}/exec" => &[EXEC],
        "/exec/{id}/start" => &[&[Rule("Detach Tty ConsoleSize", Applied)]],
        "/commit" => &[COMMIT],
        "/auth" => &[AUTH],
        "/volumes/create" => &[VOLUME],
        "/networks/create" => &[NETWORK],
        "/networks/{name}/connect" => &[CONNECT],
        "/networks/{name}/disconnect" => &[&[Rule("Container", Applied), Rule("Force", Met)]],
        "/nodes/{name}/update" => &[&[Rule("Name Labels Role Availability", Applied)]],
        "/swarm/init" => &[PLACE, INIT],
        "/swarm/join" => &[PLACE, &[Rule("RemoteAddrs JoinToken", Applied)]],
        "/swarm/update" => &[SWARM],
        "/swarm/unlock" => &[&[Rule("UnlockKey", Applied)]],
        "/services/create" | "/services/{name}/update" => &[SERVICE],
        "/secrets/create" | "/secrets/{name}/update" => &[DATA],
        "/configs/create" | "/configs/{name}/update" => &[DATA],
        _ => return None,
    })
}

const WINDOWS: &str = "it is for Windows";
const NO_PLUGINS: &str = "there are no plugins";

const CONTAINER: &[Rule] = &[
    Rule(
        "Hostname Domainname User Tty OpenStdin StdinOnce Env Cmd Entrypoint Image WorkingDir Labels",
        Applied,
    ),
    Rule(
        "ExposedPorts Volumes NetworkDisabled MacAddress StopSignal StopTimeout",
        Applied,
    ),
    // A client names the streams when it attaches.
    Rule("AttachStdin AttachStdout AttachStderr ArgsEscaped", Met),
    Rule("OnBuild Shell", Warned("it is for builds")),
    Rule("Healthcheck", Object(&[HEALTH])),
    Rule("HostConfig", Object(&[RESOURCES, HOST])),
    Rule(
        "NetworkingConfig",
        Object(&[&[Rule("EndpointsConfig", Map(&[ENDPOINT]))]]),
    ),
];

const HEALTH: &[Rule] = &[Rule(
    "Test Interval Timeout Retries StartPeriod StartInterval",
    Applied,
)];

/// Shared by the creation and the update of a container.
const RESOURCES: &[Rule] = &[
    Rule(
        "Memory MemoryReservation MemorySwap MemorySwappiness PidsLimit BlkioWeight",
        Applied,
    ),
    Rule(
        "NanoCpus CpuPeriod CpuQuota CpuShares CpusetCpus CpusetMems",
        Applied,
    ),
    Rule(
        "BlkioWeightDevice",
        Object(&[&[Rule("Path Weight", Applied)]]),
    ),
    Rule(
        "BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps",
        Object(&[&[Rule("Path Rate", Applied)]]),
    ),
    Rule(
        "RestartPolicy",
        Object(&[&[Rule("Name MaximumRetryCount", Applied)]]),
    ),
    Rule(
        "CgroupParent Cgroup",
        Warned("each container has a cgroup of its own below netd's"),
    ),
    Rule(
        "CpuRealtimePeriod CpuRealtimeRuntime",
        Warned("containers get no real-time budget"),
    ),
    Rule(
        "OomKillDisable",
        Warned("a container without memory is killed, never frozen"),
    ),
    Rule(
        "KernelMemory KernelMemoryTCP",
        Warned("the kernel's memory counts toward Memory"),
    ),
    Rule("CpuCount CpuPercent", Warned(WINDOWS)),
    Rule(
        "IOMaximumIOps IOMaximumBandwidth",
        Refused("it is for Windows; use the limits of block devices"),
    ),
];

const UPDATE: &[Rule] = &[
    Rule(
        "Ulimits",
        Refused("it cannot change; create the container again"),
    ),
    Rule(
        "Devices DeviceRequests DeviceCgroupRules Init",
        Warned("it cannot change"),
    ),
];

const HOST: &[Rule] = &[
    Rule(
        "Binds Tmpfs VolumesFrom VolumeDriver ShmSize ReadonlyRootfs MaskedPaths ReadonlyPaths",
        Applied,
    ),
    Rule(
        "NetworkMode PublishAllPorts Links Dns DnsOptions DnsSearch ExtraHosts",
        Applied,
    ),
    Rule(
        "IpcMode PidMode UTSMode CgroupnsMode Privileged CapAdd CapDrop SecurityOpt GroupAdd DeviceCgroupRules",
        Applied,
    ),
    Rule(
        "AutoRemove Init OomScoreAdj Sysctls Runtime Annotations ConsoleSize",
        Applied,
    ),
    Rule("ContainerIDFile", Met),
    Rule("Mounts", Object(&[MOUNT])),
    Rule("Ulimits", Object(&[ULIMIT])),
    Rule("LogConfig", Object(&[&[Rule("Type Config", Applied)]])),
    Rule("PortBindings", Map(&[&[Rule("HostIp HostPort", Applied)]])),
    Rule(
        "Devices",
        Object(&[&[Rule(
            "PathOnHost PathInContainer CgroupPermissions",
            Applied,
        )]]),
    ),
    Rule("DeviceRequests", Object(&[DEVICE_REQUEST])),
    Rule("StorageOpt", Refused("the root file system has no quota")),
    Rule(
        "UsernsMode",
        Unless("\"host\"", &Refused("containers have the host's users")),
    ),
    ISOLATION,
];

const ISOLATION: Rule = Rule("Isolation", Unless("\"default\"", &Refused(WINDOWS)));

const ULIMIT: &[Rule] = &[Rule("Name Soft Hard", Applied)];

const DEVICE_REQUEST: &[Rule] = &[
    Rule("Driver Count DeviceIDs", Applied),
    // A CDI device has all capabilities of its driver.
    Rule("Capabilities", Met),
    Rule("Options", Warned("CDI devices have no options")),
];

const MOUNT: &[Rule] = &[
    Rule("Type Source Target ReadOnly", Applied),
    // Mounts are always consistent on Linux.
    Rule("Consistency", Met),
    Rule(
        "BindOptions",
        Object(&[&[Rule(
            "Propagation NonRecursive CreateMountpoint ReadOnlyNonRecursive ReadOnlyForceRecursive",
            Applied,
        )]]),
    ),
    Rule(
        "VolumeOptions",
        Object(&[&[
            Rule("NoCopy Labels Subpath", Applied),
            Rule("DriverConfig", Object(&[DRIVER])),
        ]]),
    ),
    Rule(
        "TmpfsOptions",
        Object(&[&[Rule("SizeBytes Mode Options", Applied)]]),
    ),
    Rule("ImageOptions", Refused("images cannot be mounted")),
    Rule("ClusterOptions", Refused(NO_PLUGINS)),
];

const DRIVER: &[Rule] = &[Rule("Name Options", Applied)];

const ENDPOINT: &[Rule] = &[
    Rule("Aliases Links MacAddress", Applied),
    Rule(
        "IPAMConfig",
        Object(&[&[Rule("IPv4Address IPv6Address LinkLocalIPs", Applied)]]),
    ),
    Rule("DriverOpts", Warned("interfaces have no options")),
    Rule(
        "GwPriority",
        Warned("the default route does not depend on the networks"),
    ),
    // Clients send back what they have read.
    Rule(
        "NetworkID EndpointID Gateway IPAddress IPPrefixLen IPv6Gateway GlobalIPv6Address GlobalIPv6PrefixLen DNSNames",
        Met,
    ),
];

const EXEC: &[Rule] = &[
    Rule(
        "AttachStdin AttachStdout AttachStderr ConsoleSize DetachKeys Tty Env Cmd Privileged User WorkingDir",
        Applied,
    ),
    // Clients repeat them from the path and from the start.
    Rule("Container Detach", Met),
];

const COMMIT: &[Rule] = &[
    Rule(
        "Hostname Domainname AttachStdin AttachStdout AttachStderr Tty OpenStdin StdinOnce ArgsEscaped Image",
        Met,
    ),
    Rule("NetworkDisabled MacAddress StopTimeout", Met),
    Rule(
        "User ExposedPorts Env Cmd Volumes WorkingDir Entrypoint OnBuild Labels StopSignal Shell Healthcheck",
        Warned("use the parameter changes"),
    ),
];

const AUTH: &[Rule] = &[
    Rule("username password serveraddress identitytoken", Applied),
    Rule("email auth", Met),
];

const VOLUME: &[Rule] = &[
    Rule("Name Driver DriverOpts Labels", Applied),
    Rule("ClusterVolumeSpec", Refused(NO_PLUGINS)),
];

const NETWORK: &[Rule] = &[
    Rule(
        "Name Driver Scope Internal Attachable Ingress ConfigOnly EnableIPv4 EnableIPv6 Options Labels",
        Applied,
    ),
    // Names are always unique.
    Rule("CheckDuplicate", Met),
    Rule("ConfigFrom", Refused("no network is only a configuration")),
    Rule(
        "IPAM",
        Object(&[&[
            Rule("Driver Options", Applied),
            Rule("Config", Object(&[SUBNET])),
        ]]),
    ),
];

const SUBNET: &[Rule] = &[Rule("Subnet IPRange Gateway AuxiliaryAddresses", Applied)];

const CONNECT: &[Rule] = &[
    Rule("Container", Applied),
    Rule("EndpointConfig", Object(&[ENDPOINT])),
];

const PLACE: &[Rule] = &[Rule(
    "ListenAddr AdvertiseAddr DataPathAddr Availability",
    Applied,
)];

const INIT: &[Rule] = &[
    Rule(
        "DataPathPort DefaultAddrPool ForceNewCluster SubnetSize AutoLockManagers",
        Applied,
    ),
    Rule("Spec", Object(&[SWARM])),
];

const SWARM: &[Rule] = &[
    Rule("Name Labels", Applied),
    Rule(
        "Orchestration",
        Object(&[&[Rule("TaskHistoryRetentionLimit", Applied)]]),
    ),
    Rule("Raft", Object(&[RAFT])),
    Rule("Dispatcher", Object(&[&[Rule("HeartbeatPeriod", Applied)]])),
    Rule("CAConfig", Object(&[CA])),
    Rule(
        "EncryptionConfig",
        Object(&[&[Rule("AutoLockManagers", Applied)]]),
    ),
    Rule(
        "TaskDefaults",
        Warned("use the settings log_driver and log_options of each node"),
    ),
];

const OWN_LOG: &str = "the Raft log tunes itself";

const RAFT: &[Rule] = &[
    Rule("SnapshotInterval", Unless("10000", &Warned(OWN_LOG))),
    Rule("KeepOldSnapshots", Warned(OWN_LOG)),
    Rule(
        "LogEntriesForSlowFollowers",
        Unless("500", &Warned(OWN_LOG)),
    ),
    Rule("ElectionTick", Unless("10", &Warned(OWN_LOG))),
    Rule("HeartbeatTick", Unless("1", &Warned(OWN_LOG))),
];

const CA: &[Rule] = &[
    Rule(
        "NodeCertExpiry SigningCACert SigningCAKey ForceRotate",
        Applied,
    ),
    Rule("ExternalCAs", Object(&[EXTERNAL_CA])),
];

const EXTERNAL_CA: &[Rule] = &[
    Rule("URL", Applied),
    Rule(
        "Protocol",
        Unless("\"cfssl\"", &Refused("the only protocol is cfssl")),
    ),
    Rule("Options", Warned("cfssl has no options")),
    // The docker command line repeats `SigningCACert`.
    Rule("CACert", Met),
];

const DATA: &[Rule] = &[
    Rule("Name Labels Data", Applied),
    Rule("Driver", Refused(NO_PLUGINS)),
    Rule(
        "Templating",
        Object(&[&[
            Rule("Name", Applied),
            Rule("Options", Warned("templates have no options")),
        ]]),
    ),
];

const SERVICE: &[Rule] = &[
    Rule("Name Labels", Applied),
    Rule("TaskTemplate", Object(&[TASK])),
    Rule("Mode", Object(&[MODE])),
    Rule(
        "UpdateConfig RollbackConfig",
        Object(&[&[Rule(
            "Parallelism Delay FailureAction Monitor MaxFailureRatio Order",
            Applied,
        )]]),
    ),
    Rule("Networks", Object(&[ATTACHMENT])),
    Rule(
        "EndpointSpec",
        Object(&[&[Rule("Mode", Applied), Rule("Ports", Object(&[PORT]))]]),
    ),
];

const MODE: &[Rule] = &[
    Rule("Replicated", Object(&[&[Rule("Replicas", Applied)]])),
    Rule(
        "ReplicatedJob",
        Object(&[&[Rule("MaxConcurrent TotalCompletions", Applied)]]),
    ),
    Rule("Global GlobalJob", Applied),
];

const PORT: &[Rule] = &[Rule(
    "Name Protocol TargetPort PublishedPort PublishMode",
    Applied,
)];

const ATTACHMENT: &[Rule] = &[
    Rule("Target Aliases", Applied),
    Rule("DriverOpts", Warned("interfaces have no options")),
];

const TASK: &[Rule] = &[
    Rule("ForceUpdate Runtime", Applied),
    Rule("ContainerSpec", Object(&[TASK_CONTAINER])),
    Rule("Resources", Object(&[TASK_RESOURCES])),
    Rule(
        "RestartPolicy",
        Object(&[&[Rule("Condition Delay MaxAttempts Window", Applied)]]),
    ),
    Rule("Placement", Object(&[PLACEMENT])),
    Rule("Networks", Object(&[ATTACHMENT])),
    Rule("LogDriver", Object(&[DRIVER])),
    Rule(
        "PluginSpec NetworkAttachmentSpec",
        Refused("services run containers only"),
    ),
];

const TASK_RESOURCES: &[Rule] = &[
    Rule("SwapBytes MemorySwappiness", Applied),
    Rule(
        "Limits",
        Object(&[&[Rule("NanoCPUs MemoryBytes Pids", Applied)]]),
    ),
    Rule(
        "Reservations",
        Object(&[&[
            Rule("NanoCPUs MemoryBytes", Applied),
            Rule("GenericResources", Object(&[GENERIC])),
        ]]),
    ),
];

const GENERIC: &[Rule] = &[
    Rule(
        "DiscreteResourceSpec",
        Object(&[&[Rule("Kind Value", Applied)]]),
    ),
    Rule(
        "NamedResourceSpec",
        Refused("a task reserves a number of resources, and its node chooses them"),
    ),
];

const PLACEMENT: &[Rule] = &[
    Rule("Constraints MaxReplicas", Applied),
    Rule(
        "Preferences",
        Object(&[&[Rule(
            "Spread",
            Object(&[&[Rule("SpreadDescriptor", Applied)]]),
        )]]),
    ),
    Rule("Platforms", Object(&[&[Rule("Architecture OS", Applied)]])),
];

const TASK_CONTAINER: &[Rule] = &[
    Rule(
        "Image Labels Command Args Hostname Env Dir User Groups TTY OpenStdin ReadOnly StopSignal StopGracePeriod",
        Applied,
    ),
    Rule(
        "Hosts OomScoreAdj Init Sysctls CapabilityAdd CapabilityDrop",
        Applied,
    ),
    Rule("Privileges", Object(&[PRIVILEGES])),
    Rule("Mounts", Object(&[MOUNT])),
    Rule("Healthcheck", Object(&[HEALTH])),
    Rule(
        "DNSConfig",
        Object(&[&[Rule("Nameservers Search Options", Applied)]]),
    ),
    Rule(
        "Secrets",
        Object(&[FILE, &[Rule("SecretID SecretName", Applied)]]),
    ),
    Rule(
        "Configs",
        Object(&[
            FILE,
            &[
                Rule("ConfigID ConfigName", Applied),
                Rule("Runtime", Warned(WINDOWS)),
            ],
        ]),
    ),
    Rule("Ulimits", Object(&[ULIMIT])),
    ISOLATION,
];

const FILE: &[Rule] = &[Rule(
    "File",
    Object(&[&[Rule("Name UID GID Mode", Applied)]]),
)];

const PRIVILEGES: &[Rule] = &[
    Rule("NoNewPrivileges", Applied),
    Rule("Seccomp", Object(&[&[Rule("Mode Profile", Applied)]])),
    Rule("AppArmor", Object(&[&[Rule("Mode", Applied)]])),
    Rule("CredentialSpec", Warned(WINDOWS)),
    Rule("SELinuxContext", Object(&[SELINUX])),
];

const SELINUX: &[Rule] = &[
    Rule("Disable", Met),
    // As dockerd without `--selinux-enabled`.
    Rule(
        "User Role Type Level",
        Warned("containers get no SELinux label"),
    ),
];
