//! The ties of a service after a request.

use model::spec::ServiceSpec;

use super::Request;
use super::proposal::Proposal;
use crate::command::finding::Code;
use crate::object::{LeftTies, Node, Tie};
use crate::scheduler::meets;
use crate::state::State;
use crate::volumes::ties::{MAX_TIES, binds, by_host_name, holding, take_stated};

/// Takes the stated ties out of the proposal's spec, and joins them with those that are recorded for its name.
pub(super) fn complete(state: &State, proposal: &mut Proposal, request: &Request<'_>) {
    let mut stated = take_stated(state, &mut proposal.spec);
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let mut ties = match &proposal.present {
        Some(present) => by_host_name(state, present.all_ties().into_owned()),
        None => state
            .named::<LeftTies>(name.as_str())
            .map(|left| left.ties.clone())
            .unwrap_or_default(),
    };
    let replaced = Vec::from_iter(replacements(&ties, spec));
    for (old, new) in &replaced {
        // The operator has not written this path: it has changed with the directory of the project.
        if !request.forces_data && stated.iter().any(|tie| tie.source == new.source) {
            proposal.findings.push(Code::OtherFiles.with(format!(
                "service {name} has its data in {} on {}, not in {}: deploy from there, or copy the files and use --force-data",
                old.source, old.node, new.source
            )));
        }
    }
    ties.splice(..0, replaced.into_iter().map(|(_, new)| new));
    let mut ended = Vec::new();
    if request.forces_data {
        stated.retain(|tie| is_usable(state, tie, spec));
        ties.retain(|tie| binds(spec).any(|(_, source)| source == tie.source));
        ended.extend(ties.extract_if(.., |tie| {
            let is_elsewhere =
                |new: &Tie| new.source == tie.source && !new.node.eq_ignore_ascii_case(&tie.node);
            !is_usable(state, tie, spec) || stated.iter().any(is_elsewhere)
        }));
    }
    for new in stated {
        match ties.iter_mut().find(|tie| tie.source == new.source) {
            Some(tie) => tie.is_stated = true,
            None => ties.insert(0, new),
        }
    }
    ties.truncate(MAX_TIES);
    if proposal.present.is_none() {
        let returned = holding(&ties, spec).filter(|(_, tie)| tie.has_files);
        let texts = returned.map(|(_, tie)| {
            format!(
                "service {name} gets its directory {} on {} again",
                tie.source, tie.node
            )
        });
        proposal.findings.extend(Code::FilesReturned.each(texts));
    }
    let texts = holding(&ended, spec).map(|(_, tie)| {
        format!(
            "service {name} is no longer tied to {}, where the files of {} stay",
            tie.node, tie.source
        )
    });
    let notes = Code::TieEnded.each(texts);
    // Only a new task goes to another node, and reports its directories.
    let is_restarted =
        !notes.is_empty() && proposal.present.is_some() && spec.mode.tasks_at_a_time(1) > 0;
    proposal.spec.task.force = proposal
        .spec
        .task
        .force
        .wrapping_add(u64::from(is_restarted));
    proposal.findings.extend(notes);
    proposal.ties = ties;
}

/// The directories with files whose place another path takes, each with a tie for that path. The service stays on its node, where
/// the operator has probably copied the files.
fn replacements<'a>(ties: &'a [Tie], spec: &'a ServiceSpec) -> impl Iterator<Item = (Tie, Tie)> {
    let is_bound = |tie: &Tie| binds(spec).any(|(_, source)| source == tie.source);
    let new = binds(spec).filter(|(mount, source)| {
        !mount.is_read_only && ties.iter().all(|tie| tie.source != *source)
    });
    new.filter_map(move |(mount, source)| {
        let old = ties
            .iter()
            .find(|tie| tie.target == mount.target && tie.has_files && !is_bound(tie))?;
        let new = Tie {
            source: source.to_owned(),
            is_stated: false,
            has_files: false,
            ..old.clone()
        };
        Some((old.clone(), new))
    })
}

/// Whether the node of a tie can run a task with this spec.
fn is_usable(state: &State, tie: &Tie, spec: &ServiceSpec) -> bool {
    tie.absence(state).is_none() && !is_excluded(state, tie, spec)
}

/// Whether the node of a tie is in the cluster, and does not meet the constraints of a spec.
pub(super) fn is_excluded(state: &State, tie: &Tie, spec: &ServiceSpec) -> bool {
    let mut nodes = state
        .all::<Node>()
        .filter(|node| tie.is_on(node))
        .peekable();
    nodes.peek().is_some() && !nodes.any(|node| meets(node, &spec.task.placement.constraints))
}
