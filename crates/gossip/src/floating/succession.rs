//! The nodes that may follow a holder: a failover lifts no restriction, and keeps the holder's settings if it can.

use model::NodeName;
use model::edge::Terms;

use super::{Offer, Peer, Stance};

impl Peer<'_> {
    /// The last holder of an address with its present settings, if gossip shows them. `known` is the earlier result.
    #[must_use]
    pub fn last_holder(
        &self,
        others: &[Peer<'_>],
        known: Option<&NodeName>,
    ) -> Option<(NodeName, Terms)> {
        let highest = self.claim.highest_term(others);
        let all = || others.iter().chain([self]);
        let holder = all()
            .filter(|it| it.claim.is_holder() && (it.is_alive || it.claim.term == highest))
            .max_by_key(|it| (it.is_alive, it.claim.term))
            .or_else(|| all().find(|it| Some(it.name) == known))?;
        Some((holder.name.clone(), holder.offer?.terms()))
    }

    /// Whether this node may take the address of `holder` without a command.
    ///
    /// # Errors
    /// Its stance if it admits more clients, or if a standby is more like the holder.
    pub fn may_follow(
        &self,
        (holder, terms): &(NodeName, Terms),
        others: &[Peer<'_>],
    ) -> Result<(), Stance> {
        let Some(own) = self.offer.filter(|_| holder != self.name).map(Offer::terms) else {
            return Ok(());
        };
        let mut standbys = others
            .iter()
            .filter(|it| it.is_alive && it.claim.stance == Stance::Standby)
            .filter_map(|it| it.offer);
        let remedy = if !terms.clients.covers(&own.clients) {
            ": only `netctl address move` gives it the address"
        } else if !own.can_replace(terms) && standbys.any(|it| it.terms().can_replace(terms)) {
            ""
        } else {
            return Ok(());
        };
        let reason = format!("{} {holder}{remedy}", Stance::OTHER_SETTINGS);
        Err(Stance::Unfit(reason))
    }
}

#[cfg(test)]
mod tests {
    use model::Sources;

    use super::*;
    use crate::floating::Claim;

    fn node(name: &str, clients: &[&str]) -> (NodeName, Offer) {
        let offer = Offer {
            clients: Sources::read(clients).unwrap(),
            ..Offer::default()
        };
        (name.parse().unwrap(), offer)
    }

    fn peer((name, offer): &(NodeName, Offer), term: u64, stance: Stance) -> Peer<'_> {
        Peer {
            name,
            is_alive: true,
            claim: Claim { term, stance },
            offer: Some(offer),
        }
    }

    #[test]
    fn a_wider_standby_never_follows_and_a_narrower_one_only_as_the_last() {
        let [holder, same, narrow, wide] = [
            node("n1", &["10.0.0.0/8"]),
            node("n2", &["10.0.0.0/8"]),
            node("n3", &["10.1.0.0/16"]),
            node("n4", &[]),
        ];
        let holder = (holder.0, holder.1.terms());
        let [same, narrow, wide] = [&same, &narrow, &wide].map(|it| peer(it, 1, Stance::Standby));
        assert!(wide.may_follow(&holder, &[]).is_err());
        let others = [same, wide];
        assert!(narrow.may_follow(&holder, &others).is_err());
        assert!(narrow.may_follow(&holder, &others[1..]).is_ok());
        assert!(others[0].may_follow(&holder, &[narrow]).is_ok());
    }

    #[test]
    fn a_lost_holder_counts_until_a_later_term_is_known() {
        let nodes = ["n1", "n2"].map(|it| node(it, &[]));
        let lost = [Peer {
            is_alive: false,
            ..peer(&nodes[0], 3, Stance::Holder(String::new()))
        }];
        let found = |term, known| {
            let own = peer(&nodes[1], term, Stance::Standby);
            own.last_holder(&lost, known).map(|it| it.0.to_string())
        };
        assert_eq!(found(3, None).as_deref(), Some("n1"));
        assert_eq!(found(4, None), None);
        assert_eq!(found(4, Some(&nodes[1].0)).as_deref(), Some("n2"));
    }
}
