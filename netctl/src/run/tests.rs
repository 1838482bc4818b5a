mod mutations;

use super::*;
use std::path::Path;
use std::path::PathBuf;
use std::process::ExitCode;

use api::cluster::{Data, Node, Service, Task};
use api::{
    Acknowledged, Convergence, Departure, DnsAnswer, DnsCounts, DnsStatus, DropCount, Endpoint,
    EndpointState, Finding, Flow, KeyRotation, Member, Network, NetworkDetail, Port, Status, Vip,
};
use clap::Parser;
use serde::Serialize;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::output::Shown as _;

#[tokio::test]
async fn every_noun_has_its_list() {
    let netd = Netd::start();
    let cases = [
        ("network ls", "ID     NAME"),
        ("endpoint ls", "ID             NAME"),
        ("vip ls", "ID         SERVICE"),
        ("port ls", "PORT       SERVICE"),
        ("flow ls", "NETWORK   PROTOCOL"),
        ("drop ls", "REASON       COUNT"),
        ("member ls", "ID             NAME   STATE"),
        ("convergence", "OWNER   VERSION   HELD BY"),
        ("node ls", "ID             HOSTNAME   STATUS"),
        ("service ls", "ID             NAME   MODE         REPLICAS"),
        (
            "task ls",
            "ID             NAME    NODE   IMAGE          DESIRED STATE",
        ),
        ("secret ls", "ID             NAME        CREATED"),
        ("config ls", "ID             NAME        CREATED"),
        ("status", "Node:"),
        ("doctor", "CHECK   ABOUT"),
        (
            "dns counts",
            "Answered:             120\nForwarded:            8\nRefused or dropped:   unheard 2\n",
        ),
    ];
    for (line, start) in cases {
        let text = netd.ask(line).await.unwrap();
        assert!(text.starts_with(start), "{line}:\n{text}");
    }
}

#[tokio::test]
async fn everything_listed_has_id_and_name() {
    let netd = Netd::start();
    for (noun, expected) in [
        ("network", "ID     NAME\n4097   app\n"),
        ("endpoint", "ID             NAME\n0123456789ab   web-1\n"),
        ("vip", "ID         NAME\n0badcafe   web\n"),
        ("port", "ID         NAME\n8080/tcp   web\n"),
        ("flow", "ID                 NAME\n0123456789abcdef   web\n"),
        ("drop", "ID   NAME\n17   no-backend\n"),
        ("member", "ID             NAME\n0123456789ab   n2\n"),
        (
            "node",
            "ID                          NAME\n123456789abcdefghijklmnop   n1\n",
        ),
        (
            "service",
            "ID                          NAME\n0123456789abcdefghijklmno   web\n",
        ),
        (
            "task",
            "ID                          NAME\n0123456789abcdefghijklmno   web.1\n",
        ),
    ] {
        let words = [noun, "ls", "--format", r"table {{.ID}}\t{{.Name}}"];
        let mut out = Vec::new();
        run(args(&netd.socket(), words), &mut out).await.unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), expected, "{noun}");
    }
}

#[tokio::test]
async fn lists_hold_what_was_asked_for() {
    let netd = Netd::start();
    let cases = [
        ("endpoint ls -q --node n1", 1),
        ("endpoint ls -q --node n2", 0),
        ("endpoint ls -q --network app --service web --local", 1),
        ("endpoint ls -q --service db", 0),
        ("vip list -q --service web", 1),
        ("vip ls -q --network back", 0),
        ("port ls -q --protocol TCP", 1),
        ("port ls -q --protocol udp", 0),
        (
            "flow ls --format json --service web --protocol tcp --state established",
            1,
        ),
        (
            "flow ls --format json --client 127.0.0.1:80 --backend 127.0.0.1",
            1,
        ),
        ("flow ls --format json --network back", 0),
        ("drop ls -q --reason no-backend", 1),
        ("drop ls -q", 1),
        ("service ps -q web", 1),
        ("node ps -q n1", 1),
        ("node ps -q n2", 0),
        ("drop ls -q --all", 2),
    ];
    for (line, expected) in cases {
        let text = netd.ask(line).await.unwrap();
        assert_eq!(text.lines().count(), expected, "{line}:\n{text}");
    }
}

#[tokio::test]
async fn inspect_shows_what_there_is_and_fails_for_the_rest() {
    let netd = Netd::start();
    let text = netd.ask("vip inspect web --format {{.Service}}").await;
    assert_eq!(text.unwrap(), "web\n");

    let mut out = Vec::new();
    let failure = run(netd.args("vip inspect web mail --format json"), &mut out).await;
    assert!(matches!(failure, Err(Failure::Incomplete)));
    let shown: serde_json::Value = serde_json::from_slice(&out).unwrap();
    assert_eq!(shown.as_array().map(Vec::len), Some(1));
}

#[tokio::test]
async fn people_read_every_part_of_an_object() {
    let netd = Netd::start();
    let vip = netd.ask("vip inspect web").await.unwrap();
    for part in [
        "Ports:       80->8080/tcp",
        "0badf00d",
        "10.0.1.11:8080",
        "ready",
    ] {
        assert!(vip.contains(part), "{part} not in\n{vip}");
    }
    let endpoint = netd.ask("endpoint inspect web-1").await.unwrap();
    assert!(
        endpoint.contains("Host interface:   nd0123456789abc\n"),
        "{endpoint}"
    );
    let network = netd.ask("network inspect app").await.unwrap();
    assert!(network.contains("Endpoints:   web-1\n"), "{network}");
}

#[tokio::test]
async fn a_member_is_picked_from_the_list() {
    let netd = Netd::start();
    let text = netd.ask("member inspect n2").await.unwrap();
    assert!(text.contains("Address:       192.0.2.12:7946\n"), "{text}");
    let both = netd.ask("member inspect n2 0123 --format {{.State}}").await;
    assert_eq!(both.unwrap(), "alive\nalive\n");
    let failure = netd.ask("member inspect n9").await.unwrap_err();
    assert!(matches!(failure, Failure::Incomplete));
}

#[tokio::test]
async fn a_change_is_done_when_all_nodes_have_confirmed_it() {
    let netd = Netd::start();
    let cases = [
        (
            "endpoint drain web-1",
            "drained: 5 of 5 nodes have applied it after 12 ms\n",
        ),
        ("endpoint ready web-1 --format {{.State}}", "ready\n"),
        (
            "key rotate",
            "rotated: 4 of 4 nodes have applied it after 12 ms\n",
        ),
    ];
    for (line, expected) in cases {
        assert_eq!(netd.ask(line).await.unwrap(), expected, "{line}");
    }
    let left = netd.ask("member leave --format json").await.unwrap();
    assert!(left.starts_with(r#"{"Node":"n1","#), "{left}");
}

#[tokio::test]
async fn who_has_not_confirmed_is_told_and_a_failure() {
    let netd = Netd::start();
    let mut out = Vec::new();
    let failure = run(netd.args("endpoint drain slow"), &mut out).await;
    let failure = failure.unwrap_err();
    assert_eq!(failure.outcome(), (ExitCode::from(1), None));
    let text = String::from_utf8(out).unwrap();
    let expected = "draining: 4 of 5 nodes have applied it after 12 ms; not confirmed by n4\n";
    assert_eq!(text, expected);
}

#[tokio::test]
async fn a_name_that_does_not_exist_is_a_failure() {
    let netd = Netd::start();
    let text = netd.ask("dns query web --from probe").await.unwrap();
    assert!(text.starts_with(";; status: NOERROR\nweb "), "{text}");

    let mut out = Vec::new();
    let failure = run(netd.args("dns query nope"), &mut out).await;
    assert_eq!(failure.unwrap_err().outcome(), (ExitCode::from(1), None));
    let text = String::from_utf8(out).unwrap();
    assert!(text.starts_with(";; status: NXDOMAIN ("), "{text}");
}

#[tokio::test]
async fn a_misspelt_reason_is_no_empty_list() {
    let netd = Netd::start();
    let failure = netd.ask("drop ls --reason bad-luck").await.unwrap_err();
    let text = failure.to_string();
    assert!(text.starts_with("no such drop reason: bad-luck;"), "{text}");
}

#[tokio::test]
async fn a_misspelt_service_is_no_service_without_flows() {
    let netd = Netd::start();
    for line in ["flow ls --service nope", "flow ls --watch --service nope"] {
        let error = netd.ask(line).await.unwrap_err();
        let text = error.to_string();
        assert!(text.starts_with("no such service: nope;"), "{text}");
    }
    assert_ne!(netd.ask("flow ls --service WEB").await.unwrap(), "");
}

#[tokio::test]
async fn completion_asks_nobody_and_knows_every_verb() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let args = args(Path::new("/nowhere"), ["completion", shell]);
        let mut out = Vec::new();
        run(args, &mut out).await.unwrap();
        let script = String::from_utf8(out).unwrap();
        for word in ["netctl", "convergence", "inspect", "drain", "leave"] {
            assert!(script.contains(word), "{word} for {shell}");
        }
    }
}

/// Answers every path with one example of each kind of object.
struct Netd {
    dir: TempDir,
}

impl Netd {
    fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let listener = UnixListener::bind(dir.path().join("netd.sock")).unwrap();
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                answer(stream).await;
            }
        });
        Self { dir }
    }

    fn socket(&self) -> PathBuf {
        self.dir.path().join("netd.sock")
    }

    fn args(&self, line: &str) -> Args {
        args(&self.socket(), line.split(' '))
    }

    async fn ask(&self, line: &str) -> Result<String, Failure> {
        let mut out = Vec::new();
        run(self.args(line), &mut out).await?;
        Ok(String::from_utf8(out).unwrap())
    }
}

fn args<'a>(socket: &'a Path, line: impl IntoIterator<Item = &'a str>) -> Args {
    let words = ["netctl", "--socket", socket.to_str().unwrap()];
    Args::try_parse_from(words.into_iter().chain(line)).unwrap()
}

async fn answer(mut stream: UnixStream) {
    let mut request = vec![0; 8192];
    let length = stream.read(&mut request).await.unwrap();
    let request = String::from_utf8_lossy(&request[..length]).into_owned();
    let mut words = request.split(' ');
    let is_posted = words.next() == Some("POST");
    let path = words.next().unwrap();
    let ordered = is_posted.then(|| mutations::answer(path)).flatten();
    let (status, body) = ordered.or_else(|| body(path)).map_or_else(
        || {
            (
                "404 Not Found",
                r#"{"message":"vip mail not found"}"#.to_owned(),
            )
        },
        |body| ("200 OK", body),
    );
    let length = body.len();
    let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(answer.as_bytes()).await.unwrap();
}

fn body(path: &str) -> Option<String> {
    let mut never = DropCount::example();
    never.reason = "no-port".to_owned();
    never.count = 0;
    Some(match path {
        "/netd/v1/status" => json(&Status::example()),
        "/netd/v1/networks" => json(&[Network::example()]),
        "/netd/v1/endpoints" => json(&[Endpoint::example()]),
        "/netd/v1/vips" => json(&[Vip::example()]),
        "/netd/v1/ports" => json(&[Port::example()]),
        "/netd/v1/flows" => json(&[Flow::example()]),
        "/netd/v1/doctor" => json(&[Finding::example()]),
        "/netd/v1/drops" => json(&[DropCount::example(), never]),
        "/netd/v1/nodes" => json(&[Node::example()]),
        tasks if tasks.split('?').next() == Some("/netd/v1/tasks") => json(&[Task {
            service_id: Service::example().id,
            ..Task::example()
        }]),
        "/netd/v1/services" => json(&[Service::example()]),
        "/netd/v1/secrets" | "/netd/v1/configs" => json(&[Data::example()]),
        "/netd/v1/nodes/n1" => json(&Node::example()),
        "/netd/v1/nodes/n2" => json(&Node {
            id: "another".to_owned(),
            ..Node::example()
        }),
        "/netd/v1/services/web" => json(&Service::example()),
        "/netd/v1/networks/app" => json(&NetworkDetail::example()),
        "/netd/v1/endpoints/web-1" => json(&Endpoint::example()),
        "/netd/v1/vips/web" => json(&Vip::example()),
        "/netd/v1/members" => json(&[Member::example()]),
        "/netd/v1/convergence" => json(&[Convergence::example()]),
        "/netd/v1/keys/rotate" => json(&KeyRotation {
            missing: Vec::new(),
            ..KeyRotation::example()
        }),
        "/netd/v1/leave" => json(&Departure {
            missing: Vec::new(),
            ..Departure::example()
        }),
        "/netd/v1/endpoints/web-1/drain" => json(&Acknowledged {
            missing: Vec::new(),
            ..Acknowledged::example()
        }),
        "/netd/v1/endpoints/web-1/ready" => json(&Acknowledged {
            state: EndpointState::Ready,
            missing: Vec::new(),
            ..Acknowledged::example()
        }),
        "/netd/v1/endpoints/slow/drain" => json(&Acknowledged::example()),
        "/netd/v1/dns/counts" => json(&DnsCounts::example()),
        "/netd/v1/dns?from=probe&name=web&type=A" => json(&DnsAnswer::example()),
        "/netd/v1/dns?from=&name=nope&type=A" => json(&DnsAnswer {
            status: DnsStatus::NxDomain,
            records: Vec::new(),
            ..DnsAnswer::example()
        }),
        _ => return None,
    })
}

fn json<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap()
}
