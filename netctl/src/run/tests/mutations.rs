use api::cluster::Reference;

use super::*;

#[tokio::test]
async fn an_order_is_answered_with_what_it_was_about() {
    let netd = Netd::start();
    let cases = [
        ("service create --on-host -d --name web -- serve", "fresh\n"),
        ("service update --detach web --replicas 2", "fresh\n"),
        ("service rollback --detach=true web", "fresh\n"),
        ("service scale -d web=5", "web scaled to 5\n"),
        ("service rm web", "web\n"),
        (
            "network create back --subnet 10.1.0.0/16 --ip-range 10.1.4.0/24",
            "fresh\n",
        ),
        (
            "node update n1 --detach --availability drain --label-add a=b",
            "n1\n",
        ),
        ("node demote n1", "n1\n"),
        ("node rm --force n1", "n1\n"),
        ("secret create key /dev/null", "fresh\n"),
    ];
    for (line, expected) in cases {
        assert_eq!(netd.ask(line).await.unwrap(), expected, "{line}");
    }
}

#[tokio::test]
async fn what_is_refused_does_not_keep_the_rest() {
    let netd = Netd::start();
    let mut out = Vec::new();
    let failure = run(netd.args("service rm mail web"), &mut out).await;
    assert!(matches!(failure, Err(Failure::Incomplete)));
    assert_eq!(out, b"web\n");
    let failure = netd.ask("config create site /nowhere/at/all").await;
    let text = failure.unwrap_err().to_string();
    assert_eq!(text, "read /nowhere/at/all");
}

/// Managers do whatever they are told, but there is no service `mail`.
pub(super) fn answer(path: &str) -> Option<String> {
    let nouns = [
        "/netd/v1/nodes",
        "/netd/v1/services",
        "/netd/v1/networks",
        "/netd/v1/secrets",
    ];
    let is_known = nouns.iter().any(|noun| path.starts_with(noun)) && !path.contains("mail");
    let id = "fresh".to_owned();
    is_known.then(|| json(&Reference { id }))
}
