//! Lets the ports of containers obey the host's firewall, or bypass it.

use std::collections::BTreeSet;
use std::io;

use model::firewall::{Bypass, Firewall};
use model::{Port, Protocol};
use topology::LocalPort;

use crate::containers::Containers;
use crate::containers::bypasses::{StoredBypasses, of_container};
use crate::containers::record::Record;
use crate::host::lock;

impl Containers {
    /// The bypasses of this node's containers, also of removed ones.
    #[must_use]
    pub fn bypasses(&self) -> BTreeSet<Bypass> {
        lock(&self.0.network.places).bypasses.all().clone()
    }

    /// The numbers that this node's containers have or state, with their names.
    #[must_use]
    pub fn named_ports(&self) -> Vec<Bypass> {
        let records = Vec::from_iter(self.list().iter().map(|container| container.record()));
        records.iter().flat_map(of_container).collect()
    }

    /// Gives a bypass to the containers that have these numbers, or ends all bypasses of the numbers.
    ///
    /// # Errors
    /// When the result cannot be stored; nothing changes then.
    pub fn set_firewall(&self, numbers: &[(Port, Protocol)], wanted: Firewall) -> io::Result<()> {
        let is_meant = |bypass: &Bypass| numbers.contains(&bypass.number());
        let (ports, containers) = (self.named_ports(), self.list());
        let names = Vec::from_iter(
            containers
                .iter()
                .map(|container| (container.id, container.record().name)),
        );
        let places = &mut *lock(&self.0.network.places);
        let mut next = places.bypasses.all().clone();
        match wanted {
            Firewall::Obey => next.retain(|bypass| !is_meant(bypass)),
            Firewall::Bypass => next.extend(ports.into_iter().filter(is_meant)),
        }
        if next == *places.bypasses.all() {
            return Ok(());
        }
        places.bypasses.replace(next)?;
        for (id, name) in names {
            if let Some((_, container)) = places.containers.get_mut(&id) {
                mark(&mut container.published, &name, &places.bypasses);
            }
        }
        self.0.network.publish(places);
        Ok(())
    }

    /// Gives a renamed container the bypasses that its ports have had under the former name, so that it goes on answering.
    pub(in crate::containers) fn copy_bypasses(
        &self,
        renamed: &Record,
        former_name: &str,
    ) -> io::Result<()> {
        let bypasses = &mut lock(&self.0.network.places).bypasses;
        let had_bypass =
            |port: &Bypass| bypasses.firewall(former_name, port.number()) == Firewall::Bypass;
        let mut next = bypasses.all().clone();
        next.extend(of_container(renamed).filter(had_bypass));
        bypasses.replace(next)
    }
}

/// Tells the ports of the container with this name whether they have a bypass.
pub(super) fn mark(ports: &mut [LocalPort], name: &str, bypasses: &StoredBypasses) {
    for port in ports {
        port.firewall = bypasses.firewall(name, (port.mapping.port, port.mapping.protocol));
    }
}
