//! The programs that labs, tests and benchmarks need.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result, bail};

use super::apt;
use crate::process::find;
use crate::workspace::Workspace;

/// A program or an absolute path, or several with `|` of which one is enough, and its Debian package.
pub(super) type Tool = (&'static str, &'static str);

/// Programs for labs and the demo, whose nodes run containers, beside those of [`CORE`].
pub(super) const LAB: &[Tool] = &[
    ("busybox", "busybox-static"),
    ("curl", "curl"),
    ("ethtool", "ethtool"),
    ("openssl", "openssl"),
    ("restic", "restic"),
    ("rsync", "rsync"),
    ("runc|crun", "runc"),
    ("strip", "binutils"),
];

/// The programs of `examples/shop`, for the demo and for tests.
pub(super) const SHOP: &[Tool] = &[NGINX, ("pg_ctlcluster", "postgresql")];

/// Programs for all tests that use the network.
pub(super) const CORE: &[Tool] = &[
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("nsenter", "util-linux"),
    ("ping", "iputils-ping"),
    ("sysctl", "procps"),
];

/// Further programs for the default run of the tests.
pub(super) const TESTS: &[Tool] = &[
    ("buildah", "buildah"),
    ("catatonit", "catatonit"),
    ("crun", "crun"),
    DIG,
    DOCKERD,
    ("git", "git"),
    ("iptables-legacy", "iptables"),
    ("musl-gcc", "musl-tools"),
    REGISTRY,
    ("runc", "runc"),
    SKOPEO,
];

/// Further programs for the labs outside the default run, beside those of [`SHOP`].
pub(super) const ALL_LABS: &[Tool] = &[
    ("bird", "bird2"),
    ("cfssl", "golang-cfssl"),
    ETCD,
    ("faketime", "faketime"),
    HAPROXY,
    ("mariadb-dump", "mariadb-client"),
    ("mariadbd", "mariadb-server-core"),
    ("redis-server", "redis-server"),
    ("xz", "xz-utils"),
    (
        "/usr/share/keyrings/debian-archive-keyring.gpg",
        "debian-archive-keyring",
    ),
    ("/usr/share/java/zookeeper.jar", "zookeeper"),
];

/// Programs for emulating a machine and creating its image.
pub(super) const MACHINE: &[Tool] = &[
    ("cpio", "cpio"),
    ("depmod", "kmod"),
    ("mke2fs", "e2fsprogs"),
    ("mmdebstrap", "mmdebstrap"),
    ("ps", "procps"),
    ("qemu-system-aarch64", "qemu-system-arm"),
    ("qemu-system-x86_64", "qemu-system-x86"),
];

/// Programs for comparison, by the beginning of the benchmark's name.
const PEERS: &[(&str, &[Tool])] = &[
    ("api", &[DOCKERD]),
    ("backup", &[("mkfs.xfs", "xfsprogs")]),
    (
        "dns",
        &[
            DIG,
            ("dnsmasq", "dnsmasq-base"),
            ("dnsperf", "dnsperf"),
            ("unbound", "unbound"),
        ],
    ),
    ("failover", &[("keepalived", "keepalived")]),
    ("ingress", &[HAPROXY, ("ufw", "ufw")]),
    ("migrate", &[DOCKERD]),
    ("observe", &[CHROMIUM]),
    (
        "proxy",
        &[("h2load", "nghttp2-client"), HAPROXY, NGINX, ("wrk", "wrk")],
    ),
    ("pull", &[REGISTRY, SKOPEO, ("umoci", "umoci")]),
    ("raft", &[ETCD]),
    ("run", &[DOCKERD]),
    ("stack", &[DOCKERD]),
    ("vip", &[HAPROXY]),
];

pub(super) const CHROMIUM: Tool = ("chromium", "chromium");
const DIG: Tool = ("dig", "bind9-dnsutils");
const DOCKERD: Tool = ("dockerd", "docker.io");
const ETCD: Tool = ("etcd", "etcd-server");
const HAPROXY: Tool = ("haproxy", "haproxy");
const NGINX: Tool = ("nginx", "nginx");
const REGISTRY: Tool = ("docker-registry", "docker-registry");
const SKOPEO: Tool = ("skopeo", "skopeo");

/// The programs for the benchmarks that `arguments` name, or for all.
pub(super) fn peers(arguments: &[String]) -> Vec<Tool> {
    let mut tools = of_benchmarks(PEERS, arguments);
    let profiles = arguments.iter().any(|word| word == "--profile");
    tools.extend(profiles.then_some(("perf", "linux-perf")));
    tools
}

/// The entries of `table` for the benchmarks that `arguments` name, or for all.
pub(super) fn of_benchmarks<T: Copy>(table: &[(&str, &[T])], arguments: &[String]) -> Vec<T> {
    let is_name = |word: &&String| word.starts_with(char::is_alphabetic);
    let names: Vec<_> = arguments.iter().filter(is_name).collect();
    let is_named = |peer: &str| names.is_empty() || names.iter().any(|name| name.starts_with(peer));
    let named = table.iter().filter(|(peer, _)| is_named(peer));
    named.flat_map(|(_, tools)| tools.iter().copied()).collect()
}

/// Whether `tools` have Docker's daemon, which is used by its client.
pub(super) fn has_dockerd(tools: &[Tool]) -> bool {
    tools.contains(&DOCKERD)
}

/// Installs missing programs.
///
/// # Errors
/// Without root privileges, without apt, or when a program is still missing afterwards.
pub(super) fn ensure(tools: &[Tool]) -> Result<()> {
    let own = fs::metadata("/proc/self").context("read the owner of /proc/self")?;
    if own.uid() != 0 {
        bail!("needs root, for network namespaces and eBPF programs");
    }
    let missing = || missing(tools, |program| find(program).is_some());
    if !missing().is_empty() {
        apt::install(&missing())?;
    }
    if !missing().is_empty() {
        let packages = missing().join(", ");
        bail!("programs of {packages} are still missing after the installation");
    }
    Ok(())
}

/// Unpacks Docker's client into the checkout if the machine has none.
///
/// # Errors
/// When no package has it.
pub(super) fn ensure_docker_client(workspace: &Workspace) -> Result<()> {
    if find("docker").is_some() {
        return Ok(());
    }
    // Before Debian 13, one package has the client and the daemon.
    let packages = ["docker-cli", "docker.io"];
    apt::unpack(&packages, "usr/bin/docker", &workspace.tools())
}

/// The packages of missing programs, sorted and unique.
fn missing(tools: &[Tool], is_there: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let absent = tools.iter().filter(|it| !it.0.split('|').any(&is_there));
    let packages: BTreeSet<_> = absent.map(|(_, package)| *package).collect();
    packages.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_packages_are_installed() {
        let tools = [("gone|there", "a"), ("gone", "b"), ("gone-too", "b")];
        assert_eq!(missing(&tools, |program| program == "there"), ["b"]);
        assert!(missing(&tools, |_| true).is_empty());
    }

    #[test]
    fn benchmarks_get_their_own_peers_only() {
        let of = |words: &[&str]| peers(&words.iter().map(|&it| it.into()).collect::<Vec<_>>());
        assert!(of(&["restart", "--json"]).is_empty());
        assert_eq!(of(&["ingress-rr"]), [HAPROXY, ("ufw", "ufw")]);
        assert!(has_dockerd(&of(&["--rounds", "3"])));
    }
}
