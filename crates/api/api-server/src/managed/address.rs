//! Floating addresses: managers keep the list, and gossip tells who holds them.

mod claims;
pub(super) mod departure;
pub(super) mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use api::{Accepted, AddressMode, AddressSpec, AddressUpdate, FloatingAddress};
use control::command::Exposure;
use control::{Edge, Node, Service, State, command};
use dataplane::floating::reaches_any;
use gossip::floating::{MOVE_LEAD, Stance};
use model::edge::{Floating, ForwardedPorts, port_names};
use model::steering::Prefer;
use model::{Algorithm, PublishMode};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::claims::Claims;
use crate::refusal::Refusal;
use crate::{Handle, ThisNode};

const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time by which the claim of a holder may come after that of a node that has found it.
const CLAIM_DELAY: Duration = Duration::from_secs(1);

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<FloatingAddress>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let all = state.all::<Edge>().flat_map(|it| &it.addresses);
    Ok(all
        .map(|(address, it)| {
            let claims = Claims::of(agent, *address);
            let mut wire = wire(&state, (*address, it), &claims);
            wire.notes
                .extend(port_notes(&state, (*address, it), &claims));
            wire
        })
        .collect())
}

/// The addresses without a holder or with a faulty one, for `doctor`. Needs no manager.
pub(crate) fn faults(agent: &Handle) -> Vec<(IpAddr, String)> {
    let addresses = agent.containers.assigned().get().edge().addresses;
    let faults = addresses.into_iter().flat_map(|(address, spec)| {
        let claims = Claims::of(agent, address);
        let vacancy = claims.holders().next().is_none().then(|| {
            let notes = wire(
                &State::default(),
                (address, &control::FloatingAddress::default()),
                &claims,
            )
            .notes;
            [
                vec!["none of the nodes that this node reaches holds the address".to_owned()],
                notes,
            ]
            .concat()
            .join("; ")
        });
        claims
            .faults(spec.is_on_all)
            .into_iter()
            .filter(|it| !it.ends_with(Stance::HOOK_RUNS))
            .chain(vacancy)
            .map(move |it| (address, it))
    });
    faults.collect()
}

pub(super) fn reports(agent: &Handle, state: &State) -> BTreeMap<IpAddr, command::AddressReport> {
    let all = state.all::<Edge>().flat_map(|it| it.addresses.keys());
    all.map(|it| (*it, Claims::of(agent, *it).report()))
        .collect()
}

/// A warning for a new container with a public port, if an address may come to this node, or leave it.
pub(crate) fn container_warning(agent: &Handle, spec: &api::ContainerSpec) -> Option<String> {
    spec.ports
        .iter()
        .find(|it| it.address.is_none_or(|it| !it.is_loopback()))?;
    let addresses = agent.containers.assigned().get().edge().addresses;
    let (address, _) = addresses.iter().find(|(address, it)| {
        it.exclusion.is_none() && Claims::of(agent, **address).has_several_nodes()
    })?;
    Some(format!(
        "address {address} reaches this container only while it is on this node, and not on ports that the address forwards to a service: a drain or a restart of netd may move the address to another node; use a service, or create the address with --constraint"
    ))
}

/// The machines that answer for addresses in place of a live node, as a removed holder may. No command reaches those.
pub(super) fn strangers(agent: &Handle) -> impl Iterator<Item = String> {
    let addresses = agent.containers.assigned().get().edge().addresses;
    addresses.into_keys().filter_map(|address| {
        let claims = Claims::of(agent, address);
        Some(format!("{} at {address}", claims.stranger()?))
    })
}

pub(crate) async fn create(
    agent: &ThisNode,
    spec: &AddressSpec,
) -> Result<FloatingAddress, Refusal> {
    let (agent, spec) = (agent.clone(), spec.clone());
    to_the_end(async move {
        let mut creation = create_or_undo(&agent, &spec).await?;
        // If gossip is late, two nodes take it at once, and one finds the other on the link.
        if matches!(creation, Creation::Undone { was_held: true, .. }) {
            creation = create_or_undo(&agent, &spec).await?;
        }
        match creation {
            Creation::Done(address) => Ok(*address),
            Creation::Undone { owner, .. } => Err(Refusal::InUse(format!(
                "address {} is in use by {owner}: choose a free address",
                spec.address
            ))),
        }
    })
    .await
}

pub(crate) async fn move_to(
    agent: &ThisNode,
    name: &str,
    node: &str,
) -> Result<FloatingAddress, Refusal> {
    let (agent, address, node) = (agent.clone(), read(name)?, node.to_owned());
    to_the_end(async move { hand_over(&agent, address, &node).await }).await
}

pub(crate) async fn update(
    agent: &ThisNode,
    name: &str,
    update: &AddressUpdate,
) -> Result<FloatingAddress, Refusal> {
    let (manager, address) = (agent.manager()?, read(name)?);
    // An update without a list asks for all ports.
    let entries = update
        .ports
        .clone()
        .unwrap_or_else(|| vec!["all".to_owned()]);
    let before = manager.latest().await?;
    let stored = manager
        .command(|draft| command::set_forwards(draft, address, &entries))
        .await?;
    let withheld = Stance::Unfit(Floating::WITHHELD.to_owned());
    let claims = Claims::wait(agent, address, |claims| {
        !stored.withheld.is_empty()
            || claims
                .alive
                .iter()
                .all(|(_, claim)| claim.stance != withheld)
    })
    .await;
    let state = manager.state();
    let mut warnings = port_notes(&state, (address, &stored), &claims);
    warnings.extend(dropped_ports(&before, (address, &stored)));
    let silent = super::gather::silent_nodes(agent, &state).await;
    if !silent.is_empty() {
        warnings.push(format!(
            "nodes that do not answer forward the earlier ports until managers reach them: {silent}"
        ));
    }
    claims.confirm(FloatingAddress {
        warnings,
        ..wire(&state, (address, &stored), &claims)
    })
}

/// A warning of the ports that a new list lacks: it replaces the old one.
fn dropped_ports(
    before: &State,
    (address, next): (IpAddr, &control::FloatingAddress),
) -> Option<String> {
    let earlier = before.get::<Edge>(Edge::ID)?.addresses.get(&address)?;
    let [earlier, next] = [earlier, next].map(|form| Exposure::of(before, address, form).ports());
    let dropped = earlier.difference(&next);
    let names = Vec::from_iter(
        dropped.map(|(service, (port, protocol))| format!("{service}:{port}/{protocol}")),
    );
    (!names.is_empty())
        .then(|| format!("address {address} no longer forwards {}", names.join(", ")))
}

fn port_notes(
    state: &State,
    (address, stored): (IpAddr, &control::FloatingAddress),
    claims: &Claims,
) -> Vec<String> {
    let report = claims.report();
    let mut subnets = state.ingress().into_iter().flat_map(|it| &it.subnets);
    let is_served = subnets.any(|it| it.is_ipv4() == address.is_ipv4());
    let family = (!is_served).then(|| {
        "no published port answers on it, since no ingress network has a subnet of its family"
            .to_owned()
    });
    let exposure = Exposure::of(state, address, stored);
    family
        .into_iter()
        .chain(exposure.notes())
        .chain(command::kept_ports(&exposure, &report))
        .chain(command::local_servers(state, (address, stored), &report))
        .collect()
}

/// Runs the second command of an operation also when its client has gone.
async fn to_the_end(
    operation: impl Future<Output = Result<FloatingAddress, Refusal>> + Send + 'static,
) -> Result<FloatingAddress, Refusal> {
    let ended = tokio::spawn(operation).await;
    ended.map_err(|error| Refusal::Failed(error.to_string()))?
}

enum Creation {
    Done(Box<FloatingAddress>),
    /// The machine `owner` answers for the address. If a node has held it meanwhile, it may be that one.
    Undone {
        owner: String,
        was_held: bool,
    },
}

async fn create_or_undo(agent: &ThisNode, spec: &AddressSpec) -> Result<Creation, Refusal> {
    let (manager, address) = (agent.manager()?, spec.address);
    let constraints = spec.constraints.iter().map(|it| it.parse());
    let constraints = constraints.collect::<Result<_, model::spec::BadConstraint>>();
    let stored = control::FloatingAddress {
        is_on_all: spec.mode == AddressMode::All,
        interface: spec.interface.clone(),
        constraints: constraints.map_err(|it| Refusal::Unusable(it.to_string()))?,
        ..control::FloatingAddress::default()
    };
    // No node asks a link about a routed address. Anycast, and a move from another server, begin with one that is in use.
    let is_in_use = answers_pings(address).await;
    let creating = manager.command(|draft| {
        command::create_address(draft, address, stored.clone())?;
        command::set_forwards(draft, address, spec.ports.as_deref().unwrap_or_default())
    });
    let stored = creating.await?;
    let is_settled = |it: &Claims| {
        it.is_complete && !it.awaits_hook() && (it.holders().next().is_some() || it.is_hopeless())
    };
    let claims = Claims::wait(agent, address, |it| {
        it.conflict().is_some() || is_settled(it)
    })
    .await;
    // No node has asked the link then, but all would take the owner's packets for forged ones.
    let other = if claims.is_complete && claims.is_hopeless() {
        other_machine(address).await
    } else {
        None
    };
    if let Some(owner) = claims.conflict().or(other.as_deref()) {
        let held = Claims::wait(agent, address, |it| it.holders().next().is_some());
        let was_held = timeout(CLAIM_DELAY, held).await.is_ok();
        withdraw(agent, address).await?;
        let owner = owner.to_owned();
        return Ok(Creation::Undone { owner, was_held });
    }
    let warning = format!(
        "another machine answers pings to {address}, and nodes do not reach it any more: unless that is intended, run `netctl address rm {address}`"
    );
    let state = manager.state();
    let created = claims.confirm(FloatingAddress {
        warnings: [
            Vec::from_iter(is_in_use.then_some(warning)),
            Vec::from_iter(claims.unequal_settings()),
            port_notes(&state, (address, &stored), &claims),
        ]
        .concat(),
        ..wire(&state, (address, &stored), &claims)
    })?;
    Ok(Creation::Done(created.into()))
}

/// The machine that answers for an address, in words.
async fn other_machine(address: IpAddr) -> Option<String> {
    if let Ok(Some(mac)) = dataplane::floating::owner(address).await {
        return Some(dataplane::floating::machine_name(mac));
    }
    answers_pings(address)
        .await
        .then(|| "a machine that answers pings".to_owned())
}

async fn answers_pings(address: IpAddr) -> bool {
    matches!(
        spawn_blocking(move || reaches_any(&[address])).await,
        Ok(Ok(true))
    )
}

async fn hand_over(
    agent: &ThisNode,
    address: IpAddr,
    node: &str,
) -> Result<FloatingAddress, Refusal> {
    let manager = agent.manager()?;
    let before = Claims::of(agent, address);
    let state = manager.latest().await?;
    if let Some(owner) = before.stranger() {
        let remedy = match &before.last_holders[..] {
            [] => String::new(),
            nodes => format!(
                ": start netd on {}, or run `netd cleanup` there",
                nodes.join(", ")
            ),
        };
        return Err(Refusal::Busy(format!(
            "address {address} is in use by {owner}{remedy}"
        )));
    }
    let was_held = before.holders().next().is_some();
    let term = before.highest_term.saturating_add(MOVE_LEAD);
    let moving = manager.command(|draft| {
        // A node that has left and joined again has two records.
        let mut present = draft
            .all::<Node>()
            .filter(|it| it.is_present() && it.description.hostname == node);
        let node = match (present.next().map(|it| it.id), present.next().is_some()) {
            (Some(id), false) => id,
            _ => draft.find::<Node>(node)?.id,
        };
        drop(present);
        Ok((
            node,
            draft.node_name(node),
            command::move_address(draft, address, (node, term))?,
        ))
    });
    let (id, target, stored) = moving.await?;
    let has_moved = |it: &Claims| it.holders().all(|it| it.term >= term) && it.highest_term >= term;
    let claims = Claims::wait(agent, address, |it| {
        has_moved(it) && it.holders().count() < 2 && !it.awaits_hook()
    })
    .await;
    // Otherwise the node would take the address whenever it can, or after all nodes have restarted.
    manager
        .command(|draft| command::end_move(draft, address, (id, term)))
        .await?;
    let former = before.holder_names().into_iter().filter(|it| *it != target);
    let containers = former.filter_map(|it| {
        let [former, heir] = [it, node].map(|it| state.find::<Node>(it).ok());
        command::left_servers(&state, (address, &stored), &*former?, &[&*heir?])
    });
    let now = FloatingAddress {
        warnings: Vec::from_iter(
            port_notes(&state, (address, &stored), &claims)
                .into_iter()
                .chain(
                    claims
                        .lost_holders()
                        .filter(|it| !was_held && **it != target)
                        .map(|it| {
                            format!("node {it} does not answer, and may still have the address")
                        }),
                )
                .chain(claims.unequal_settings())
                .chain(containers)
                .chain(resets(&manager.state())),
        ),
        ..wire(&state, (address, &stored), &claims)
    };
    if has_moved(&claims) && now.holders.contains(&target) {
        return claims.confirm(now);
    }
    let reasons = if has_moved(&claims) && !now.holders.is_empty() {
        format!("it has been moved to {}", now.holders.join(", "))
    } else if now.notes.is_empty() {
        "it does not answer".to_owned()
    } else {
        now.notes.join("; ")
    };
    Err(Refusal::Busy(format!(
        "node {node} has not taken address {address}: {reasons}"
    )))
}

/// A warning with the services for whose open connections a new holder may pick other tasks.
fn resets(state: &State) -> Option<String> {
    let picks_otherwise = |service: &Service| {
        let tasks = state.all_tasks_of(service.id).filter(|it| it.is_wanted());
        let created = Vec::from_iter(tasks.map(|it| it.meta.created));
        let has_grown = created.windows(2).any(|it| it[0] != it[1]);
        created.len() > 1
            && service.spec.endpoint.ports.iter().any(|it| {
                has_grown
                    || it.mode == PublishMode::Host
                    || it.balancing.algorithm != Algorithm::Mh
                    || service.spec.prefer() != Prefer::default()
            })
    };
    let names = Vec::from_iter(
        state
            .all::<Service>()
            .filter(|it| picks_otherwise(it))
            .map(|it| it.spec.name.as_str()),
    );
    (!names.is_empty()).then(|| {
        format!(
            "some open connections to {} may be reset: the node that now holds the address may send them to other tasks",
            names.join(", ")
        )
    })
}

pub(crate) async fn remove(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let (manager, address) = (agent.manager()?, read(name)?);
    let stranger = Claims::of(agent, address).stranger().map(str::to_owned);
    withdraw(agent, address).await?;
    let claims = Claims::wait(agent, address, |it| !it.awaits_release()).await;
    let (id, unconfirmed, mut warnings) =
        (address.to_string(), claims.last_holders, claims.unreleased);
    let silent = Vec::from_iter(
        manager
            .state()
            .all::<Node>()
            .filter(|it| it.is_silent() || unconfirmed.contains(&it.description.hostname))
            .map(|it| it.description.hostname.clone())
            .chain(stranger),
    )
    .join(", ");
    warnings.extend((!silent.is_empty()).then(|| {
        format!(
            "nodes that are down or silent may keep the address until managers reach them: {silent}"
        )
    }));
    Ok(Accepted { id, warnings })
}

/// Removes an address, and waits for the end of its claims: a creation would take them for answers.
async fn withdraw(agent: &ThisNode, address: IpAddr) -> Result<(), Refusal> {
    agent
        .manager()?
        .command(|draft| command::remove_address(draft, address))
        .await?;
    // A node without a session keeps its own.
    let _ = timeout(
        RELEASE_TIMEOUT,
        Claims::wait(agent, address, |it| it.alive.is_empty()),
    )
    .await;
    Ok(())
}

fn read(text: &str) -> Result<IpAddr, Refusal> {
    let refusal = |_| Refusal::Unusable(format!("`{text}` is not an address such as 192.0.2.50"));
    text.parse().map_err(refusal)
}

fn wire(
    state: &State,
    (address, stored): (IpAddr, &control::FloatingAddress),
    claims: &Claims,
) -> FloatingAddress {
    let exposure = Exposure::of(state, address, stored);
    let ports = BTreeSet::from_iter(exposure.ports().into_iter().map(|(_, port)| port));
    let mut wire = FloatingAddress {
        address,
        mode: if stored.is_on_all {
            AddressMode::All
        } else {
            AddressMode::One
        },
        interface: stored.interface.clone(),
        constraints: stored.constraints.iter().map(ToString::to_string).collect(),
        holders: Vec::new(),
        standbys: Vec::new(),
        notes: claims.faults(stored.is_on_all),
        services: exposure.forwards.entries(),
        ports: port_names(&ports),
        has_all_ports: stored.ports == ForwardedPorts::All,
        warnings: Vec::new(),
        is_settling: claims.awaits_hook(),
        faults: claims.faults(true),
    };
    wire.notes.extend(claims.unequal_settings());
    let is_vacant = claims.holders().next().is_none();
    let lost = claims
        .lost_holders()
        .filter(|_| stored.is_on_all || is_vacant);
    wire.notes
        .extend(lost.map(|it| format!("{it}: it does not answer, and may still have the address")));
    for (node, claim) in &claims.alive {
        match &claim.stance {
            Stance::Holder(_) => wire.holders.push(node.clone()),
            Stance::Standby => wire.standbys.push(node.clone()),
            Stance::Unfit(reason) => wire.notes.push(format!("{node}: {reason}")),
            Stance::Conflict(owner) => wire
                .notes
                .push(format!("{node}: the address is in use by {owner}")),
        }
    }
    wire
}
