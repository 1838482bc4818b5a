//! Ranges of addresses: how they are written, and which have to be apart.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::subnet::{NetworkError, fault, overlap};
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

/// Reads one subnet.
pub(super) fn subnet(text: &Located<String>, report: &mut Report) -> Option<IpNetwork> {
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
    match fault(given) {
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
    let mut subnets = PerFamily::default();
    for text in texts {
        let Some(value) = subnet(text, report) else {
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
    for range in gateway.iter().chain(&ingress).chain(&overlays) {
        apart(
            *range,
            &underlay,
            "packets to that node would be taken for a task's",
            report,
        );
    }
    for range in ingress.iter().chain(&overlays) {
        apart(
            *range,
            &gateway,
            "a task could not tell its gateway's subnet from the network",
            report,
        );
    }
    for range in &overlays {
        let why = "a task behind a published port could not tell the two apart";
        apart(*range, &ingress, why, report);
    }
}

fn apart(range: Range, others: &[Range], why: &'static str, report: &mut Report) {
    for other in others {
        clash(range, *other, why, report);
    }
}

/// Reports two ranges that overlap, at the line of the first, or of the second if that one alone
/// is written anywhere.
pub(super) fn clash(range: Range, other: Range, why: &'static str, report: &mut Report) {
    if !overlap(range.subnet, other.subnet) {
        return;
    }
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
