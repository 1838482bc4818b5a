//! The journal of `netctl migrate`, as far as its labels show it.

use model::spec::{
    BORROWED_LABEL, IN_SWARM_LABEL, JOURNAL_LABEL, LEAVING_LABEL, RETURNING_LABEL, SwarmClaim,
};

use crate::object::Config;
use crate::state::State;

impl State {
    /// The newest record of a takeover.
    #[must_use]
    pub fn takeover_journal(&self) -> Option<&Config> {
        let all = self
            .all::<Config>()
            .filter(|it| it.spec.labels.contains_key(JOURNAL_LABEL));
        all.max_by_key(|it| it.meta.version).map(AsRef::as_ref)
    }

    /// The claims at the time of that record.
    #[must_use]
    pub fn swarm_claims(&self) -> Vec<SwarmClaim> {
        let label = self
            .takeover_journal()
            .and_then(|it| it.spec.labels.get(IN_SWARM_LABEL));
        label
            .into_iter()
            .flat_map(|it| SwarmClaim::read_all(it))
            .collect()
    }

    /// Whether a return to the swarm would need this volume.
    #[must_use]
    pub fn is_borrowed(&self, volume: &str) -> bool {
        self.journal_list(BORROWED_LABEL).any(|it| it == volume)
    }

    /// Whether a return to the swarm is about to remove this service.
    #[must_use]
    pub fn is_leaving(&self, service: &str) -> bool {
        self.journal_list(LEAVING_LABEL).any(|it| it == service)
    }

    /// The volumes that a return is about to give to the swarm.
    pub fn returning_volumes(&self) -> impl Iterator<Item = &str> {
        self.journal_list(RETURNING_LABEL)
    }

    fn journal_list(&self, label: &str) -> impl Iterator<Item = &str> {
        let names = self
            .takeover_journal()
            .and_then(|it| it.spec.labels.get(label));
        names.into_iter().flat_map(|it| it.split_terminator(','))
    }
}
