//! Finds out which services of a group are clients of which others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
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
    let is_node = |address: IpAddr| {
        survey.members().any(|(theirs, machine)| {
            let stated = [
                &theirs.status["Addr"],
                &machine.facts.info["Swarm"]["NodeAddr"],
            ];
            stated.contains(&&json!(address)) || machine.facts.bridges.contains(&address)
        })
    };
    let is_published = |service: &Object, port: u16| {
        let mut all = items(&service.endpoint["Ports"]).iter();
        all.any(|it| it["PublishedPort"] == port)
    };
    let is_connected = |client: &Object, server: &Object| {
        let subnets = Vec::from_iter(survey.networks_of(server).flat_map(subnets));
        let mut peers = of_service(sockets, client.name()).flat_map(|it| &it.peers);
        peers.any(|peer| {
            let (address, port) = (peer.ip(), peer.port());
            let listens = of_service(sockets, server.name()).any(|it| it.serves(port));
            if !is_node(address) {
                listens && subnets.iter().any(|it| it.contains(address))
            } else if survey.is_on_host(server) {
                // Its sockets are those of the whole node.
                listens && survey.services.iter().all(|it| !is_published(it, port))
            } else {
                is_published(server, port)
            }
        })
    };
    let servers_of = |client: &Object| {
        let texts = stated_texts(client, survey);
        let words = hosts(&texts);
        let servers = services.iter().filter(|server| {
            let is_name = |word: &&str| {
                let (name, network) = word.split_once('.').unwrap_or((word, ""));
                names(server).any(|it| it == name)
                    && (network.is_empty()
                        || survey.networks_of(server).any(|it| it["Name"] == network))
            };
            let is_named = words.iter().any(is_name)
                && of_service(sockets, server.name())
                    .any(|it| !it.ports.is_empty() || !it.bound_ports.is_empty());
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

fn of_service<'a>(sockets: &'a [Listener], name: &'a str) -> impl Iterator<Item = &'a Listener> {
    sockets
        .iter()
        .filter(move |it| service_of_task(&it.task) == Some(name))
}

/// The ports that the other services of a group state, or have connections to. The kernel has not chosen those.
pub(crate) fn known_ports(
    survey: &Survey,
    sockets: &[Listener],
    group: &Group,
    server: &str,
) -> BTreeSet<u16> {
    let mut ports = BTreeSet::new();
    for (name, member) in group.services.iter().filter(|it| it.0 != server) {
        let texts = survey
            .service(&member.id)
            .map(|it| stated_texts(it, survey))
            .unwrap_or_default();
        let numbers = texts.split(|it: char| !it.is_ascii_alphanumeric());
        ports.extend(numbers.filter_map(|it| it.parse::<u16>().ok()));
        ports.extend(
            of_service(sockets, name)
                .flat_map(|it| &it.peers)
                .map(SocketAddr::port),
        );
    }
    ports
}

/// The words that stand where hosts do. A database or a user often has the name of its client.
fn hosts(text: &str) -> BTreeSet<&str> {
    static HOST: LazyLock<Regex> = LazyLock::new(|| {
        let marked = r#"(?://(?:[^\s/@]*@)?|@|(?:-h|-host)\s+|(?i:host|hostname|server|addr|address)s?["']?[ \t]*[=:][ \t]*["']?(?:\w+://(?:[^\s/@]*@)?)?)(?:tasks\.)?([\w.-]+)"#;
        Regex::new(&format!(r"{marked}|(?:tasks\.)?([\w.-]+)[: ]\d{{2,5}}\b"))
            .expect("the pattern is fixed")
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
            SITE=https://app.example.com\nPOSTGRES_DB=app\nhost app app all md5\nCREATE DATABASE app;";
        assert_eq!(list(hosts(text)), "a, app.example.com, b, c, d, e, f");
    }
}
