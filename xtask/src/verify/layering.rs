//! Allowed dependencies between crates, and forbidden external ones: a crate is a permission.

use std::path::PathBuf;

use anyhow::Result;
use toml::Table;

use super::manifests::{self, Manifest};
use crate::workspace::Workspace;

/// The dependencies allowed for one of our crates.
struct Layer {
    package: &'static str,
    /// Our own crates, for tests as well. All tests may also use `netd-tier`.
    ours: &'static [&'static str],
    foreign: Foreign,
}

/// External crates; tests may use any.
enum Foreign {
    Only(&'static [&'static str]),
    /// All except these; an entry ending with `-` is a prefix.
    AllBut(&'static [&'static str]),
}

/// Sockets, files, clocks, random numbers and the kernel: forbidden for crates that only compute.
const SYSTEM: &[&str] = &[
    "axum",
    "aya",
    "chrono",
    "fastrand",
    "futures-",
    "getrandom",
    "hyper",
    "hyper-",
    "libc",
    "mio",
    "netlink-",
    "nix",
    "notify",
    "rand",
    "reqwest",
    "rtnetlink",
    "rustix",
    "socket2",
    "tempfile",
    "time",
    "tokio",
    "tokio-",
    "toml",
];

/// Forbidden for crates that get their connections from the caller.
const SOCKETS: &[&str] = &[
    "axum",
    "aya",
    "hyper",
    "hyper-",
    "netlink-",
    "rtnetlink",
    "socket2",
];

/// Access to the kernel's network and eBPF is reserved for `dataplane`.
const KERNEL: &[&str] = &["aya", "aya-", "netlink-", "rtnetlink"];

const LAYERS: &[Layer] = &[
    Layer {
        package: "netd-abi",
        ours: &[],
        foreign: Foreign::Only(&["aya"]),
    },
    Layer {
        package: "netd-ebpf",
        ours: &["netd-abi"],
        foreign: Foreign::Only(&["aya-ebpf"]),
    },
    Layer {
        package: "netd-model",
        ours: &[],
        foreign: Foreign::AllBut(SYSTEM),
    },
    Layer {
        package: "netd-mounts",
        ours: &[],
        foreign: Foreign::Only(&["rustix"]),
    },
    Layer {
        package: "netd-tick",
        ours: &[],
        foreign: Foreign::Only(&["tokio"]),
    },
    Layer {
        package: "netd-tier",
        ours: &[],
        foreign: Foreign::Only(&[]),
    },
    Layer {
        package: "netd-templates",
        ours: &[],
        foreign: Foreign::Only(&["gtmpl-ng", "regex", "serde_json"]),
    },
    Layer {
        package: "netd-formats",
        ours: &[],
        foreign: Foreign::Only(&["lz4_flex", "postcard", "serde", "thiserror"]),
    },
    Layer {
        package: "netd-gossip",
        ours: &["netd-model"],
        foreign: Foreign::AllBut(SYSTEM),
    },
    Layer {
        package: "netd-topology",
        ours: &["netd-gossip", "netd-model"],
        foreign: Foreign::AllBut(SYSTEM),
    },
    Layer {
        package: "netd-control",
        ours: &["netd-formats", "netd-model", "netd-templates"],
        foreign: Foreign::AllBut(SYSTEM),
    },
    Layer {
        package: "netd-raft",
        ours: &["netd-control", "netd-formats", "netd-model", "netd-tick"],
        foreign: Foreign::AllBut(SOCKETS),
    },
    Layer {
        package: "netd-rpc",
        ours: &[
            "netd-control",
            "netd-formats",
            "netd-model",
            "netd-raft",
            "netd-tick",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-swim",
        ours: &["netd-gossip", "netd-model"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-dataplane",
        ours: &["netd-abi", "netd-model", "netd-mounts", "netd-tick"],
        foreign: Foreign::AllBut(&["axum", "clap", "hyper", "hyper-", "openraft", "toml"]),
    },
    Layer {
        package: "netd-tunnel",
        ours: &[],
        // Netlink to configure the kernel's WireGuard, not its interfaces.
        foreign: Foreign::AllBut(&["aya", "aya-", "rtnetlink", "tokio"]),
    },
    Layer {
        package: "netd-proxy",
        ours: &["netd-model"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-api",
        ours: &["netd-model"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-docker",
        ours: &["netd-api", "netd-templates"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-ui",
        ours: &["netd-api"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-compose",
        ours: &["netd-api"],
        foreign: Foreign::AllBut(SYSTEM),
    },
    Layer {
        package: "netd-catalog",
        ours: &["netd-api", "netd-control", "netd-model"],
        foreign: Foreign::AllBut(SYSTEM),
    },
    Layer {
        package: "netd-shim",
        ours: &[],
        foreign: Foreign::Only(&[
            "anyhow",
            "flate2",
            "humantime",
            "nix",
            "rustix",
            "serde",
            "serde_json",
            "syslog",
            "tar",
        ]),
    },
    Layer {
        package: "netd-images",
        ours: &["netd-mounts"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-runtime",
        ours: &[
            "netd-images",
            "netd-model",
            "netd-mounts",
            "netd-shim",
            "netd-templates",
            "netd-tick",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-dns",
        ours: &[
            "netd-dataplane",
            "netd-gossip",
            "netd-model",
            "netd-topology",
            "netd-tick",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-agent",
        ours: &[
            "netd-dataplane",
            "netd-dns",
            "netd-gossip",
            "netd-model",
            "netd-swim",
            "netd-tick",
            "netd-topology",
        ],
        foreign: Foreign::AllBut(&[
            "axum",
            "aya",
            "aya-",
            "hyper",
            "hyper-",
            "netlink-",
            "rtnetlink",
        ]),
    },
    Layer {
        package: "netd-backup",
        ours: &["netd-api", "netd-mounts"],
        foreign: Foreign::AllBut(SOCKETS),
    },
    Layer {
        package: "netd-migrate",
        ours: &["netd-api", "netd-model", "netd-mounts"],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-workloads",
        ours: &[
            "netd-agent",
            "netd-api",
            "netd-backup",
            "netd-control",
            "netd-dataplane",
            "netd-gossip",
            "netd-images",
            "netd-model",
            "netd-mounts",
            "netd-proxy",
            "netd-runtime",
            "netd-topology",
        ],
        foreign: Foreign::AllBut(SOCKETS),
    },
    Layer {
        package: "netd-cluster-node",
        ours: &[
            "netd-agent",
            "netd-api",
            "netd-control",
            "netd-dataplane",
            "netd-formats",
            "netd-images",
            "netd-swim",
            "netd-model",
            "netd-mounts",
            "netd-workloads",
            "netd-raft",
            "netd-rpc",
            "netd-runtime",
            "netd-tunnel",
            "netd-topology",
            "netd-tick",
        ],
        foreign: Foreign::AllBut(SOCKETS),
    },
    Layer {
        package: "netd-api-server",
        ours: &[
            "netd-agent",
            "netd-migrate",
            "netd-tick",
            "netd-api",
            "netd-backup",
            "netd-catalog",
            "netd-control",
            "netd-dataplane",
            "netd-dns",
            "netd-docker",
            "netd-formats",
            "netd-gossip",
            "netd-images",
            "netd-swim",
            "netd-cluster-node",
            "netd-model",
            "netd-workloads",
            "netd-proxy",
            "netd-raft",
            "netd-rpc",
            "netd-runtime",
            "netd-tunnel",
            "netd-ui",
            "netd-topology",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd",
        ours: &[
            "netd-agent",
            "netd-api",
            "netd-catalog",
            "netd-dataplane",
            "netd-dns",
            "netd-docker",
            "netd-images",
            "netd-swim",
            "netd-cluster-node",
            "netd-model",
            "netd-workloads",
            "netd-api-server",
            "netd-tunnel",
            "netd-topology",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netctl",
        ours: &[
            "netd-api",
            "netd-compose",
            "netd-migrate",
            "netd-ui",
            "netd-templates",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "xtask",
        ours: &[],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-tests",
        ours: &[
            "netd-catalog",
            "netd-compose",
            "netd-control",
            "netd-dns",
            "netd-formats",
            "netd-gossip",
            "netd-images",
            "netd-model",
            "netd-proxy",
            "netd-raft",
            "netd-runtime",
            "netd-topology",
        ],
        foreign: Foreign::AllBut(KERNEL),
    },
    Layer {
        package: "netd-integration",
        ours: &[
            "netd-abi",
            "netd-api",
            "netd-control",
            "netd-dataplane",
            "netd-formats",
            "netd-model",
            "netd-workloads",
            "netd-raft",
            "netd-rpc",
            "netd-tests",
        ],
        foreign: Foreign::AllBut(&[]),
    },
    Layer {
        package: "netd-programs",
        ours: &[
            "netd-abi",
            "netd-dataplane",
            "netd-integration",
            "netd-model",
        ],
        foreign: Foreign::AllBut(&[]),
    },
    Layer {
        package: "netd-bench",
        ours: &[
            "netd-abi",
            "netd-control",
            "netd-dataplane",
            "netd-formats",
            "netd-gossip",
            "netd-integration",
            "netd-swim",
            "netd-model",
            "netd-workloads",
            "netd-proxy",
            "netd-raft",
            "netd-rpc",
            "netd-tests",
            "netd-topology",
        ],
        foreign: Foreign::AllBut(&[]),
    },
];

/// Checks the dependencies of every manifest.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let (manifests, shared) = manifests::read(workspace)?;
    let ours: Vec<&str> = manifests
        .iter()
        .map(|manifest| manifest.name.as_str())
        .collect();
    let wrong = manifests
        .iter()
        .flat_map(|manifest| violations(manifest, &shared, &ours))
        .collect();
    Ok(wrong)
}

fn violations(manifest: &Manifest, shared: &Table, ours: &[&str]) -> Vec<String> {
    let place: PathBuf = manifest.directory.join("Cargo.toml");
    let Some(layer) = LAYERS.iter().find(|layer| layer.package == manifest.name) else {
        return vec![format!(
            "{}: give it a layer in {}",
            place.display(),
            file!()
        )];
    };
    let mut wrong = Vec::new();
    for dependency in manifest.dependencies(shared) {
        let package = dependency.package.as_str();
        let allowed = if ours.contains(&package) {
            layer.ours.contains(&package) || dependency.dev && package == "netd-tier"
        } else {
            dependency.dev || layer.foreign.allows(package)
        };
        if !allowed {
            wrong.push(format!(
                "{}: {} may not depend on {package}",
                place.display(),
                manifest.name
            ));
        }
    }
    wrong
}

impl Foreign {
    fn allows(&self, package: &str) -> bool {
        match self {
            Self::Only(allowed) => allowed.contains(&package),
            Self::AllBut(refused) => !refused.iter().any(|pattern| {
                *pattern == package || (pattern.ends_with('-') && package.starts_with(pattern))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: &[&str] = &["netd-abi", "netd-model", "netd-dataplane", "netd-api"];

    fn of(package: &str, dependencies: &str) -> Vec<String> {
        let text = format!("[package]\nname = \"{package}\"\n{dependencies}");
        let manifest = Manifest::parse("x".into(), &text).unwrap();
        violations(&manifest, &Table::new(), OURS)
    }

    #[test]
    fn reversed_dependency_is_an_error() {
        assert!(of("netd-dataplane", "[dependencies]\nnetd-abi = \"1\"").is_empty());
        assert_eq!(
            of("netd-abi", "[dependencies]\nnetd-dataplane = \"1\"").len(),
            1
        );
        assert_eq!(
            of("netctl", "[dev-dependencies]\nnetd-model = \"1\"").len(),
            1
        );
    }

    #[test]
    fn pure_crates_may_use_the_system_in_tests_only() {
        assert_eq!(of("netd-model", "[dependencies]\ntokio = \"1\"").len(), 1);
        assert_eq!(
            of("netd-model", "[dependencies]\nfutures-util = \"1\"").len(),
            1
        );
        assert!(of("netd-model", "[dev-dependencies]\ntempfile = \"1\"").is_empty());
        assert!(of("netd-model", "[dependencies]\nipnetwork = \"1\"").is_empty());
    }

    #[test]
    fn unlisted_dependencies_are_errors() {
        assert!(of("netd-ebpf", "[dependencies]\naya-ebpf = \"1\"").is_empty());
        assert_eq!(of("netd-ebpf", "[dependencies]\nserde = \"1\"").len(), 1);
    }

    #[test]
    fn crate_without_a_layer_is_an_error() {
        assert_eq!(of("netd-new", "").len(), 1);
    }
}
