//! Finds out which services of a group are clients of which others.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::services::stated_texts;
use crate::data::has_writable_bind;
use crate::journal::Group;
use crate::objects::{Object, items, text};
use crate::order::{Rank, Role, Roles};
use crate::spec;
use crate::step::Listener;
use crate::survey::{Survey, attachments};

/// `sockets` are those of the swarm's tasks.
pub(super) fn roles(survey: &Survey, sockets: &[Listener], group: &Group) -> Roles {
    let signs = Signs {
        survey,
        sockets,
        group,
    };
    let services = group.services.values();
    let services = Vec::from_iter(services.filter_map(|it| survey.service(&it.id)));
    let role = |client: &&Object| {
        let texts = stated_texts(client, survey);
        let words = hosts(&texts);
        let others = |is_meant: &dyn Fn(&Object) -> bool| {
            let meant = services
                .iter()
                .filter(|it| it.id != client.id && is_meant(it));
            meant.map(|it| it.name().to_owned()).collect()
        };
        let role = Role {
            rank: signs.rank(client),
            servers: others(&|it| {
                signs.is_connected(client, it)
                    || signs.is_named(it, &words) && !signs.is_connected(it, client)
            }),
        };
        (client.name().to_owned(), role)
    };
    Roles::new(services.iter().map(role).collect())
}

struct Signs<'a> {
    survey: &'a Survey,
    sockets: &'a [Listener],
    group: &'a Group,
}

impl Signs<'_> {
    fn has_ports(&self, service: &Object) -> bool {
        Listener::of(self.sockets, service.name()).any(Listener::has_ports)
    }

    fn is_public(&self, service: &Object) -> bool {
        !items(&service.endpoint["Ports"]).is_empty() || self.survey.is_on_host(service)
    }

    fn rank(&self, service: &Object) -> Rank {
        let has_data = has_writable_bind(&service.spec)
            || !self.group.services[service.name()].volumes.is_empty();
        match (has_data, self.has_ports(service), self.is_public(service)) {
            (.., true) if spec::has_socket(&service.spec) => Rank::Proxy,
            (false, false, false) => Rank::Client,
            (false, ..) => Rank::WithoutData,
            (true, true, false) => Rank::Backend,
            (true, ..) => Rank::WithData,
        }
    }

    fn is_connected(&self, client: &Object, server: &Object) -> bool {
        let survey = self.survey;
        let is_published = |service: &Object, port: u16| {
            let mut all = items(&service.endpoint["Ports"]).iter();
            all.any(|it| it["PublishedPort"] == port)
        };
        let addresses = survey.addresses(server);
        let mut peers = Listener::of(self.sockets, client.name()).flat_map(|it| &it.peers);
        peers.any(|peer| {
            let (address, port) = (peer.ip(), peer.port());
            let listens = Listener::of(self.sockets, server.name())
                .any(|it| it.serves(port) || it.udp_ports.contains(&port));
            if !survey.is_node(address) {
                listens && addresses.contains(&address)
            } else if survey.is_on_host(server) {
                // Its sockets are those of the whole node.
                listens && survey.services.iter().all(|it| !is_published(it, port))
            } else {
                is_published(server, port)
            }
        })
    }

    fn is_named(&self, server: &Object, hosts: &BTreeSet<&str>) -> bool {
        let is_name = |host: &&str| {
            let (name, network) = host.split_once('.').unwrap_or((host, ""));
            let mut networks = self.survey.networks_of(server);
            names(server).any(|it| it == name)
                && (network.is_empty() || networks.any(|it| it["Name"] == network))
        };
        hosts.iter().any(is_name) && self.has_ports(server)
    }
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
