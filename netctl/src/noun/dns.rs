//! Names: the arguments of `netctl dns query`, an answer as dig shows it, and counts of queries.

use std::net::IpAddr;

use api::{DnsAnswer, DnsCounts, DnsQuestion, DnsRecord, DnsStatus};
use clap::builder::NonEmptyStringValueParser;

use crate::cell;
use crate::output::{Shown, align};

/// Arguments of `dns query`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Lookup {
    /// Name of a service, endpoint or alias: web, web.app, tasks.web, _http._tcp.web; or an address, for a
    /// reverse lookup
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Resolve as this endpoint's task, which sees only the names of its own networks
    #[arg(
        long,
        value_name = "ENDPOINT",
        default_value = "",
        hide_default_value = true
    )]
    from: String,
    /// Record type: A, AAAA, PTR, SRV, ... [default: A, or PTR for an address]
    #[arg(long = "type", value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
    kind: Option<String>,
}

impl Lookup {
    /// Builds the API request. An address becomes its reverse lookup name.
    pub(crate) fn question(self) -> DnsQuestion {
        let (name, usual) = match self.name.parse() {
            Ok(address) => (reverse(address), "PTR"),
            Err(_) => (self.name, "A"),
        };
        DnsQuestion {
            name,
            r#type: self.kind.as_deref().unwrap_or(usual).to_ascii_uppercase(),
            from: self.from,
        }
    }
}

/// RFC 1035 §3.5, RFC 3596 §2.5.
fn reverse(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            let [a, b, c, d] = address.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(address) => {
            let octets = address.octets().into_iter().rev();
            let digits = octets.map(|it| format!("{:x}.{:x}.", it & 15, it >> 4));
            digits.collect::<String>() + "ip6.arpa"
        }
    }
}

impl Shown for DnsAnswer {
    fn example() -> Self {
        Self {
            name: "web".to_owned(),
            r#type: "A".to_owned(),
            from: "probe".to_owned(),
            status: DnsStatus::NoError,
            records: vec![DnsRecord {
                name: "web".to_owned(),
                ttl: 0,
                r#type: "A".to_owned(),
                data: "10.0.1.2".to_owned(),
            }],
        }
    }
}

/// Whether the answer is one that a task can go on with.
pub(crate) const fn resolves(answer: &DnsAnswer) -> bool {
    matches!(answer.status, DnsStatus::NoError | DnsStatus::Forwarded)
}

/// Formats the answer like dig, with the status as a comment.
pub(crate) fn describe(answer: &DnsAnswer) -> Vec<String> {
    let meaning = match answer.status {
        DnsStatus::NoError if answer.records.is_empty() => {
            format!(
                " (the name exists, without records of type {})",
                answer.r#type
            )
        }
        DnsStatus::NoError => String::new(),
        DnsStatus::NxDomain => " (there is no such name)".to_owned(),
        DnsStatus::ServFail => " (not a cluster name, and forwarding is not allowed)".to_owned(),
        DnsStatus::Refused => " (unsupported query)".to_owned(),
        DnsStatus::Forwarded => {
            " (not a cluster name: it would be forwarded to the node's resolvers)".to_owned()
        }
    };
    let mut lines = vec![format!(";; status: {}{meaning}", answer.status.as_str())];
    let records = answer.records.iter().map(|it| {
        let DnsRecord {
            name,
            ttl,
            r#type,
            data,
        } = it;
        format!("{name}\t{ttl}\tIN\t{type}\t{data}")
    });
    lines.extend(align(&records.collect::<Vec<_>>()));
    lines
}

impl Shown for DnsCounts {
    fn example() -> Self {
        Self {
            answered: 120,
            forwarded: 8,
            refused: [("unheard".to_owned(), 2), ("busy".to_owned(), 0)].into(),
        }
    }
}

/// Describes the counts; reasons that never occurred are left out.
pub(crate) fn describe_counts(counts: &DnsCounts) -> Vec<String> {
    let refused = counts.refused.iter().filter(|(_, count)| **count > 0);
    let refused: Vec<_> = refused
        .map(|(reason, count)| format!("{reason} {count}"))
        .collect();
    align(&[
        format!("Answered:\t{}", counts.answered),
        format!("Forwarded:\t{}", counts.forwarded),
        format!("Refused or dropped:\t{}", cell::list(&refused)),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_asked_for_by_its_name() {
        let asked = |name: &str, kind: Option<&str>| {
            let lookup = Lookup {
                name: name.to_owned(),
                from: String::new(),
                kind: kind.map(ToOwned::to_owned),
            };
            let question = lookup.question();
            (question.name, question.r#type)
        };
        let pair = |name: &str, kind: &str| (name.to_owned(), kind.to_owned());
        assert_eq!(asked("web", None), pair("web", "A"));
        assert_eq!(asked("Web", Some("aaaa")), pair("Web", "AAAA"));
        let expected = pair("11.1.0.10.in-addr.arpa", "PTR");
        assert_eq!(asked("10.0.1.11", None), expected);
        let zeros = "0.".repeat(23);
        let expected = pair(&format!("b.{zeros}1.0.0.0.0.0.d.f.ip6.arpa"), "PTR");
        assert_eq!(asked("fd00:1::b", None), expected);
    }

    #[test]
    fn records_are_lines_as_dig_has_them() {
        let mut answer = DnsAnswer::example();
        let text = describe(&answer).join("\n");
        assert_eq!(text, ";; status: NOERROR\nweb   0   IN   A   10.0.1.2");
        answer.records.clear();
        let text = describe(&answer).join("\n");
        assert!(text.ends_with("without records of type A)"), "{text}");
    }
}
