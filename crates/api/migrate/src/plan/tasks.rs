//! The obstacles that only the nodes of a service's tasks can see.

use serde_json::Value;

use super::readings::TaskReadings;
use super::services::lost_trust;
use crate::code::Code;
use crate::finding::Remarks;
use crate::objects::{Object, items, list, text};
use crate::survey::{Machine, Survey};

pub(super) fn examine(
    survey: &Survey,
    service: &Object,
    readings: &[TaskReadings],
    remarks: &mut Remarks,
) {
    for ((machine, task), seen) in survey.tasks(&service.id).zip(readings) {
        if let Some(reason) = lack_of_paths(&seen.missing_paths, machine) {
            remarks.add(Code::MissingPath, reason);
        }
        let is_bound = |port: &&Value| !["", "0.0.0.0", "::"].contains(&text(&port["IP"]));
        for port in items(&task.ports).iter().filter(is_bound) {
            remarks.add(Code::Binding, format!("its port {} answers only on {}, and would on all addresses in netd: give it the label netd.ports.from", port["PublicPort"], text(&port["IP"])));
        }
        let mut files = seen.prefixes.iter();
        if let Some(reason) = files.find_map(|(file, stated)| lost_trust(survey, stated, file)) {
            remarks.add(Code::Clients, reason);
        }
        for point in &seen.covered_mounts {
            remarks.add(Code::Covered, format!("by a link in its image, another mount covers the one at {point}, and netd may show other files there: save the files, and mount one volume at that path"));
        }
        for port in &seen.proxied_ports {
            let reason = format!(
                "its server has only IPv4, so port {port} would refuse IPv6 clients in netd: let it listen on `::`"
            );
            if machine.facts.has_public_ipv6 {
                remarks.add(Code::Ipv6, reason);
            } else {
                remarks.notes.insert(reason);
            }
        }
    }
}

/// A sentence about the `missing` paths of a node, if there is any.
pub(crate) fn lack_of_paths(missing: &[String], machine: &Machine) -> Option<String> {
    let node = &machine.node.name;
    (!missing.is_empty()).then(|| format!("a new task needs {}, which {node} lacks", list(missing)))
}
