use std::collections::BTreeMap;
use std::time::Duration;

use api::{Catalog, CatalogInstance, CatalogNode, Protocol};
use serde_json::{Value, json};

use super::*;

const NOW: u64 = 1_800_000_000_000;

#[test]
fn consul_template_0_15_renders() {
    let view = view(&catalog());
    let target = "health/service/WEB?passing=1&tag=Blue&stale=&dc=dc1&wait=60000ms&token=x";
    let healthy = get(&view, target);
    assert_eq!(column(&healthy, "/Service/ID"), ["web:n1"]);
    assert_eq!(column(&healthy, "/Node/Address"), ["192.0.2.1"]);
    assert_eq!(column(&healthy[0]["Checks"], "/Status"), ["passing"; 2]);
    let services = json!({"db": [], "web": ["blue", "urlprefix-/"]});
    assert_eq!(get(&view, "catalog/services?index=0"), services);
    assert_eq!(column(&get(&view, "catalog/nodes"), "/Node"), ["n1", "n2"]);
    let agent = agent(&catalog(), "id1", "dc1").unwrap();
    let own = format!(
        "catalog/node/{}",
        agent["Config"]["NodeName"].as_str().unwrap()
    );
    assert_eq!(get(&view, &own)["Services"]["db:n1"]["Port"], 80);
    assert_eq!(get(&view, "catalog/node/n3"), Value::Null);
    assert_eq!(get(&view, "health/service/none"), json!([]));
    // Without an index it would never render.
    assert_eq!(
        Answer::new(&view, &question("health/service/none")).index,
        NOW
    );
}

#[test]
fn fabio_finds_routes_in_checks_and_waits_for_keys() {
    let mut view = view(&catalog());
    let checks = get(&view, "health/state/any?consistent=");
    let ids = [
        "serfHealth",
        "serfHealth",
        "service:db:n1",
        "service:web:n1",
        "service:web:n2",
    ];
    assert_eq!(column(&checks, "/CheckID"), ids);
    assert_eq!(checks[3]["ServiceTags"][1], "urlprefix-/");
    assert_eq!(
        column(&get(&view, "health/state/critical"), "/ServiceID"),
        ["web:n2"]
    );
    let flat = get(&view, "catalog/service/web?consistent=");
    assert_eq!(column(&flat, "/ServiceID"), ["web:n1", "web:n2"]);
    assert_eq!(column(&flat, "/ServiceAddress"), ["192.0.2.1", "192.0.2.2"]);
    let key = question("kv/fabio/config?consistent=&recurse=");
    let mut answer = Answer::new(&view, &key);
    view.update(&Catalog::default(), NOW + 1);
    assert!(!answer.refresh(&view, &key));
    assert_eq!((answer.index, answer.body), (1, None));
}

#[test]
fn haproxy_filters_names_and_finds_checks() {
    let view = view(&catalog());
    for filter in [r#""^w\\w+$""#, r"`^w\w+$`"] {
        let found = get(
            &view,
            &format!("catalog/services?filter=ServiceName matches {filter}"),
        );
        assert!(found.as_object().unwrap().keys().eq(["web"]));
    }
    let all = get(&view, "health/service/web");
    assert_eq!(column(&all, "/Checks/1/Status"), ["passing", "critical"]);
    let some = get(&view, "health/service/web?node-meta=rack:2");
    assert_eq!(column(&some, "/Node/Node"), ["n2"]);
}

#[test]
fn with_earlier_managers_indexes_rise_even_if_the_clock_goes_back() {
    let mut catalog = catalog();
    let mut view = view(&catalog);
    let targets = [
        "health/service/web",
        "health/service/db",
        "health/state/any",
        "catalog/services",
    ];
    let mut answers = targets.map(|it| (Answer::new(&view, &question(it)), question(it)));
    let mut indexes = |catalog: &Catalog, now| {
        view.update(catalog, now);
        answers.each_mut().map(|(answer, question)| {
            let before = answer.index;
            assert_eq!(answer.refresh(&view, question), answer.index != before);
            answer.index - NOW
        })
    };
    // No check has the port, but Traefik must see a change of one.
    catalog.services.get_mut("web").unwrap()[0].port = 81;
    assert_eq!(indexes(&catalog, NOW + 10), [10, 0, 10, 10]);
    catalog.nodes[1].is_up = false;
    assert_eq!(indexes(&catalog, NOW - 500), [11; 4]);
    catalog.services.insert("db".to_owned(), Vec::new());
    assert_eq!(indexes(&catalog, NOW + 20), [11, 20, 20, 20]);
}

#[test]
fn nodes_answer_alike_whenever_they_have_started() {
    let mut catalog = Catalog {
        index: 5,
        ..catalog()
    };
    catalog.nodes.iter_mut().for_each(|it| it.version = 2);
    let mut early = view(&catalog);
    (
        catalog.index,
        catalog.services.get_mut("db").unwrap()[0].version,
    ) = (9, 8);
    early.update(&catalog, 0);
    assert_eq!(
        get(&early, "health/service/db"),
        get(&view(&catalog), "health/service/db")
    );
    let mut indexes = |catalog: &Catalog, index| {
        early.update(
            &Catalog {
                index,
                ..catalog.clone()
            },
            0,
        );
        ["service/web", "service/db", "services"]
            .map(|it| Answer::new(&early, &question(&format!("catalog/{it}"))).index)
    };
    assert_eq!(indexes(&catalog, 9), [5, 9, 9]);
    catalog.services.remove("db");
    assert_eq!(indexes(&catalog, 12), [5, 12, 12]);
    assert_eq!(indexes(&catalog, 3), [3; 3], "after a restore");
}

#[test]
fn filters_select_and_near_sorts() {
    let view = view(&catalog());
    for (parameter, expected) in [
        ("near=_agent", "n2 n1"),
        (
            r#"filter="blue" in Service.Tags and Node.Meta["rack"]!=1"#,
            "n2",
        ),
        ("filter=Checks.Status != passing", "n2"),
        ("filter=not Checks.Status == critical", "n1"),
        (
            "filter=Node.Node == n1 or Service.Port == 81 and Node.Node == n2",
            "n1",
        ),
        (
            "filter=(Node.Node == n1 or Service.Port == 81) and Node.Node == n2",
            "",
        ),
        (
            "filter=Node.Meta.zone != b and Service.Meta is empty and Service.Kind == ``",
            "n1 n2",
        ),
    ] {
        let found = get(&view, &format!("health/service/web?{parameter}"));
        assert_eq!(
            column(&found, "/Node/Node").join(" "),
            expected,
            "{parameter}"
        );
    }
}

#[test]
fn waits_have_a_default_and_a_limit() {
    for (wait, seconds) in [
        ("", 300),
        ("0s", 300),
        ("1m30s", 90),
        ("2000ms", 2),
        ("2h", 600),
    ] {
        let query = parse(&format!("catalog/nodes?index=7&wait={wait}")).unwrap();
        assert_eq!(
            (query.index, query.wait),
            (Some(7), Duration::from_secs(seconds))
        );
    }
}

#[test]
fn input_that_would_have_no_effect_is_refused() {
    for (target, status) in [
        ("health/service/web?index=x", 400),
        ("health/service/web?wait=5", 400),
        ("health/service/web?passing=foo", 400),
        ("health/service/web?stale=&consistent=", 400),
        ("health/service/web?ns=team", 400),
        ("health/service/web?filter=Service.Prot == 80", 400),
        ("health/service/web?filter=Service.Tags == a", 400),
        ("health/service/web?filter=Service.Port == a", 400),
        (&format!("catalog/nodes?filter={}", "(".repeat(2000)), 400),
        ("health/service/", 400),
        ("catalog/services?filter=ServiceName matches \"(\"", 400),
        (
            "catalog/services?filter=ServiceName matches \"a\" or true",
            400,
        ),
        (
            "catalog/services?filter=ServiceName matches `(a{999}){999}`",
            400,
        ),
        ("agent/self?tag=a", 400),
        ("catalog/services?dc=other", 500),
        ("health/connect/web", 404),
    ] {
        assert_eq!(parse(target).unwrap_err().status(), status, "{target}");
    }
    for rest in ["tag=a&".repeat(33), format!("tag={}", "a".repeat(2048))] {
        assert_eq!(
            parse(&format!("health/service/web?{rest}")),
            Err(BadQuery::TooLong)
        );
    }
}

/// `db` on n1, and `web` on both nodes, critical on n2.
fn catalog() -> Catalog {
    let node = |number: u8| CatalogNode {
        version: 0,
        id: format!("id{number}"),
        name: format!("n{number}"),
        address: [192, 0, 2, number].into(),
        labels: BTreeMap::from([("rack".to_owned(), number.to_string())]),
        is_up: true,
    };
    let instance = |name: &str, number: u8, tags: &[&str]| CatalogInstance {
        version: 0,
        id: format!("{name}:n{number}"),
        node: format!("n{number}"),
        address: [192, 0, 2, number].into(),
        port: 80,
        protocol: Protocol::Tcp,
        tags: tags.iter().map(ToString::to_string).collect(),
        meta: BTreeMap::new(),
        is_passing: number == 1,
    };
    let web = [1, 2].map(|it| instance("web", it, &["blue", "urlprefix-/"]));
    Catalog {
        index: 0,
        nodes: vec![node(1), node(2)],
        services: FromIterator::from_iter([
            ("db".to_owned(), vec![instance("db", 1, &[])]),
            ("web".to_owned(), web.to_vec()),
        ]),
    }
}

fn view(catalog: &Catalog) -> View {
    let mut view = View::new("dc1".to_owned());
    view.update(catalog, NOW);
    view
}

fn parse(target: &str) -> Result<Query, BadQuery> {
    let (path, rest) = target.split_once('?').unwrap_or((target, ""));
    let pairs = rest.split('&').filter_map(|it| it.split_once('='));
    let pairs: Vec<_> = pairs.map(|(a, b)| (a.to_owned(), b.to_owned())).collect();
    Query::parse(&format!("/v1/{path}"), &pairs, ("dc1", "n2"))
}

fn question(target: &str) -> Question {
    let Subject::Indexed(question) = parse(target).unwrap().subject else {
        panic!("{target} has no index");
    };
    question
}

fn get(view: &View, target: &str) -> Value {
    serde_json::from_slice(&Answer::new(view, &question(target)).body.unwrap()).unwrap()
}

fn column<'a>(list: &'a Value, pointer: &str) -> Vec<&'a str> {
    let cell = |it: &'a Value| it.pointer(pointer).unwrap().as_str().unwrap();
    list.as_array().unwrap().iter().map(cell).collect()
}
