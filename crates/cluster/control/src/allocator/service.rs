//! VIPs and published ports of services.

use std::collections::BTreeSet;

use model::spec::{PublishSpec, SwarmClaim};
use model::{EndpointMode, Id, Port, PublishMode};

use super::ledger::{Holder, Space};
use super::ranges::Range;
use super::{Allocator, Shortage, claims};
use crate::{Draft, Endpoint, Key, Kind, Network, Published, Service, State, Task, TaskState, Vip};

/// Ports for services that request no particular one.
const PORTS: Range = (30_000, 32_767);

impl Allocator {
    /// Releases the VIPs on former networks whose last tasks have gone.
    pub(super) fn release_former_vips(&mut self, draft: &mut Draft) {
        let tasks = draft
            .changed(Kind::Task)
            .into_iter()
            .filter_map(|it| draft.get::<Task>(it));
        let down = draft
            .changed(Kind::Node)
            .into_iter()
            .filter(|it| draft.is_down(*it));
        let tasks = tasks.chain(down.flat_map(|it| draft.tasks_on(it)));
        for id in BTreeSet::from_iter(tasks.map(|it| it.service)) {
            if draft
                .get::<Service>(id)
                .is_some_and(|it| it.former_vips().next().is_some())
            {
                self.provide(draft, (Kind::Service, id));
            }
        }
    }

    pub(super) fn provide_service(&mut self, draft: &mut Draft, id: Id) -> Result<(), Shortage> {
        self.left_out.remove(&id);
        let Some(service) = draft.get::<Service>(id).cloned() else {
            return Ok(());
        };
        let (vips, outcome) = self.vips(draft, &service);
        let ports = self.ports(draft, &service);
        let endpoint = Endpoint { vips, ports };
        if endpoint != service.endpoint {
            let contested = contested_ports(draft, &service, &endpoint.ports);
            draft.change(id, |it: &mut Service| {
                (it.endpoint, it.contested_ports) = (endpoint, contested)
            });
        }
        outcome
    }

    /// Gives a task other numbers for its automatic ports in host mode. Without free ones it goes on waiting.
    pub(crate) fn give_own_ports(&mut self, draft: &mut Draft, id: Id) {
        let Some(task) = draft.get::<Task>(id) else {
            return;
        };
        let (holder, mut endpoint) = ((Kind::Task, id), Endpoint::clone(&task.endpoint));
        let mut own = endpoint.ports.iter_mut().filter(|it| it.is_per_task());
        if own
            .try_for_each(|it| {
                self.any_port(draft, holder, &it.spec)
                    .map(|port| (it.spec.published, it.port) = (Some(it.port), port))
            })
            .is_some()
        {
            draft.change(id, |task: &mut Task| {
                task.endpoint = endpoint.into();
                task.status.error.clear();
            });
        }
        self.ledger.trim(holder, &claims::of(draft, holder));
    }

    /// The present VIPs, and what is missing for the others. There are none on the ingress network.
    fn vips(&mut self, state: &State, service: &Service) -> (Vec<Vip>, Result<(), Shortage>) {
        let (mut vips, mut outcome) = (Vec::new(), Ok(()));
        if service.spec.endpoint.mode == EndpointMode::RoundRobin {
            return (vips, outcome);
        }
        let (networks, ingress) = (service.spec.task.networks.iter(), self.ingress);
        // Releases before 0.8.0 have stored specs with a network twice, and its VIPs many times.
        let mut seen = BTreeSet::new();
        let networks = networks.map(|it| it.network).filter(|id| seen.insert(*id));
        for network in networks.filter(|id| Some(*id) != ingress) {
            let before = service.endpoint.vips.iter();
            let mut families = BTreeSet::new();
            let before = before
                .filter(|vip| vip.network == network && families.insert(vip.address.is_ipv4()));
            let count = vips.len();
            vips.extend(before);
            if vips.len() > count {
                continue;
            }
            match self.addresses(state, (Kind::Service, service.id), network) {
                Ok(addresses) => {
                    let addresses = addresses.into_iter();
                    vips.extend(addresses.map(|address| Vip { network, address }));
                }
                Err(shortage) => outcome = Err(shortage),
            }
        }
        // Also a task that drains: connections to a VIP can end with it.
        let lives = |it: &Task| {
            it.status.state == TaskState::Running && !it.node.is_some_and(|it| state.is_down(it))
        };
        let is_on = |it: &Task, id| {
            it.uses(id) || lives(it) && it.attachments.iter().any(|it| it.network == id)
        };
        let has_tasks = |vip: &&Vip| {
            state.get::<Network>(vip.network).is_some()
                && state
                    .all_tasks_of(service.id)
                    .any(|it| is_on(it, vip.network))
        };
        vips.extend(service.former_vips().filter(has_tasks));
        (vips, outcome)
    }

    /// The available ports. Ports of other services are left out; the tasks report that.
    fn ports(&mut self, state: &State, service: &Service) -> Vec<Published> {
        let mut ports: Vec<Published> = Vec::new();
        for spec in &service.spec.endpoint.ports {
            let port = match spec.published {
                Some(port) => self.certain_port(service.id, spec, port),
                None => self.automatic_port(state, service, spec, &ports),
            };
            if let Some(port) = port {
                let spec = spec.clone();
                ports.push(Published { spec, port });
                continue;
            }
            let space = Space::Ports(spec.protocol);
            self.waiting.insert((space, (Kind::Service, service.id)));
            self.left_out.insert(service.id, conflict(state, spec));
        }
        ports
    }

    /// Several services can publish the same port in host mode.
    fn certain_port(&mut self, service: Id, spec: &PublishSpec, port: Port) -> Option<Port> {
        let number = u128::from(port.get());
        let claim = (Space::Ports(spec.protocol), (number, number));
        let is_free = self.ledger.claim((Kind::Service, service), claim);
        (is_free || spec.mode == PublishMode::Host).then_some(port)
    }

    /// The port that it had, or any other: none that the service states, or has `chosen` already.
    fn automatic_port(
        &mut self,
        state: &State,
        service: &Service,
        spec: &PublishSpec,
        chosen: &[Published],
    ) -> Option<Port> {
        let is_free = |port: &Port| {
            let stated = service
                .spec
                .endpoint
                .ports
                .iter()
                .map(|it| (it.published, it.protocol));
            let chosen = chosen.iter().map(|it| (Some(it.port), it.spec.protocol));
            !stated
                .chain(chosen)
                .any(|it| it == (Some(*port), spec.protocol))
        };
        let before = service.endpoint.ports.iter();
        let before = before
            .filter(|it| is_same(&it.spec, spec))
            .map(|it| it.port);
        let others = std::iter::from_fn(|| self.any_port(state, (Kind::Service, service.id), spec));
        before.chain(others).find(is_free)
    }

    /// During a takeover, the swarm assigns the same range. A number with a rule is left to the service that states it.
    fn any_port(&mut self, state: &State, holder: Holder, spec: &PublishSpec) -> Option<Port> {
        let (space, taken) = (Space::Ports(spec.protocol), state.swarm_claims());
        loop {
            let (port, _) = self.ledger.take(holder, space, &[PORTS], 1)?;
            let port = Port::try_from(i64::try_from(port).ok()?).ok()?;
            if !crate::restrictions::ports::has_idle_rule(state, (port, spec.protocol))
                && !taken.contains(&SwarmClaim::Port(
                    port.get().into(),
                    spec.protocol.to_string(),
                ))
            {
                return Some(port);
            }
        }
    }
}

/// Whether an automatically assigned port still matches the specification.
fn is_same(before: &PublishSpec, now: &PublishSpec) -> bool {
    let key = |it: &PublishSpec| (it.published, it.target, it.protocol, it.mode);
    key(before) == key(now)
}

/// Swarm's text for a port of another service.
fn conflict(state: &State, spec: &PublishSpec) -> String {
    let Some(port) = spec.published else {
        return format!("all {} ports from 30000 to 32767 are in use", spec.protocol);
    };
    let has_port = |it: &Published| it.port == port && it.spec.protocol == spec.protocol;
    let mut services = state.candidates::<Service>(Key::Port(port, spec.protocol));
    let other = services.find(|it| it.endpoint.ports.iter().any(has_port));
    let other = other.map(|it| format!(" by service '{}' ({})", it.spec.name, it.id));
    let other = other.unwrap_or_default();
    format!("port '{port}' is already in use{other} as an ingress port")
}

/// The value of [`Service::contested_ports`] with other ports.
fn contested_ports(state: &State, service: &Service, ports: &[Published]) -> Vec<Port> {
    let is_contested = |port: &&Published| {
        let has = |it: &Service| {
            it.endpoint.ports.iter().any(|it| {
                (it.port, it.spec.protocol, it.spec.mode)
                    == (port.port, port.spec.protocol, port.spec.mode)
            })
        };
        if has(service) {
            return service.is_contested(port);
        }
        state.tasks_of(service.id).next().is_some()
            && state
                .candidates::<Service>(Key::Port(port.port, port.spec.protocol))
                .any(|it| has(it))
    };
    let in_host_mode = ports
        .iter()
        .filter(|port| port.spec.mode == PublishMode::Host);
    in_host_mode
        .filter(is_contested)
        .map(|it| it.port)
        .collect()
}
