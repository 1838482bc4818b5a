//! Finds out which services of a group are clients of which others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::json;

use crate::journal::Group;
use crate::objects::{Object, items, service_of_task, text};
use crate::plan::{stated_texts, subnets};
use crate::step::Listener;
use crate::survey::{Survey, attachments};

/// Records the servers of each service: those to whose ports it has connections, and those that it names as hosts,
/// unless they have connections to it.
pub(crate) fn note_servers(survey: &Survey, sockets: &[Listener], group: &mut Group) {
    let services = group.services.values();
    let services = Vec::from_iter(services.filter_map(|it| survey.service(&it.id)));
    let ports = |server: &Object| &group.services[server.name()].listeners;
    let is_node = |address: IpAddr| {
        survey.members().any(|(theirs, machine)| {
            let stated = [
                &theirs.status["Addr"],
                &machine.facts.info["Swarm"]["NodeAddr"],
            ];
            stated.contains(&&json!(address)) || machine.facts.bridges.contains(&address)
        })
    };
    let is_connected = |client: &Object, server: &Object| {
        let subnets = Vec::from_iter(survey.networks_of(server).flat_map(subnets));
        let own = sockets
            .iter()
            .filter(|it| service_of_task(&it.task) == Some(client.name()));
        own.flat_map(|it| &it.peers).any(|peer| {
            let mut published = items(&server.endpoint["Ports"]).iter();
            ports(server).contains(&peer.port()) && subnets.iter().any(|it| it.contains(peer.ip()))
                || is_node(peer.ip()) && published.any(|it| it["PublishedPort"] == peer.port())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::list;

    #[test]
    fn only_words_in_the_place_of_a_host_count() {
        let text = "DB_HOST=tasks.a\npsql -h f\nURL=postgres://app:pw@b/app\nSERVER=http://c\nwait-for d:5432\n\"host\": \"e\"\n\
            POSTGRES_DB=app\nhost app app all md5\nCREATE DATABASE app;";
        assert_eq!(list(hosts(text)), "a, b, c, d, e, f");
    }
}
