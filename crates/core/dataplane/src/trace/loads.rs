//! Selects backends by their current load.

use abi::{AffinityKey, Algorithm, Candidate, DropReason, Load, Service, service_flag};

use super::{Simulation, Stop, algorithm_name};

impl Simulation<'_> {
    /// Selects a backend for a new flow of a service that compares loads.
    pub(super) fn select_by_load(
        &mut self,
        service: &Service,
        algorithm: Algorithm,
        attempt: u32,
    ) -> Result<u32, Stop> {
        let candidates = self.candidates(service, attempt);
        let first = *candidates.first().ok_or(DropReason::NoBackend)?;
        let (name, count) = (algorithm_name(algorithm), candidates.len());
        let is_drawn = algorithm == Algorithm::TwoChoices && count > 1;
        let (chosen, why) = if attempt > 0 {
            (first, "the next one: the best has not answered")
        } else if is_drawn {
            return Err(Stop::Unknown(
                "to the less loaded, for its weight, of two backends that are drawn at random",
            ));
        } else if let Some(member) = self.assigned_backend(service, algorithm, &candidates) {
            (member, "this destination's")
        } else {
            let better = |best, one| match algorithm.prefers(&one, &best) {
                true => one,
                false => best,
            };
            let best = candidates.into_iter().fold(first, better);
            (best, "the best of them now")
        };
        self.record(
            "picks",
            format!("service {:08x}, {name} among {count}", service.id),
            format!("backend {:08x}, {why}", chosen.id),
        );
        Ok(chosen.id)
    }

    /// The backends of the service in the order of the programs, which decides between equal ones.
    fn candidates(&mut self, service: &Service, attempt: u32) -> Vec<Candidate> {
        let count = service.table_length / 2;
        let cursor = self.tables.cursor(service.id);
        let start = cursor.map_or(0, |it| it.wrapping_add(attempt));
        let table_locations = (0..count).map(|number| (start % count + number) % count);
        let mut candidates = Vec::new();
        for place in table_locations {
            let entry = |index| self.backend_at(service, index).unwrap_or(0);
            let (id, weight) = (entry(2 * place), entry(2 * place + 1));
            if id == 0 {
                continue;
            }
            let mut known = self.tables.load(id).unwrap_or_default();
            known.closed += u64::from(id == self.replaced);
            let load = known.current();
            candidates.push(Candidate { id, weight, load });
            self.record("loads", format!("{id:08x}"), describe(&known, weight));
        }
        candidates
    }

    /// The backend assigned to the destination, unless it is overloaded.
    fn assigned_backend(
        &self,
        service: &Service,
        algorithm: Algorithm,
        candidates: &[Candidate],
    ) -> Option<Candidate> {
        if !matches!(
            algorithm,
            Algorithm::Locality | Algorithm::ReplicatedLocality
        ) {
            return None;
        }
        let packet = self.path.packet;
        let every = service.flags & service_flag::EVERY_PORT != 0;
        let known = self.tables.locality(AffinityKey {
            service: service.id,
            address: self.destination(),
            port: if every { 0 } else { packet.destination.port() },
            protocol: if every { 0 } else { packet.protocol },
            published: u8::from(service.flags & service_flag::PUBLISHED != 0),
        })?;
        if !known.holds(self.tables.now_ns()) {
            return None;
        }
        let members = candidates
            .iter()
            .filter(|it| known.backends.contains(&it.id));
        let least =
            members.reduce(|best, one| if one.has_lower_load(best) { one } else { best })?;
        let is_relieved =
            least.is_overloaded() && candidates.iter().any(Candidate::has_spare_capacity);
        (!is_relieved).then_some(*least)
    }
}

/// Formats the load and the weight of a backend.
fn describe(load: &Load, weight: u32) -> String {
    let (all, own) = (load.current(), load.carried());
    let others = all.saturating_sub(own);
    format!("{own} flows of this node, {others} of others, weight {weight}")
}
