//! Paths and parameters of requests.

use std::collections::BTreeSet;
use std::time::Duration;

use regex::{Regex, RegexBuilder};

const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const MAX_WAIT: Duration = Duration::from_secs(600);
/// Limits of path and parameters, which are kept with each answer.
const MAX_PARAMETERS: usize = 32;
const MAX_BYTES: usize = 2048;
/// Maximum size of a compiled filter in bytes.
const MAX_REGEX: usize = 256 << 10;

/// A GET request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The thing asked for.
    pub subject: Subject,
    /// The request waits while its answer has this index.
    pub index: Option<u64>,
    /// The longest time for that.
    pub wait: Duration,
    /// Whether it must fail without a leader.
    pub is_consistent: bool,
}

/// The thing that a request asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// `agent/self`.
    Agent,
    /// `catalog/datacenters`.
    Datacenters,
    /// `status/leader`.
    Leader,
    /// A resource that has an index.
    Indexed(Question),
}

/// All of a request that determines its body. Names and tags are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    pub(super) resource: Resource,
    pub(super) filter: Filter,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    Services,
    Service(String),
    Health(String),
    Nodes,
    Node(String),
    ServiceChecks(String),
    NodeChecks(String),
    /// The checks with a status, or all for `any`.
    Checks(String),
    /// Any key of the store, which is empty.
    Key,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Filter {
    pub(super) tags: BTreeSet<String>,
    pub(super) node_meta: BTreeSet<(String, String)>,
    pub(super) is_passing: bool,
    /// A valid regular expression for names of services.
    pub(super) names: Option<String>,
    pub(super) is_pretty: bool,
}

/// A request that has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadQuery {
    /// The path is not part of the API for readers.
    #[error("netd does not serve this part of Consul's API")]
    Path,
    /// The path lacks its last part.
    #[error("missing name at the end of the path")]
    NoName,
    /// Path and parameters exceed their limits.
    #[error(
        "a request has at most {MAX_PARAMETERS} parameters, and {MAX_BYTES} bytes with its path"
    )]
    TooLong,
    /// The parameter would have no effect.
    #[error("parameter `{0}` is not supported here")]
    Parameter(String),
    /// A parameter has an invalid value.
    #[error("invalid value of `{name}`: expected {expected}")]
    Value {
        /// The parameter.
        name: String,
        /// The valid values.
        expected: &'static str,
    },
    /// `stale` and `consistent` exclude each other.
    #[error("cannot specify ?stale with ?consistent")]
    Consistency,
    /// `dc` names another datacenter. Clients look for this text.
    #[error("No path to datacenter")]
    Datacenter,
}

impl BadQuery {
    /// The HTTP status, as Consul has it.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Path => 404,
            Self::NoName
            | Self::TooLong
            | Self::Parameter(_)
            | Self::Value { .. }
            | Self::Consistency => 400,
            Self::Datacenter => 500,
        }
    }
}

impl Query {
    /// Reads a path and its decoded parameters.
    ///
    /// # Errors
    /// See [`BadQuery`].
    pub fn parse(
        path: &str,
        parameters: &[(String, String)],
        datacenter: &str,
    ) -> Result<Self, BadQuery> {
        let sizes = parameters
            .iter()
            .map(|(name, value)| name.len() + value.len());
        if parameters.len() > MAX_PARAMETERS || path.len() + sizes.sum::<usize>() > MAX_BYTES {
            return Err(BadQuery::TooLong);
        }
        let mut query = Self {
            subject: subject(path)?,
            index: None,
            wait: DEFAULT_WAIT,
            is_consistent: false,
        };
        for (name, value) in parameters {
            query.apply(name, value, datacenter)?;
        }
        if query.is_consistent && parameters.iter().any(|(name, _)| name == "stale") {
            return Err(BadQuery::Consistency);
        }
        Ok(query)
    }

    fn apply(&mut self, name: &str, value: &str, datacenter: &str) -> Result<(), BadQuery> {
        match (name, value, &mut self.subject) {
            // Every answer comes from a copy on this node. The server checks the token.
            ("stale" | "cached" | "token", ..)
            | ("index" | "wait" | "dc" | "filter" | "near" | "peer", "", _)
            | ("ns" | "partition", "" | "default", _) => {}
            ("consistent", ..) => self.is_consistent = true,
            ("dc", ..) if value.eq_ignore_ascii_case(datacenter) => {}
            ("dc", ..) => return Err(BadQuery::Datacenter),
            ("index", ..) => {
                self.index = Some(value.parse().map_err(|_| invalid(name, "a number"))?);
            }
            ("wait", ..) => {
                let wait = model::parse_duration(value, model::DurationSyntax::Words);
                let wait = wait.map_err(|_| invalid(name, "a time such as 30s"))?;
                if !wait.is_zero() {
                    self.wait = wait.min(MAX_WAIT);
                }
            }
            (_, _, Subject::Indexed(question)) => question.apply(name, value)?,
            ("pretty", ..) => {}
            _ => return Err(BadQuery::Parameter(name.to_owned())),
        }
        Ok(())
    }
}

impl Question {
    fn apply(&mut self, name: &str, value: &str) -> Result<(), BadQuery> {
        use Resource::{Checks, Health, Key, Nodes, Service, ServiceChecks, Services};
        let filter = &mut self.filter;
        match (name, &self.resource) {
            ("pretty", _) => filter.is_pretty = true,
            ("recurse" | "keys" | "separator" | "raw", Key) => {}
            ("tag", Service(_) | Health(_)) => drop(filter.tags.insert(value.to_lowercase())),
            ("passing", Health(_)) => {
                filter.is_passing = match value.to_ascii_lowercase().as_str() {
                    "" | "1" | "t" | "true" => true,
                    "0" | "f" | "false" => false,
                    _ => return Err(invalid(name, "true or false")),
                };
            }
            (
                "node-meta",
                Services | Service(_) | Health(_) | Nodes | ServiceChecks(_) | Checks(_),
            ) => {
                let (key, value) = value.split_once(':').unwrap_or((value, ""));
                filter.node_meta.insert((key.to_owned(), value.to_owned()));
            }
            ("filter", Services) if filter.names.is_none() => {
                let expected = "ServiceName matches \"REGULAR EXPRESSION\"";
                filter.names = Some(pattern(value).ok_or_else(|| invalid(name, expected))?);
            }
            _ => return Err(BadQuery::Parameter(name.to_owned())),
        }
        Ok(())
    }
}

fn subject(path: &str) -> Result<Subject, BadQuery> {
    let path = path.strip_prefix("/v1/").ok_or(BadQuery::Path)?;
    let parts: Vec<_> = path.splitn(3, '/').collect();
    let resource = match parts[..] {
        ["agent", "self"] => return Ok(Subject::Agent),
        ["catalog", "datacenters"] => return Ok(Subject::Datacenters),
        ["status", "leader"] => return Ok(Subject::Leader),
        ["kv", _, ..] => Resource::Key,
        ["catalog", "services"] => Resource::Services,
        ["catalog", "nodes"] => Resource::Nodes,
        [area, kind, name] => {
            let resource = match (area, kind) {
                ("catalog", "service") => Resource::Service,
                ("catalog", "node") => Resource::Node,
                ("health", "service") => Resource::Health,
                ("health", "checks") => Resource::ServiceChecks,
                ("health", "node") => Resource::NodeChecks,
                ("health", "state") => Resource::Checks,
                _ => return Err(BadQuery::Path),
            };
            if name.is_empty() {
                return Err(BadQuery::NoName);
            }
            resource(name.to_ascii_lowercase())
        }
        _ => return Err(BadQuery::Path),
    };
    let filter = Filter::default();
    Ok(Subject::Indexed(Question { resource, filter }))
}

/// The regular expression in `ServiceName matches "…"`, the only filter that HAProxy's Data Plane API sends.
fn pattern(filter: &str) -> Option<String> {
    let rest = filter.trim().strip_prefix("ServiceName ")?.trim_start();
    let quoted = rest.strip_prefix("matches ")?.trim_start();
    let pattern = match quoted.strip_prefix('`').and_then(|it| it.strip_suffix('`')) {
        Some(raw) if !raw.contains('`') => raw.to_owned(),
        _ => serde_json::from_str(quoted).ok()?,
    };
    compile(&pattern).map(|_| pattern)
}

pub(super) fn compile(pattern: &str) -> Option<Regex> {
    RegexBuilder::new(pattern)
        .size_limit(MAX_REGEX)
        .build()
        .ok()
}

fn invalid(name: &str, expected: &'static str) -> BadQuery {
    let name = name.to_owned();
    BadQuery::Value { name, expected }
}
