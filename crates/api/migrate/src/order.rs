//! The order in which the services of a group stop: a client may still write when it gets its signal.
//!
//! Known clients stop before their servers. Otherwise proxies stop first, and services with data last. `--stop-order` overrides both.

use std::collections::{BTreeMap, BTreeSet};

use crate::journal::Group;

/// The order of services that are not known to be each other's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// It has published ports and Docker's socket, by which it finds its servers.
    Proxy,
    /// It has neither ports nor data.
    Client,
    WithoutData,
    WithData,
    /// It has data, and serves only its networks.
    Backend,
}

/// The relations of a service to the others of its group.
#[derive(Debug)]
pub(crate) struct Role {
    pub(crate) rank: Rank,
    /// Those of which it is known to be a client.
    pub(crate) servers: BTreeSet<String>,
}

/// The names of the services in each step.
pub(crate) type Stops = Vec<BTreeSet<String>>;

/// The next step has the services with the lowest key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    has_client: bool,
    /// Of itself and its servers, which wait for it.
    lowest_rank: Rank,
    rank: Rank,
    has_client_in_cycle: bool,
}

/// The roles of a group's services.
pub(crate) struct Roles {
    all: BTreeMap<String, Role>,
    /// The servers of each, with theirs.
    needed: BTreeMap<String, BTreeSet<String>>,
}

impl Roles {
    pub(crate) fn new(all: BTreeMap<String, Role>) -> Self {
        let needed = |client: &Role| {
            let (mut found, mut due) = (BTreeSet::new(), Vec::from_iter(&client.servers));
            while let Some(name) = due.pop() {
                if found.insert(name.clone()) {
                    due.extend(all.get(name).into_iter().flat_map(|it| &it.servers));
                }
            }
            found
        };
        Self {
            needed: all.iter().map(|it| (it.0.clone(), needed(it.1))).collect(),
            all,
        }
    }

    fn precedes(&self, client: &str, server: &str) -> bool {
        self.needed[client].contains(server) && !self.needed[server].contains(client)
    }

    /// Clients stop before their servers. Otherwise, and within a cycle, ranks decide. The `stated` services are last.
    pub(crate) fn stops(&self, stated: &[String]) -> Stops {
        let (mut left, mut stops) = (BTreeMap::from_iter(&self.all), Stops::new());
        loop {
            let key = |name: &String, role: &Role| {
                let needed = left.iter().filter(|it| self.precedes(name, it.0));
                let mut peers = left.values().filter(|it| it.rank == role.rank);
                Key {
                    has_client: left.keys().any(|it| self.precedes(it, name)),
                    lowest_rank: needed.map(|it| it.1.rank).fold(role.rank, Rank::min),
                    rank: role.rank,
                    has_client_in_cycle: peers.any(|it| it.servers.contains(name)),
                }
            };
            let Some(first) = left.iter().map(|it| key(it.0, it.1)).min() else {
                return restate(stops, stated);
            };
            let step = left.iter().filter(|it| key(it.0, it.1) == first);
            let step = BTreeSet::from_iter(step.map(|it| (*it.0).clone()));
            left.retain(|name, _| !step.contains(*name));
            stops.push(step);
        }
    }

    /// The services with data whose order among each other is neither known nor `stated`.
    pub(crate) fn unordered(&self, stated: &[String]) -> BTreeSet<&String> {
        let with_data = || {
            self.all
                .iter()
                .filter(|(_, role)| role.rank >= Rank::WithData)
                .map(|(name, _)| name)
        };
        let is_ordered = |one: &String, other: &String| {
            self.precedes(one, other)
                || self.precedes(other, one)
                || stated.contains(one)
                || stated.contains(other)
        };
        with_data()
            .filter(|one| with_data().any(|other| other != *one && !is_ordered(one, other)))
            .collect()
    }
}

/// Lets the `stated` services stop last, one after the other.
fn restate(mut stops: Stops, stated: &[String]) -> Stops {
    for name in stated {
        if stops.iter_mut().any(|it| it.remove(name)) {
            stops.push([name.clone()].into());
        }
    }
    stops.retain(|it| !it.is_empty());
    stops
}

impl Group {
    /// The services that were to stop after a `stated` one, and that the list lacks.
    pub(crate) fn omitted<'a>(&'a self, stated: &'a [String]) -> impl Iterator<Item = &'a String> {
        let steps = self.stops.iter();
        let later = steps.skip_while(|step| stated.iter().all(|it| !step.contains(it)));
        later.skip(1).flatten().filter(|it| !stated.contains(it))
    }

    /// Its parts in the order of their stops.
    pub(crate) fn parts(&self, stated: &[String]) -> Vec<Self> {
        let others = self.services.keys();
        let others = others.filter(|name| self.stops.iter().all(|it| !it.contains(*name)));
        let stops = [vec![others.cloned().collect()], self.stops.clone()].concat();
        let part = |names: BTreeSet<String>| {
            let mut part = self.clone();
            part.services.retain(|name, _| names.contains(name));
            part
        };
        restate(stops, stated).into_iter().map(part).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::list;

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// Each service has its name, its rank and its servers.
    fn roles(services: &[(&str, Rank, &str)]) -> Roles {
        let role = |(name, rank, known): &(&str, Rank, &str)| {
            let role = Role {
                rank: *rank,
                servers: names(known).into_iter().collect(),
            };
            ((*name).to_owned(), role)
        };
        Roles::new(services.iter().map(role).collect())
    }

    fn order(services: &[(&str, Rank, &str)]) -> Vec<String> {
        roles(services).stops(&[]).iter().map(list).collect()
    }

    #[test]
    fn clients_stop_before_their_servers() {
        let services = [
            ("db", Rank::WithData, ""),
            ("files", Rank::Backend, "db"),
            ("pooler", Rank::WithoutData, "db"),
            ("web", Rank::WithoutData, "pooler files"),
            ("worker", Rank::Client, ""),
        ];
        assert_eq!(order(&services), ["worker", "web", "pooler", "files", "db"]);
    }

    #[test]
    fn a_service_without_data_outlasts_a_client_with_data() {
        let services = [
            ("app", Rank::Backend, "pooler mail"),
            ("db", Rank::WithData, ""),
            ("mail", Rank::WithoutData, ""),
            ("pooler", Rank::WithoutData, ""),
        ];
        assert_eq!(order(&services), ["app", "mail, pooler", "db"]);
    }

    #[test]
    fn a_cycle_stops_by_rank() {
        let services = [("app", Rank::WithData, "db"), ("db", Rank::Backend, "app")];
        assert_eq!(order(&services), ["app", "db"]);
        let services = [
            ("db", Rank::WithData, "web"),
            ("pooler", Rank::WithoutData, "db"),
            ("web", Rank::WithoutData, "pooler"),
        ];
        assert_eq!(order(&services), ["web", "pooler", "db"]);
    }

    #[test]
    fn without_a_known_relation_a_proxy_stops_first_and_data_last() {
        let services = [
            ("app", Rank::WithoutData, ""),
            ("cache", Rank::Backend, ""),
            ("db", Rank::Backend, ""),
            ("proxy", Rank::Proxy, ""),
        ];
        assert_eq!(order(&services), ["proxy", "app", "cache, db"]);
        let roles = roles(&services);
        assert_eq!(list(roles.unordered(&[])), "cache, db");
        let stated = names("db other app");
        assert_eq!(
            Vec::from_iter(roles.stops(&stated).iter().map(list)),
            ["proxy", "cache", "db", "app"]
        );
        assert!(roles.unordered(&stated).is_empty());
    }
}
