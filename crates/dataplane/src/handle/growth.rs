//! Gives the maps room for a desired state, while traffic goes on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Dataplane, Prepared, problem};
use crate::applied::Applied;
use crate::desired::Desired;
use crate::kernel::bpf::{self, Census, LoadOptions};
use crate::plan::{Change, plan, truncated};
use crate::problem::Problem;
use crate::reader::locked;
use crate::rejection::Rejections;

/// Time until a growth that has failed is tried again.
const RETRY: Duration = Duration::from_secs(60);

impl Dataplane {
    /// Plans a full pass, with maps as large as it needs. Also returns the services whose tables still find no room.
    pub(super) async fn plan_with_room(
        &mut self,
        desired: &Desired,
        applied: Option<&Applied>,
    ) -> Result<(Prepared, Vec<Change>, Rejections), Vec<Problem>> {
        loop {
            self.grow(desired).map_err(|it| vec![it])?;
            let prepared = self.prepare(desired, applied).await?;
            let changes = plan(&prepared.wanted, &prepared.observed);
            let truncated = truncated(
                &prepared.wanted.tables,
                &changes,
                prepared.observed.table_capacity,
            );
            if truncated.is_empty() || self.lacks_picks {
                return Ok((prepared, changes, truncated));
            }
            self.lacks_picks = true;
        }
    }

    /// The maps that have to grow, with their new capacities.
    pub(super) fn outgrown(&self, desired: &Desired) -> Vec<(&'static str, u32)> {
        if Instant::now() < self.growth_due {
            return Vec::new();
        }
        let gateways = 2 * (desired.networks.len() + desired.gateways.len());
        self.maps.outgrown(Census {
            addresses: desired.endpoints.len()
                + desired.services.len()
                + desired.node_addresses.len()
                + gateways,
            masquerades: desired.masquerade.is_some(),
            flows: self.flow_capacity,
            vips: desired.services.len(),
            ports: desired.published.len(),
            identities: desired.identities.len(),
            // Ports come before their backends, which would take a second growth.
            backends: desired.backends.len().max(desired.published.len()),
            // A quarter starts no growth, but takes part in that of another map.
            picks: bpf::MOST_PICKS as usize / if self.lacks_picks { 1 } else { 4 },
        })
    }

    /// After an error no map may be written until a call has succeeded: programs may be reading either copy.
    fn grow(&mut self, desired: &Desired) -> Result<(), Problem> {
        let capacities = self.outgrown(desired);
        if capacities.is_empty() && !self.is_growing {
            return Ok(());
        }
        let is_half_done = std::mem::replace(&mut self.is_growing, true);
        let pins = self.programs.pins().clone();
        if capacities.iter().any(|(name, _)| *name == bpf::FLOWS) {
            self.maps.close_flows().map_err(problem)?;
        }
        let options = LoadOptions {
            flow_capacity: None,
            replace_layout: false,
            masquerades: false,
            attach: Some(self.programs.attach_method()),
        };
        let (programs, maps, samples) = match self
            .maps
            .pin_copies(&pins, &capacities)
            .and_then(|()| bpf::load(pins, options))
        {
            Ok(loaded) => loaded,
            Err(error) if is_half_done => return Err(problem(error)),
            // No program has seen the copies, so the present maps go on.
            Err(error) => {
                tracing::warn!(error = model::chain(&error), "cannot grow the eBPF maps");
                self.programs.discard_copies().map_err(problem)?;
                (self.is_growing, self.growth_due) = (false, Instant::now() + RETRY);
                return self.make_room().map_err(problem);
            }
        };
        let copied = maps.loads().map_err(problem)?;
        let flows = maps.flows.entries().map_err(problem)?;
        programs.adopt().map_err(problem)?;
        if maps.loads.capacity() != self.maps.loads.capacity() {
            maps.catch_up_loads(&copied, &self.maps).map_err(problem)?;
        }
        if maps.flows.capacity() != self.maps.flows.capacity() {
            let keys = flows.into_iter().map(|it| it.0).collect();
            maps.catch_up_flows(keys, &self.maps).map_err(problem)?;
        }
        (self.programs, self.maps, self.is_growing) = (programs, Arc::new(maps), false);
        *locked(&self.consumed.samples) = samples;
        tracing::info!(?capacities, "eBPF maps have grown");
        self.make_room().map_err(problem)
    }
}
