//! Requirements of the host.

use std::fs;
use std::path::Path;

use crate::kernel::iptables::{self, Filter};
use crate::kernel::nft;
use crate::problem::{Problem, ProblemCode};

/// Capabilities by their bit in /proc/self/status, from linux/capability.h.
const CAPABILITIES: [(u32, &str); 3] = [
    (12, "CAP_NET_ADMIN"),
    (21, "CAP_SYS_ADMIN"),
    (39, "CAP_BPF"),
];

/// The oldest kernel whose verifier accepts the programs.
const KERNEL: (u32, u32) = (6, 1);

/// Missing requirements that prevent netd from starting.
pub(crate) fn missing() -> Vec<Problem> {
    let mut problems = Vec::new();
    privileges(&mut problems);
    kernel(&mut problems);
    problems
}

/// Conditions that will block traffic although setup succeeds. `gateways` is the name prefix of
/// the gateway attachments, or empty if forward rules do not matter.
pub(crate) fn warnings(gateways: &str) -> Vec<Problem> {
    let mut problems = Vec::new();
    if !Path::new("/proc/sys/net/ipv6").exists() {
        problems.push(Problem::new(
            ProblemCode::Feature,
            "the kernel has no IPv6: addresses of that family cannot be used".to_owned(),
            "a kernel with CONFIG_IPV6, started without ipv6.disable=1",
        ));
    }
    match nft::dropping_forward_chains() {
        Ok(chains) => problems.extend(
            chains
                .into_iter()
                .filter(|chain| !gateways.is_empty() && !lets_tasks_pass(chain, gateways))
                .map(|chain| foreign(&format!("nftables chain {chain}"))),
        ),
        Err(error) => problems.push(Problem::new(
            ProblemCode::Tool,
            Problem::from_error(ProblemCode::Tool, &error).message,
            "nft(8), to masquerade what tasks send out",
        )),
    }
    problems.extend(legacy_iptables(gateways));
    problems
}

/// Whether a chain forwards the packets of tasks in spite of its policy.
fn lets_tasks_pass(chain: &str, gateways: &str) -> bool {
    match iptables::tool_of(chain).map(Filter::read) {
        Some(Ok(filter)) => !filter.drops_forwarded(gateways),
        Some(Err(_)) | None => nft::forwards(chain, gateways),
    }
}

/// Chains of legacy iptables that drop the packets of tasks.
pub(crate) fn legacy_iptables(gateways: &str) -> Vec<Problem> {
    let tools = iptables::legacy_tools();
    tools.filter_map(|tool| legacy(tool, gateways)).collect()
}

/// The kernel release, as reported by uname(1).
pub(crate) fn release() -> String {
    let uname = rustix::system::uname();
    uname.release().to_string_lossy().into_owned()
}

fn privileges(problems: &mut Vec<Problem>) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let bits = effective
        .and_then(|text| u64::from_str_radix(text.trim(), 16).ok())
        .unwrap_or(0);
    for (bit, name) in CAPABILITIES {
        if bits & (1 << bit) == 0 {
            problems.push(Problem::new(
                ProblemCode::Privileges,
                format!("the process does not have {name}"),
                "run as root",
            ));
        }
    }
}

fn kernel(problems: &mut Vec<Problem>) {
    let release = release();
    if parse_release(&release).is_some_and(|version| version < KERNEL) {
        problems.push(Problem::new(
            ProblemCode::Kernel,
            format!("kernel {release} is too old for the kernel programs"),
            format!("kernel {}.{} or later", KERNEL.0, KERNEL.1),
        ));
    }
}

fn parse_release(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Chains of legacy iptables, which nft(8) does not list.
fn legacy(tool: &'static str, gateways: &str) -> Option<Problem> {
    let Ok(filter) = Filter::read(tool) else {
        return Some(Problem::new(
            ProblemCode::ForeignFirewall,
            "there are rules of the old iptables that cannot be read".to_owned(),
            format!("{tool}(8), to see whether they drop what is forwarded"),
        ));
    };
    let drops_tasks = !gateways.is_empty() && filter.drops_forwarded(gateways);
    drops_tasks.then(|| foreign(&format!("{tool} chain FORWARD")))
}

fn foreign(chain: &str) -> Problem {
    Problem::new(
        ProblemCode::ForeignFirewall,
        format!("{chain} drops forwarded packets: tasks cannot reach the outside"),
        "accept interfaces ng* in it, both ways",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_as_numbers() {
        assert_eq!(parse_release("6.18.44-fc-v657"), Some((6, 18)));
        assert!(parse_release("6.1.0-56-cloud-amd64").unwrap() >= KERNEL);
        assert!(parse_release("5.15.0-100-generic").unwrap() < KERNEL);
        assert_eq!(parse_release("?"), None);
    }
}
