//! The restrictions and addresses of a group's clients that a return would end.

use api::NodeApi as _;
use ipnetwork::IpNetwork;
use model::spec::ServiceSpec;
use model::spec::policy::{FROM, TO};
use serde_json::Value;

use crate::engine::Call;
use crate::error::{Result, refuse};
use crate::journal::{Group, Phase};
use crate::objects::{items, text};
use crate::plan::Remarks;
use crate::session::Migration;
use crate::spec;
use crate::step::{Sender, Step};
use crate::survey::Survey;
use crate::switch::Side;

impl Migration {
    /// The operator may add restrictions while a return waits. The undo of an unfinished move has none to lose.
    pub(super) async fn check_again(&self, group: &Group) -> Result<()> {
        self.check_unchanged(group).await?;
        let own = self.services(Side::Netd, group).await?;
        if own.iter().all(|it| spec::is_moving(&it.spec)) {
            return Ok(());
        }
        let (survey, mut remarks) = (self.survey().await?, Remarks::default());
        self.check_blocks(&survey, group, &mut remarks).await?;
        self.check_clients(&survey, group, &mut remarks).await?;
        refuse(remarks.blockers.into_iter().collect())
    }

    pub(super) async fn check_blocks(
        &self,
        survey: &Survey,
        group: &Group,
        remarks: &mut Remarks,
    ) -> Result<()> {
        if self.netd.blocks().await?.is_empty() {
            return Ok(());
        }
        for (name, member) in &group.services {
            let theirs = survey.service(&member.id);
            if theirs.is_some_and(|it| !items(&it.endpoint["Ports"]).is_empty())
                && (group.phase == Phase::Moved || survey.own(name).is_some())
            {
                let reason =
                    format!("the swarm would admit the clients of `netctl block ls` to {name}");
                remarks.object(&self.options, "blocks", reason);
            }
        }
        Ok(())
    }

    /// Addresses and restrictions that only netd has, and runs that a return would end.
    pub(super) async fn check_clients(
        &self,
        survey: &Survey,
        group: &Group,
        remarks: &mut Remarks,
    ) -> Result<()> {
        let (addresses, tasks) = (self.netd.addresses().await?, self.netd.tasks().await?);
        let services = || group.services.keys().filter_map(|it| survey.own(it));
        let has_ports = services().any(|it| !items(&it.endpoint["Ports"]).is_empty());
        for node in survey.reachable().filter(|_| has_ports).map(|it| &it.node) {
            let findings: Vec<api::Finding> = self.on(node, Step::Doctor).await?;
            if findings.iter().any(|it| it.about == "ingress_from") {
                remarks.object(
                    &self.options,
                    "restrictions",
                    format!("the swarm does not enforce ingress_from of {}", node.name),
                );
            }
        }
        for it in self.netd.services().await? {
            if group.services.contains_key(&it.name)
                && it
                    .spec
                    .ports
                    .iter()
                    .any(|it| !it.from.is_empty() || it.rate.is_some())
            {
                remarks.object(
                    &self.options,
                    "restrictions",
                    format!(
                        "the swarm does not enforce `from` and `rate` of the ports of {}",
                        it.name
                    ),
                );
            }
        }
        let networks: Vec<Value> = Call::get("/networks").to(&self.netd).await?;
        let subnets = networks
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
                remarks.object(&self.options, "senders", reason);
            }
            if spec::is_job(&own.spec)
                && tasks
                    .iter()
                    .any(|it| it.service == name && ["starting", "running"].contains(&&*it.state))
            {
                remarks.object(
                    &self.options,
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
                remarks.object(
                    &self.options,
                    "restrictions",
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
                remarks.object(
                    &self.options,
                    "addresses",
                    format!(
                        "address {} would not forward to the swarm's tasks of {name}",
                        it.address
                    ),
                );
            }
        }
        Ok(())
    }
}
