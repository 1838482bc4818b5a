//! The order in which the services of a group stop: a client may still write when it gets its signal.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::binds;
use crate::journal::{Group, Member};
use crate::objects::items;
use crate::survey::Survey;

/// The order of services that are not known to be each other's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    WithoutData,
    WithData,
    /// It has data, and serves only its networks.
    Backend,
}

/// The parts of a group in the order of their stops.
pub(crate) fn stop_order(group: &Group, survey: &Survey) -> Vec<Group> {
    parts(group, |member| match survey.service(&member.id) {
        Some(service)
            if !member.volumes.is_empty()
                || binds(&service.spec).any(|it| it["ReadOnly"] != true) =>
        {
            if !member.listeners.is_empty() && items(&service.endpoint["Ports"]).is_empty() {
                Rank::Backend
            } else {
                Rank::WithData
            }
        }
        Some(_) | None => Rank::WithoutData,
    })
}

/// The services of which one is a client, directly or through others.
fn servers<'a>(group: &'a Group, client: &'a Member) -> BTreeSet<&'a String> {
    let (mut found, mut due) = (BTreeSet::new(), Vec::from_iter(&client.servers));
    while let Some(name) = due.pop() {
        if found.insert(name) {
            due.extend(
                group
                    .services
                    .get(name)
                    .into_iter()
                    .flat_map(|it| &it.servers),
            );
        }
    }
    found
}

/// Clients stop before their servers. Otherwise, and within a cycle, those without data are first, with their clients.
fn parts(group: &Group, rank: impl Fn(&Member) -> Rank) -> Vec<Group> {
    let (mut left, mut parts) = (group.services.clone(), Vec::new());
    let all = group.services.iter();
    let reached = BTreeMap::from_iter(all.map(|(name, it)| (name, servers(group, it))));
    let precedes = |one: &String, other: &String| {
        reached[one].contains(other) && !reached[other].contains(one)
    };
    loop {
        let key = |(name, member): (&String, &Member)| {
            let has_client = left.keys().any(|it| precedes(it, name));
            let needed = left.iter().filter(|it| precedes(name, it.0));
            let lowest = needed.map(|it| rank(it.1)).fold(rank(member), Rank::min);
            let mut peers = left.values().filter(|it| rank(it) == rank(member));
            (
                has_client,
                lowest,
                rank(member),
                peers.any(|it| it.servers.contains(name)),
            )
        };
        let Some(first) = left.iter().map(key).min() else {
            return parts;
        };
        let mut part = group.clone();
        part.services
            .retain(|name, it| left.contains_key(name) && key((name, it)) == first);
        left.retain(|name, _| !part.services.contains_key(name));
        parts.push(part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::list;

    /// Each service has its name, its rank and its servers.
    fn order(services: &[(&str, Rank, &str)]) -> Vec<String> {
        let members = services.iter().map(|(name, _, servers)| {
            let member = Member {
                id: (*name).to_owned(),
                servers: servers.split_whitespace().map(str::to_owned).collect(),
                ..Member::default()
            };
            ((*name).to_owned(), member)
        });
        let group = Group {
            services: members.collect(),
            ..Group::default()
        };
        let rank = |member: &Member| services.iter().find(|it| it.0 == member.id).unwrap().1;
        Vec::from_iter(
            parts(&group, rank)
                .iter()
                .map(|it| list(it.services.keys())),
        )
    }

    #[test]
    fn clients_stop_before_their_servers() {
        let services = [
            ("db", Rank::WithData, ""),
            ("files", Rank::Backend, "db"),
            ("pooler", Rank::WithoutData, "db"),
            ("web", Rank::WithoutData, "pooler files"),
            ("worker", Rank::WithoutData, ""),
        ];
        assert_eq!(order(&services), ["web, worker", "pooler", "files", "db"]);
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
}
