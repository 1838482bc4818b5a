//! The file of this node alone, where nodes find each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::EndpointName;
use topology::cluster::Refusal;
use topology::raw::{self, Field, Located};
use topology::{NAMESPACES, Place, Problem, Topology};

use super::LoadError;
use super::load::{Loaded, fault_message, namespace_fault};
use super::parse::parse;
use crate::document::Mistake;

/// Stands for a file where there is none.
const ASSIGNMENT: &str = "the node's assignment";

/// This node's part of the topology: its file, completed and validated.
#[derive(Clone, Debug)]
pub(crate) struct Own {
    file: PathBuf,
    part: raw::Topology,
    /// Objects of an assignment that are not in `part`.
    pub(crate) refusals: Vec<Refusal>,
}

impl Own {
    /// Reads and checks the file. A missing file counts as empty.
    ///
    /// # Errors
    ///
    /// Everything that is wrong with it, by line.
    pub(crate) fn read(file: &Path, place: &Place) -> Result<Self, Vec<LoadError>> {
        let error = |line, message| LoadError {
            file: file.to_owned(),
            line,
            message,
        };
        let text = match fs::read_to_string(file) {
            Ok(text) => text,
            Err(cause) if cause.kind() == ErrorKind::NotFound => String::new(),
            Err(cause) => return Err(vec![error(0, cause.to_string())]),
        };
        let (written, mistakes) = parse(&text);
        let completed = topology::complete(written, place);
        let checked = completed.and_then(|part| topology::validate(&part).map(|_| part));
        let mistake = |it: Mistake| error(it.line, it.message);
        let mut errors: Vec<_> = mistakes.into_iter().map(mistake).collect();
        let problem = |it: &Problem| error(it.line, it.to_string());
        match checked {
            Ok(part) if errors.is_empty() => {
                return Ok(Self {
                    file: file.to_owned(),
                    part,
                    refusals: Vec::new(),
                });
            }
            Ok(_) => {}
            Err(problems) => errors.extend(problems.iter().map(problem)),
        }
        errors.sort_by_key(|error| error.line);
        Err(errors)
    }

    /// The managers' next assignment, in the place of this part. Objects that are invalid fail alone.
    ///
    /// # Errors
    ///
    /// When the node itself or the ingress network is invalid.
    pub(crate) fn assigned(
        &self,
        part: raw::Topology,
        place: &Place,
    ) -> Result<Self, Vec<LoadError>> {
        let file = PathBuf::from(ASSIGNMENT);
        match node::agent::complete(part, &self.part, place) {
            Ok((part, refusals)) => Ok(Self {
                file,
                part,
                refusals,
            }),
            Err(problems) => {
                let error = |it: &Problem| LoadError {
                    file: file.clone(),
                    line: it.line,
                    message: it.to_string(),
                };
                Err(problems.iter().map(error).collect())
            }
        }
    }

    /// Uses the node's saved records until the file has been read.
    pub(crate) fn remembered(file: &Path, said: raw::Topology, place: &Place) -> Self {
        let part = if said.nodes.is_empty() {
            // An empty file is always valid.
            topology::complete(raw::Topology::default(), place).unwrap_or_default()
        } else {
            said
        };
        Self {
            file: file.to_owned(),
            part,
            refusals: Vec::new(),
        }
    }

    /// The blocks of addresses by which the node's tasks leave it.
    pub(crate) fn gateway(&self) -> Vec<IpNetwork> {
        let blocks = self.part.nodes.iter().flat_map(|it| &it.value.gateway);
        blocks.filter_map(|it| it.value.parse().ok()).collect()
    }

    /// Services, each with the endpoints that back it here.
    pub(crate) fn backends(&self) -> BTreeSet<(String, String)> {
        let mut backends = BTreeSet::new();
        for service in &self.part.services {
            let name = service.value.name.given().map(|it| it.value.clone());
            let name = name.unwrap_or_default();
            let endpoints = service.value.backends.iter();
            let endpoints = endpoints.filter_map(|it| endpoint(&it.value));
            backends.extend(endpoints.map(|it| (name.clone(), it.to_owned())));
        }
        backends
    }

    /// Returns the part that can be published now; endpoints without a namespace are omitted and reported. `drains`
    /// decides whether an endpoint of a service is draining.
    pub(crate) fn present(
        &self,
        drains: impl Fn(&str, &str) -> bool,
    ) -> (raw::Topology, Vec<LoadError>) {
        let mut part = self.part.clone();
        let mut missing = Vec::new();
        part.endpoints.retain(|endpoint| {
            let Some(namespace) = endpoint.value.namespace.given() else {
                return false;
            };
            let path = Path::new(NAMESPACES).join(&namespace.value);
            let fault = namespace_fault(&path);
            if fault.is_some() && self.file == Path::new(ASSIGNMENT) {
                // Its task has just ended, and is about to leave the assignment.
                return false;
            }
            missing.extend(fault.iter().map(|fault| LoadError {
                file: self.file.clone(),
                line: namespace.line,
                message: fault_message(&path, fault),
            }));
            fault.is_none()
        });
        let there: BTreeSet<String> = part.endpoints.iter().filter_map(name).collect();
        for service in &mut part.services {
            let name = service.value.name.given().map(|it| it.value.clone());
            let name = name.unwrap_or_default();
            let backends = &mut service.value.backends;
            backends.retain(|it| endpoint(&it.value).is_some_and(|name| there.contains(name)));
            for Located { line, value } in backends {
                if endpoint(value).is_some_and(|endpoint| drains(&name, endpoint)) {
                    let state = model::BackendState::Draining.as_str().to_owned();
                    value.state = Field::Given(Located {
                        line: *line,
                        value: state,
                    });
                }
            }
        }
        (part, missing)
    }

    /// The whole cluster, as far as problems of it are this file's.
    pub(crate) fn within(&self, topology: Topology) -> Loaded {
        let line = |it: &Located<raw::Endpoint>| {
            let name: EndpointName = name(it)?.parse().ok()?;
            Some((name, it.value.namespace.given()?.line))
        };
        let namespaces: BTreeMap<_, _> = self.part.endpoints.iter().filter_map(line).collect();
        Loaded {
            topology: Arc::new(topology),
            file: self.file.clone(),
            namespaces,
        }
    }

    /// Whether the file has an endpoint of this name.
    pub(crate) fn has(&self, endpoint: &str) -> bool {
        let names = self.part.endpoints.iter().filter_map(name);
        names.into_iter().any(|name| name == endpoint)
    }
}

fn name(endpoint: &Located<raw::Endpoint>) -> Option<String> {
    Some(endpoint.value.name.given()?.value.clone())
}

fn endpoint(backend: &raw::Backend) -> Option<&str> {
    Some(backend.endpoint.given()?.value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
[[network]]
name = "app"
vni = 4097
subnets = ["10.0.1.0/24"]

[[endpoint]]
name = "web-1"
namespace = "/proc/self/ns/net"
network = "app"
addresses = ["10.0.1.11"]

[[endpoint]]
name = "web-2"
namespace = "netd-unit-no-such"
network = "app"
addresses = ["10.0.1.12"]

[[service]]
name = "web"
network = "app"
vips = ["10.0.1.2"]
backends = ["web-1", "web-2"]

[[service]]
name = "api"
network = "app"
vips = ["10.0.1.3"]
backends = ["web-1"]
"#;

    fn place() -> Place {
        Place {
            node: "n1".parse().unwrap(),
            address: [192, 0, 2, 11].into(),
        }
    }

    fn own(text: &str) -> Result<Own, Vec<LoadError>> {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("local.toml");
        fs::write(&file, text).unwrap();
        Own::read(&file, &place())
    }

    /// The states of the backends that are told, by service.
    fn told(part: &raw::Topology) -> Vec<(String, Vec<String>)> {
        let state = |it: &Located<raw::Backend>| {
            let state = it
                .value
                .state
                .given()
                .map_or("ready", |it| it.value.as_str());
            format!("{} {state}", endpoint(&it.value).unwrap())
        };
        let service = |it: &Located<raw::Service>| {
            let name = it.value.name.given().unwrap().value.clone();
            (name, it.value.backends.iter().map(state).collect())
        };
        part.services.iter().map(service).collect()
    }

    #[test]
    fn an_endpoint_without_namespace_is_told_to_nobody_but_the_operator() {
        let (part, missing) = own(FILE).unwrap().present(|_, _| false);
        let ready = vec!["web-1 ready".to_owned()];
        assert_eq!(
            told(&part),
            [("web".to_owned(), ready.clone()), ("api".to_owned(), ready)]
        );
        assert_eq!(part.endpoints.len(), 1);
        assert!(missing[0].message.contains("does not exist"), "{missing:?}");
        assert_eq!(missing[0].line, 15);
    }

    #[test]
    fn a_backend_drains_in_the_service_that_it_leaves() {
        let (part, _) = own(FILE).unwrap().present(|service, _| service == "api");
        let states: Vec<_> = told(&part).into_iter().flat_map(|it| it.1).collect();
        assert_eq!(states, ["web-1 ready", "web-1 draining"]);
    }

    #[test]
    fn what_was_said_before_stands_in_for_a_file_with_mistakes() {
        assert!(own(&FILE.replace("vni = 4097", "vni = 0")).is_err());
        let file = Path::new("local.toml");
        let said = own(FILE).unwrap().part;
        let remembered = Own::remembered(file, said, &place());
        assert_eq!(remembered.backends(), own(FILE).unwrap().backends());
        let nothing = Own::remembered(file, raw::Topology::default(), &place());
        let (part, _) = nothing.present(|_, _| false);
        assert_eq!(topology::validate(&part).unwrap().nodes.len(), 1);
    }

    #[test]
    fn a_file_that_is_not_there_says_that_there_is_only_the_node() {
        let own = Own::read(Path::new("/nonexistent/local.toml"), &place()).unwrap();
        assert_eq!(own.backends().len(), 0);
        assert!(!own.has("web-1"));
    }
}
