//! The routes without a netd. The cluster test `ui` uses the page in a browser.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{AccessRole, Caller, Client, TokenSecret};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use tokio::sync::watch;
use tower::ServiceExt as _;

use crate::{Codes, Session, files, router};

#[tokio::test]
async fn a_code_works_once_and_its_token_has_the_role() {
    let (routes, codes) = site(AccessRole::Read);
    let code = format!("{:?}", *codes.borrow());
    let restart = r#"{"Restart":{"Name":"web"}}"#;
    assert_eq!(send(&routes, "/api/login", &[], r#""guess""#).await.0, 401);
    let (_, answer) = send(&routes, "/api/login", &[], &code).await;
    let bearer = format!(
        "Bearer {}",
        serde_json::from_str::<TokenSecret>(&answer).unwrap().secret
    );
    assert_eq!(send(&routes, "/api/login", &[], &code).await.0, 401);
    assert!(codes.has_changed().unwrap());

    let token = [("authorization", bearer.as_str())];
    let as_token = format!("Bearer {}", *codes.borrow());
    for (path, headers, body, status) in [
        ("/api/view?screen=now", &[][..], "", 401),
        (
            "/api/view?screen=now",
            &[("authorization", as_token.as_str())],
            "",
            401,
        ),
        ("/api/view?screen=now", &token, "", 502),
        ("/api/view?screen=keys", &token, "", 400),
        ("/api/plan", &token, restart, 403),
        ("/api/action", &token, restart, 403),
        ("/netd/v1/cluster/tokens", &token, "", 404),
    ] {
        assert_eq!(send(&routes, path, headers, body).await.0, status, "{path}");
    }
}

#[tokio::test]
async fn other_hosts_and_sites_are_refused() {
    let (routes, codes) = site(AccessRole::Operate);
    for (host, status) in [
        ("localhost:1", 200),
        ("[::1]:1", 200),
        ("rebound.example:1", 421),
        ("", 421),
    ] {
        assert_eq!(
            send(&routes, "/", &[("host", host)], "").await.0,
            status,
            "{host}"
        );
    }
    let code = format!("{:?}", *codes.borrow());
    let foreign = [("sec-fetch-site", "same-site")];
    assert_eq!(send(&routes, "/api/login", &foreign, &code).await.0, 403);
    assert_eq!(
        send(&routes, "/api/login", &[], &"1".repeat(5000)).await.0,
        400
    );
    assert!(!codes.has_changed().unwrap());
}

#[test]
fn every_module_is_embedded() {
    let web = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("web");
    let mut modules = BTreeSet::new();
    for directory in ["src", "src/parts", "src/screens", "vendor"] {
        let names = std::fs::read_dir(web.join(directory))
            .unwrap()
            .map(|it| it.unwrap().file_name());
        modules.extend(names.map(|it| format!("/{directory}/{}", it.display())));
    }
    modules.retain(|it| it.ends_with(".js") && files::find(it).is_none());
    assert_eq!(modules, BTreeSet::new());
}

fn site(role: AccessRole) -> (Router, watch::Receiver<String>) {
    let api = Arc::new(Client::new("/nowhere/netd.sock"));
    let (access, codes) = Codes::new(Session {
        api,
        role,
        caller: Caller::Unknown,
    });
    (router(Arc::new(access)), codes)
}

/// A request with a body is a POST. Every answer has the policy, and no cookie.
async fn send(
    routes: &Router,
    path: &str,
    headers: &[(&'static str, &str)],
    body: &str,
) -> (u16, String) {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("host", "127.0.0.1:1");
    let mut request = request.body(Body::from(body.to_owned())).unwrap();
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    let (head, body) = routes.clone().oneshot(request).await.unwrap().into_parts();
    assert_eq!(head.headers["x-accel-buffering"], "no");
    let policy = head.headers["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'") && !head.headers.contains_key("set-cookie"));
    let body = to_bytes(body, usize::MAX).await.unwrap();
    (
        head.status.as_u16(),
        String::from_utf8_lossy(&body).into_owned(),
    )
}
