//! Ranges of addresses: how they are written, and which have to be apart.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::subnet::{NetworkError, fault};
use model::{Family, PerFamily};

use super::networks::Networks;
use super::nodes::Nodes;
use super::report::Report;
use crate::ProblemKind;
use crate::problem::{OtherRange, Position};
use crate::raw::Located;

/// A range that something owns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub(super) what: &'static str,
    pub(super) subnet: IpNetwork,
    /// Where it is written; `None` for what holds without being written.
    pub(super) line: Option<usize>,
}

/// Finds the reason why a subnet is not allowed.
type Check = fn(IpNetwork) -> Option<NetworkError>;

/// Reads one subnet.
fn checked(text: &Located<String>, check: Check, report: &mut Report) -> Option<IpNetwork> {
    let given = Some(&text.value).filter(|text| text.contains('/'));
    let Some(given) = given.and_then(|text| text.parse::<IpNetwork>().ok()) else {
        report.add(
            text.line,
            ProblemKind::BadSubnet {
                text: text.value.clone(),
            },
        );
        return None;
    };
    match check(given) {
        Some(fault) => {
            report.add(text.line, fault);
            None
        }
        None => Some(given),
    }
}

/// Reads subnets, of which there may be one for each family. `thing` is what the message calls one.
pub(super) fn subnets(
    texts: &[Located<String>],
    thing: &'static str,
    report: &mut Report,
) -> PerFamily<Located<IpNetwork>> {
    all_checked(texts, thing, fault, report)
}

/// The same for the gateway blocks of a node.
pub(super) fn gateway_blocks(
    texts: &[Located<String>],
    report: &mut Report,
) -> PerFamily<Located<IpNetwork>> {
    let check = |block: IpNetwork| {
        let is_in_pool =
            matches!(block, IpNetwork::V4(block) if block.is_subnet_of(crate::LARGE_GATEWAY_POOL));
        fault(block).filter(|fault| !(is_in_pool && matches!(fault, NetworkError::Reserved { .. })))
    };
    all_checked(texts, "gateway block", check, report)
}

fn all_checked(
    texts: &[Located<String>],
    thing: &'static str,
    check: Check,
    report: &mut Report,
) -> PerFamily<Located<IpNetwork>> {
    let mut subnets = PerFamily::default();
    for text in texts {
        let Some(value) = checked(text, check, report) else {
            continue;
        };
        let family = Family::of_subnet(value);
        if subnets.get(family).is_some() {
            report.add(text.line, NetworkError::SecondOfFamily { family, thing });
        } else {
            subnets.insert(
                family,
                Located {
                    line: text.line,
                    value,
                },
            );
        }
    }
    subnets
}

/// Checks what has to be apart. Networks may overlap each other: every key is (network, address).
pub(super) fn check(nodes: &Nodes, networks: &Networks, report: &mut Report) {
    let underlay: Vec<Range> = nodes.underlay_ranges().collect();
    let gateway: Vec<Range> = nodes.gateway_ranges().collect();
    let ingress: Vec<Range> = networks.ingress_ranges().collect();
    let overlays: Vec<Range> = networks.ranges().collect();
    let [of_nodes, of_gateways, of_ingress] =
        [&underlay, &gateway, &ingress].map(|all| RangeIndex::of(all));
    for range in gateway.iter().chain(&ingress).chain(&overlays) {
        apart(
            *range,
            &of_nodes,
            "packets to that node would be taken for a task's",
            report,
        );
    }
    for range in ingress.iter().chain(&overlays) {
        apart(
            *range,
            &of_gateways,
            "a task could not tell its gateway's subnet from the network",
            report,
        );
    }
    for range in &overlays {
        let why = "a task behind a published port could not tell the two apart";
        apart(*range, &of_ingress, why, report);
    }
}

pub(super) fn apart(range: Range, others: &RangeIndex, why: &'static str, report: &mut Report) {
    for other in others.overlapping(range.subnet) {
        clash(range, other, why, report);
    }
}

/// Finds overlapping ranges without comparing all pairs: each of thousands of nodes has an address and two blocks.
#[derive(Debug, Default)]
pub(super) struct RangeIndex {
    /// By prefix length, then by first address and position.
    ranges: BTreeMap<u8, BTreeMap<(IpAddr, usize), Range>>,
    count: usize,
}

impl RangeIndex {
    pub(super) fn of(ranges: &[Range]) -> Self {
        let mut index = Self::default();
        ranges.iter().for_each(|range| index.insert(*range));
        index
    }

    pub(super) fn insert(&mut self, range: Range) {
        let of_length = self.ranges.entry(range.subnet.prefix()).or_default();
        of_length.insert((range.subnet.network(), self.count), range);
        self.count += 1;
    }

    /// In the order of their insertion.
    fn overlapping(&self, subnet: IpNetwork) -> impl Iterator<Item = Range> {
        let mut found = BTreeMap::new();
        for (length, ranges) in &self.ranges {
            // Of two overlapping prefixes, the shorter one contains the other.
            if let Ok(outer) = IpNetwork::new(subnet.ip(), subnet.prefix().min(*length)) {
                let following = ranges.range((outer.network(), 0)..);
                let inside = following.take_while(|((first, _), _)| outer.contains(*first));
                found.extend(inside.map(|((_, position), range)| (*position, *range)));
            }
        }
        found.into_values()
    }
}

/// Reports two ranges that overlap, at the line of the first, or of the second if that one alone
/// is written anywhere.
fn clash(range: Range, other: Range, why: &'static str, report: &mut Report) {
    let (range, other) = if range.line.is_some() {
        (range, other)
    } else {
        (other, range)
    };
    let kind = ProblemKind::Overlap {
        subnet: range.subnet,
        other: Box::new(OtherRange {
            what: other.what,
            subnet: other.subnet,
            position: other.line.map(Position::Line),
        }),
        why,
    };
    report.add(range.line.unwrap_or(1), kind);
}

/// The range that is one address.
pub(super) fn single(address: IpAddr) -> IpNetwork {
    IpNetwork::from(address)
}
