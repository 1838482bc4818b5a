//! The ties of a service after a request.

use model::spec::ServiceSpec;

use super::Request;
use super::proposal::Proposal;
use crate::command::finding::Code;
use crate::object::{LeftTies, Tie};
use crate::state::State;
use crate::volumes::claim::ScopeLabel;
use crate::volumes::ties::{MAX_TIES, binds, by_host_name, holding, stated_links, take_stated};

/// Takes the stated ties out of the proposal's spec, and joins them with those that are recorded for its name.
pub(super) fn complete(state: &State, proposal: &mut Proposal, request: &Request<'_>) {
    let links = stated_links(&proposal.spec);
    let mut stated = take_stated(state, &mut proposal.spec);
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let mut ties = match &proposal.present {
        Some(present) => by_host_name(state, present.ties.clone()),
        None => state
            .named::<LeftTies>(name.as_str())
            .map(|left| left.ties.clone())
            .unwrap_or_default(),
    };
    for (mount, source) in binds(spec) {
        let is_linked =
            |tie: &&mut Tie| links.contains(&(mount.target.clone(), tie.source.clone()));
        if let Some(tie) = ties.iter_mut().find(is_linked) {
            source.clone_into(&mut tie.source);
        }
    }
    if request.verb.states_spec() && !request.forces_data {
        let texts = other_directories(proposal, (&ties, &stated), &links);
        proposal.findings.extend(Code::OtherFiles.each(texts));
    }
    ties.splice(..0, Vec::from_iter(replacements(&ties, spec)));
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

/// Refuses another directory in place of one that the service has written, if either is that of a relative path. Its operator
/// has not written that path: it changes with the directory of the project.
fn other_directories(
    proposal: &Proposal,
    (ties, stated): (&[Tie], &[Tie]),
    links: &[(String, String)],
) -> Vec<String> {
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let written: Vec<_> = match &proposal.present {
        Some(present) => {
            let writable = binds(&present.spec).filter(|(mount, _)| !mount.is_read_only);
            writable
                .map(|(mount, source)| (&mount.target, source))
                .collect()
        }
        None => {
            let used = ties.iter().filter(|tie| tie.has_files);
            used.map(|tie| (&tie.target, tie.source.as_str())).collect()
        }
    };
    let writable = binds(spec)
        .filter(|(mount, _)| !mount.is_read_only && !spec.labels.contains_key(ScopeLabel::NAME));
    let texts = writable.filter_map(|(mount, new)| {
        let (_, old) = written.iter().find(|(target, _)| **target == mount.target)?;
        let is_kept = binds(spec).any(|(_, source)| source == *old) || links.contains(&(mount.target.clone(), (*old).to_owned()));
        let is_relative = |tie: &Tie| tie.is_stated && [*old, new].contains(&tie.source.as_str());
        (!is_kept && ties.iter().chain(stated).any(is_relative)).then(|| {
            format!("service {name} has its data in {old}, not in {new}: new tasks would start without the data; deploy from the earlier directory, or copy the files and use netctl's --force-data")
        })
    });
    texts.collect()
}

/// A tie for each path that takes the place of a directory with files. The service stays on its node, where the operator has
/// probably copied the files.
fn replacements<'a>(ties: &'a [Tie], spec: &'a ServiceSpec) -> impl Iterator<Item = Tie> {
    let is_bound = |tie: &Tie| binds(spec).any(|(_, source)| source == tie.source);
    let new = binds(spec).filter(|(mount, source)| {
        !mount.is_read_only && ties.iter().all(|tie| tie.source != *source)
    });
    new.filter_map(move |(mount, source)| {
        let old = ties
            .iter()
            .find(|tie| tie.target == mount.target && tie.has_files && !is_bound(tie))?;
        Some(Tie {
            source: source.to_owned(),
            is_stated: false,
            has_files: false,
            ..old.clone()
        })
    })
}

/// Whether the node of a tie can run a task with this spec.
fn is_usable(state: &State, tie: &Tie, spec: &ServiceSpec) -> bool {
    tie.absence(state).is_none() && !tie.is_excluded(state, spec)
}
