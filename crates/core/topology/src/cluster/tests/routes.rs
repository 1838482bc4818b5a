//! Routes and canaries in the records of managed tasks.

use model::route::{Route, Routes};
use model::steering::ServiceSteering;
use model::{Algorithm, Id, ServiceName};

use super::*;
use crate::NodeSteering;

/// The records of one node for each slot, with a task of `web` in that slot.
fn cluster(slots: &[&str], share: u8, edit: fn(&mut raw::Topology)) -> Tables {
    let files = slots.iter().zip(1..).map(|(slot, host)| {
        let (mut file, id) = (file(host), Id::new(host.into()));
        let (endpoint, name) = (&mut file.endpoints[0].value, format!("web.{slot}.{id}"));
        (endpoint.name, endpoint.namespace) = (name.as_str().into(), format!("n-{id}").into());
        endpoint.ingress = vec![format!("10.255.0.{}", 10 + host).into()];
        file.services[0].value.backends[0].value.endpoint = name.as_str().into();
        edit(&mut file);
        file
    });
    let settings = ServiceSteering {
        canary_share: share,
        ..ServiceSteering::default()
    };
    let steering = NodeSteering {
        zone: None,
        services: [("web".to_owned(), settings)].into(),
    };
    let mut tables = tables(files.collect());
    for (records, _) in tables.values_mut() {
        records.extend(steering.encode());
    }
    tables
}

fn web() -> ServiceName {
    "web".parse().unwrap()
}

#[test]
#[expect(clippy::disallowed_methods, reason = "any instant will do")]
fn a_canary_gets_its_share_at_vips_and_ports_and_yields_to_the_last_backends() {
    let slots = ["1", "2", "canary-1"];
    for (share, dead, expected) in [
        (10, 0, [90, 90, 20]),
        (100, 0, [0, 0, 200]),
        (0, 0, [1, 1, 0]),
        (10, 1, [0, 90, 10]),
        (10, 2, [0, 0, 1]),
        (10, 3, [90, 90, 20]),
        (0, 2, [1, 1, 0]),
    ] {
        let (mut tables, now) = (cluster(&slots, share, |_| {}), Instant::now());
        tables
            .values_mut()
            .take(dead)
            .for_each(|(_, dead_since)| *dead_since = Some(now));
        let topology = joined(&tables).topology;
        let frontends = &topology.services[&web()].frontends;
        let algorithms = frontends
            .iter()
            .map(|frontend| frontend.balancing.algorithm);
        assert_eq!(Vec::from_iter(algorithms), [Algorithm::Wrr, Algorithm::Mh]);
        for frontend in frontends {
            let weights = frontend
                .backends
                .iter()
                .map(|id| topology.backends[id].weight);
            assert_eq!(
                Vec::from_iter(weights),
                expected,
                "{share} % with {dead} dead"
            );
        }
    }
}

#[test]
fn a_route_alone_gives_tasks_their_ingress_addresses_but_opens_no_port() {
    let only_routed = |file: &mut raw::Topology| {
        let service = &mut file.services[0].value;
        service.publish.clear();
        service.routes = Some(Arc::new(Routes {
            all: Route::parse_all("a.test=80").unwrap(),
            ..Routes::default()
        }));
    };
    let cluster = joined(&cluster(&["1", "2"], 0, only_routed));
    assert_eq!(refusals(&cluster), [""; 0]);
    let (topology, service) = (&cluster.topology, &cluster.topology.services[&web()]);
    assert_eq!(
        service.routing.as_ref().unwrap().routes.all[0].name(),
        "a.test/"
    );
    assert_eq!((service.published.len(), service.frontends.len()), (0, 1));
    let addresses = service
        .endpoints
        .iter()
        .map(|backend| topology.ingress_of(&backend.endpoint).v4);
    let expected = [11, 12].map(|host| Some(IpAddr::from([10, 255, 0, host])));
    assert_eq!(Vec::from_iter(addresses), expected);
}
