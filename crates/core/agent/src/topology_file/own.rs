//! The file of this node alone, where nodes find each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gossip::Body;
use ipnetwork::IpNetwork;
use model::{Failure, Line};
use topology::cluster::RecordName;
use topology::record::{OwnRecords, RecordMap};
use topology::{NodePart, Place, ProblemKind, Topology};

use super::load::{Loaded, fault_message, namespace_fault};
use super::parse::parse;
use crate::FileLine;

/// Stands for a file where there is none.
const ASSIGNMENT: &str = "the node's assignment";

/// This node's part of the topology: its file, completed and validated.
#[derive(Clone, Debug)]
pub struct Own {
    file: PathBuf,
    pub records: OwnRecords,
    /// Objects of an assignment that are not in `records`.
    pub(crate) refusals: Vec<Failure<RecordName>>,
}

impl Own {
    /// Reads and checks the file. A missing file counts as empty.
    ///
    /// # Errors
    ///
    /// Everything that is wrong with it, by line.
    pub fn read(file: &Path, place: &Place) -> Result<Self, Vec<Failure<FileLine>>> {
        let error = |line, message| Failure {
            object: FileLine {
                file: file.to_owned(),
                line,
            },
            cause: message,
        };
        let text = match fs::read_to_string(file) {
            Ok(text) => text,
            Err(cause) if cause.kind() == ErrorKind::NotFound => String::new(),
            Err(cause) => return Err(vec![error(0, cause.to_string())]),
        };
        let (written, mistakes) = parse(&text);
        let mistake = |it: Failure<Line>| error(it.object, it.cause);
        let mut errors: Vec<_> = mistakes.into_iter().map(mistake).collect();
        let problem = |it: &Failure<Line, ProblemKind>| error(it.object, it.cause.to_string());
        match OwnRecords::of_file(written, place) {
            Ok(records) if errors.is_empty() => {
                return Ok(Self {
                    file: file.to_owned(),
                    records,
                    refusals: Vec::new(),
                });
            }
            Ok(_) => {}
            Err(problems) => errors.extend(problems.iter().map(problem)),
        }
        errors.sort_by_key(|error| error.object.line);
        Err(errors)
    }

    /// The managers' next assignment, in the place of this part. Objects that are invalid fail alone.
    ///
    /// # Errors
    ///
    /// When the node itself or the ingress network is invalid.
    pub(crate) fn assigned(
        &self,
        part: &NodePart,
        blocks: &[IpNetwork],
        place: &Place,
    ) -> Result<Self, Vec<Failure<FileLine>>> {
        let file = PathBuf::from(ASSIGNMENT);
        match self.records.assigned(part, blocks, place) {
            Ok((records, refusals)) => Ok(Self {
                file,
                records,
                refusals,
            }),
            Err(problems) => {
                let error = |it: &Failure<Line, ProblemKind>| Failure {
                    object: FileLine {
                        file: file.clone(),
                        line: it.object,
                    },
                    cause: it.cause.to_string(),
                };
                Err(problems.iter().map(error).collect())
            }
        }
    }

    /// Uses the node's saved records until the file has been read.
    pub(crate) fn remembered(file: &Path, saved: &BTreeMap<String, Body>, place: &Place) -> Self {
        Self {
            file: file.to_owned(),
            records: OwnRecords::decode(saved).unwrap_or_else(|| OwnRecords::empty(place)),
            refusals: Vec::new(),
        }
    }

    /// Returns the records that can be published now; endpoints without a namespace are omitted and reported. `drains`
    /// decides whether an endpoint of a service is draining.
    pub fn present(
        &self,
        drains: impl Fn(&str, &str) -> bool,
    ) -> (RecordMap, Vec<Failure<FileLine>>) {
        let (mut present, mut missing) = (BTreeSet::new(), Vec::new());
        for endpoint in self.records.endpoints() {
            match namespace_fault(&endpoint.namespace) {
                None => drop(present.insert(endpoint.name)),
                // Its task has just ended, and is about to leave the assignment.
                Some(_) if self.file == Path::new(ASSIGNMENT) => {}
                Some(fault) => missing.push(Failure {
                    object: FileLine {
                        file: self.file.clone(),
                        line: endpoint.line,
                    },
                    cause: fault_message(&endpoint.namespace, &fault),
                }),
            }
        }
        (self.records.encode(&present, drains), missing)
    }

    /// The whole cluster, as far as problems of it are this file's.
    pub(crate) fn within(&self, topology: Topology) -> Loaded {
        let lines = self
            .records
            .endpoints()
            .filter_map(|it| Some((it.name.parse().ok()?, it.line)));
        Loaded {
            topology: Arc::new(topology),
            file: self.file.clone(),
            namespaces: lines.collect(),
        }
    }

    pub(crate) fn has(&self, endpoint: &str) -> bool {
        self.records.endpoints().any(|it| it.name == endpoint)
    }
}
