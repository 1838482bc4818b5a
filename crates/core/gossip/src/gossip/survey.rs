//! Survey of the versions that members have.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::NodeName;

use super::Gossip;
use crate::effect::Channel;
use crate::message::{Part, Position};

/// Versions of one owner's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerState {
    pub owner: NodeName,
    pub version: u64,
    /// Number of members with the same version.
    pub agreeing: usize,
    /// Members with another version, and those that have not answered.
    pub members: Vec<MemberState>,
}

/// A member's version of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    pub member: NodeName,
    /// Its version at the time of its answer; `None` if it has not answered.
    pub version: Option<u64>,
    /// Minimum time for which it has lacked something that is known here; zero if it lacks nothing.
    pub lag: Duration,
}

/// Versions by member and owner, as far as they differ from those here.
#[derive(Debug, Default)]
pub(super) struct Survey {
    answers: BTreeMap<NodeName, Option<BTreeMap<NodeName, u64>>>,
}

impl Gossip {
    /// Requests the versions of all members; [`Gossip::convergence`] returns them a moment later.
    pub fn survey(&mut self, now: Instant) {
        let members = self.members.choose(usize::MAX, &mut self.rng);
        self.survey.answers = members
            .iter()
            .map(|member| (member.clone(), None))
            .collect();
        let compare = Part::Compare {
            summary: self.tables.summary(),
            answer: true,
        };
        for member in members {
            self.say(&member, &compare, Channel::Datagram);
        }
        self.proceed(now);
    }

    /// Versions of each table in the last survey.
    #[must_use]
    pub fn convergence(&self, now: Instant) -> Vec<OwnerState> {
        let agrees = |member: &&NodeName| matches!(self.survey.answers.get(*member), Some(Some(answer)) if answer.is_empty());
        let others: Vec<_> = self
            .members
            .names()
            .filter(|member| !agrees(member))
            .collect();
        let tables = self.tables();
        tables
            .map(|(owner, table)| {
                let members = others.iter();
                let members: Vec<_> = members
                    .filter_map(|member| self.differs(owner, member, now))
                    .collect();
                OwnerState {
                    owner: owner.clone(),
                    version: table.version(),
                    agreeing: self.members.len() - members.len(),
                    members,
                }
            })
            .collect()
    }

    /// Stores a member's positions, if they were requested.
    pub(super) fn note_answer(&mut self, member: &NodeName, positions: &[(NodeName, Position)]) {
        let Some(answer) = self.survey.answers.get_mut(member) else {
            return;
        };
        let answer = answer.get_or_insert_default();
        for (owner, position) in positions {
            if self.tables.position(owner) == *position {
                answer.remove(owner);
            } else if self.tables.has(owner) {
                answer.insert(owner.clone(), position.held.complete());
            }
        }
    }

    /// A member's version of a table, unless it is the same as here.
    fn differs(&self, owner: &NodeName, member: &NodeName, now: Instant) -> Option<MemberState> {
        let answer = self.survey.answers.get(member).and_then(Option::as_ref);
        let version = answer.map(|answer| answer.get(owner).copied());
        let lag = match version {
            Some(Some(version)) => self.tables.lag(owner, version, now),
            Some(None) => return None,
            None => Duration::ZERO,
        };
        Some(MemberState {
            member: member.clone(),
            version: version.flatten(),
            lag,
        })
    }
}
