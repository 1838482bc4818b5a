//! Property tests: an edit gives the same kernel state as planning the whole state.

use std::collections::BTreeMap;

use model::persistent::{OrdMap, Persistent as _};
use proptest::prelude::*;
use proptest::sample::Index;

use super::{Case, case, cookies, desired, lowered, node, v4};
use crate::applied::{Applied, EditFacts, Staged};
use crate::desired::{Backend, Desired, Endpoint, Frontend, Location, Service};
use crate::edit::Edit;
use crate::kernel_state::KernelState;
use crate::lower::Facts;
use crate::plan::model::Model;
use crate::plan::{Observed, plan};
use crate::policy::{Enforcement, Peer, Rule};
use crate::tables::MapUsage;

/// A change of the cluster; the indexes select the objects.
#[derive(Clone, Debug)]
enum Event {
    /// Other tasks, on other nodes and networks, with other ports.
    Replace(Case),
    Guard(Index, u16),
    Bridge(Index),
    Weigh(Index, u16),
    Move(Index, u8),
    Leave(Index),
    Join(Index, Index),
    Open(Index, u16),
    Close(Index),
    Balancer(Index, abi::Algorithm),
}

fn event() -> impl Strategy<Value = Event> {
    let algorithm = prop_oneof![
        Just(abi::Algorithm::RoundRobin),
        Just(abi::Algorithm::Maglev)
    ];
    let any = any::<Index>;
    prop_oneof![
        (any(), 0u16..3).prop_map(|(which, weight)| Event::Weigh(which, weight)),
        (any(), 0u8..3).prop_map(|(which, node)| Event::Move(which, node)),
        any().prop_map(Event::Leave),
        case().prop_map(Event::Replace),
        (any(), 80u16..83).prop_map(|(which, port)| Event::Guard(which, port)),
        any().prop_map(Event::Bridge),
        (any(), any()).prop_map(|(at, service)| Event::Join(at, service)),
        (any(), 81u16..84).prop_map(|(like, port)| Event::Open(like, port)),
        any().prop_map(Event::Close),
        (any(), algorithm).prop_map(|(which, how)| Event::Balancer(which, how)),
    ]
}

fn nth<K: Ord + Clone, V>(map: &OrdMap<K, V>, which: Index) -> Option<K> {
    (!map.is_empty()).then(|| map.keys().nth(which.index(map.len())).cloned())?
}

fn change_services(desired: &mut Desired, mut change: impl FnMut(&mut Service)) {
    desired.services.for_each_mut(&mut change);
    desired.published.for_each_mut(change);
}

fn service(desired: &mut Desired, which: Index) -> Option<&mut Service> {
    if which.index(3) == 0 {
        desired.published.get_mut(&nth(&desired.published, which)?)
    } else {
        desired.services.get_mut(&nth(&desired.services, which)?)
    }
}

/// Applies an event; does nothing if there is no such object.
fn happen(desired: &mut Desired, event: &Event) -> Option<()> {
    match event {
        Event::Replace(case) => {
            let has_address = desired
                .node_addresses
                .values()
                .any(|it| *it == desired.address);
            *desired = super::desired(&Case {
                port: desired.data_path_port,
                mtu: 1400 + u32::from(has_address),
                ..case.clone()
            });
        }
        Event::Guard(which, port) => {
            let name = nth(&desired.attachments, *which)?;
            let attachment = &desired.attachments[&name];
            desired
                .identities
                .insert((attachment.net, attachment.addresses[0].ip()), "web".into());
            let rule = Rule {
                peer: Peer::Any(attachment.net),
                ports: Some((6, 80..=*port)),
                text: "*".into(),
            };
            desired.policy.rules.insert("web".into(), vec![rule]);
            desired
                .policy
                .attachments
                .insert(name, Enforcement::Enforce);
        }
        Event::Bridge(which) => {
            let gateway = desired.gateways.get_mut(&nth(&desired.gateways, *which)?)?;
            gateway.bridge = gateway.bridge.xor(Some([172, 17, 0, 1].into()));
        }
        Event::Weigh(which, weight) => {
            let id = nth(&desired.backends, *which)?;
            desired.backends.get_mut(&id)?.weight = *weight;
        }
        Event::Move(which, to) => {
            let key = nth(&desired.endpoints, *which)?;
            let node = v4(192, 0, 2, 11 + to);
            let known = desired.vteps.contains(&node);
            let endpoint = desired.endpoints.get_mut(&key)?;
            let there = matches!(endpoint.location, Location::Node(_)) && known;
            *endpoint = there.then_some(Endpoint {
                location: Location::Node(node),
            })?;
        }
        Event::Leave(which) => {
            let id = nth(&desired.backends, *which)?;
            desired.backends.remove(&id);
            change_services(desired, |service| service.backends.retain(|it| *it != id));
        }
        Event::Join(at, to) => {
            let key = nth(&desired.endpoints, *at)?;
            let (net, address) = key;
            let id = desired
                .backends
                .keys()
                .next_back()
                .map_or(1, |last| last + 1);
            let backend = Backend {
                net,
                address,
                port: 90,
                weight: 1,
                is_draining: false,
            };
            desired.backends.insert(id, backend);
            service(desired, *to)?.backends.push(id);
        }
        Event::Open(like, port) => {
            let like = nth(&desired.services, *like)?;
            let service = desired.services.get(&like)?.clone();
            let port = Some((*port, 6));
            desired.services.insert(Frontend { port, ..like }, service);
        }
        Event::Close(which) => {
            let frontend = nth(&desired.services, *which)?;
            desired.services.remove(&frontend);
        }
        Event::Balancer(which, how) => {
            service(desired, *which)?.algorithm = *how;
        }
    }
    Some(())
}

/// Brings the model to a state by a full plan, and returns that state as applied.
fn reach(model: &mut Model, desired: &Desired, case: &Case) -> Applied {
    let (wanted, facts): (KernelState, Facts) = lowered(desired, case, model);
    let observed: Observed = model.observe();
    let changes = plan(&wanted, &observed);
    changes.iter().for_each(|change| model.apply(change));
    model.begin_flows();
    let mut applied = Applied::new(desired.clone(), facts, &wanted, observed, BTreeMap::new());
    applied.locations.follow(&changes);
    applied
}

/// Brings the model to a state by an edit, with room for so many new backends; returns whether all was admitted.
fn edit(model: &mut Model, known: &mut Applied, next: &Desired, room: u64) -> bool {
    let edit = Edit::between(&known.desired, next).unwrap();
    let usage = vec![MapUsage {
        name: "backends",
        used: 0,
        capacity: room,
    }];
    known.index = model.observe().indexes;
    let facts = EditFacts {
        usage,
        cookies: cookies(next),
        ..EditFacts::default()
    };
    let Staged {
        wanted,
        mut observed,
        ..
    } = known.stage(next, &edit, facts).unwrap();
    observed.table_capacity = model.observe().table_capacity;
    let changes = plan(&wanted, &observed);
    changes.iter().for_each(|change| model.apply(change));
    model.check_flows();
    model.begin_flows();
    known.locations.follow(&changes);
    known.index.clear();
    known.desired == *next
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn edits_give_the_same_state_as_a_full_plan(
        case in case(),
        steps in proptest::collection::vec(proptest::collection::vec(event(), 1..4), 1..6),
    ) {
        let mut model = node();
        let mut desired = desired(&case);
        let mut known = reach(&mut model, &desired, &case);
        for events in steps {
            let mut next = desired.clone();
            for event in &events {
                let _ = happen(&mut next, event);
            }
            let room = if events.len() == 2 { 1 } else { u64::MAX };
            prop_assert!(edit(&mut model, &mut known, &next, room) || room == 1);

            let (whole, _) = lowered(&known.desired, &case, &model);
            prop_assert_eq!(&model.observe().kernel_state, &whole);
            prop_assert_eq!(plan(&whole, &model.observe()), []);
            prop_assert_eq!(&known, &reach(&mut model, &known.desired, &case));
            desired = next;
        }
    }
}
