//! The order in which the services of a group stop: a client may still write when it gets its signal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

use crate::data::binds;
use crate::journal::{Group, Member};
use crate::objects::{Object, items, service_of_task, text};
use crate::plan::{stated_texts, subnets};
use crate::step::Listener;
use crate::survey::{Survey, attachments};

/// The order of services that are not known to be each other's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    WithoutData,
    WithData,
    /// It has data, and serves only its networks.
    Backend,
}

/// Records the servers of each service: those to whose ports it has connections, and those that it names as hosts,
/// unless they have connections to it.
pub(crate) fn note_servers(survey: &Survey, sockets: &[Listener], group: &mut Group) {
    let services = group.services.values().filter(|_| group.stops_first);
    let services = Vec::from_iter(services.filter_map(|it| survey.service(&it.id)));
    let ports = |server: &Object| &group.services[server.name()].listeners;
    let is_connected = |client: &Object, server: &Object| {
        let subnets = Vec::from_iter(survey.networks_of(server).flat_map(subnets));
        let own = sockets
            .iter()
            .filter(|it| service_of_task(&it.task) == Some(client.name()));
        own.flat_map(|it| &it.peers).any(|peer| {
            ports(server).contains(&peer.port()) && subnets.iter().any(|it| it.contains(peer.ip()))
        })
    };
    let servers_of = |client: &Object| {
        let texts = stated_texts(client, survey);
        let words = hosts(&texts);
        let servers = services.iter().filter(|server| {
            let is_named = !ports(server).is_empty() && names(server).any(|it| words.contains(it));
            server.id != client.id
                && (is_connected(client, server) || is_named && !is_connected(server, client))
        });
        BTreeSet::from_iter(servers.map(|it| it.name().to_owned()))
    };
    let mut all = BTreeMap::from_iter(services.iter().map(|it| (it.name(), servers_of(it))));
    for (name, member) in &mut group.services {
        member.servers = all.remove(&**name).unwrap_or_default();
    }
}

/// The words that stand where hosts do. A database or a user often has the name of its client.
fn hosts(text: &str) -> BTreeSet<&str> {
    static HOST: LazyLock<Regex> = LazyLock::new(|| {
        let marked = r#"(?://(?:[^\s/@]*@)?|@|(?:-h|-host)\s+|(?i:host|hostname|server|addr|address)s?["']?[ \t]*[=:][ \t]*["']?(?:\w+://(?:[^\s/@]*@)?)?)(?:tasks\.)?([\w-]+)"#;
        Regex::new(&format!(r"{marked}|([\w-]+)[: ]\d{{2,5}}\b")).expect("the pattern is fixed")
    });
    HOST.captures_iter(text)
        .map(|it| it.extract::<1>().1[0])
        .collect()
}

fn names(service: &Object) -> impl Iterator<Item = &str> {
    let aliases = attachments(&service.spec)
        .iter()
        .flat_map(|it| items(&it["Aliases"]));
    aliases.map(text).chain([service.name()])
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

/// The services to which those that `is_start` are clients, directly or through others.
fn served(group: &Group, is_start: impl Fn(&str) -> bool) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for _ in &group.services {
        let clients = group
            .services
            .iter()
            .filter(|it| is_start(it.0) || found.contains(&**it.0));
        let count = found.len();
        found = clients
            .flat_map(|it| &it.1.servers)
            .map(String::as_str)
            .collect();
        if found.len() == count {
            break;
        }
    }
    found
}

/// Services without data are first, unless they stand between two with data, as a pooler does. Among those, and among the
/// others, clients stop before their servers; a cycle goes by rank.
fn parts(group: &Group, rank: impl Fn(&Member) -> Rank) -> Vec<Group> {
    let (mut left, mut parts) = (group.services.clone(), Vec::new());
    let has_data = |name: &str| {
        group
            .services
            .get(name)
            .is_some_and(|it| rank(it) != Rank::WithoutData)
    };
    let mut between = served(group, has_data);
    between.retain(|name| served(group, |it| it == *name).into_iter().any(has_data));
    let is_late = |name: &str| has_data(name) || between.contains(name);
    loop {
        let key = |(name, member): (&String, &Member)| {
            let clients = left.iter().filter(|it| it.1.servers.contains(name));
            let clients = Vec::from_iter(clients.filter(|it| is_late(it.0) == is_late(name)));
            let has_peer = clients.iter().any(|it| rank(it.1) == rank(member));
            (is_late(name), !clients.is_empty(), rank(member), has_peer)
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
    fn clients_stop_before_their_servers_and_all_without_data_first() {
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
    fn only_words_in_the_place_of_a_host_count() {
        let text = "DB_HOST=tasks.a\npsql -h f\nURL=postgres://app:pw@b/app\nSERVER=http://c\nwait-for d:5432\n\"host\": \"e\"\n\
            POSTGRES_DB=app\nhost app app all md5\nCREATE DATABASE app;";
        assert_eq!(list(hosts(text)), "a, b, c, d, e, f");
    }

    #[test]
    fn a_service_without_data_outlasts_a_client_with_data_only_if_it_leads_to_data() {
        let services = [
            ("app", Rank::Backend, "pooler mail"),
            ("db", Rank::WithData, ""),
            ("mail", Rank::WithoutData, ""),
            ("pooler", Rank::WithoutData, "db"),
        ];
        assert_eq!(order(&services), ["mail", "app", "pooler", "db"]);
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
