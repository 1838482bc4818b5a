//! Completes the spec of a request from the records of the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Sources;
use model::firewall::{Bypass, Firewall};
use model::spec::{RestartCondition, ServiceSpec};

use super::{Origin, Request, Verb, ties};
use crate::command::CommandError;
use crate::command::finding::{Code, Finding};
use crate::object::{Service, Tie, UnnamedVolumes};
use crate::releases::verdict::is_done;
use crate::restrictions;
use crate::restrictions::ports::Limits;
use crate::state::State;
use crate::volumes::unnamed;

/// Most ports that get a note each.
pub(super) const MAX_PORTS: usize = 20;

/// The service as a request would leave it.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) present: Option<Arc<Service>>,
    pub(super) spec: ServiceSpec,
    pub(super) is_of_takeover: bool,
    pub(super) ties: Vec<Tie>,
    /// The restricting labels that the request has stated as `any`.
    pub(super) lifted: Vec<&'static str>,
    /// The indexes of the ports for which it has stated `from=any` or `address=0.0.0.0`.
    pub(super) opened: BTreeSet<usize>,
    /// The ports for which it has stated `firewall`.
    pub(super) firewall: Vec<(Bypass, Firewall)>,
    /// The findings so far.
    pub(super) findings: Vec<Finding>,
}

impl Proposal {
    pub(super) fn new(state: &State, request: &Request<'_>) -> Result<Self, CommandError> {
        let (present, mut spec) = request.verb.resolve(state)?;
        let mut firewall = crate::command::firewall::take_stated(&mut spec)?;
        // A rollback changes no restriction.
        firewall.retain(|_| request.verb.states_spec());
        let mut proposal = Self {
            firewall,
            present,
            spec,
            is_of_takeover: request.origin == Origin::Takeover,
            ties: Vec::new(),
            lifted: Vec::new(),
            opened: BTreeSet::new(),
            findings: Vec::new(),
        };
        ties::complete(state, &mut proposal, request);
        if request.verb.states_spec() {
            proposal.complete_restrictions(state);
            proposal.keep_settings(state, &request.verb);
        } else if request.verb.is_rollback() {
            proposal.keep_restrictions(state);
        }
        Ok(proposal)
    }

    /// Whether the request comes from Docker's client, which sends the services of a stack one by one.
    pub(super) fn is_of_docker(&self) -> bool {
        !self.spec.docker.is_empty()
    }

    /// The unnamed volumes that the last service with its name has left. A service from a swarm brings its own.
    pub(super) fn left_volumes<'a>(&self, state: &'a State) -> Option<&'a UnnamedVolumes> {
        unnamed::left_for(state, &self.spec).filter(|_| !self.is_of_takeover)
    }

    /// Whether a port is open to all, although the request does not say so.
    pub(super) fn is_silently_open(&self, index: usize) -> bool {
        let port = &self.spec.endpoint.ports[index];
        self.spec.clients(port).is_empty()
            && port.addresses.is_empty()
            && !self.opened.contains(&index)
            && !self.lifted.contains(&ServiceSpec::PORTS_FROM)
    }

    fn complete_restrictions(&mut self, state: &State) {
        self.lifted = restrictions::take_lifted(&mut self.spec);
        let stated = Vec::from_iter(self.spec.endpoint.ports.iter().map(Limits::of));
        let opened = (0..stated.len()).filter(|index| {
            stated[*index].from == Sources::everyone()
                || stated[*index]
                    .addresses
                    .iter()
                    .any(std::net::IpAddr::is_unspecified)
        });
        self.opened = opened.collect();
        restrictions::ports::complete(state, self.present.as_deref(), &mut self.spec);
        let ports = self.spec.endpoint.ports.iter().zip(&stated);
        let kept =
            ports.filter(|(port, stated)| Limits::default().changed_by(stated) != Limits::of(port));
        let texts = kept.take(MAX_PORTS).map(|(port, _)| {
            let from = (!port.from.is_empty()).then(|| format!("from={}", port.from));
            let addresses = port.addresses.iter().map(|address| format!("address={address}"));
            let rule = Vec::from_iter(addresses.chain(from).chain(port.rate.map(|rate| format!("rate={rate}")))).join(", ");
            match port.published {
                Some(number) => format!(
                    "port {number} keeps its rule ({rule}), which only `netctl port open {number}/{}` removes",
                    port.protocol
                ),
                None => format!("the port to {} keeps its rule ({rule}): see `netctl port ls`", port.target),
            }
        });
        self.findings.extend(Code::KeptRestriction.each(texts));
    }

    fn keep_restrictions(&mut self, state: &State) {
        let kept = restrictions::keep(state, self.present.as_deref(), &mut self.spec);
        let texts = kept.into_iter().map(|label| {
            let (name, value) = (
                &self.spec.name,
                self.spec.any_label(label).unwrap_or_default(),
            );
            format!("service {name} keeps {label}={value}, since a rollback changes no restriction")
        });
        self.findings.extend(Code::KeptRestriction.each(texts));
    }

    /// Keeps the settings that no file has stated.
    fn keep_settings(&mut self, state: &State, verb: &Verb<'_>) {
        let Some(present) = self.present.as_deref() else {
            return;
        };
        if matches!(verb, Verb::Update { .. }) {
            let completed = keep_completed(state, present, &mut self.spec);
            self.findings.extend(Code::KeptSetting.each(completed));
        }
    }
}

/// Keeps a service of a Compose file that has completed from being restarted for ever by the defaults of `docker stack deploy`.
/// Returns a note.
fn keep_completed(state: &State, now: &Service, spec: &mut ServiceSpec) -> Option<String> {
    let (label, value) = now.spec.labels.get_key_value(ServiceSpec::COMPOSE)?;
    let is_reset = !spec.docker.is_empty() && !spec.labels.contains_key(label);
    if !is_reset || spec.task.restart.condition != RestartCondition::Any || !is_done(state, now) {
        return None;
    }
    spec.labels.insert(label.clone(), value.clone());
    spec.task.restart.condition = now.spec.task.restart.condition;
    Some(format!(
        "service {} has completed, and keeps its restart policy; to change the policy, use `netctl service update --restart-condition`",
        spec.name
    ))
}
