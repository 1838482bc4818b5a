use axum::body::{Body, to_bytes};
use axum::http::StatusCode;

use tower::ServiceExt as _;

use super::*;

#[test]
fn a_path_may_begin_with_a_version() {
    let strip = |text: &str| strip_version(&text.parse().unwrap());
    let (version, uri) = strip("/v1.41/containers/json?all=1").unwrap();
    assert_eq!(
        (version, uri.to_string()),
        (Version((1, 41)), "/containers/json?all=1".to_owned())
    );
    let (version, uri) = strip("/volumes/a").unwrap();
    assert_eq!(
        (version, uri.to_string()),
        (Version(NEWEST), "/volumes/a".to_owned())
    );
    assert!(
        strip("/v1.99/info")
            .unwrap_err()
            .to_string()
            .contains("is too new")
    );
    assert!(
        strip("/v1.12/info")
            .unwrap_err()
            .to_string()
            .contains("is too old")
    );
}

/// All calls of the Engine API 1.51, with a name for each `{}`.
const CALLS: &str = include_str!("calls.txt");
const PAGE: &str = include_str!("../../../../../docs/reference/docker.md");

#[tokio::test]
async fn the_page_names_the_calls_that_are_not_answered() {
    let routes = router(Arc::new(api::Client::new("/nowhere/netd.sock")));
    let mut refused = Vec::new();
    for call in CALLS.lines() {
        let (method, path) = call.split_once(' ').unwrap();
        let request = Request::builder()
            .method(method)
            .uri(path.replace("{}", "x"))
            .body(Body::from("{}"))
            .unwrap();
        let response = routes.clone().oneshot(request).await.unwrap();
        // netd itself is not there, which others tell.
        let status = response.status();
        if status == StatusCode::NOT_IMPLEMENTED {
            refused.extend(Some(call).filter(|_| !path.starts_with("/plugins/")));
            continue;
        }
        // netd itself is not there, which others tell.
        let text = to_bytes(response.into_body(), 10_000).await.unwrap();
        let is_unknown =
            status == StatusCode::METHOD_NOT_ALLOWED || text.ends_with(b"page not found\"}");
        assert!(!is_unknown, "{call}: {status}");
    }
    let rows = PAGE.lines().filter_map(|line| line.strip_prefix("| `"));
    let rows = rows.filter_map(|line| line.split_once('`'));
    let named: Vec<_> = rows
        .map(|(call, _)| call)
        .filter(|it| it.contains(" /"))
        .collect();
    assert_eq!(named, refused);
}

#[test]
fn short_requests_are_small_and_concern_one_service() {
    let is = |method: &str, path: &str, body: Body| {
        let request = Request::builder().method(method).uri(path);
        is_short(&request.body(body).unwrap())
    };
    for (method, path, expected) in [
        ("HEAD", "/_ping", true),
        ("POST", "/v1.41/services/create", true),
        ("GET", "/services/web?insertDefaults=1", true),
        ("POST", "/v1.51/services/web/update?version=3", true),
        ("GET", "/v1.41/services", false),
        ("GET", "/services/web/logs", false),
        ("DELETE", "/services/web", false),
        ("GET", "/netd/v1/services/web", false),
        ("POST", "/containers/create", false),
    ] {
        assert_eq!(is(method, path, Body::empty()), expected, "{method} {path}");
    }
    assert!(!is("POST", "/services/create", vec![b' '; 1 << 20].into()));
    let chunked = Body::from_stream(Body::from("{}").into_data_stream());
    assert!(!is("POST", "/services/create", chunked));
}

#[tokio::test]
async fn a_request_that_is_too_large_is_refused_with_the_limit() {
    let routes = router(Arc::new(api::Client::new("/nowhere/netd.sock")));
    for (size, is_refused) in [(2 << 20, false), ((2 << 20) + 1, true)] {
        let request = Request::post("/services/create").body(Body::from(vec![b' '; size]));
        let response = routes.clone().oneshot(request.unwrap()).await.unwrap();
        let text = to_bytes(response.into_body(), 10_000).await.unwrap();
        let text = String::from_utf8_lossy(&text);
        assert_eq!(text.contains("at most 2 MiB"), is_refused, "{text}");
    }
}
