//! The ports that a file lets bypass the host's firewall.

use model::firewall::Firewall;
use model::steering::{ServiceSteering, Steering};
use model::{Port, Protocol, ServiceName};

use super::report::Report;
use crate::raw;

/// Faults in the name of a service or the number of a port are reported where those are read.
pub(super) fn read(raw: &raw::Topology, report: &mut Report) -> Steering {
    let mut steering = Steering::default();
    for service in raw.services.iter().map(|service| &service.value) {
        let ports = service.publish.iter().map(|port| &port.value);
        let bypassing = ports.filter(|port| bypasses(port, report));
        let settings = ServiceSteering {
            bypassed: bypassing.filter_map(|port| number(&port.port)).collect(),
            ..ServiceSteering::default()
        };
        if !settings.bypassed.is_empty()
            && let Some(name) = service.name.given()
            && let Ok(name) = name.value.parse::<ServiceName>()
        {
            steering.services.insert(name, settings);
        }
    }
    steering
}

fn bypasses(port: &raw::Publish, report: &mut Report) -> bool {
    let Some(text) = report.optional(&port.firewall) else {
        return false;
    };
    let firewall = text.value.parse::<Firewall>();
    firewall.map_err(|cause| report.add(text.line, cause)) == Ok(Firewall::Bypass)
}

fn number(port: &raw::Port) -> Option<(Port, Protocol)> {
    let protocol = port.protocol.given().map(|text| text.value.parse());
    let number = Port::try_from(port.port.given()?.value).ok()?;
    Some((number, protocol.unwrap_or(Ok(Protocol::Tcp)).ok()?))
}
