use std::sync::Arc;

use axum::http::StatusCode;
use axum::{Json, Router};
use serde_json::json;
use tower::ServiceExt as _;

use super::*;

/// Each field of Docker's description: its route and its path.
fn described() -> Vec<(&'static str, Vec<&'static str>)> {
    let (mut all, mut routes) = (Vec::new(), "");
    for line in include_str!("api.txt")
        .lines()
        .filter(|it| !it.starts_with('#'))
    {
        let Some((object, names)) = line.trim_start().split_once(": ") else {
            routes = line;
            continue;
        };
        for route in routes.split(' ') {
            let object = object.split('.').filter(|it| !it.is_empty());
            all.extend(
                names
                    .split(' ')
                    .map(|name| (route, object.clone().chain([name]).collect())),
            );
        }
    }
    all
}

fn treatment(mut rules: &'static [&'static [Rule]], path: &[&str]) -> Option<Treatment> {
    for name in path.iter().filter(|it| !["[]", "*"].contains(it)) {
        match find(rules, name)? {
            Treatment::Object(inner) | Treatment::Map(inner) => rules = inner,
            treatment @ (Treatment::Applied
            | Treatment::Met
            | Treatment::Warned(_)
            | Treatment::Refused(_)
            | Treatment::Unless(..)) => return Some(treatment),
        }
    }
    None
}

async fn post(routes: &Router, path: &str, body: &Value) -> (Response<()>, Value) {
    let request = Request::post(path).body(Body::from(body.to_string()));
    let (head, body) = routes
        .clone()
        .oneshot(request.unwrap())
        .await
        .unwrap()
        .into_parts();
    let body = parse(&to_bytes(body, usize::MAX).await.unwrap()).unwrap();
    (Response::from_parts(head, ()), body)
}

/// A handler that reads a field refuses a value of a type that no field has.
#[tokio::test]
async fn every_field_of_the_api_is_in_the_table_and_handlers_read_the_applied_ones() {
    let routes = crate::router(Arc::new(api::Client::new("/nowhere/netd.sock")));
    let (all, mut wrong) = (described(), Vec::new());
    assert!(all.len() > 600, "{}", all.len());
    for (route, path) in all {
        let field = format!("{route} {}", path.join("."));
        match treatment(table::of(route).expect(route), &path) {
            None => wrong.push(format!("{field} is not in the table")),
            Some(Treatment::Applied) => {
                let body = path
                    .iter()
                    .rfold(json!([[[[1]]]]), |inner, name| match *name {
                        "[]" => json!([inner]),
                        name => json!({name: inner}),
                    });
                let uri = route.replace(['{', '}'], "");
                let (_, answer) = post(&routes, &uri, &body).await;
                if !answer.to_string().contains("invalid JSON") {
                    wrong.push(format!("{field} is not read: {answer}"));
                }
            }
            Some(_) => {}
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn answering(route: &str, answer: Value) -> Router {
    let handler = axum::routing::post(async move || Json(answer));
    let routes = Router::new().route(route, handler);
    routes.route_layer(axum::middleware::from_fn(check))
}

#[tokio::test]
async fn fields_without_effect_are_named_unless_they_say_nothing() {
    let route = "/containers/create";
    let routes = answering(route, json!({"Warnings": ["own"]}));
    let request = json!({
        "Later": {"A": 0, "B": [""]}, "Tty": true, "new\n\"one": 1,
        "hostconfig": {"OomKillDisable": true, "CpuCount": 0, "UsernsMode": "host", "Mounts": [{"Fast": true}, {"Fast": true}]},
    });
    let (head, answer) = post(&routes, route, &request).await;
    let mut named: Vec<_> = answer["Warnings"].as_array().unwrap().iter().collect();
    named.sort_by_key(|it| it.as_str());
    let expected = json!([
        "netd does not apply hostconfig.Mounts.Fast: it is not in this version of the API.",
        "netd does not apply hostconfig.OomKillDisable: a container without memory is killed, never frozen.",
        "netd does not apply new\n\"one: it is not in this version of the API.",
        "own",
    ]);
    assert_eq!(json!(named), expected);
    assert_eq!(head.headers().get_all(WARNING).iter().count(), 3);
}

#[tokio::test]
async fn a_network_has_one_warning() {
    let route = "/networks/create";
    let routes = answering(route, json!({"Warning": ""}));
    let (_, answer) = post(&routes, route, &json!({"Later": 1})).await;
    let expected = "netd does not apply Later: it is not in this version of the API.";
    assert_eq!(answer, json!({"Warning": expected}));
}

#[tokio::test]
async fn restrictions_that_cannot_hold_refuse_the_request() {
    let route = "/containers/create";
    let routes = answering(route, json!({}));
    for host in [
        json!({"StorageOpt": {"size": "1G"}}),
        json!({"UsernsMode": "private"}),
        json!({"Isolation": "hyperv"}),
    ] {
        let (head, answer) = post(&routes, route, &json!({"HostConfig": host})).await;
        assert_eq!(head.status(), StatusCode::NOT_IMPLEMENTED, "{answer}");
    }
}
