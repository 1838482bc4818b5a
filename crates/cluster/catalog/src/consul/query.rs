//! Paths and parameters of requests.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::expression::{BadExpression, Expression};
use super::wire;

const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const MAX_WAIT: Duration = Duration::from_secs(600);
/// Limits of path and parameters, which are kept with each answer.
const MAX_PARAMETERS: usize = 32;
const MAX_BYTES: usize = 2048;

/// A GET request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The thing asked for.
    pub subject: Subject,
    /// The request waits while its answer's index is not above this.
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
    /// `status/peers`.
    Peers,
    /// `agent/members`.
    Members,
    /// `agent/services` or `agent/checks`, which have no index.
    Local(Question),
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
    NodeServices(String),
    AgentServices(String),
    AgentChecks(String),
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
    /// A valid [`Expression`].
    pub(super) expression: Option<String>,
    /// The node whose entries come first.
    pub(super) near: String,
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
    /// `filter` is malformed.
    #[error("invalid filter: {0}")]
    Filter(#[from] BadExpression),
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
            | Self::Filter(_)
            | Self::Consistency => 400,
            Self::Datacenter => 500,
        }
    }
}

impl Query {
    /// Reads the decoded path and parameters of a request to `node`.
    ///
    /// # Errors
    /// See [`BadQuery`].
    pub fn parse(
        path: &str,
        parameters: &[(String, String)],
        (datacenter, node): (&str, &str),
    ) -> Result<Self, BadQuery> {
        let sizes = parameters
            .iter()
            .map(|(name, value)| name.len() + value.len());
        if parameters.len() > MAX_PARAMETERS || path.len() + sizes.sum::<usize>() > MAX_BYTES {
            return Err(BadQuery::TooLong);
        }
        let mut query = Self {
            subject: subject(path, node)?,
            index: None,
            wait: DEFAULT_WAIT,
            is_consistent: false,
        };
        for (name, value) in parameters {
            let value = if name == "near" && value == "_agent" {
                node
            } else {
                value
            };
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
            ("stale" | "max_stale" | "cached" | "merge-central-config" | "token", ..)
            | ("index" | "wait" | "dc" | "filter" | "near" | "peer" | "segment", "", _)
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
            (_, _, Subject::Indexed(question) | Subject::Local(question)) => {
                question.apply(name, value)?
            }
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
            ("filter", _) if filter.expression.is_none() => {
                Expression::parse(value)?.check(&self.resource.example())?;
                filter.expression = Some(value.to_owned());
            }
            ("near", _) => value.clone_into(&mut filter.near),
            // Consul ignores them here, too.
            ("tag" | "passing" | "node-meta", _) => {}
            _ => return Err(BadQuery::Parameter(name.to_owned())),
        }
        Ok(())
    }
}

fn subject(path: &str, node: &str) -> Result<Subject, BadQuery> {
    let path = path.strip_prefix("/v1/").ok_or(BadQuery::Path)?;
    let parts: Vec<_> = path.splitn(3, '/').collect();
    let question = |resource| Question {
        resource,
        filter: Filter::default(),
    };
    let resource = match parts[..] {
        ["agent", "members"] => return Ok(Subject::Members),
        ["agent", "services"] => {
            return Ok(Subject::Local(question(Resource::AgentServices(
                node.to_owned(),
            ))));
        }
        ["agent", "checks"] => {
            return Ok(Subject::Local(question(Resource::AgentChecks(
                node.to_owned(),
            ))));
        }
        ["status", "peers"] => return Ok(Subject::Peers),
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
                ("catalog", "node-services") => Resource::NodeServices,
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
    Ok(Subject::Indexed(question(resource)))
}

impl Resource {
    /// An object of the kind that its `filter` selects from.
    fn example(&self) -> Value {
        wire::with_example(|row| match self {
            Self::Services | Self::Service(_) => json!(row.flat()),
            Self::Health(_) => json!(row.health()),
            Self::Nodes => json!(wire::node(row.node, "")),
            Self::Node(_) | Self::NodeServices(_) | Self::AgentServices(_) => json!(row.service()),
            Self::ServiceChecks(_)
            | Self::NodeChecks(_)
            | Self::AgentChecks(_)
            | Self::Checks(_) => json!(row.check()),
            Self::Key => Value::Null,
        })
    }
}

fn invalid(name: &str, expected: &'static str) -> BadQuery {
    let name = name.to_owned();
    BadQuery::Value { name, expected }
}
