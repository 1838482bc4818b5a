use super::*;
use crate::command::{self, Observed, ProxyChange};
use crate::object::{AcmeOrder, IssuedCertificate, TaskState};
use crate::testing::{self, World};

pub(crate) const CA: &str = "https://ca.test/directory";
pub(crate) const DAY: Duration = Duration::from_hours(24);
const MINUTE: Duration = Duration::from_mins(1);

/// Stores a proxy with a running task and an account, and a service with these routes, without the leader's decisions.
pub(crate) fn put_proxy(draft: &mut Draft, routes: &str) {
    let proxy = Service::new(Id::new(900), command::proxy_spec());
    let mut task = testing::task(901, &proxy, 1);
    task.status.state = TaskState::Running;
    let mut web = testing::service(902, "web", 0);
    let labels = &mut web.spec.labels;
    labels.insert(ServiceSpec::HTTP.to_owned(), routes.to_owned());
    draft.put(proxy);
    draft.put(task);
    draft.put(web);
    draft.put(Proxy {
        id: Proxy::ID,
        meta: Meta::default(),
        trusted: model::Sources::default(),
        thumbprint: String::new(),
        acme: Some(AcmeSettings {
            directory: CA.to_owned(),
            ..AcmeSettings::default()
        }),
    });
    let begun = State::clone(draft);
    note_account(draft, &begun, "swordfish", "thumb");
    follow_routes(draft);
}

pub(crate) fn issued(now: Time, lifetime: Duration) -> IssuedCertificate {
    IssuedCertificate {
        chain: "chain".to_owned(),
        key: "swordfish".to_owned(),
        not_before: now,
        not_after: now.after(lifetime),
    }
}

pub(crate) fn failure(kind: FailureKind, retry_after: Duration) -> Failure {
    Failure {
        kind,
        text: "no\nanswer".to_owned(),
        retry_after,
    }
}

/// A cluster whose proxy has run for some minutes, and its first certificate.
fn cluster(routes: &str) -> (World, Id) {
    let mut world = World::with_nodes(1);
    world.decide(|draft| draft.raise(formats::Format::NEWEST));
    world.decide(|draft| put_proxy(draft, routes));
    world.wait(5 * MINUTE);
    let id = automatic(&world.state).next().unwrap().id;
    (world, id)
}

fn note(world: &mut World, note: impl FnOnce(&mut Draft, &State)) {
    let begun = world.state.clone();
    world.decide(|draft| note(draft, &begun));
}

fn issue(world: &mut World, id: Id) {
    let issued = issued(world.time, 90 * DAY);
    note(world, |draft, begun| note_issued(draft, begun, id, &issued));
}

fn add(world: &mut World, name: &str, host: &str, days: u32) {
    let (hosts, issued) = (vec![host.to_owned()], issued(world.time, days * DAY));
    let adding = |draft: &mut Draft| command::add_certificate(draft, name, hosts, issued);
    world.ask(adding).unwrap();
}

fn next(world: &World) -> Plan {
    plan(&world.state, &[], world.time)
}

fn until_order(world: &World, id: Id) -> Duration {
    order_time(world.state.get::<Certificate>(id).unwrap(), CA).since(world.time)
}

#[test]
fn each_https_host_has_one_certificate_and_an_added_one_wins() {
    let routes = "a.test=80, a.test/api=81, http://plain.test=80, x.b.test=80, y.x.b.test=80";
    let (mut world, _) = cluster(routes);
    for id in Vec::from_iter(automatic(&world.state).map(|certificate| certificate.id)) {
        issue(&mut world, id);
    }
    add(&mut world, "old", "*.b.test", 5);
    add(&mut world, "new", "*.b.test", 9);
    let wanted = Vec::from_iter(wanted_hosts(&world.state));
    assert_eq!(wanted, ["a.test", "y.x.b.test"]);
    let mut sorted = Vec::from_iter(world.state.all::<Certificate>());
    serving_order(&mut sorted);
    for (host, expected) in [
        ("a.test", Some("a.test")),
        ("x.b.test", Some("new")),
        ("y.x.b.test", Some("y.x.b.test")),
        ("b.test", None),
        ("plain.test", None),
    ] {
        let found = covering(&world.state, host);
        assert_eq!(found.map(|found| found.name.as_str()), expected);
        assert_eq!(sorted.iter().copied().find(|one| one.covers(host)), found);
    }
    assert_eq!(in_use(&world.state).len(), 3);
    assert!(!format!("{:?}", world.state).contains("swordfish"));
}

#[test]
fn a_renewal_is_in_the_cas_window_and_at_the_latest_with_a_third_left() {
    for (window, expected) in [(None, 60..=60), (Some(40), 40..=42), (Some(80), 60..=60)] {
        let (mut world, id) = cluster("a.test=80");
        issue(&mut world, id);
        let now = world.time;
        let advice = window.map_or(Advice::Unsupported, |day: u32| Advice::Window {
            start: now.after(day * DAY),
            end: now.after((day + 2) * DAY),
            retry_after: Duration::ZERO,
        });
        world.wait(60 * MINUTE);
        assert_eq!(next(&world).start, [Work::Inquire(id)]);
        note(&mut world, |draft, begun| {
            note_advice(draft, begun, id, advice);
        });
        let days = (until_order(&world, id) + 60 * MINUTE).as_secs() / DAY.as_secs();
        assert!(expected.contains(&days), "{window:?}: {days}");
        assert!(next(&world).start.is_empty());
        world.wait(until_order(&world, id));
        assert_eq!(next(&world).start, [Work::Order(id)]);
    }
}

#[test]
fn pauses_double_and_obey_the_ca() {
    let (mut world, id) = cluster("a.test=80");
    let demands = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1000];
    let pauses = [2, 4, 8, 16, 32, 64, 128, 256, 360, 360, 1000];
    for (demand, pause) in demands.into_iter().zip(pauses) {
        assert_eq!(next(&world).start, [Work::Order(id)]);
        let failure = failure(FailureKind::Refused, demand * MINUTE);
        note(&mut world, |draft, begun| {
            note_failure(draft, begun, Work::Order(id), &failure);
        });
        let wake = Some(world.time.after(pause * MINUTE));
        let start = Vec::new();
        assert_eq!(next(&world), Plan { start, wake });
        world.wait(pause * MINUTE);
    }
}

#[test]
fn an_order_outlasts_only_a_transient_failure() {
    for (kind, stays) in [
        (FailureKind::Transient, true),
        (FailureKind::Refused, false),
        (FailureKind::UnknownAccount, false),
    ] {
        let (mut world, id) = cluster("a.test=80");
        let order = AcmeOrder {
            url: "https://ca.test/1".to_owned(),
            key: String::new(),
            failures: 0,
        };
        note(&mut world, |draft, begun| {
            // The failures of earlier orders do not count against this one.
            for _ in 0..5 {
                note_failure(
                    draft,
                    begun,
                    Work::Order(id),
                    &failure(FailureKind::Refused, MINUTE),
                );
            }
            assert!(note_order(draft, begun, id, &order));
            note_failure(draft, begun, Work::Order(id), &failure(kind, MINUTE));
        });
        let renewal = &world.state.get::<Certificate>(id).unwrap().renewal;
        assert_eq!(renewal.order.is_some(), stays);
        assert_eq!(renewal.failure.as_ref().unwrap().error, "no answer");
        world.wait(DAY);
        let registers = next(&world).start == [Work::Register];
        assert_eq!(registers, kind == FailureKind::UnknownAccount);
    }
}

#[test]
fn few_orders_run_at_a_time_and_none_without_a_task() {
    let (mut world, _) = cluster("a=80, b=80, c=80, d=80, e=80, f=80");
    let running = next(&world).start;
    assert_eq!(running.len(), MAX_RUNNING);
    assert!(plan(&world.state, &running, world.time).start.is_empty());
    world.decide(|draft| draft.remove::<Task>(Id::new(901)));
    assert_eq!(next(&world), Plan::default());
}

#[test]
fn another_ca_orders_anew_and_results_of_the_former_are_dropped() {
    let (mut world, id) = cluster("a.test=80");
    issue(&mut world, id);
    let begun = world.state.clone();
    let change = ProxyChange {
        directory: Some("https://other.test/".to_owned()),
        ..ProxyChange::default()
    };
    let updating = |draft: &mut Draft| command::update_proxy(draft, &change, &Observed::default());
    world.ask(updating).unwrap();
    assert_eq!(next(&world).start, [Work::Register]);
    let late = issued(world.time, DAY);
    let events = world.decide(|draft| note_issued(draft, &begun, id, &late));
    assert!(events.is_empty() && covering(&world.state, "a.test").is_some());
}

#[test]
fn without_its_service_the_proxy_orders_nothing_and_certificates_stay_until_they_expire() {
    let (mut world, id) = cluster("a.test=80, b.test=80");
    issue(&mut world, id);
    let before = world.state.clone();
    world.decide(|draft| draft.put(testing::service(903, "unrouted", 0)));
    assert!(!have_changed(&before, &world.state));
    world.decide(|draft| draft.remove::<Service>(Id::new(900)));
    assert!(have_changed(&before, &world.state));
    world.decide(follow_routes);
    assert_eq!(automatic(&world.state).count(), 1);
    let (start, wake) = (Vec::new(), Some(world.time.after(90 * DAY)));
    assert_eq!(next(&world), Plan { start, wake });
    world.wait(90 * DAY);
    world.decide(follow_routes);
    assert_eq!(automatic(&world.state).count(), 0);
}

#[test]
fn a_route_that_returns_does_not_skip_the_pause_after_a_failure() {
    let (mut world, id) = cluster("a.test=80");
    note(&mut world, |draft, begun| {
        note_failure(
            draft,
            begun,
            Work::Order(id),
            &failure(FailureKind::Refused, DAY / 24),
        );
    });
    let routed = world
        .state
        .candidates::<Service>(Key::Routed)
        .next()
        .unwrap()
        .id;
    world.decide(|draft| draft.remove::<Service>(routed));
    for expected in [true, false] {
        world.decide(follow_routes);
        assert_eq!(world.state.get::<Certificate>(id).is_some(), expected);
        world.wait(DAY);
    }
}
