//! All records as one file, with the owner of each line.

use std::collections::{BTreeMap, BTreeSet};

use model::{Failure, Line, NodeName, Port};

use super::joined::Joined;
use super::{Owner, RecordName};
use crate::raw::{Relocate, Topology};
use crate::record::{self, BadRecord, Record};
use crate::topology::naming::first_label;
use crate::{Position, ProblemKind};

/// All readable records. Each has two lines of the joined file, so that every problem refers to a record: one for its
/// content, one for the backends of a service on the owner's node.
#[derive(Debug)]
pub(super) struct Sources {
    all: Vec<Source>,
    /// Lines that were left out.
    refused: BTreeSet<usize>,
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) owner: NodeName,
    pub(super) key: String,
    pub(super) record: Record,
    /// Its first line.
    line: usize,
    /// Whether the owner has not published it yet.
    is_new: bool,
    /// See [`Owner::is_lost`].
    is_lost: bool,
}

impl Sources {
    /// Parses the owners' records, ordered by the owners' names, and for each owner as in its file.
    pub(super) fn read(owners: &[Owner<'_>]) -> (Self, Vec<Failure<RecordName>>) {
        let (mut all, mut refusals) = (Vec::new(), Vec::new());
        for owner in owners {
            let told = owner.told.map(|told| {
                let told = told.iter().map(|(key, body)| (key.as_str(), body));
                record::read(told)
            });
            for (key, record) in record::read(owner.records.iter().copied()) {
                let record = record.map_err(|error| error.to_string());
                let record = record.and_then(|record| owned(record, owner.name, key));
                let key = key.to_owned();
                match record {
                    Ok(record) => all.push(Source {
                        is_new: told.as_ref().is_some_and(|told| is_untold(told, &record)),
                        is_lost: owner.is_lost,
                        owner: owner.name.clone(),
                        key,
                        record,
                        line: 0,
                    }),
                    Err(why) => refusals.push(Failure {
                        object: RecordName {
                            owner: owner.name.clone(),
                            key,
                        },
                        cause: why,
                    }),
                }
            }
        }
        all.sort_by(|a, b| {
            (&a.owner, a.record.line(), &a.key).cmp(&(&b.owner, b.record.line(), &b.key))
        });
        for (source, line) in all.iter_mut().zip((1..).step_by(2)) {
            source.line = line;
            source.record.relocate(line);
            if let Record::Service(service) = &mut source.record {
                service.value.backends.relocate(line + 1);
            }
        }
        let refused = BTreeSet::new();
        (Self { all, refused }, refusals)
    }

    /// The joined file without refused records, with the conflicts that were resolved against a node.
    pub(super) fn file(&self, data_path_port: Port) -> (Topology, Vec<Failure<RecordName>>) {
        let mut joined = Joined::default();
        for source in &self.all {
            let is_taken = |line| !self.refused.contains(&line);
            if is_taken(source.line) {
                joined.add(source, is_taken(source.line + 1));
            }
        }
        joined.finish(data_path_port)
    }

    /// Leaves out a record for each problem. Every round removes at least one, so this ends.
    pub(super) fn refuse(
        &mut self,
        problems: &[Failure<Line, ProblemKind>],
    ) -> Vec<Failure<RecordName>> {
        let (mut refusals, mut refused) = (Vec::new(), BTreeSet::new());
        for problem in problems {
            let Some((line, source, why)) = self.judge(problem) else {
                continue;
            };
            refusals.push(source.refusal(why));
            refused.insert(line);
            if line == source.line {
                // Equal records would be refused one after the other.
                let twins = self
                    .all
                    .iter()
                    .filter(|other| source.is_service_like(other));
                refused.extend(twins.map(|other| other.line));
            }
        }
        if refusals.is_empty() {
            let left = |it: &&Source| !self.refused.contains(&it.line);
            if let Some(last) = self.all.iter().rev().find(left) {
                refusals.push(last.refusal("conflicts with other records".to_owned()));
                refused.insert(last.line);
            }
        }
        self.refused.extend(refused);
        refusals
    }

    /// Keys of new records that were left out.
    pub(super) fn untold(&self) -> BTreeSet<String> {
        let refused = self.all.iter().filter(|it| self.refused.contains(&it.line));
        let untold = refused.filter(|it| self.is_fresh(it));
        untold.map(|it| it.key.clone()).collect()
    }

    /// The line to leave out for a problem, with its owner and the reason: the line with the problem, unless the
    /// conflict is with an outdated one, with one of a lost node, or with a new one.
    fn judge(&self, problem: &Failure<Line, ProblemKind>) -> Option<(usize, &Source, String)> {
        let source = self.at(problem.object)?;
        let (mut parties, mut kind) = (vec![(problem.object, source)], problem.cause.clone());
        if let Some(position) = kind.other_party()
            && let Position::Line(line) = *position
            && let Some(other) = self.at(line)
        {
            *position = Position::Record(other.key.as_str().into(), other.owner.clone());
            parties.push((line, other));
        }
        let outdated = parties
            .iter()
            .find(|(_, it)| parties.iter().any(|(_, other)| other.supersedes(it)));
        if let Some(&(line, outdated)) = outdated {
            return Some((
                line,
                outdated,
                "is replaced by a later description of its service".to_owned(),
            ));
        }
        let lost = parties
            .iter()
            .find(|(_, it)| self.all_alike(it, |it| it.is_lost));
        let fresh = parties.iter().find(|(_, it)| self.is_fresh(it));
        Some(match (lost, fresh) {
            (Some(&(line, lost)), _) => (line, lost, kind.to_string()),
            (None, Some(&(line, fresh))) if line != problem.object => {
                let why = format!(
                    "{} of {} was there before: {kind}",
                    source.key, source.owner
                );
                (line, fresh, why)
            }
            (None, _) => (problem.object, source, kind.to_string()),
        })
    }

    /// Whether no node has published this description yet.
    fn is_fresh(&self, source: &Source) -> bool {
        self.all_alike(source, |it| it.is_new)
    }

    /// Whether a condition holds for a record, and for all that describe its service alike.
    fn all_alike(&self, source: &Source, holds: fn(&Source) -> bool) -> bool {
        let is_exception = |other: &Source| !holds(other) && source.is_service_like(other);
        holds(source) && !self.all.iter().any(is_exception)
    }

    /// The record of a line.
    fn at(&self, line: usize) -> Option<&Source> {
        self.all.get(line.checked_sub(1)? / 2)
    }
}

/// Whether a record differs from the one that its node has published.
fn is_untold(told: &BTreeMap<&str, Result<Record, BadRecord>>, record: &Record) -> bool {
    let told = told.get(record.key().as_str());
    let told = told.and_then(|told| told.as_ref().ok()).cloned();
    told.map(claim) != Some(claim(record.clone()))
}

/// The record of a node can only describe that node.
fn owned(mut record: Record, owner: &NodeName, key: &str) -> Result<Record, String> {
    if record.key() != key {
        return Err(format!(
            "is stored under the key of another record, {}",
            record.key()
        ));
    }
    let node = match &mut record {
        Record::Node(it) => &mut it.value.name,
        Record::Endpoint(it) => &mut it.value.node,
        Record::Ingress(_) | Record::Gateway(_) | Record::Network(_) | Record::Service(_) => {
            return Ok(record);
        }
    };
    match node.given() {
        Some(name) if name.value == owner.as_str() => Ok(record),
        Some(name) => Err(format!("is about node {}", name.value)),
        None => Err("does not say which node it is about".to_owned()),
    }
}

impl Source {
    pub(super) fn refusal(&self, why: String) -> Failure<RecordName> {
        Failure {
            object: RecordName {
                owner: self.owner.clone(),
                key: self.key.clone(),
            },
            cause: why,
        }
    }

    /// See [`claim`].
    pub(super) fn claim(&self) -> Record {
        claim(self.record.clone())
    }

    /// The VNI of the network that is described; 0 if it is none, or has the default one.
    pub(super) fn vni(&self) -> i64 {
        let vni = match &self.record {
            Record::Ingress(it) => &it.value.vni,
            Record::Network(it) => &it.value.vni,
            Record::Gateway(_) | Record::Node(_) | Record::Endpoint(_) | Record::Service(_) => {
                return 0;
            }
        };
        vni.given().map_or(0, |it| it.value)
    }

    /// Whether it is a later description of the other's service. Their keys differ if its first network has changed.
    fn supersedes(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|it| {
            let Record::Service(it) = &it.record else {
                return None;
            };
            Some((
                first_label(&it.value.name.given()?.value),
                it.value.generation.given()?.value,
            ))
        });
        own.zip(other)
            .is_some_and(|(own, other)| own.0 == other.0 && own.1 > other.1)
    }

    /// Whether two records describe one service alike, whatever their backends are.
    fn is_service_like(&self, other: &Self) -> bool {
        let is_service = matches!(self.record, Record::Service(_));
        is_service && self.key == other.key && self.claim() == other.claim()
    }
}

/// The description in a record without its lines, and without the backends of a service.
fn claim(mut record: Record) -> Record {
    if let Record::Service(service) = &mut record {
        service.value.backends.clear();
    }
    record.relocate(0);
    record
}
