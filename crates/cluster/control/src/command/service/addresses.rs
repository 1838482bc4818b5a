//! Fixed addresses of a service's only task.

use model::Id;
use model::spec::{Mode, ServiceSpec, UpdateOrder};

use crate::command::{BadAddress, CommandError};
use crate::object::{Network, Service};
use crate::state::{Key, State};

pub(super) fn check(state: &State, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let addresses = spec.task.fixed_addresses();
    let addresses = addresses.filter(|_| !spec.labels.contains_key(ServiceSpec::ADDRESSES));
    let addresses = addresses.ok_or(BadAddress::Label)?;
    if addresses.is_empty() {
        return Ok(());
    }
    let is_single = matches!(
        spec.mode,
        Mode::Replicated { replicas: 0 | 1 }
            | Mode::ReplicatedJob {
                concurrent: 0 | 1,
                ..
            }
    );
    if !is_single || [spec.update.order, spec.rollback.order].contains(&UpdateOrder::StartFirst) {
        return Err(BadAddress::SeveralTasks.into());
    }
    let networks = spec
        .task
        .networks
        .iter()
        .filter_map(|it| state.get::<Network>(it.network));
    for address in addresses {
        let has_it = |network: &Network| {
            let mut subnets = network.spec.subnets.iter().map(|it| it.subnet);
            // The first two are those of the network and of its gateway.
            subnets.any(|it| {
                it.contains(address)
                    && it
                        .iter()
                        .take(2)
                        .chain([it.broadcast()])
                        .all(|it| it != address)
            })
        };
        let network = networks
            .clone()
            .find(|it| has_it(it))
            .ok_or(BadAddress::Outside(address))?;
        let is_holder = |other: &Service| {
            let task = &other.spec.task;
            let is_fixed = task.networks.iter().any(|it| it.network == network.id)
                && task
                    .fixed_addresses()
                    .is_some_and(|it| it.contains(&address));
            let mut tasks = state.tasks_of(other.id).filter(|it| it.is_wanted());
            let has_it = tasks.any(|it| {
                it.attachments
                    .iter()
                    .any(|it| it.network == network.id && it.addresses.contains(&address))
            });
            (is_fixed || has_it) && other.id != id
                || other
                    .endpoint
                    .vips
                    .iter()
                    .any(|it| (it.network, it.address) == (network.id, address))
        };
        let members = state.with_tasks(&[Key::Network(network.id)]);
        if let Some(other) = members.into_iter().find(|it| is_holder(it)) {
            let service = other.spec.name.to_string();
            return Err(BadAddress::Taken { address, service }.into());
        }
    }
    Ok(())
}
