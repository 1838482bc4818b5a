//! Nodes of random sites form clusters with random networks. What managers decide is joined as the nodes would tell it,
//! and whatever has no conflict has to work.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use control::ca::{CaKey, KeyId, Signer, Signing, Trust};
use control::command::{self, CommandError};
use control::{Cluster, Leader, Network, Origin, Transaction};
use gossip::{Rng, limits};
use ipnetwork::IpNetwork;
use model::spec::{ClusterSpec, Mode, NetworkSpec, NetworkUse, PublishSpec, SubnetSpec};
use model::{EndpointMode, HostNetworks, NodeName, Protocol, PublishMode, Returns, Sources};
use topology::Place;
use topology::cluster::{Cluster as Joined, Owner, join};
use topology::record;

use super::*;
use agent::gateway;

const NOW: Time = Time(1_000_000);

struct Site {
    address: IpAddr,
    host: HostNetworks,
    /// The blocks by which its tasks leave it.
    gateway: Vec<IpNetwork>,
}

struct Sites {
    chance: Rng,
    state: State,
    index: u64,
    leader: Leader,
    nodes: BTreeMap<Id, Site>,
}

impl Sites {
    fn create(seed: u64) -> Self {
        let state = State::default();
        let mut sites = Self {
            chance: Rng::new(seed),
            leader: Leader::new(&state),
            state,
            index: 0,
            nodes: BTreeMap::new(),
        };
        let signer = Signer {
            certificate: vec![1],
            signing: Signing::Key(CaKey(vec![1])),
            id: KeyId(vec![1]),
            cross_signed: None,
        };
        let trust = Trust::new(signer, [1, 2]);
        let cluster = Cluster::new(Id::new(9), ClusterSpec::default(), trust);
        let (id, site) = (Id::new(1), sites.site());
        let mut first = Node::new(id, NodeSpec::default(), NOW);
        first.description = describe(id, &site);
        let create = |draft: &mut Draft| command::create_cluster(draft, cluster, first);
        sites.ask(create).unwrap();
        sites.enter(id, site);
        sites
    }

    fn ask<T>(
        &mut self,
        command: impl FnOnce(&mut Draft) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let mut draft = Draft::new(&self.state, NOW, self.chance.number().into());
        let answer = command(&mut draft)?;
        if let Some(transaction) = draft.finish() {
            self.apply(transaction);
        }
        self.decide();
        Ok(answer)
    }

    fn apply(&mut self, transaction: Transaction) {
        self.index += 1;
        let events = self.state.apply(transaction, self.index).unwrap();
        self.leader.handle_events(&events);
    }

    fn decide(&mut self) {
        loop {
            let chance = self.chance.number().into();
            let Some(transaction) = self.leader.decide(&self.state, NOW, chance) else {
                return;
            };
            self.apply(transaction);
        }
    }

    /// A prefix of private addresses, each range as likely as another.
    fn prefix(&mut self) -> IpNetwork {
        let [a, b, c, d, ..] = self.chance.number().to_le_bytes();
        let (address, least) = match a % 3 {
            0 => ([10, b, c, d], 9),
            1 => ([172, 16 + b % 16, c, d], 13),
            _ => ([192, 168, c, d], 17),
        };
        let length = least + u8::try_from(self.chance.below(25 - usize::from(least))).unwrap();
        let prefix = IpNetwork::new(address.into(), length).unwrap();
        IpNetwork::new(prefix.network(), length).unwrap()
    }

    /// A host on a network of its own, with some routes, now and then to a whole range.
    fn site(&mut self) -> Site {
        let link = self.prefix();
        let hosts = (1_usize << (32 - link.prefix())) - 2;
        let place = 1 + u32::try_from(self.chance.below(hosts)).unwrap();
        let IpNetwork::V4(subnet) = link else {
            panic!("all prefixes are IPv4");
        };
        let address = Ipv4Addr::from(u32::from(subnet.network()) + place);
        let address = IpAddr::V4(address);
        let mut prefixes = vec![link, IpNetwork::from(address)];
        for _ in 0..self.chance.below(4) {
            prefixes.push(self.prefix());
        }
        if self.chance.once_in(6) {
            prefixes.push("10.0.0.0/8".parse().unwrap());
        }
        Site {
            address,
            host: HostNetworks::new(prefixes),
            gateway: Vec::new(),
        }
    }

    fn enter(&mut self, id: Id, site: Site) {
        let origin = Origin {
            address: site.address,
            authority: KeyId(vec![1]),
        };
        let description = describe(id, &site);
        self.leader.handle_session(id, description, origin, NOW);
        self.nodes.insert(id, site);
        self.decide();
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let others = self.nodes.iter().filter(|(it, _)| **it != id);
            let used = gateway::Taken {
                yielded: [].into(),
                blocks: others
                    .clone()
                    .flat_map(|(_, it)| it.gateway.clone())
                    .collect(),
                nodes: others.map(|(_, it)| it.address).collect(),
                subnets: Vec::new(),
            };
            let site = self.nodes.get_mut(&id).unwrap();
            site.gateway = gateway::choose(&site.gateway, 0, site.address, &used, &site.host);
        }
    }

    fn step(&mut self, number: u64) {
        match self.chance.below(4) {
            0 | 1 => {
                let (id, site) = (Id::new(u128::from(number) + 100), self.site());
                if self.nodes.values().all(|it| it.address != site.address) {
                    let add = |draft: &mut Draft| command::add_node(draft, id, Role::Worker);
                    self.ask(add).unwrap();
                    self.enter(id, site);
                }
            }
            2 => self.create_network(number),
            _ => self.create_service(number),
        }
    }

    fn create_network(&mut self, number: u64) {
        let subnet = self.prefix();
        let asked = self.chance.once_in(3).then_some(SubnetSpec {
            subnet,
            range: None,
        });
        let spec = NetworkSpec {
            name: format!("net-{number}").parse().unwrap(),
            labels: [].into(),
            subnets: asked.into_iter().collect(),
            ipv6: self.chance.once_in(2),
            internal: false,
            attachable: false,
            ingress: false,
            mtu: None,
            vni: None,
            driver_options: model::spec::Labels::new(),
        };
        // That a subnet is taken is said at once.
        drop(self.ask(|draft| command::create_network(draft, spec)));
    }

    /// Makes a service with a task on each node, on any network or on none.
    fn create_service(&mut self, number: u64) {
        let name = format!("web-{number}").parse().unwrap();
        let mut spec = ServiceSpec::new(name, &["serve"]);
        spec.mode = Mode::Global;
        let networks = self.state.all::<Network>().filter(|it| !it.spec.ingress);
        let networks: Vec<Id> = networks.map(|it| it.id).collect();
        let network = networks.get(self.chance.below(networks.len() + 1));
        let uses = network.map(|network| NetworkUse {
            network: *network,
            aliases: Vec::new(),
        });
        spec.task.networks = uses.into_iter().collect();
        spec.endpoint.ports = vec![PublishSpec {
            published: None,
            target: 80.try_into().unwrap(),
            protocol: Protocol::Tcp,
            mode: PublishMode::Ingress,
            balancing: balancing(),
            returns: Returns::Via,
            from: Sources::default(),
            rate: None,
            is_within_labels: false,
            firewall: None,
            addresses: [].into(),
        }];
        self.ask(|draft| command::create_service(draft, spec))
            .unwrap();
    }

    /// One of these sizes.
    fn size(&mut self, sizes: &[usize]) -> usize {
        sizes[self.chance.below(sizes.len())]
    }

    /// A name of a length at or near a limit.
    fn long_name(&mut self, start: &str) -> String {
        let length = self.size(&[8, 8, 30, 62, 63]);
        format!("{start:x<length$}")
    }

    /// Asks for a service whose names, networks, aliases and ports are few, at their limits or beyond them. Returns
    /// whether it was accepted.
    fn create_any_service(&mut self, number: u64) -> bool {
        let name = self.long_name(&format!("s{number}-")).parse().unwrap();
        let mut spec = ServiceSpec::new(name, &["serve"]);
        let replicas = self.size(&[1, 2, 5]) as u64;
        spec.mode = Mode::Replicated { replicas };
        let networks = self.state.all::<Network>().filter(|it| !it.spec.ingress);
        for network in networks.map(|it| it.id).collect::<Vec<_>>() {
            let aliases = 0..self.size(&[0, 0, 0, 1, 1, 128, 256, 257]);
            let aliases = aliases.map(|it| self.long_name(&format!("a{it}-")).parse().unwrap());
            let aliases = aliases.collect();
            let uses = self
                .chance
                .once_in(2)
                .then_some(NetworkUse { network, aliases });
            spec.task.networks.extend(uses);
        }
        if self.chance.once_in(5) {
            spec.endpoint.mode = EndpointMode::RoundRobin;
        }
        // None reaches 4789: `api_server` refuses the cluster's own ports before `control` sees them.
        let (first, step) = (self.size(&[1, 80, 5000, 30_000]), self.size(&[1, 1, 3]));
        let protocol = [Protocol::Tcp, Protocol::Udp][self.chance.below(2)];
        let mode = [PublishMode::Ingress, PublishMode::Host][self.size(&[0, 0, 1])];
        let prefixes = (0..self.size(&[0, 0, 0, 1, 64])).map(|it| format!("192.0.2.{}/32", 2 * it));
        let prefixes: Vec<_> = prefixes.collect();
        let from = Sources::read(prefixes.iter().map(String::as_str)).unwrap();
        let port = |it: usize| i64::try_from(it).unwrap().try_into().unwrap();
        let has_one_target = self.chance.once_in(2);
        for offset in 0..self.size(&[0, 1, 1, 2, 100, 1500]) {
            spec.endpoint.ports.push(PublishSpec {
                rate: None,
                published: Some(port(first + offset * step)),
                target: port(if has_one_target { 80 } else { 1 + offset }),
                protocol,
                mode,
                balancing: balancing(),
                returns: Returns::Via,
                from: from.clone(),
                is_within_labels: false,
                firewall: None,
                addresses: [].into(),
            });
        }
        self.ask(|draft| command::create_service(draft, spec))
            .is_ok()
    }

    /// The nodes that can take part: those that joined when no network in use had their address. Others say so.
    fn working(&self) -> impl Iterator<Item = (Id, &Site)> {
        let has = |site: &Site| {
            let mut subnets = self.state.all::<Network>().flat_map(|it| &it.subnets);
            subnets.any(|it| it.contains(site.address))
        };
        let nodes = self.nodes.iter().filter(move |(_, site)| !has(site));
        nodes.map(|(id, site)| (*id, site))
    }

    /// The cluster as nodes describe it together.
    fn joined(&self) -> Joined {
        let records = self.working().map(|(id, site)| {
            let assignment = Assignment::of(&self.state, id);
            let part = part(&assignment, |_| TaskState::Running, &name(id));

            let node: NodeName = name(id).parse().unwrap();
            let place = Place {
                node: node.clone(),
                address: site.address,
            };
            let completed = record::OwnRecords::default().assigned(&part, &site.gateway, &place);
            let (own, refusals) = completed.unwrap();
            assert_eq!(refusals, []);
            let records = own.encode(&own.endpoints().map(|it| it.name).collect(), |_, _| false);
            let fits = |(key, body): (&Arc<str>, &Arc<[u8]>)| {
                key.len() <= limits::KEY && body.len() <= limits::BODY
            };
            assert!(records.iter().all(fits));
            (node, records)
        });
        let records: BTreeMap<_, _> = records.collect();
        let owners = records.iter().map(|(name, records)| Owner {
            name,
            dead_since: None,
            is_lost: false,
            told: None,
            records: records.iter().map(|(key, body)| (&**key, body)).collect(),
        });
        join(&owners.collect::<Vec<_>>(), 4789.try_into().unwrap())
    }

    fn check(&self) {
        let joined = self.joined();
        assert_eq!(joined.refusals, []);
        let working: Vec<Id> = self.working().map(|(id, _)| id).collect();
        assert_eq!(joined.topology.nodes.len(), working.len());
        let tasks = self.state.all::<Task>();
        let tasks = tasks.filter(|it| it.node.is_some_and(|node| working.contains(&node)));
        assert_eq!(joined.topology.tasks.len(), tasks.count());
        for service in self.state.all::<Service>() {
            let name: model::ServiceName = service.spec.name.to_string().parse().unwrap();
            let ports = joined
                .topology
                .services
                .get(&name)
                .map(|it| it.published.len());
            let mut nodes = self
                .state
                .all::<Task>()
                .filter(|it| it.service == service.id)
                .filter_map(|it| it.node);
            if nodes.any(|it| working.contains(&it)) {
                assert_eq!(ports.unwrap_or(0), service.endpoint.ports.len(), "{name}");
            }
        }
        let networks = self.state.all::<Network>();
        let lacking: Vec<_> = networks.filter(|it| it.subnets.is_empty()).collect();
        assert!(lacking.is_empty(), "{lacking:?}");
    }
}

fn name(id: Id) -> String {
    format!("n{}", id.get())
}

fn describe(id: Id, site: &Site) -> Description {
    let description = Description {
        hostname: name(id),
        ..Description::default()
    };
    description.reporting(&site.host, "")
}

#[test]
fn nodes_of_any_site_work_together_unless_a_network_in_use_has_their_address() {
    for seed in 0..tier::quick_or_full(10, 150) {
        println!("seed {seed}");
        let mut sites = Sites::create(seed);
        for number in 0..12 {
            sites.step(number);
            sites.check();
        }
    }
}

#[test]
fn whatever_managers_accept_every_node_applies_and_publishes() {
    let (mut accepted, mut refused) = (0, 0);
    let seeds = tier::quick_or_full(5, 25);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut sites = Sites::create(seed);
        for number in 0..4 {
            sites.step(number);
            sites.create_network(10 + number);
        }
        for number in 20..25 {
            *if sites.create_any_service(number) {
                &mut accepted
            } else {
                &mut refused
            } += 1;
        }
        sites.check();
    }
    assert!(
        5 * accepted > 6 * seeds && 5 * refused > 2 * seeds,
        "{accepted} accepted, {refused} refused"
    );
}
