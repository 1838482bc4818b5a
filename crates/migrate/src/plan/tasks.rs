//! The obstacles that only the nodes of a service's tasks can see.

use ipnetwork::IpNetwork;

use super::Remarks;
use super::services::{is_in_mesh, lost_trust};
use crate::data::needed_paths;
use crate::error::Result;
use crate::objects::{Object, items, list, text};
use crate::session::Migration;
use crate::step::Step;
use crate::survey::{Machine, Survey};

impl Migration {
    pub(super) async fn examine_tasks(
        &self,
        survey: &Survey,
        service: &Object,
        remarks: &mut Remarks,
    ) -> Result<()> {
        for (machine, task) in survey.tasks(&service.id) {
            remarks
                .blockers
                .extend(self.missing_paths(service, machine).await?);
            for port in items(&task.ports)
                .iter()
                .filter(|it| !["", "0.0.0.0", "::"].contains(&text(&it["IP"])))
            {
                remarks.object(&self.options, "binding", format!("its port {} answers only on {}, and would on all addresses in netd: give it the label netd.ports.from", port["PublicPort"], text(&port["IP"])));
            }
            if is_in_mesh(service) && !task.mounts.is_empty() {
                let step = Step::Prefixes(task.clone().into());
                let files: Vec<(String, Vec<IpNetwork>)> = self.on(&machine.node, step).await?;
                if let Some(reason) = files.iter().find_map(|it| lost_trust(survey, &it.1, &it.0)) {
                    remarks.object(&self.options, "clients", reason);
                }
            }
            if task.mounts.len() > 1 {
                let step = Step::CoveredMounts(task.clone().into());
                for point in self.on::<Vec<String>>(&machine.node, step).await? {
                    remarks.object(&self.options, "covered", format!("by a link in its image, another mount covers the one at {point}, and netd may show other files there: save the files, and mount one volume at that path"));
                }
            }
            if items(&task.ports).iter().any(|it| it["IP"] == "::") {
                let step = Step::ProxiedPorts(task.clone().into());
                for port in self.on::<Vec<u64>>(&machine.node, step).await? {
                    remarks.object(&self.options, "ipv6", format!("its server has only IPv4, so port {port} would refuse IPv6 clients in netd: let it listen on `::`"));
                }
            }
        }
        Ok(())
    }

    /// An obstacle if neither cluster could start another task of a service on a node.
    pub(crate) async fn missing_paths(
        &self,
        service: &Object,
        machine: &Machine,
    ) -> Result<Option<String>> {
        let mut paths = needed_paths(&service.spec, machine);
        if !paths.is_empty() {
            paths = self.on(&machine.node, Step::Missing(paths)).await?;
        }
        Ok((!paths.is_empty()).then(|| {
            format!(
                "a new task needs {}, which {} lacks",
                list(paths),
                machine.node.name
            )
        }))
    }
}
