//! What comes from others, in whatever shape: the targets of `tests/fuzz/`, and of the replay of what that has
//! found.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use dns::{Asker, Channel, Index, Verdict};
use gossip::{Body, Gossip, Settings};
use model::{NodeName, Port};
use topology::Place;
use topology::cluster::{self, Cluster, Owner};
use topology::raw::{self, Backend, Endpoint, Network, Service};
use topology::record;

/// A target: bytes from outside. It panics when they have done what they must not.
pub type Target = fn(&[u8]);

/// Every target by its name, which is also that of its corpus.
pub const TARGETS: [(&str, Target); 3] =
    [("gossip", gossip), ("names", names), ("records", records)];

/// A message of gossip: nobody else changes what a node says of itself, and it goes on.
///
/// # Panics
/// When it is not so.
pub fn gossip(message: &[u8]) {
    let now = origin();
    let node = name("n1");
    let mut core = Gossip::new(Settings::new(node.clone(), 1), now);
    core.member_up(name("n2"), now);
    let body: Body = Arc::from(*b"own");
    let written = core.write(vec![("key".to_owned(), Some(body.clone()))], now);
    written.expect("a small record is taken");
    // That a message is refused is an answer; what it has done is looked at below.
    let _ = core.handle_message(message, now);
    core.handle_timeout(now + Duration::from_secs(2));
    while core.poll_effect().is_some() {}
    let tables = core.snapshot();
    let own = tables.get(&node).and_then(|table| table.get("key"));
    assert_eq!(own, Some(&body), "somebody else has written");
}

/// A query of a task: its answer has the query's number, and fits.
///
/// # Panics
/// When it is not so.
pub fn names(query: &[u8]) {
    static ASKER: OnceLock<Asker> = OnceLock::new();
    let asker = ASKER.get_or_init(|| Index::new(Arc::new(joined(&[]).topology)).on_all_networks());
    for channel in [Channel::Datagram, Channel::Stream] {
        let verdict = asker.answer(query, channel, 7);
        if let Verdict::Answer(reply) | Verdict::Refusal(reply, _) = verdict {
            assert_eq!(reply.get(..2), query.get(..2), "it answers another query");
            assert!(reply.len() <= usize::from(u16::MAX), "it is too long");
        }
    }
}

/// A record of another node: what this one has stays as it is.
///
/// # Panics
/// When it is not so.
pub fn records(body: &[u8]) {
    let Ok(record) = record::Record::decode(body) else {
        return;
    };
    let cluster = joined(&[(record.key(), Arc::from(body))]);
    let services = &cluster.topology.services;
    assert!(
        services.contains_key(&"web".parse::<model::ServiceName>().expect("a name")),
        "it has taken ours"
    );
}

/// A node with a service, and another with these records.
fn joined(foreign: &[(String, Body)]) -> Cluster {
    static OWN: OnceLock<BTreeMap<String, Body>> = OnceLock::new();
    let own = OWN.get_or_init(|| {
        let place = Place {
            node: name("n1"),
            address: IpAddr::from([192, 0, 2, 1]),
        };
        record::cut(topology::complete(file(), &place).expect("a file without mistakes"))
    });
    let (first, second) = (name("n1"), name("n2"));
    let owner = |name, records| Owner {
        name,
        dead_since: None,
        is_lost: false,
        told: None,
        records,
    };
    let own = own.iter().map(|(key, body)| (key.as_str(), body));
    let others = foreign.iter().map(|(key, body)| (key.as_str(), body));
    let owners = [
        owner(&first, own.collect()),
        owner(&second, others.collect()),
    ];
    cluster::join(&owners, Port::try_from(4789).expect("a port"))
}

fn file() -> raw::Topology {
    let endpoint = Endpoint {
        name: "web-1".into(),
        namespace: "web-1".into(),
        network: "app".into(),
        addresses: vec!["10.0.1.11".into()],
        ..Endpoint::default()
    };
    let backend = Backend {
        endpoint: "web-1".into(),
        ..Backend::default()
    };
    let service = Service {
        name: "web".into(),
        network: "app".into(),
        vips: vec!["10.0.1.2".into()],
        backends: vec![backend.into()],
        ..Service::default()
    };
    let network = Network {
        name: "app".into(),
        vni: 4097.into(),
        subnets: vec!["10.0.1.0/24".into()].into(),
        ..Network::default()
    };
    raw::Topology {
        networks: vec![network.into()],
        endpoints: vec![endpoint.into()],
        services: vec![service.into()],
        ..raw::Topology::default()
    }
}

fn name(text: &str) -> NodeName {
    text.parse().expect("a name")
}

/// Some moment: all others are counted from it.
fn origin() -> Instant {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    *ORIGIN.get_or_init(Instant::now)
}
