//! The interface of an address, and whether its link works.

use std::net::IpAddr;

use model::edge::{Floating, Interface, InterfaceChoice, InterfaceError};

use super::Address;
use crate::floating::links::Verdict;
use crate::floating::round::Round;
use crate::floating::{Peer, Stance};

const LOOPBACK: &str = "lo";

/// The interfaces among which a step chooses. `cloud` is the underlay address of a node with a hook.
pub(in crate::floating) fn choices(
    address: IpAddr,
    spec: &Floating,
    cloud: Option<IpAddr>,
) -> impl Iterator<Item = InterfaceChoice> {
    let named = name(spec).map(|name| InterfaceChoice::Named(name.to_owned()));
    let subnets = [address].into_iter().chain(cloud);
    subnets.map(InterfaceChoice::Subnet).chain(named)
}

fn name(spec: &Floating) -> Option<&str> {
    let default = spec.is_on_all.then_some(LOOPBACK);
    spec.interface.as_deref().or(default)
}

impl Address {
    pub(super) fn find_interface(
        &mut self,
        spec: &Floating,
        round: &Round<'_>,
    ) -> Result<Interface, Stance> {
        // On `lo`, neighbours would hear of no takeover.
        let needs_link = spec.interface.as_deref() == Some(LOOPBACK)
            && round.host.addresses.is_on_link(self.address);
        let choice = match name(spec).filter(|_| !needs_link) {
            Some(name) => InterfaceChoice::Named(name.to_owned()),
            None => InterfaceChoice::Subnet(self.address),
        };
        let mut found = &round.host.interfaces[&choice];
        // A cloud routes the address to the machine, whatever its subnets are.
        if let (Err(InterfaceError::NoSubnet), Some(_), Some(own)) =
            (found, &self.hook, round.wanted.underlay)
        {
            found = &round.host.interfaces[&InterfaceChoice::Subnet(own)];
        }
        self.interface = found.clone().ok();
        found
            .clone()
            .map_err(|error| Stance::Unfit(error.to_string()))
    }

    /// Fails if the link of an interface is dead, or returns a fault. Gossip watches its own link, and clouds answer for all.
    pub(super) fn check_link(
        &mut self,
        spec: &Floating,
        interface: &Interface,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<Option<String>, Stance> {
        let underlay = round.wanted.underlay;
        let is_underlay = underlay.is_none_or(|own| round.host.addresses.has_on(own, interface));
        if is_underlay || self.hook.is_some() || spec.is_on_all {
            return Ok(None);
        }
        let verdict = round.links.check(
            (&round.host.addresses, interface, spec),
            (round.nodes.members, peers),
            &mut self.link_works_since,
            (round.effects, round.now),
        );
        let fault = || format!("no machine answers it on {}", interface.name);
        match verdict {
            Verdict::Doubtful if self.claim.is_holder() => Ok(None),
            Verdict::Doubtful | Verdict::Dead => Err(Stance::Unfit(fault())),
            Verdict::Silent => Ok(Some(fault())),
            Verdict::Usable => Ok(None),
        }
    }
}
