//! The restrictions and addresses of a group's clients that a return would end.

use ipnetwork::IpNetwork;
use model::spec::ServiceSpec;
use model::spec::policy::{FROM, TO};
use serde_json::Value;

use super::readings::NetdState;
use crate::code::Code;
use crate::error::Result;
use crate::finding::Remarks;
use crate::journal::{Group, Phase};
use crate::objects::{items, text};
use crate::session::Migration;
use crate::spec;
use crate::step::Sender;
use crate::survey::Survey;
use crate::switch::Side;

impl Migration {
    /// The operator may add restrictions while a return waits. The undo of an unfinished move has none to lose.
    pub(super) async fn check_again(&self, group: &Group) -> Result<()> {
        self.check_unchanged(group).await?;
        let own = self.services(Side::Netd, group).await?;
        if group.is_moving(&own) {
            return Ok(());
        }
        let (survey, mut remarks) = (self.survey().await?, Remarks::default());
        let (netd, restricted) = (
            self.netd_state().await?,
            self.restricted_nodes(&survey, group).await?,
        );
        check_blocks(&survey, &netd, group, &mut remarks);
        check_clients(&survey, &netd, group, &restricted, &mut remarks);
        self.refuse(remarks)
    }
}

pub(super) fn check_blocks(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    remarks: &mut Remarks,
) {
    if !netd.has_blocks {
        return;
    }
    for (name, member) in &group.services {
        let theirs = survey.service(&member.id);
        if theirs.is_some_and(|it| !items(&it.endpoint["Ports"]).is_empty())
            && (group.phase == Phase::Moved || survey.own(name).is_some())
        {
            let reason =
                format!("the swarm would admit the clients of `netctl block ls` to {name}");
            remarks.add(Code::Blocks, reason);
        }
    }
}

/// Addresses and restrictions that only netd has, and runs that a return would end.
pub(super) fn check_clients(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    restricted_nodes: &[String],
    remarks: &mut Remarks,
) {
    let (addresses, tasks) = (&netd.addresses, &netd.tasks);
    let services = || group.services.keys().filter_map(|it| survey.own(it));
    for node in restricted_nodes {
        remarks.add(
            Code::Restrictions,
            format!("the swarm does not enforce ingress_from of {node}"),
        );
    }
    for it in &netd.services {
        if group.services.contains_key(&it.name)
            && it
                .spec
                .ports
                .iter()
                .any(|it| !it.from.is_empty() || it.rate.is_some() || !it.addresses.is_empty())
        {
            remarks.add(
                Code::Restrictions,
                format!(
                    "the swarm does not enforce `from` and `rate` of the ports of {}",
                    it.name
                ),
            );
        }
    }
    let subnets = netd
        .networks
        .iter()
        .filter(|it| it["Ingress"] == true)
        .flat_map(|it| items(&it["IPAM"]["Config"]));
    let ingress = subnets.filter_map(|it| text(&it["Subnet"]).parse().ok());
    let ingress = Vec::<IpNetwork>::from_iter(ingress);
    // netd connects a node's socket straight to a task.
    let is_connected = |it: &Sender, port: &Value| {
        ingress.iter().any(|subnet| subnet.contains(it.peer.ip()))
            && port["TargetPort"] == it.peer.port()
    };
    for own in services() {
        let name = own.name();
        for reason in survey.lost_senders(own, is_connected) {
            remarks.add(Code::Senders, reason);
        }
        if spec::is_job(&own.spec)
            && tasks
                .iter()
                .any(|it| it.service == name && ["starting", "running"].contains(&&*it.state))
        {
            remarks.add_about(
                Code::ActiveJob,
                name,
                format!("job {name} runs: wait for its end"),
            );
        }
        let has_label = |label: &&str| {
            [&own.spec, spec::container(&own.spec)]
                .iter()
                .any(|it| !it["Labels"][label].is_null())
        };
        for label in [FROM, TO, ServiceSpec::PORTS_FROM, ServiceSpec::RATE]
            .into_iter()
            .filter(has_label)
        {
            remarks.add(
                Code::Restrictions,
                format!("the swarm does not enforce {label} of {name}"),
            );
        }
        let ports = Vec::from_iter(
            spec::host_ports(&own.spec).map(|(port, protocol)| format!("{port}/{protocol}")),
        );
        for it in addresses.iter().filter(|it| {
            ports
                .iter()
                .any(|port| it.has_all_ports || it.ports.contains(port))
        }) {
            remarks.add(
                Code::Addresses,
                format!(
                    "address {} would not forward to the swarm's tasks of {name}",
                    it.address
                ),
            );
        }
    }
}
