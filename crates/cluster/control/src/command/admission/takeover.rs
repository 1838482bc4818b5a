//! Ends the differences of a service that has come from a swarm.

use super::proposal::Proposal;
use super::{Origin, Request};
use crate::command::finding::{Code, Finding};
use crate::draft::Draft;
use crate::object::{Node, Takeover};

/// Ends a pin that is in the way of `--force-data`, and the following of a tag once a request states another image. Returns a note.
pub(super) fn follow(
    draft: &mut Draft,
    proposal: &Proposal,
    request: &Request<'_>,
) -> Option<Finding> {
    let (spec, present) = (&proposal.spec, proposal.present.as_deref());
    let mut moved = draft
        .moved(spec)
        .filter(|_| request.origin != Origin::Takeover)?
        .clone();
    moved.follows_tag &= request.origin == Origin::FollowedTag
        || present.is_some_and(|present| present.spec.image() == spec.image());
    let nodes = draft.all::<Node>().map(AsRef::as_ref);
    let ended = draft
        .pin(spec)
        .filter(|pin| request.forces_data && !pin.leaves_any(nodes, spec));
    let note = ended.map(|pin| {
        moved.nodes.clear();
        Code::TieEnded.with(format!(
            "service {} is no longer pinned to {}, where its files stay",
            spec.name,
            pin.names()
        ))
    });
    let id = draft.all::<Takeover>().next()?.id;
    draft.change(id, |takeover: &mut Takeover| {
        takeover
            .record
            .services
            .insert(spec.name.to_string(), moved);
    });
    note
}
