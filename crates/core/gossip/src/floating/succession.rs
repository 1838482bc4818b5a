//! The nodes that may follow a holder: a failover changes nothing for clients.

use model::NodeName;
use model::edge::Terms;

use super::{Peer, Stance};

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

    /// Whether this node may take the address of the last `holder` without a command.
    ///
    /// # Errors
    /// Its stance if it admits other clients or lacks a hook, or if it knows no holder and others refuse to follow one.
    pub fn may_follow(
        &self,
        holder: Option<&(NodeName, Terms)>,
        others: &[Peer<'_>],
    ) -> Result<(), Stance> {
        let refuses = |it: &Peer<'_>| {
            it.is_alive
                && matches!(&it.claim.stance, Stance::Unfit(it) if it.starts_with(Stance::OTHER_SETTINGS))
        };
        let reason = match holder {
            None if others.iter().any(refuses) => {
                "it does not know the settings of the last holder".to_owned()
            }
            Some((name, terms))
                if name != self.name
                    && self.offer.is_some_and(|it| !it.terms().can_replace(terms)) =>
            {
                format!("{} {name}", Stance::OTHER_SETTINGS)
            }
            _ => return Ok(()),
        };
        Err(Stance::Unfit(format!(
            "{reason}: only `netctl address move` gives it the address"
        )))
    }
}

#[cfg(test)]
mod tests {
    use model::Sources;

    use super::*;
    use crate::floating::{Claim, Offer};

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
    fn only_a_standby_with_the_same_clients_follows() {
        let [holder, same, narrow, wide] = [
            node("n1", &["10.0.0.0/8"]),
            node("n2", &["10.0.0.0/8"]),
            node("n3", &["10.1.0.0/16"]),
            node("n4", &[]),
        ];
        let holder = (holder.0, holder.1.terms());
        let [same, narrow, wide] = [&same, &narrow, &wide].map(|it| peer(it, 1, Stance::Standby));
        assert!(same.may_follow(Some(&holder), &[]).is_ok());
        assert!(wide.may_follow(Some(&holder), &[]).is_err());
        let stance = narrow.may_follow(Some(&holder), &[]).unwrap_err();

        // A node that joins later has never seen the holder.
        assert!(wide.may_follow(None, &[same]).is_ok());
        let claim = Claim { term: 1, stance };
        assert!(wide.may_follow(None, &[Peer { claim, ..narrow }]).is_err());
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
