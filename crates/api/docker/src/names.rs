//! Names and identifiers of objects to which others refer.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::SharedApi;
use api::cluster::{References, Service, Task, TaskSpec};
use ipnetwork::IpNetwork;

use crate::error::Result;

/// Objects of the cluster by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(References);

impl Names {
    /// Reads the objects that these services and tasks refer to.
    pub(crate) async fn read(
        client: &SharedApi,
        services: &[Service],
        tasks: &[Task],
    ) -> Result<Self> {
        let specs = services
            .iter()
            .flat_map(|service| service.previous_spec.iter().chain([&service.spec]));
        let specs = specs
            .map(|spec| &spec.task)
            .chain(tasks.iter().filter_map(|task| task.spec.as_deref()));
        let mut names = BTreeSet::from_iter(specs.flat_map(TaskSpec::references));
        names.extend(
            services
                .iter()
                .flat_map(|service| &service.vips)
                .map(|vip| &vip.network),
        );
        names.extend(
            tasks
                .iter()
                .flat_map(|task| &task.networks)
                .map(|place| &place.network),
        );
        // An empty list would ask for all. The ingress network is in each answer, whatever its name is.
        let names = Vec::from_iter(names.into_iter().cloned().chain(["ingress".to_owned()]));
        Ok(Self(client.list_references(&names).await?))
    }

    /// The identifier of a network; its name if it is gone.
    pub(crate) fn network(&self, name: &str) -> String {
        let found = self.0.networks.get(name);
        found.map_or_else(|| name.to_owned(), |it| it.id.clone())
    }

    pub(crate) fn secret(&self, name: &str) -> String {
        self.0.secrets.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn config(&self, name: &str) -> String {
        self.0.configs.get(name).cloned().unwrap_or_default()
    }

    /// The same as [`with_prefix`], in a network of the cluster.
    pub(crate) fn with_prefix(&self, network: &str, address: IpAddr) -> String {
        let network = self.0.networks.get(network);
        with_prefix(address, network.map_or(&[], |it| &it.subnets))
    }

    /// The ingress network, and the address there from which this node balances published ports.
    pub(crate) fn ingress(&self) -> Option<(&str, IpAddr)> {
        let mut networks = self.0.networks.iter();
        networks.find_map(|(name, it)| Some((name.as_str(), it.node_address?)))
    }
}

/// An address with the length of its subnet's prefix, as Docker writes it.
pub(crate) fn with_prefix(address: IpAddr, subnets: &[IpNetwork]) -> String {
    let subnet = subnets.iter().find(|it| it.contains(address));
    let length = subnet.map_or(if address.is_ipv4() { 32 } else { 128 }, |it| it.prefix());
    format!("{address}/{length}")
}
