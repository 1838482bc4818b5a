//! Gives the maps room for a desired state, while traffic goes on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Dataplane, Prepared, problem};
use crate::applied::Applied;
use crate::desired::Desired;
use crate::kernel::bpf::{self, Census, LoadError, LoadOptions, Maps, Programs, Samples};
use crate::kernel::netlink::Netlink;
use crate::path_sizes::PathSizes;
use crate::plan::{Change, plan, truncated};
use crate::problem::Problem;
use crate::reader::locked;
use crate::rejection::Rejections;
use crate::routing::Router;

/// Time until a growth that has failed is tried again.
const RETRY: Duration = Duration::from_secs(60);
/// Growth of the array of backend tables in one step. Each step takes another plan.
const PICKS_FACTOR: u32 = 8;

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
            if !truncated.is_empty() && self.reclaim_tables().map_err(|it| vec![problem(it)])? {
                continue;
            }
            let larger = (prepared.observed.table_capacity * PICKS_FACTOR).min(bpf::MOST_PICKS);
            if truncated.is_empty() || larger <= self.picks_capacity {
                let provided = self.programs.provide(&self.maps, &prepared.wanted.tables);
                provided.map_err(|error| vec![problem(error)])?;
                return Ok((prepared, changes, truncated));
            }
            self.picks_capacity = larger;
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
            nodes: desired.vteps.len(),
            members: desired.attachments.len()
                + desired.gateways.len()
                + desired.networks.len() * (desired.vteps.len() + 1),
            masquerades: desired.masquerade.is_some(),
            flows: self.flow_capacity,
            vips: desired.services.len(),
            ports: desired.published.len(),
            identities: desired.identities.len(),
            // Ports come before their backends, which would take a second growth.
            backends: desired.backends.len().max(desired.published.len()),
            picks: self.picks_capacity,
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
        let grows = |map| capacities.iter().any(|(name, _)| *name == map);
        if grows(bpf::FLOWS) {
            self.maps.close_flows().map_err(problem)?;
        }
        let reloads = is_half_done || !capacities.iter().all(|(name, _)| bpf::is_swapped(name));
        let copied = self.maps.pin_copies(&pins, &capacities);
        let (maps, loaded) = match copied.and_then(|()| self.open_copies(reloads)) {
            Ok(opened) => opened,
            Err(error) if is_half_done => return Err(problem(error)),
            // No program has seen the copies, so the present maps go on.
            Err(error) => {
                tracing::warn!(error = model::chain(&error), "cannot grow the eBPF maps");
                self.programs.discard_copies().map_err(problem)?;
                (self.is_growing, self.growth_due) = (false, Instant::now() + RETRY);
                return self.make_room().map_err(problem);
            }
        };
        self.switch_to(maps, loaded)?;
        self.is_growing = false;
        tracing::info!(?capacities, reloads, "eBPF maps have grown");
        if reloads {
            self.make_room().map_err(problem)?;
        }
        Ok(())
    }

    /// Opens the pinned maps, and with `reloads` loads programs for them.
    fn open_copies(&self, reloads: bool) -> Result<(Maps, Option<Loaded>), LoadError> {
        let pins = self.programs.pins();
        if !reloads {
            return Ok((self.maps.reopen(pins)?, None));
        }
        let options = LoadOptions {
            flow_capacity: None,
            replace_layout: false,
            masquerades: false,
            attach: Some(self.programs.attach_method()),
        };
        let (programs, maps, samples) = bpf::load(pins.clone(), options)?;
        Ok((maps, Some((programs, samples))))
    }

    /// Puts the copies in use, and adds what the programs have written to the old maps meanwhile.
    fn switch_to(&mut self, maps: Maps, loaded: Option<Loaded>) -> Result<(), Problem> {
        let loads = (maps.loads.capacity() != self.maps.loads.capacity()).then(|| maps.loads());
        let loads = loads.transpose().map_err(problem)?;
        let flows =
            (maps.flows.capacity() != self.maps.flows.capacity()).then(|| maps.flows.entries());
        let flows = flows.transpose().map_err(problem)?;
        match &loaded {
            Some((programs, _)) => drop(programs.adopt().map_err(problem)?),
            None => self.programs.swap_maps().map_err(problem)?,
        }
        if let Some(copied) = loads {
            maps.catch_up_loads(&copied, &self.maps).map_err(problem)?;
        }
        if let Some(copied) = flows {
            let keys = copied.into_iter().map(|(key, _)| key).collect();
            maps.catch_up_flows(keys, &self.maps).map_err(problem)?;
        }
        if maps.vteps.capacity() != self.maps.vteps.capacity() {
            // These tasks keep the maps that they were started with.
            self.router = Router::start(maps.routing.clone(), Netlink::open().map_err(problem)?);
            self.path_sizes = PathSizes::start(maps.routing.clone());
        }
        if let Some((programs, samples)) = loaded {
            self.programs = programs;
            *locked(&self.consumed.samples) = samples;
        }
        self.maps = Arc::new(maps);
        Ok(())
    }
}

/// Programs that are not attached yet, with their ring buffers.
type Loaded = (Programs, Samples);
