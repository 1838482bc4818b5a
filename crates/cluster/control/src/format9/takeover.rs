//! A takeover in format 9. Its record was the newest config with the label [`IS_OPEN`], and labels and constraints of services.

use std::collections::{BTreeMap, BTreeSet};

use model::spec::{
    Constraint, MOVED_LABEL, MovedService, Operator, ServiceSpec, SwarmClaim, TakeoverRecord,
};

use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Config, Meta, Node, Service, StackHistory, Takeover};
use crate::state::State;

// The labels of the config. All but the first have lists that are separated by commas.
const IS_OPEN: &str = "netd.migrate.is-open";
const CLAIMS: &str = "netd.migrate.in-swarm";
const BORROWED: &str = "netd.migrate.borrowed";
const LEAVING: &str = "netd.migrate.leaving";
const RETURNING: &str = "netd.migrate.returning";
// Those of a service.
const PINS: &str = "moved-from-swarm.constraints";
const FOLLOWS_TAG: &str = "moved-from-swarm.follows-tag";

fn configs(state: &State) -> impl Iterator<Item = &Config> {
    let all = state.all::<Config>().map(AsRef::as_ref);
    all.filter(|config| config.spec.labels.contains_key(IS_OPEN))
}

fn newest(state: &State) -> Option<&Config> {
    configs(state).max_by_key(|config| config.meta.version)
}

fn read(state: &State) -> Option<TakeoverRecord> {
    let spec = &newest(state)?.spec;
    let list = |label| {
        let text = spec.labels.get(label).map_or("", String::as_str);
        BTreeSet::from_iter(text.split_terminator(',').map(str::to_owned))
    };
    Some(TakeoverRecord {
        number: 1,
        journal: String::from_utf8_lossy(&spec.data).into_owned(),
        claims: list(CLAIMS)
            .iter()
            .filter_map(|text| read_claim(text))
            .collect(),
        borrowed: list(BORROWED),
        leaving: list(LEAVING),
        returning: list(RETURNING),
        services: moved_services(state),
    })
}

fn read_claim(text: &str) -> Option<SwarmClaim> {
    Some(match text.split_once(' ')? {
        ("service", name) => SwarmClaim::Service(name.to_owned()),
        ("volume", name) => SwarmClaim::Volume(name.to_owned()),
        ("network", name) => SwarmClaim::Network(name.to_owned()),
        ("node", id) => SwarmClaim::Node(id.to_owned()),
        (_, port) => {
            let (number, protocol) = port.split_once('/')?;
            SwarmClaim::Port(number.parse().ok()?, protocol.to_owned())
        }
    })
}

fn is_of_takeover(label: &str, value: &str) -> bool {
    label.starts_with(MOVED_LABEL) && value != "no"
}

fn has_labels(spec: &ServiceSpec) -> bool {
    spec.labels
        .iter()
        .any(|(label, value)| is_of_takeover(label, value))
}

fn is_step(spec: &ServiceSpec) -> bool {
    spec.labels
        .get(MOVED_LABEL)
        .is_some_and(|value| value == "false")
}

/// The constraints that the takeover has added, and that the spec still has.
fn pins(spec: &ServiceSpec) -> Vec<Constraint> {
    let stated = spec
        .labels
        .get(PINS)
        .into_iter()
        .flat_map(|text| text.split(','));
    let all = stated.filter_map(|text| text.parse().ok());
    all.filter(|pin| spec.task.placement.constraints.contains(pin))
        .collect()
}

fn moved_services(state: &State) -> BTreeMap<String, MovedService> {
    let removed = state
        .all::<StackHistory>()
        .flat_map(|history| &history.removed_services);
    let present = state.all::<Service>().map(|service| &service.spec);
    let specs = removed.map(|removed| &removed.spec).chain(present);
    let entry = |spec: &ServiceSpec| {
        let pins = pins(spec);
        let allowed = state
            .all::<Node>()
            .filter(|node| !pins.is_empty() && meets(node, &pins));
        let mut nodes = BTreeSet::from_iter(allowed.map(|node| node.description.hostname.clone()));
        // Its only node may have been removed.
        if let Some(only) = pins
            .iter()
            .find(|pin| nodes.is_empty() && pin.operator == Operator::Equal)
        {
            nodes.insert(only.value.clone());
        }
        let moved = MovedService {
            is_moving: is_step(spec),
            nodes,
            follows_tag: spec.labels.contains_key(FOLLOWS_TAG),
        };
        (spec.name.to_string(), moved)
    };
    specs.filter(|spec| has_labels(spec)).map(entry).collect()
}

/// Makes the record.
pub(super) fn migrate(draft: &mut Draft) {
    let without_journal = || {
        let services = Some(moved_services(draft)).filter(|all| !all.is_empty())?;
        Some(TakeoverRecord {
            services,
            ..TakeoverRecord::default()
        })
    };
    let is_due = draft.all::<Takeover>().next().is_none();
    let Some(record) = read(draft).or_else(without_journal).filter(|_| is_due) else {
        return;
    };
    let id = draft.new_id();
    draft.put(Takeover {
        id,
        meta: Meta::default(),
        record,
    });
    for id in Vec::from_iter(configs(draft).map(|config| config.id)) {
        draft.remove::<Config>(id);
    }
    for id in Vec::from_iter(draft.all::<StackHistory>().map(|history| history.id)) {
        draft.change(id, |history: &mut StackHistory| {
            history.removed_services.clear()
        });
    }
    for id in Vec::from_iter(draft.all::<Service>().map(|service| service.id)) {
        draft.change(id, |service: &mut Service| {
            service.previous.take_if(|previous| is_step(previous));
            for spec in service
                .previous
                .as_deref_mut()
                .into_iter()
                .chain([&mut service.spec])
            {
                let pins = pins(spec);
                spec.task
                    .placement
                    .constraints
                    .retain(|constraint| !pins.contains(constraint));
                spec.labels
                    .retain(|label, value| !is_of_takeover(label, value));
            }
        });
    }
}
