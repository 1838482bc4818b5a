//! Ends the connections that a changed policy or a new block forbids: the programs judge only their first packets.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use abi::NetId;
use ipnetwork::IpNetwork;

use super::Dataplane;
use crate::denials::{Guarded, judged, lacks_rule};
use crate::desired::Desired;
use crate::kernel::netns::Netns;
use crate::kernel::sock_diag::{self, Established};
use crate::policy::{Connection, Enforcement, Policy};
use crate::problem::{Problem, ProblemCode};

impl Dataplane {
    /// To be called when the maps hold the policy of `desired`. After an error the next call tries again.
    pub(super) fn end_forbidden(&mut self, desired: &Desired) -> Result<(), Problem> {
        self.identities.clone_from(&desired.identities);
        self.policy.clone_from(&desired.policy);
        if self.judged.as_ref() != Some(&desired.policy) {
            let judged = self.judged.take().unwrap_or_default();
            self.end_all(desired, &judged).map_err(|error| {
                let message = format!("connections that the policy forbids stay open: {error}");
                let needed = "a kernel with CONFIG_INET_DIAG_DESTROY, or a restart of their tasks";
                Problem::new(ProblemCode::Refused, message, needed)
            })?;
        }
        self.judged = Some(desired.policy.clone());
        Ok(())
    }

    /// Removes the flows of clients that were not blocked before. After an error the next call tries again.
    pub(super) fn end_blocked(&mut self, desired: &Desired) -> Result<(), Problem> {
        let new = desired.blocked.difference(&self.blocked);
        let lengths: BTreeSet<u8> = new.map(IpNetwork::prefix).collect();
        let is_blocked = |client: IpAddr| {
            let prefix = |length| {
                IpNetwork::new(IpNetwork::new(client, length).ok()?.network(), length).ok()
            };
            let mut prefixes = lengths.iter().copied().filter_map(prefix);
            prefixes.any(|it| desired.blocked.contains(&it))
        };
        if !lengths.is_empty() {
            let removed = self.maps.remove_flows_where(|key| {
                Some(key.net) == desired.ingress && is_blocked(key.client.into())
            });
            removed.map_err(|error| Problem::from_error(ProblemCode::Refused, &error))?;
        }
        self.blocked.clone_from(&desired.blocked);
        Ok(())
    }

    fn end_all(&self, desired: &Desired, judged_by: &Policy) -> io::Result<()> {
        let tasks = unjudged(desired, judged_by);
        if tasks.is_empty() {
            return Ok(());
        }
        let is_denied = |connection: Connection| lacks_rule(desired, &connection);
        let removed = self.maps.remove_forbidden_flows(|key| {
            let server = IpAddr::from(key.server);
            let connection = Connection {
                net: key.net,
                protocol: key.protocol,
                client: key.client.into(),
                server: SocketAddr::new(server, key.server_port),
            };
            is_denied(connection) && tasks.values().any(|it| it.get(&server) == Some(&key.net))
        });
        removed.map_err(io::Error::other)?;
        for (path, guarded) in &tasks {
            let is_forbidden = |it: &Established| judged(guarded, it).is_some_and(is_denied);
            let close = || sock_diag::close_connections(is_forbidden);
            let count = match Netns::open(path).and_then(|namespace| namespace.run(close)) {
                Ok(closed) => closed?,
                // The sockets disappeared together with their namespace.
                Err(error) if error.is_missing() => 0,
                Err(error) => return Err(io::Error::other(error)),
            };
            if count > 0 {
                let task = path.display();
                tracing::info!(count, %task, "closed connections that the policy forbids");
            }
        }
        Ok(())
    }
}

/// The tasks whose policy may forbid a connection that an `earlier` one has allowed. Listing the sockets of a task takes
/// milliseconds.
fn unjudged<'a>(desired: &'a Desired, earlier: &Policy) -> BTreeMap<&'a Path, Guarded> {
    let mut tasks = BTreeMap::<&Path, Guarded>::new();
    let mut add = |namespace, net, address, enforcements: [Option<&Enforcement>; 2]| {
        let [was_enforced, is_enforced] = enforcements.map(|it| it == Some(&Enforcement::Enforce));
        let has_same_rules = || {
            desired
                .identities
                .get(&(net, address))
                .is_some_and(|it| desired.policy.only_adds_to(earlier, it))
        };
        if is_enforced && !(was_enforced && has_same_rules()) {
            tasks.entry(namespace).or_default().insert(address, net);
        }
    };
    for (name, it) in &desired.attachments {
        let enforcements = [earlier, &desired.policy].map(|it| it.attachments.get(name));
        for address in &it.addresses {
            add(it.namespace.as_path(), it.net, address.ip(), enforcements);
        }
    }
    for (namespace, it) in &desired.gateways {
        let enforcements = [earlier, &desired.policy].map(|it| it.gateways.get(namespace));
        for address in &it.addresses {
            add(namespace, NetId::GATEWAY, *address, enforcements);
        }
        // These rules go when a task drains, and its connections stay.
        if earlier.ingress.get(namespace) != Some(&Enforcement::Enforce) {
            for address in &it.ingress {
                add(
                    namespace,
                    desired.ingress.unwrap_or_default(),
                    *address,
                    [None, desired.policy.ingress.get(namespace)],
                );
            }
        }
    }
    tasks
}
