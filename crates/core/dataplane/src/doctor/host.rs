//! The kernel and its settings.

use std::fs;
use std::path::Path;

use super::{CheckInput, Finding};
use crate::kernel::{bpf, nft, requirements, sysctl};
use crate::lower::settings::{self, FORWARDING_V4, FORWARDING_V6, RESERVED_PORTS};

/// Usage in per cent from which a table counts as nearly full.
pub(super) const NEARLY_FULL: u64 = 80;

/// Privileges, kernel version and build options.
pub(super) fn kernel(_: &CheckInput) -> Vec<Finding> {
    let mut findings: Vec<Finding> = requirements::missing()
        .into_iter()
        .map(|problem| Finding::fail("kernel", "", problem.message, problem.needed))
        .collect();
    for (path, what, needed) in [
        (
            "/sys/kernel/btf/vmlinux",
            "the kernel has no BTF",
            "a kernel with CONFIG_DEBUG_INFO_BTF",
        ),
        (
            "/proc/sys/net/ipv6",
            "the kernel has no IPv6: addresses of that family cannot be used",
            "a kernel with CONFIG_IPV6, started without ipv6.disable=1",
        ),
    ] {
        if !Path::new(path).exists() {
            findings.push(Finding::warn("kernel", "", what, needed));
        }
    }
    if findings.is_empty() {
        let message = format!("Linux {} has what netd uses", requirements::release());
        findings.push(Finding::ok("kernel", "", message));
    }
    findings
}

/// The BPF and cgroup2 file systems.
pub(super) fn mounts(input: &CheckInput) -> Vec<Finding> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let path = input.bpffs.display().to_string();
    let bpffs = if bpf::is_mounted(&input.bpffs) {
        Finding::ok("bpf-file-system", &path, "mounted")
    } else {
        Finding::fail(
            "bpf-file-system",
            &path,
            "no BPF file system is mounted there: programs and tables cannot outlive netd",
            format!("mount -t bpf bpf {path}"),
        )
    };
    let cgroup = mounts.lines().find_map(|line| {
        let (place, kind) = line.split_once(" - ")?;
        let place = place.split(' ').nth(4)?;
        kind.starts_with("cgroup2 ").then_some(place)
    });
    let cgroup = match cgroup {
        Some(place) => Finding::ok("cgroup2", place, "mounted"),
        None => Finding::warn(
            "cgroup2",
            "",
            "no cgroup2 file system is mounted: VIPs cannot be translated at connect()",
            "mount -t cgroup2 none /sys/fs/cgroup",
        ),
    };
    vec![bpffs, cgroup]
}

/// Settings that slow down eBPF programs.
pub(super) fn jit(_: &CheckInput) -> Vec<Finding> {
    let is =
        |key: &str, value: &str| matches!(sysctl::read(key), Ok(Some(found)) if found == value);
    let mut findings = Vec::new();
    if is("net/core/bpf_jit_enable", "0") {
        findings.push(Finding::warn(
            "bpf-jit",
            "",
            "the BPF JIT compiler is off",
            "sysctl net.core.bpf_jit_enable=1",
        ));
    }
    if is("kernel/bpf_stats_enabled", "1") {
        findings.push(Finding::warn(
            "bpf-jit",
            "",
            "the kernel measures every run of a program, which costs tens of nanoseconds each",
            "sysctl kernel.bpf_stats_enabled=0 when it is not needed",
        ));
    }
    if findings.is_empty() {
        findings.push(Finding::ok("bpf-jit", "", "the BPF JIT compiler is on"));
    }
    findings
}

/// Whether the kernel forwards the traffic of tasks, and which other traffic.
pub(super) fn forwarding(input: &CheckInput) -> Vec<Finding> {
    let mut findings: Vec<Finding> = [("IPv4", FORWARDING_V4), ("IPv6", FORWARDING_V6)]
        .into_iter()
        .filter(|_| input.masquerade.is_none())
        .filter_map(|(family, key)| {
            let value = sysctl::read(key).ok().flatten()?;
            let name = key.replace('/', ".");
            Some(if value == "0" {
                Finding::fail(
                    "forwarding",
                    &name,
                    format!("the node does not forward {family}: tasks cannot reach the outside"),
                    format!("sysctl {name}=1, and find out who set it to 0: netd sets it to 1"),
                )
            } else {
                Finding::ok("forwarding", &name, format!("the node forwards {family}"))
            })
        })
        .collect();
    findings.extend(input.guard.as_deref().and_then(guarded));
    findings
}

/// The forwarding restriction on nodes that did not forward before netd.
fn guarded(table: &str) -> Option<Finding> {
    const RULE: &str = "the node forwards for tasks and for bridges of containers and virtual machines only, as \
                        it forwarded nothing before netd";
    let dropped = nft::dropped(table).ok()??;
    let about = format!("inet {table} guard");
    Some(if dropped == 0 {
        Finding::ok("forwarding", &about, RULE)
    } else {
        Finding::warn(
            "forwarding",
            &about,
            format!("{dropped} packets of others were dropped: {RULE}"),
            "`forwarding = \"all\"` in netd's settings, if it is to be a router for others; else find out who \
             sends through it",
        )
    })
}

/// Strict reverse-path filtering drops packets on asymmetric routes.
pub(super) fn rp_filter(input: &CheckInput) -> Vec<Finding> {
    let read = |link: &str| -> u32 {
        let value = sysctl::read(&format!("net/ipv4/conf/{link}/rp_filter"));
        let value = value.ok().flatten().and_then(|text| text.parse().ok());
        value.unwrap_or(0)
    };
    let several = input.uplinks.len() > 1;
    input
        .uplinks
        .keys()
        // The kernel uses the larger of the two.
        .map(|link| match read("all").max(read(link)) {
            1 if several => Finding::warn(
                "rp-filter",
                link,
                "strict reverse-path filtering drops traffic that is routed asymmetrically between uplinks",
                format!("sysctl net.ipv4.conf.{link}.rp_filter=2 (and conf.all not 1)"),
            ),
            1 => Finding::ok("rp-filter", link, "strict; there is one uplink only"),
            2 => Finding::ok("rp-filter", link, "loose"),
            _ => Finding::ok("rp-filter", link, "off"),
        })
        .collect()
}

/// netd's ports must be excluded from the ephemeral port range.
pub(super) fn reserved_ports(input: &CheckInput) -> Vec<Finding> {
    let text = sysctl::read(RESERVED_PORTS).ok().flatten();
    let reserved = settings::parse_ports(&text.unwrap_or_default());
    let mut missing = input.claims.ports();
    missing.retain(|port| !reserved.contains(port));
    let name = RESERVED_PORTS.replace('/', ".");
    vec![match missing.first() {
        None => Finding::ok("reserved-ports", &name, "all of netd's ports are reserved"),
        Some(first) => Finding::warn(
            "reserved-ports",
            &name,
            format!(
                "{} of netd's ports are not reserved, such as {first}: the kernel may give them to \
                 outgoing connections",
                missing.len()
            ),
            "find out who changed it: netd sets it",
        ),
    }]
}

/// Masquerading by the programs.
pub(super) fn masquerade(input: &CheckInput) -> Vec<Finding> {
    let finding = input
        .masquerade
        .map(|(abi::PortRange { first, last }, dropped)| {
            let about = format!("{first}-{last}");
            if dropped == 0 {
                Finding::ok(
                    "masquerade",
                    &about,
                    "in eBPF: the host's forward rules do not see what tasks send out",
                )
            } else {
                Finding::warn(
                    "masquerade",
                    &about,
                    format!("{dropped} packets have found no free port for their server"),
                    "if that number grows, a wider range in `masquerade_ports`, such as 10000-29999",
                )
            }
        });
    Vec::from_iter(finding)
}

/// Bridges on which connection tracking comes before the programs.
pub(super) fn bridges(input: &CheckInput) -> Vec<Finding> {
    let finding = |name: &String| {
        let is_underlay = input
            .underlay
            .as_ref()
            .is_some_and(|it| it.interface == *name);
        let message = if input.masquerade.is_some() {
            "it calls netfilter, which takes replies to tasks for invalid: a firewall may drop them"
        } else if is_underlay && input.publishes && !input.peers.is_empty() {
            "it calls netfilter, which reassembles fragments: such datagrams to published ports reach no other node"
        } else {
            return None;
        };
        Some(Finding::warn(
            "bridge",
            name,
            message,
            "if no firewall needs them, set net.bridge.bridge-nf-call-iptables and -ip6tables to 0",
        ))
    };
    input.netfilter_bridges.iter().filter_map(finding).collect()
}

/// The connection tracking table, used for masquerading.
pub(super) fn conntrack(input: &CheckInput) -> Vec<Finding> {
    let read = |name: &str| -> Option<u64> {
        let value = sysctl::read(&format!("net/netfilter/{name}")).ok()??;
        value.parse().ok()
    };
    let (Some(count), Some(most), false) = (
        read("nf_conntrack_count"),
        read("nf_conntrack_max"),
        input.gateways.is_empty(),
    ) else {
        return Vec::new();
    };
    let message = format!("{count} of {most} connections are tracked");
    vec![if count * 100 >= most * NEARLY_FULL {
        Finding::warn(
            "conntrack",
            "",
            format!("{message}: when it is full, tasks make no new connections to the outside"),
            "sysctl net.netfilter.nf_conntrack_max=…, a larger number",
        )
    } else {
        Finding::ok("conntrack", "", message)
    }]
}

/// The neighbour tables, which all namespaces share. Only the first namespace can read them.
pub(super) fn neighbours(_: &CheckInput) -> Vec<Finding> {
    let check = |(family, table)| {
        let limit = sysctl::read(&format!("net/{family}/neigh/default/gc_thresh3")).ok()??;
        let statistics = fs::read_to_string(format!("/proc/net/stat/{table}")).ok()?;
        neighbour_usage(family, &statistics, limit.parse().ok()?)
    };
    [("ipv4", "arp_cache"), ("ipv6", "ndisc_cache")]
        .into_iter()
        .filter_map(check)
        .collect()
}

fn neighbour_usage(family: &str, statistics: &str, limit: u64) -> Option<Finding> {
    // The line of each CPU starts with the total.
    let count = statistics.lines().nth(1)?.split(' ').next()?;
    let count = u64::from_str_radix(count, 16).ok()?;
    let message = format!("{count} of {limit} entries");
    Some(if count * 100 >= limit * NEARLY_FULL {
        Finding::warn(
            "neighbours",
            family,
            format!("{message}: when the table is full, tasks reach no further addresses"),
            format!(
                "sysctl net.{family}.neigh.default.gc_thresh3={}",
                (4 * count).next_power_of_two()
            ),
        )
    } else {
        Finding::ok("neighbours", family, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nearly_full_neighbour_table_gets_advice() {
        let statistics = "entries  allocs\n00000384 00000001\n00000384 00000002\n";
        let advice = |limit| neighbour_usage("ipv4", statistics, limit).unwrap().advice;
        assert_eq!(
            advice(1024),
            "sysctl net.ipv4.neigh.default.gc_thresh3=4096"
        );
        assert_eq!(advice(4096), "");
    }
}
