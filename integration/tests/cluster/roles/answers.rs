//! Each role against every call of Docker's API and every read of netd's, with texts that must not appear in answers.

use std::fs;
use std::io::{BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use integration::http::Head;
use integration::lab::Lab;
use integration::{netns, wait};

/// Objects named `x`. Texts that begin with `spec-` are for `read`, those with `hidden-` for `admin`.
pub(super) const OBJECTS: &str = r#"
    for role in discover read operate admin; do netctl token create $role --role $role --expires 1d >$role.token; done
    docker swarm update --autolock >/dev/null
    docker network create -d overlay x; printf hidden-config | docker config create x -; printf hidden-secret | docker secret create x -
    echo . | docker secret create spec-name -
    docker volume create -o type=tmpfs -o device=tmpfs -o o=spec-volume x
    docker run -d --name x --stop-signal KILL -e A=spec-env --log-opt tag=spec-log-option --health-cmd 'echo spec-health; echo spec-out""put' \
        --health-interval 200ms web:1 sh -c 'echo spec-l""og-line; sleep 1000' spec-argument
    echo hidden-file | docker exec -i x tee /file; docker exec x true spec-exec
    docker run --name done web:1 true; docker commit -c 'ENV B=spec-image' done x
    docker service create -q --name x --constraint node.role==manager --stop-signal KILL --network x --config x --secret x -e A=spec-previous \
        web:1 sh -c 'echo spec-task; sleep 1000'
    docker service update -d --env-add A=spec-service x
    docker service create -d --name idle --replicas 0 --health-cmd 'true spec-test' --log-driver json-file --log-opt tag=spec-tag -e B=2 -e A=1 \
        --ulimit nproc=99 --ulimit nofile=99 --cap-add SYS_TIME --host b:192.0.2.2 --host a:192.0.2.1 -p 8081:81 -p 8080:80 \
        --mount type=volume,src=z,dst=/z,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=spec-mount --mount type=tmpfs,dst=/a web:1
    updated() { test $(docker service inspect -f '{{.UpdateStatus.State}}' x) = completed; }
    tested() { docker container inspect x | grep -q spec-output; }
    soon tested; soon updated
    docker service ps -q x | tail -1 >task
    "#;

const FOR_READ: &str = "spec-volume spec-env spec-log-option spec-health spec-output spec-log-line spec-argument spec-exec spec-image \
    spec-task spec-previous spec-service spec-test spec-tag spec-mount spec-name";
/// The second is `hidden-config` in base 64.
const FOR_ADMIN: [&str; 4] = ["hidden-file", "aGlkZGVuLWNvbmZpZw", "SWMTKN", "SWMKEY"];

const DOCKER_CALLS: &str = include_str!("../../../../crates/api/docker/src/server/calls.txt");

macro_rules! routes {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        const OWN_CALLS: &[&str] = &[$(concat!(stringify!($method), " /netd/v1", $route)),*];
    };
}

api::operations!(routes);

/// Docker's calls besides GET and HEAD that a role adds.
const WRITES: [(&str, &[&str]); 3] = [
    ("discover", &[]),
    ("read", &["POST /containers/done/wait"]),
    (
        "operate",
        &[
            "POST /containers/x/restart",
            "POST /nodes/n1/update?version=1",
            "POST /services/x/update?version=1",
        ],
    ),
];

pub(super) fn check(lab: &Lab) -> Result<()> {
    let task = fs::read_to_string(lab.file("task"))?;
    let own = OWN_CALLS.iter().copied().filter(|it| is_read(it));
    let calls = DOCKER_CALLS.lines().chain(own);
    let calls: Vec<_> = calls.map(|it| fill(it, task.trim())).collect();
    let (reads, writes): (Vec<_>, Vec<_>) = calls.iter().partition(|it| is_read(it));

    let all = read_all(lab, "admin", &reads)?;
    for text in FOR_ADMIN {
        ensure!(all.iter().any(|it| it.contains(text)), "admin: no {text}");
    }
    for role in ["discover", "read", "operate"] {
        let all = read_all(lab, role, &reads)?;
        let spec = (role == "discover").then_some("spec-");
        for text in FOR_ADMIN.into_iter().chain(spec) {
            let leak = all.iter().find(|it| it.contains(text));
            ensure!(leak.is_none(), "{role} gets {text}: {leak:?}");
        }
        for text in FOR_READ.split_whitespace().filter(|_| spec.is_none()) {
            ensure!(all.iter().any(|it| it.contains(text)), "{role}: no {text}");
        }
    }
    for call in ["GET /swarm", "GET /info", "GET /containers/x/json"] {
        ensure!(ask(lab, "discover", call)?.0 == 200, "{call}");
    }

    let mut permitted = Vec::new();
    for (role, more) in WRITES {
        permitted.extend_from_slice(more);
        for call in &writes {
            let (status, answer) = ask(lab, role, call)?;
            let is_refused = status == 403 && answer.contains("needs the role");
            let is_right = is_refused != permitted.contains(&call.as_str());
            ensure!(is_right, "{role}: {call}: {status} {answer}");
        }
    }
    Ok(())
}

fn is_read(call: &str) -> bool {
    call.starts_with("GET ") || call.starts_with("HEAD ")
}

/// Puts the name of an object and the necessary parameters into a call.
fn fill(call: &str, task: &str) -> String {
    let name = match call {
        _ if call.contains("/nodes/") => "n1",
        _ if call.contains("/tasks/") => task,
        _ if call.ends_with("/wait") => "done",
        _ => "x",
    };
    let call = call.replace("{}", name).replace("{name}", name);
    let call = call
        .replace("{case}", "configs")
        .replace("path=/", "path=/file");
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let query = match call.as_str() {
        "GET /events" => &format!("?since=1&until={}", now + 1),
        "GET /netd/v1/events" => "?since=2000-01-01T00:00:00Z",
        "GET /containers/x/stats" => "?stream=0&one-shot=1",
        "GET /containers/json" => "?all=1",
        "GET /netd/v1/containers" => "?tasks=true&ended=true",
        "GET /netd/v1/containers/x/files" | "GET /netd/v1/containers/x/file" => "?path=/file",
        _ => "",
    };
    format!("{call}{query}")
}

/// Each call with its answer.
fn read_all(lab: &Lab, role: &str, calls: &[&String]) -> Result<Vec<String>> {
    let read = |call: &&String| Ok(format!("{call}: {}", ask(lab, role, call)?.1));
    calls.iter().map(read).collect()
}

/// Status and body of an answer; of an endless one its beginning.
fn ask(lab: &Lab, role: &str, call: &str) -> Result<(u16, String)> {
    let token = fs::read_to_string(lab.file(&format!("{role}.token")))?;
    let address = ("127.0.0.1", 2380);
    let mut stream = netns::inside(&lab.namespace("n1"), || TcpStream::connect(address))??;
    stream.set_read_timeout(Some(wait::scaled(Duration::from_secs(30))))?;
    let (token, body) = (token.trim(), if is_read(call) { "" } else { "{}" });
    let length = body.len();
    let request = format!(
        "{call} HTTP/1.0\r\nAuthorization: Bearer {token}\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    let mut reader = BufReader::new(stream);
    let head = Head::read(&mut reader).with_context(|| call.to_owned())?;
    let status = head.context("an answer")?.status()?;
    let is_endless = ["/events", "/catalog"];
    let is_endless = is_endless.iter().any(|it| call.contains(it)) && !call.contains("until");
    let mut answer = Vec::new();
    if is_endless {
        // The past arrives with the first part.
        reader.read_exact(&mut [0])?;
        answer.extend(reader.buffer());
    } else {
        let read = reader.read_to_end(&mut answer);
        read.with_context(|| call.to_owned())?;
    }
    Ok((status, String::from_utf8_lossy(&answer).into_owned()))
}
