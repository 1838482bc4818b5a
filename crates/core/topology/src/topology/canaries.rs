//! Divides the new connections of a service between its canary and its other tasks, by the weights of the backends.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Algorithm, BackendState, ServiceEndpoint, ServiceName};

use super::naming::is_canary;
use super::{Service, Topology};

impl Topology {
    /// The endpoints of a service, each with the weight that gives a canary its share.
    pub fn weights<'a>(
        &self,
        name: &ServiceName,
        service: &'a Service,
    ) -> impl Iterator<Item = (&'a ServiceEndpoint, u16)> + use<'a> {
        // The tasks of dead nodes have a weight only while the service has no others.
        let takes = |state| matches!(state, BackendState::Ready | BackendState::Unreachable);
        let ready = |of_canary: bool| {
            let endpoints = service.endpoints.iter();
            let ready = endpoints.filter(|any| takes(any.state) && any.weight > 0);
            ready
                .filter(|any| is_canary(&any.endpoint) == of_canary)
                .count() as u64
        };
        let (canary, stable) = sides(self.steering.canary_share(name), ready(true), ready(false));
        service.endpoints.iter().map(move |endpoint| {
            let side = if is_canary(&endpoint.endpoint) {
                canary
            } else {
                stable
            };
            (endpoint, endpoint.weight.saturating_mul(side))
        })
    }

    /// Gives the backends of services with a canary those weights, and their frontends an algorithm that follows weights exactly.
    pub(crate) fn weigh_canaries(&mut self) {
        let has_canary =
            |service: &Service| service.endpoints.iter().any(|any| is_canary(&any.endpoint));
        let services = self
            .services
            .iter()
            .filter(|(_, service)| has_canary(service));
        for (name, mut service) in
            Vec::from_iter(services.map(|(name, service)| (name.clone(), Service::clone(service))))
        {
            let weights = self.weights(&name, &service);
            let weights = BTreeMap::from_iter(weights.map(|(any, weight)| (&any.endpoint, weight)));
            for id in service.backends() {
                if let Some(backend) = self.backends.get_mut(&id) {
                    backend.weight = weights.get(&backend.endpoint).copied().unwrap_or(0);
                }
            }
            for balancing in service
                .frontends
                .iter_mut()
                .map(|frontend| &mut frontend.balancing)
            {
                // These two follow weights, and have to pick alike on all nodes.
                if ![Algorithm::Sh, Algorithm::Mh].contains(&balancing.algorithm) {
                    balancing.algorithm = Algorithm::Wrr;
                }
            }
            self.services.insert(name, Arc::new(service));
        }
    }
}

/// The weights of a canary's task and of another task, from the numbers of ready ones. A side without any yields its share, but a
/// canary at 0 % gets nothing.
fn sides(share: u8, canaries: u64, stable: u64) -> (u16, u16) {
    let share = u64::from(share);
    if share == 0 || canaries == 0 || stable == 0 {
        return (u16::from(share > 0), 1);
    }
    let (canary, other) = (share * stable, (100 - share) * canaries);
    let (largest, limit) = (canary.max(other), u64::from(u16::MAX));
    let scaled = |weight: u64| {
        let weight = (weight * limit).div_ceil(largest.max(limit));
        u16::try_from(weight).unwrap_or(u16::MAX)
    };
    (scaled(canary), scaled(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_canary_gets_its_share_whatever_the_numbers_of_tasks_are() {
        for share in [1, 10, 50, 99, 100] {
            for (canaries, stable) in [(1, 1), (1, 9), (7, 2), (100, 1), (1, 1000), (100, 5000)] {
                let (canary, other) = sides(share, canaries, stable);
                let (canary, other) = (u64::from(canary) * canaries, u64::from(other) * stable);
                let per_mille = 1000 * canary / (canary + other);
                assert!(
                    per_mille.abs_diff(10 * u64::from(share)) <= 10,
                    "{share} {canaries} {stable}"
                );
            }
        }
    }

    #[test]
    fn a_side_without_tasks_yields_its_share_but_not_to_a_canary_at_zero() {
        assert_eq!([sides(100, 0, 3), sides(10, 1, 0)], [(1, 1); 2]);
        assert_eq!([sides(0, 1, 3), sides(0, 1, 0)], [(0, 1); 2]);
    }
}
