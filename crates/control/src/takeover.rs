//! The journal of `netctl migrate`, as far as its labels show it.

use model::spec::{BORROWED_LABEL, IN_SWARM_LABEL, JOURNAL_LABEL, LEAVING_LABEL, SwarmClaim};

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
        self.journal_lists(BORROWED_LABEL, volume)
    }

    /// Whether a return to the swarm is about to remove this service.
    #[must_use]
    pub fn is_leaving(&self, service: &str) -> bool {
        self.journal_lists(LEAVING_LABEL, service)
    }

    fn journal_lists(&self, label: &str, name: &str) -> bool {
        let names = self
            .takeover_journal()
            .and_then(|it| it.spec.labels.get(label));
        names.is_some_and(|all| all.split(',').any(|it| it == name))
    }
}
