//! Gives the maps room for a desired state, while traffic goes on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Dataplane, problem};
use crate::desired::Desired;
use crate::kernel::bpf::{self, Census, LoadOptions};
use crate::problem::Problem;
use crate::reader::locked;

/// Time until a growth that has failed is tried again.
const RETRY: Duration = Duration::from_secs(60);

impl Dataplane {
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
            vips: desired.services.len(),
            ports: desired.published.len(),
            identities: desired.identities.len(),
            backends: desired.backends.len(),
        })
    }

    /// After an error no map may be written until a call has succeeded: programs may be reading either copy.
    pub(super) fn grow(&mut self, desired: &Desired) -> Result<(), Problem> {
        let capacities = self.outgrown(desired);
        if capacities.is_empty() && !self.is_growing {
            return Ok(());
        }
        let is_half_done = std::mem::replace(&mut self.is_growing, true);
        let pins = self.programs.pins().clone();

        let options = LoadOptions {
            flow_capacity: None,
            replace_layout: false,
            attach: Some(self.programs.attach_method()),
        };
        let (programs, maps, samples) = match self
            .maps
            .pin_copies(&pins, &capacities)
            .and_then(|()| bpf::load(pins, options))
        {
            Ok(loaded) => loaded,
            Err(error) if is_half_done => return Err(problem(error)),
            // No program has seen the copies, and the present maps are only half full.
            Err(error) => {
                tracing::warn!(error = model::chain(&error), "cannot grow the eBPF maps");
                self.programs.discard_copies().map_err(problem)?;
                (self.is_growing, self.growth_due) = (false, Instant::now() + RETRY);
                return Ok(());
            }
        };
        let copied = maps.loads().map_err(problem)?;
        programs.adopt().map_err(problem)?;
        if maps.loads.capacity() != self.maps.loads.capacity() {
            maps.catch_up_loads(&copied, &self.maps).map_err(problem)?;
        }
        (self.programs, self.maps, self.is_growing) = (programs, Arc::new(maps), false);
        *locked(&self.consumed.samples) = samples;
        tracing::info!(?capacities, "eBPF maps have grown");
        Ok(())
    }
}
