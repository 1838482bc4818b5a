//! The wait for services, against a manager whose answers never change. Its looks are counted, not timed.

use std::sync::{Arc, Mutex};

use api::Mark;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::output::Shown as _;

/// Waits for three services that have converged. Returns the beginning of each look at a service; without a `mark`, each wait for a change fails.
async fn looks(goal: (Goal, Reach), service: Service, mark: Option<Mark>) -> Vec<String> {
    let looks = Arc::new(Mutex::new(Vec::new()));
    let noted = looks.clone();
    let service = Service {
        running: service.desired,
        update: None,
        ..service
    };
    let dial = move || -> api::Dialing<tokio::io::DuplexStream> {
        let ((near, mut far), service, noted) =
            (tokio::io::duplex(1 << 16), service.clone(), noted.clone());
        tokio::spawn(async move {
            let mut request = vec![0; 4096];
            let length = far.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let path = request.split(' ').nth(1).unwrap();
            let (status, body) = match (path.strip_prefix("/netd/v1/services/"), mark) {
                (Some(name), _) => {
                    noted.lock().unwrap().push(name.to_owned());
                    (200, serde_json::json!(service))
                }
                (None, _) if path.starts_with("/netd/v1/tasks") => (200, serde_json::json!([])),
                (None, Some(mark)) => (200, serde_json::json!(mark)),
                (None, None) => (404, serde_json::json!({"message": "page not found"})),
            };
            let body = body.to_string();
            let answer = format!(
                "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            far.write_all(answer.as_bytes()).await.unwrap();
        });
        Box::pin(async { Ok(near) })
    };
    let client = Client::new("").through("a mock", dial);
    converge(&client, &["a", "b", "c"].map(str::to_owned), goal)
        .await
        .unwrap();
    looks.lock().unwrap().clone()
}

#[tokio::test]
async fn services_are_awaited_together_and_stay_steady_only_if_nodes_have_work() {
    let quiet = Mark {
        digest: 1,
        is_settled: true,
        unchanged_ms: Some(5000),
    };
    let spec = Service::example().spec;
    let labelled = |label: &str| {
        let mut after = spec.clone();
        after.labels.insert(label.to_owned(), "new".to_owned());
        (Goal::NewSpec, Reach::of_update(&spec, &after))
    };
    let scale = (Goal::Scale, Reach::Managers);
    let unchanged_for = |unchanged_ms| {
        Some(Mark {
            unchanged_ms,
            ..quiet
        })
    };
    let unsettled = Mark {
        is_settled: false,
        ..quiet
    };
    let cases = [
        (scale, Some(quiet), false),
        (labelled("team"), unchanged_for(None), false),
        (labelled("netd.handover"), Some(quiet), true),
        (scale, unchanged_for(Some(10)), true),
        (scale, Some(unsettled), true),
        (scale, None, true),
    ];
    let waits = cases.map(|(goal, mark, is_steady)| async move {
        let looks = looks(goal, Service::example(), mark).await;
        assert_eq!(looks[..3], ["a", "b", "c"]);
        assert_eq!(looks.len() > 3, is_steady, "{goal:?} {mark:?}");
    });
    let [first, second, third, fourth, fifth, sixth] = waits;
    tokio::join!(first, second, third, fourth, fifth, sixth);
}
