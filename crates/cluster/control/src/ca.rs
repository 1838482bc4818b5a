//! The cluster's CA, join tokens and unlock key. `rpc` signs the certificates.

mod digits;
mod key;
mod token;

use std::fmt;

use model::spec::Role;
use serde::{Deserialize, Serialize};

use crate::Time;

pub use key::{BadKey, UnlockKey};
pub use token::{BadToken, Digest, JoinSecret, JoinToken};

/// The cluster's CA and secrets. Only managers have them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    /// The present CA. A certificate that it has signed proves membership of the cluster.
    pub authority: Signer,
    /// The next CA, which signs all new certificates until every node has one.
    pub next: Option<Signer>,
    /// Secrets of the join tokens.
    pub secrets: JoinSecrets,
    /// Encrypts the managers' private keys on disk, if the cluster locks its managers.
    pub unlock: Option<UnlockKey>,
}

/// A CA that signs certificates of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    /// Its certificate, in DER.
    pub certificate: Vec<u8>,
    pub signing: Signing,
    /// Subject key identifier of the certificate.
    pub id: KeyId,
    /// Certificate of this CA's key that the previous CA has signed, in DER: nodes that trust the previous one accept
    /// certificates of this one by it.
    #[serde(rename = "bridge")]
    pub cross_signed: Option<Vec<u8>>,
}

/// The holder of a CA's private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signing {
    /// The managers; all of them have it.
    Key(CaKey),
    /// A signing server with cfssl's protocol, at this URL.
    Server(String),
}

/// Authority key identifier of a certificate (RFC 5280, section 4.2.1.1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyId(pub Vec<u8>);

impl Trust {
    /// Trust of a new cluster, with secrets from two random numbers.
    #[must_use]
    pub const fn new(authority: Signer, [worker, manager]: [u128; 2]) -> Self {
        Self {
            authority,
            next: None,
            secrets: JoinSecrets {
                worker: JoinSecret::new(worker),
                manager: JoinSecret::new(manager),
            },
            unlock: None,
        }
    }

    /// The CA that signs new certificates.
    #[must_use]
    pub fn signer(&self) -> &Signer {
        self.next.as_ref().unwrap_or(&self.authority)
    }
}

/// Private key of a CA, in PKCS #8.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaKey(pub Vec<u8>);

impl fmt::Debug for CaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthorityKey(…)")
    }
}

/// Secrets of the join tokens. A new secret invalidates the tokens with the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSecrets {
    pub worker: JoinSecret,
    pub manager: JoinSecret,
}

impl JoinSecrets {
    /// The role of a node that joins with this secret.
    #[must_use]
    pub fn role(&self, secret: &JoinSecret) -> Option<Role> {
        // In constant time: both are compared completely.
        let (is_worker, is_manager) = (self.worker == *secret, self.manager == *secret);
        match (is_worker, is_manager) {
            (_, true) => Some(Role::Manager),
            (true, false) => Some(Role::Worker),
            (false, false) => None,
        }
    }
}

/// When a node requests its next certificate: at a random point between 50 and 80 % of the present one's lifetime, so
/// that nodes that joined together do not renew together.
#[must_use]
pub const fn renewal(from: Time, until: Time, random: u64) -> Time {
    let life = until.0.saturating_sub(from.0);
    let spread = life / 10 * 3 + 1;
    Time(from.0 + life / 2 + random % spread)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ca_rotation::decide;
    use crate::command::replace_ca;
    use crate::object::Node;
    use crate::testing::{World, signer};

    #[test]
    fn an_authority_takes_over_when_all_nodes_have_a_certificate_from_it() {
        let mut world = World::with_nodes(2);
        world.ask(|draft| replace_ca(draft, signer(9))).unwrap();
        let trust = |world: &World| world.state.cluster().unwrap().trust.clone();
        assert_eq!(*trust(&world).signer(), signer(9));
        for number in [1, 2] {
            assert_ne!(trust(&world).authority, signer(9));
            let (node, shown) = (model::Id::new(number), signer(9).id);
            world.decide(|draft| {
                draft.change(node, |node: &mut Node| node.status.authority = shown);
                decide(draft);
            });
        }
        assert_eq!(
            (trust(&world).authority, trust(&world).next),
            (signer(9), None)
        );
    }

    #[test]
    fn the_secret_determines_the_role_of_a_joining_node() {
        let secrets = JoinSecrets {
            worker: JoinSecret::new(1),
            manager: JoinSecret::new(2),
        };
        let role = |number| secrets.role(&JoinSecret::new(number));
        assert_eq!(role(1), Some(Role::Worker));
        assert_eq!(role(2), Some(Role::Manager));
        assert_eq!(role(3), None);
    }

    proptest! {
        #[test]
        fn certificates_are_renewed_between_50_and_80_percent_of_their_life(
            from in 0..1_u64 << 50,
            life in 3_600_000..1_u64 << 50,
            random: u64,
        ) {
            let when = renewal(Time(from), Time(from + life), random).0 - from;
            prop_assert!(when >= life / 2 && when <= life / 10 * 8 + 9);
        }
    }
}
