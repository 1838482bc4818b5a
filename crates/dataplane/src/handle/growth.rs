//! Gives the maps room for a desired state, while traffic goes on.

use std::sync::Arc;

use super::{Dataplane, problem};
use crate::desired::Desired;
use crate::kernel::bpf::{self, Census, LoadOptions};
use crate::problem::Problem;
use crate::reader::locked;

impl Dataplane {
    /// The maps that have to grow, with their new capacities.
    pub(super) fn outgrown(&self, desired: &Desired) -> Vec<(&'static str, u32)> {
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
        self.is_growing = true;
        let pins = self.programs.pins().clone();
        self.maps.pin_copies(&pins, &capacities).map_err(problem)?;
        let options = LoadOptions {
            flow_capacity: None,
            replace_layout: false,
            attach: Some(self.programs.attach_method()),
        };
        let (programs, maps, samples) = bpf::load(pins, options).map_err(problem)?;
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
