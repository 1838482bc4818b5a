//! The tables of a proxy, from the topology and the assignment. This module does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use control::{Assignment, Certificate, Object, Proxy};
use model::persistent::updates;
use model::route::HTTPS_PORT;
use model::{BackendState, ServiceName};
use proxy::{Backend, Service, Settings, Update};
use topology::{Changes, Topology};

/// All that one proxy has been sent.
#[derive(Debug, Default)]
pub(super) struct Tables {
    topology: Option<Arc<Topology>>,
    services: BTreeMap<ServiceName, Service>,
    settings: Option<Arc<Settings>>,
}

impl Tables {
    /// The update that brings the proxy to a topology and to settings; `None` if it needs none.
    pub(super) fn update(
        &mut self,
        topology: Arc<Topology>,
        settings: Option<Arc<Settings>>,
    ) -> Option<Update> {
        let last = self.topology.replace(topology.clone());
        let mut update = Update {
            has_all_services: last.is_none(),
            ..Update::default()
        };
        for name in self.outdated(last.as_deref(), &topology) {
            let next = service(&topology, &name);
            if self.services.get(&name) != next.as_ref() {
                update.services.insert(name.to_string(), next.clone());
                match next {
                    Some(next) => self.services.insert(name, next),
                    None => self.services.remove(&name),
                };
            }
        }
        if settings.is_some() && settings != self.settings {
            update.settings = settings.as_deref().cloned();
            self.settings = settings;
        }
        (update != Update::default()).then_some(update)
    }

    fn outdated(&self, last: Option<&Topology>, next: &Topology) -> Vec<ServiceName> {
        let Some(last) = last else {
            return next.services.keys().cloned().collect();
        };
        let mut names = Changes::between(last, next).services;
        // A task gets another address in the ingress network without a change of its service.
        if updates(&last.tasks, &next.tasks).any(|(old, new)| old.ingress != new.ingress)
            || updates(&last.thin_endpoints, &next.thin_endpoints)
                .next()
                .is_some()
        {
            names.extend(self.services.keys().cloned());
        }
        names.into_iter().collect()
    }
}

/// The routes and the ready tasks of a service. The tasks of dead nodes have a weight only while the service has no others.
fn service(topology: &Topology, name: &ServiceName) -> Option<Service> {
    let service = topology.services.get(name)?;
    let routing = service.routing.as_ref()?;
    let backends = topology
        .weights(name, service)
        .filter_map(|(backend, weight)| {
            let takes = matches!(
                backend.state,
                BackendState::Ready | BackendState::Unreachable
            );
            let address = *topology.ingress_of(&backend.endpoint).iter().next()?;
            (takes && weight > 0).then(|| Backend {
                task: backend.endpoint.to_string(),
                address,
                weight,
            })
        });
    Some(Service {
        generation: routing.generation,
        routes: (*routing.routes).clone(),
        backends: backends.collect(),
    })
}

/// The settings in the `next` assignment, if they may differ from those in the `last` one. A node without a proxy task has none.
pub(super) fn changed_settings(last: &Assignment, next: &Assignment) -> Option<Option<Settings>> {
    let proxy = next.all::<Proxy>().next();
    let matters = |object: &Object| {
        matches!(object, Object::Proxy(_) | Object::Certificate(_))
            || matches!(object, Object::Service(service) if service.spec.runs_proxy(&service.spec.task))
    };
    let mut changes = next.changes_since(last);
    let has_proxy = proxy.is_some() || last.all::<Proxy>().next().is_some();
    (has_proxy && changes.any(|(old, new)| old.into_iter().chain(new).any(matters)))
        .then(|| proxy.map(|proxy| settings(next, proxy)))
}

fn settings(assignment: &Assignment, proxy: &Proxy) -> Settings {
    let mut certificates = Vec::from_iter(assignment.all::<Certificate>());
    control::certificates::serving_order(&mut certificates);
    let certificates = certificates.into_iter().filter_map(|certificate| {
        let issued = certificate.issued.as_ref()?;
        Some(proxy::Certificate {
            hosts: certificate.hosts.clone(),
            chain: issued.chain.clone(),
            key: issued.key.clone(),
        })
    });
    let mut services = assignment.all::<control::Service>();
    let service = services.find(|service| service.spec.runs_proxy(&service.spec.task));
    let ports = service.iter().flat_map(|service| &service.endpoint.ports);
    let https = ports.filter(|port| port.spec.target.get() == HTTPS_PORT);
    Settings {
        trusted: proxy.trusted.clone(),
        https_port: https.map(|port| port.port.get()).min(),
        thumbprint: Some(proxy.thumbprint.clone()).filter(|thumbprint| !thumbprint.is_empty()),
        certificates: certificates.collect(),
    }
}
