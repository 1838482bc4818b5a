use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, Query, State};
use axum::http::header::{CONTENT_TYPE, RANGE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post, put};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::*;
use crate::document::OCI_MANIFEST;
use crate::testing::{Entry, Parts, image, layer};

/// A registry with one image, `app`.
#[derive(Default)]
struct Mock {
    manifest: Vec<u8>,
    blobs: BTreeMap<Digest, Vec<u8>>,
    /// Sends only half of each blob, once.
    is_flaky: bool,
    halved: Mutex<BTreeSet<Digest>>,
    /// Refuses so many requests for manifests.
    refused: AtomicUsize,
    retry_after: &'static str,
    /// Asked for this user and password.
    password: Option<&'static str>,
    /// Gives out tokens for the password, and takes only these.
    has_tokens: bool,
    /// Its token service fails so many requests.
    outages: AtomicUsize,
    sent: AtomicUsize,
    manifests_sent: AtomicUsize,
    uploaded: Mutex<BTreeSet<Digest>>,
}

impl Mock {
    fn new(parts: Parts) -> Self {
        let blobs = parts.blobs.into_iter().map(|it| (Digest::of(&it), it));
        Self {
            manifest: parts.manifest,
            blobs: blobs.collect(),
            ..Self::default()
        }
    }

    async fn start(self) -> (Arc<Self>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mock = Arc::new(self);
        let router = Router::new()
            .route("/v2/", get(version))
            .route("/token", get(token).post(exchange))
            .route("/v2/new/blobs/uploads/", post(start_upload))
            .route("/upload", put(upload))
            .route(
                "/v2/new/manifests/latest",
                put(async || StatusCode::CREATED),
            )
            .route("/v2/app/manifests/{reference}", get(manifest))
            .route("/v2/app/blobs/{digest}", get(blob))
            .route("/v2/library/app/manifests/{reference}", get(manifest))
            .route("/v2/library/app/blobs/{digest}", get(redirect))
            .fallback(missing)
            .with_state(mock.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        (mock, format!("{address}/app"))
    }

    fn denies(&self, headers: &HeaderMap) -> bool {
        let given = headers.get("authorization").map(|it| it.as_bytes());
        let wanted = self.has_tokens.then_some("Bearer ticket").or(self.password);
        wanted.is_some_and(|it| given != Some(it.as_bytes()))
    }
}

async fn token(State(mock): State<Arc<Mock>>, headers: HeaderMap) -> Response {
    let given = headers.get("authorization").map(|it| it.to_str().unwrap());
    if count_down(&mock.outages) {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    if given != mock.password {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    r#"{"token": "ticket"}"#.into_response()
}

async fn exchange(form: String) -> Response {
    let wanted =
        "grant_type=refresh_token&refresh_token=a%26b&client_id=netd&scope=repository%3Aapp%3Apull";
    if !form.ends_with(wanted) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    r#"{"access_token": "ticket"}"#.into_response()
}

fn count_down(left: &AtomicUsize) -> bool {
    let order = Ordering::Relaxed;
    left.fetch_update(order, order, |it| it.checked_sub(1))
        .is_ok()
}

async fn start_upload() -> impl IntoResponse {
    (StatusCode::ACCEPTED, [("location", "/upload?state=1")])
}

async fn upload(
    State(mock): State<Arc<Mock>>,
    Query(query): Query<BTreeMap<String, String>>,
    headers: HeaderMap,
    content: Bytes,
) -> StatusCode {
    let digest = Digest::of(&content);
    assert_eq!(
        (&*query["state"], &query["digest"]),
        ("1", &digest.to_string())
    );
    assert!(headers.contains_key("content-length") && !mock.denies(&headers));
    mock.uploaded.lock().unwrap().insert(digest);
    StatusCode::CREATED
}

async fn redirect(Path(digest): Path<String>) -> Redirect {
    Redirect::temporary(&format!("/v2/app/blobs/{digest}"))
}

async fn version(State(mock): State<Arc<Mock>>, headers: HeaderMap) -> Response {
    if mock.denies(&headers) {
        let host = headers["host"].to_str().unwrap();
        let challenge = if mock.has_tokens {
            format!("Bearer realm=\"http://{host}/token\",service=\"test\"")
        } else {
            "Basic realm=\"test\"".to_owned()
        };
        let challenge = [(WWW_AUTHENTICATE, challenge)];
        return (StatusCode::UNAUTHORIZED, challenge).into_response();
    }
    StatusCode::OK.into_response()
}

async fn missing(State(mock): State<Arc<Mock>>, headers: HeaderMap) -> StatusCode {
    if mock.denies(&headers) {
        StatusCode::UNAUTHORIZED
    } else {
        StatusCode::NOT_FOUND
    }
}

async fn manifest(State(mock): State<Arc<Mock>>, method: Method, headers: HeaderMap) -> Response {
    if mock.denies(&headers) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    if count_down(&mock.refused) {
        return (
            StatusCode::TOO_MANY_REQUESTS,
            [("retry-after", mock.retry_after)],
        )
            .into_response();
    }
    let count = usize::from(method == Method::GET);
    mock.manifests_sent.fetch_add(count, Ordering::Relaxed);
    let digest = [(
        "docker-content-digest",
        Digest::of(&mock.manifest).to_string(),
    )];
    (
        [(CONTENT_TYPE, OCI_MANIFEST)],
        digest,
        mock.manifest.clone(),
    )
        .into_response()
}

async fn blob(
    State(mock): State<Arc<Mock>>,
    Path(digest): Path<Digest>,
    headers: HeaderMap,
) -> Response {
    let Some(content) = mock.blobs.get(&digest) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let range = headers.get(RANGE).and_then(|it| it.to_str().ok());
    let start = range.and_then(|it| it.strip_prefix("bytes=")?.strip_suffix('-')?.parse().ok());
    let rest = Bytes::copy_from_slice(&content[start.unwrap_or(0)..]);
    let status = start.map_or(StatusCode::OK, |_| StatusCode::PARTIAL_CONTENT);
    if mock.is_flaky && mock.halved.lock().unwrap().insert(digest) {
        let half = rest.slice(..rest.len() / 2);
        mock.sent.fetch_add(half.len(), Ordering::Relaxed);
        let break_off = async {
            // What is not sent yet is lost.
            sleep(Duration::from_millis(100)).await;
            Err(std::io::Error::other("gone"))
        };
        let parts = stream::iter([Ok(half)]).chain(stream::once(break_off));
        return (status, Body::from_stream(parts)).into_response();
    }
    mock.sent.fetch_add(rest.len(), Ordering::Relaxed);
    (status, rest).into_response()
}

fn store() -> (TempDir, Store) {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path()).unwrap();
    (directory, store)
}

fn parts() -> Parts {
    image(&[
        layer(&[Entry::File("a", &[7; 50_000])]),
        layer(&[Entry::File("b", b"b")]),
    ])
}

async fn pull(store: &Store, name: &str, password: Option<&str>) -> Result<Image, Error> {
    let registry = Registry::new(store.clone(), Settings::default());
    let credentials = password.map(|password| Credentials {
        user: "me".to_owned(),
        password: password.to_owned(),
    });
    let name: Name = name.parse().unwrap();
    registry.pull(&name, credentials.as_ref(), &|_| {}).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirrors_have_the_images_of_docker_hub() {
    let (mock, name) = Mock::new(parts()).start().await;
    let (_directory, store) = store();
    let mut without_blobs = Mock::new(parts());
    without_blobs.blobs.clear();
    let limited = Mock {
        refused: usize::MAX.into(),
        ..Mock::new(parts())
    };
    let names = [limited.start().await.1, without_blobs.start().await.1, name];
    let settings = Settings {
        mirrors: names.map(|it| it.replace("/app", "")).into(),
        ..Settings::default()
    };
    let registry = Registry::new(store.clone(), settings);
    let name: Name = "app".parse().unwrap();
    let image = registry.pull(&name, None, &|_| {}).await.unwrap();
    assert_eq!(store.find("app").unwrap().id, image.id);
    assert_eq!(
        registry.resolve(&name, None).await.unwrap(),
        Digest::of(&mock.manifest)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_download_continues_where_it_ended() {
    let mut mock = Mock::new(parts());
    mock.is_flaky = true;
    mock.refused = 1.into();
    let (mock, name) = mock.start().await;
    let (_directory, store) = store();
    let image = pull(&store, &name, None).await.unwrap();
    assert_eq!(store.find(&name).unwrap().id, image.id);
    let size: usize = mock.blobs.values().map(Vec::len).sum();
    assert_eq!(mock.sent.load(Ordering::Relaxed), size);
    let unpacking = spawn_blocking(move || store.unpack(&image).unwrap());
    assert_eq!(unpacking.await.unwrap().len(), 2);
    // Everything is there.
    let (_other, other) = self::store();
    pull(&other, &name, None).await.unwrap();
    let before = mock.sent.load(Ordering::Relaxed);
    pull(&other, &name, None).await.unwrap();
    assert_eq!(mock.sent.load(Ordering::Relaxed), before);
    assert_eq!(mock.manifests_sent.load(Ordering::Relaxed), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_content_is_refused() {
    let mut mock = Mock::new(parts());
    for content in mock.blobs.values_mut() {
        content[0] ^= 1;
    }
    let (_mock, name) = mock.start().await;
    let (_directory, store) = store();
    let error = pull(&store, &name, None).await.unwrap_err();
    assert!(matches!(error, Error::WrongDigest { .. }), "{error:?}");
    assert!(store.list().unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_may_ask_for_tokens_of_anonymous_clients_and_of_users() {
    for (header, password) in [(None, None), (Some("Basic bWU6c2VjcmV0"), Some("secret"))] {
        let mut mock = Mock::new(parts());
        (mock.has_tokens, mock.password) = (true, header);
        let (_mock, name) = mock.start().await;
        let (_directory, store) = store();
        let error = pull(&store, &name, Some("wrong")).await.unwrap_err();
        assert!(matches!(error, Error::Denied { .. }), "{error:?}");
        pull(&store, &name, password).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_may_ask_for_a_password() {
    let mut mock = Mock::new(parts());
    // me:secret
    mock.password = Some("Basic bWU6c2VjcmV0");
    let (_mock, name) = mock.start().await;
    let (_directory, store) = store();
    for password in [None, Some("wrong")] {
        let error = pull(&store, &name, password).await.unwrap_err();
        assert!(matches!(error, Error::Denied { .. }), "{error:?}");
    }
    pull(&store, &name, Some("secret")).await.unwrap();

    let registry = Registry::new(store, Settings::default());
    let check = async |password: &str| {
        let login = Credentials {
            user: "me".to_owned(),
            password: password.to_owned(),
        };
        let host = name.split('/').next().unwrap();
        registry.check_login(host, &login).await
    };
    check("secret").await.unwrap();
    let error = check("wrong").await.unwrap_err();
    assert!(matches!(error, Error::Login(_)), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_token_is_exchanged() {
    let mut mock = Mock::new(parts());
    (mock.has_tokens, mock.password) = (true, Some("none"));
    let name = mock.start().await.1.parse().unwrap();
    let (_directory, store) = store();
    let login = Credentials {
        user: "<token>".to_owned(),
        password: "a&b".to_owned(),
    };
    let registry = Registry::new(store, Settings::default());
    registry.pull(&name, Some(&login), &|_| {}).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_token_service_is_asked_again() {
    let mut mock = Mock::new(parts());
    (mock.has_tokens, mock.outages) = (true, 1.into());
    let (_directory, store) = store();
    pull(&store, &mock.start().await.1, None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pushed_name_belongs_to_its_registry() {
    let mut mock = Mock::new(parts());
    mock.has_tokens = true;
    let (mock, name) = mock.start().await;
    let (_directory, store) = store();
    let image = pull(&store, &name, None).await.unwrap();
    let new: Name = name.replace("app", "new").parse().unwrap();
    store.tag(&new, &image.digest).unwrap();
    assert!(store.loaded(&new).is_some());
    let registry = Registry::new(store.clone(), Settings::default());
    assert_eq!(
        registry.push(&new, None, &|_| {}).await.unwrap(),
        image.digest
    );
    assert!(mock.uploaded.lock().unwrap().iter().eq(mock.blobs.keys()));
    assert_eq!(store.loaded(&new), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_of_another_platform_than_the_wanted_one_is_refused() {
    let name = Mock::new(parts()).start().await.1.parse().unwrap();
    let (_directory, store) = store();
    let registry = Registry::new(store, Settings::default());
    let other = registry.clone().for_platform("plan9/386".parse().ok());
    let result = other.pull(&name, None, &|_| {}).await;
    assert!(matches!(result, Err(Error::Platform { .. })), "{result:?}");
    let own = registry.for_platform(Some(Platform::own()));
    own.pull(&name, None, &|_| {}).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_registry_is_soon_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = format!("{}/app", listener.local_addr().unwrap());
    drop(listener);
    let (_directory, store) = store();
    let start = Instant::now();
    let result = pull(&store, &name, None).await;
    assert!(matches!(result, Err(Error::Registry { .. })), "{result:?}");
    assert_eq!(start.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_silent_registry_is_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = format!("{}/app", listener.local_addr().unwrap());
    let (_directory, store) = store();
    let result = pull(&store, &name, None).await;
    assert!(matches!(result, Err(Error::Registry { .. })), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_is_waited_for_unless_it_is_long() {
    let (_directory, store) = store();
    let limited = async |retry_after| {
        let mock = Mock {
            refused: 2.into(),
            retry_after,
            ..Mock::new(parts())
        };
        pull(&store, &mock.start().await.1, None).await
    };
    let start = Instant::now();
    limited("3").await.unwrap();
    assert!(start.elapsed() >= Duration::from_secs(3));
    for long in ["21600", "Fri, 01 Jan 2100 00:00:00 GMT"] {
        assert!(matches!(limited(long).await, Err(Error::RateLimit { .. })));
    }
}
