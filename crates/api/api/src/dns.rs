//! What a name is answered with: the same as a task is told, without asking from inside of it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What is asked, in the query of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DnsQuestion {
    /// The name: `web`, `tasks.web`, `_http._tcp.web`, `11.1.0.10.in-addr.arpa`.
    pub name: String,
    /// The type of the records: `A`, `AAAA`, `PTR`, `SRV`, …; empty for `A`.
    pub r#type: String,
    /// The endpoint that asks, by name or id, for its networks decide what it may know; empty for one
    /// that is on all networks.
    pub from: String,
}

/// What a name is answered with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DnsAnswer {
    /// The name that was asked for.
    pub name: String,
    /// The type that was asked for.
    pub r#type: String,
    /// Name of the endpoint that asks; empty for none.
    pub from: String,
    /// What is said about the name.
    pub status: DnsStatus,
    /// The records, in the order in which they are told; none also when the name has none of this
    /// type.
    pub records: Vec<DnsRecord>,
}

/// What is said about a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum DnsStatus {
    /// It exists, though perhaps without records of the type.
    NoError,
    /// It does not exist.
    NxDomain,
    /// It is no name of the cluster's, and the asker has no way out of it.
    ServFail,
    /// Such questions are not answered.
    Refused,
    /// It is no name of the cluster's: the node's own resolvers would be asked. No code of DNS.
    Forwarded,
}

impl DnsStatus {
    /// The name on the wire: `NOERROR`, `NXDOMAIN`, `SERVFAIL`, `REFUSED` or `FORWARDED`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoError => "NOERROR",
            Self::NxDomain => "NXDOMAIN",
            Self::ServFail => "SERVFAIL",
            Self::Refused => "REFUSED",
            Self::Forwarded => "FORWARDED",
        }
    }
}

/// A record of an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DnsRecord {
    /// Whose record it is.
    pub name: String,
    /// For how many seconds the asker may keep it.
    pub ttl: u32,
    /// Its type: `A`.
    pub r#type: String,
    /// Its content as zone files have it: `10.0.1.11`, `0 0 8080 web-1.app`.
    pub data: String,
}

/// What became of the queries of this node's tasks since netd started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DnsCounts {
    /// Answered from what is in force.
    pub answered: u64,
    /// Left to the node's resolvers, or to what they had said before.
    pub forwarded: u64,
    /// Refused or dropped, by reason.
    pub refused: BTreeMap<String, u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_are_spelt_as_dns_does() {
        for status in [
            DnsStatus::NoError,
            DnsStatus::NxDomain,
            DnsStatus::ServFail,
            DnsStatus::Refused,
            DnsStatus::Forwarded,
        ] {
            let wire = serde_json::to_value(status).unwrap();
            assert_eq!(wire, status.as_str());
        }
    }
}
