//! Docker's API with many services and a long log, against Docker's daemon.

use std::io::{BufReader, Write as _};
use std::ops::Range;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration::dockerd::Dockerd;
use integration::http;
use serde_json::{Value, json};

use super::{IMAGE, lab};
use crate::cpu::Idle;
use crate::labs;
use crate::progress;
use crate::report::{Row, median};

const SERVICES: usize = 10_000;
/// Services that are changed.
const SOME: usize = 5_000;
/// netd and dockerd take turns, each with a part of the requests: the speed of a machine changes within seconds.
const ROUNDS: usize = 5;
/// Requests that only read, and lists of all services, in a round: idle time is counted in steps of 10 ms.
const READS: usize = 5_000;
const LISTS: usize = 5;
/// Time after a round that counts towards its CPU time: daemons finish snapshots and garbage collection.
const AFTERWARDS: Duration = Duration::from_millis(200);
/// Clients that connect for each request. They wait for the disk too often to keep two processors busy.
const FEW: Clients = Clients {
    count: 16,
    connection: "close",
};
/// Clients that keep their connections, as Docker's libraries do, and saturate the daemon.
const MANY: Clients = Clients {
    count: 64,
    connection: "keep-alive",
};
/// Lines of 100 bytes in a log.
const LINES: usize = 200_000;

/// Clients at the same time.
#[derive(Clone, Copy)]
struct Clients {
    count: usize,
    /// The header `Connection` of their requests.
    connection: &'static str,
}

/// A request: method, path and body.
type Request = (&'static str, String, Option<Value>);

/// One round of one daemon.
#[derive(Clone, Copy)]
struct Sample {
    /// Operations per second.
    rate: f64,
    /// CPU time of the machine per operation, in seconds.
    cpu: f64,
}

/// Requests per second and bytes of a log per second, of both.
pub(crate) fn run() -> Result<Vec<Row>> {
    progress("api: 10,000 services by Docker's API");
    let lab = lab("api")?;
    let docker = Dockerd::start(&lab)?;
    docker.load(&lab.file("image.tar"))?;
    docker.run(&["swarm", "init", "--advertise-addr", "127.0.0.1"])?;
    let (own, other) = (lab.socket("n1"), docker.socket());
    let mut rows = Vec::new();
    let mut compare = |variant: &str, unit, measure: &dyn Fn(&Path, usize) -> Result<Sample>| {
        let rounds = (0..ROUNDS).map(|round| Ok((measure(&own, round)?, measure(&other, round)?)));
        let row = compared((variant, unit), &rounds.collect::<Result<Vec<_>>>()?)?;
        progress(&format!(
            "  {variant}: {:.0} {unit}, dockerd {:.0}",
            row.ours,
            row.peer_value.unwrap_or_default()
        ));
        rows.push(row);
        Ok::<_, anyhow::Error>(())
    };
    // A request without work: the upper limit for all others of these clients.
    compare("ping", "1/s", &|socket, _| {
        let ping = |_| ("GET", "/_ping".to_owned(), None);
        requests(socket, (FEW, 0..READS), ping)
    })?;
    compare("create", "1/s", &|socket, round| {
        requests(socket, (FEW, part(SERVICES, round)), create)
    })?;
    compare("list", "1/s", &|socket, _| {
        sample(LISTS as f64, || {
            (0..LISTS).try_for_each(|_| list(socket).map(drop))
        })
    })?;
    compare("inspect", "1/s", &|socket, _| {
        let inspect = |number| ("GET", format!("/v1.41/services/s-{number}"), None);
        requests(socket, (FEW, 0..READS), inspect)
    })?;
    compare("tasks", "1/s", &|socket, _| {
        let tasks = |number| {
            let filters = format!("%7B%22service%22:[%22s-{number}%22]%7D");
            ("GET", format!("/v1.41/tasks?filters={filters}"), None)
        };
        requests(socket, (FEW, 0..READS), tasks)
    })?;
    compare("update", "1/s", &|socket, round| {
        let services: Vec<Value> = serde_json::from_slice(&list(socket)?)?;
        requests(socket, (FEW, part(SOME, round)), |number| {
            update(&services[number], round)
        })
    })?;
    compare("create-saturated", "1/s", &|socket, round| {
        let another = |number| create(SERVICES + number);
        requests(socket, (MANY, part(SERVICES, round)), another)
    })?;
    write_log(&own)?;
    write_log(&other)?;
    compare("logs", "MB/s", &|socket, _| {
        let logs = (
            "GET",
            "/v1.41/containers/log/logs?stdout=1".to_owned(),
            None,
        );
        sample((100 * LINES) as f64 / 1e6, || ask(socket, &logs).map(drop))
    })?;
    docker.stop()?;
    lab.netctl("n1", &["container", "rm", "--force", "log"])?;
    labs::retire(lab);
    Ok(rows)
}

fn create(number: usize) -> Request {
    let spec = json!({
        "Name": format!("s-{number}"),
        "Labels": {"number": number.to_string()},
        "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}},
        "Mode": {"Replicated": {"Replicas": 0}},
    });
    ("POST", "/v1.41/services/create".to_owned(), Some(spec))
}

fn update(service: &Value, round: usize) -> Request {
    let mut spec = service["Spec"].clone();
    spec["Labels"]["changed"] = json!(round.to_string());
    let (id, version) = (&service["ID"], &service["Version"]["Index"]);
    let id = id.as_str().unwrap_or_default();
    let path = format!("/v1.41/services/{id}/update?version={version}");
    ("POST", path, Some(spec))
}

fn list(socket: &Path) -> Result<Vec<u8>> {
    ask(socket, &("GET", "/v1.41/services".to_owned(), None))
}

/// Runs a container named `log` that writes [`LINES`] lines.
fn write_log(socket: &Path) -> Result<()> {
    let host = format!("unix://{}", socket.display());
    let write = format!("yes {} | head -n {LINES}", "x".repeat(99));
    let run = [
        "--host", &host, "run", "--name", "log", IMAGE, "sh", "-c", &write,
    ];
    ensure!(integration::command::run("docker", &run)?.len() == 100 * LINES);
    Ok(())
}

/// The numbers below `count` that belong to a round.
const fn part(count: usize, round: usize) -> Range<usize> {
    count * round / ROUNDS..count * (round + 1) / ROUNDS
}

/// The median rates, and the median of Docker's CPU time per operation ÷ ours.
fn compared((variant, unit): (&str, &'static str), rounds: &[(Sample, Sample)]) -> Result<Row> {
    let middle = |of: fn(&(Sample, Sample)) -> f64| {
        median(&rounds.iter().map(of).collect::<Vec<_>>()).context("something was measured")
    };
    let (ratio, spread) = middle(|(ours, theirs)| theirs.cpu / ours.cpu)?;
    Ok(Row {
        peer: Some("dockerd".to_owned()),
        peer_value: Some(middle(|(_, theirs)| theirs.rate)?.0),
        ratio: Some(ratio),
        cpu_ns_per_op: Some(middle(|(ours, _)| ours.cpu)?.0 * 1e9),
        spread: Some(spread),
        ..Row::absolute("api", variant, middle(|(ours, _)| ours.rate)?.0, unit)
    })
}

/// Measures work that consists of so many operations.
fn sample(operations: f64, work: impl FnOnce() -> Result<()>) -> Result<Sample> {
    let (idle, begin) = (Idle::now()?, Instant::now());
    work()?;
    let wall = begin.elapsed().as_secs_f64();
    thread::sleep(AFTERWARDS);
    let busy = Idle::now()?.busy_since(idle, begin.elapsed().as_secs_f64());
    Ok(Sample {
        rate: operations / wall,
        cpu: busy / operations,
    })
}

/// Has several clients at once make one request for each of the numbers.
fn requests(
    socket: &Path,
    (clients, numbers): (Clients, Range<usize>),
    request: impl Fn(usize) -> Request,
) -> Result<Sample> {
    // Clients share the processors with the daemon, and should take little of them.
    let requests = numbers.map(|number| encode(&request(number), clients.connection));
    let requests = requests.collect::<Result<Vec<_>>>()?;
    let next = AtomicUsize::new(0);
    let work = || {
        let mut kept = None;
        while let Some(request) = requests.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut stream = kept.take().map_or_else(|| connect(socket), Ok)?;
            exchange(&mut stream, request)?;
            kept = (clients.connection != "close").then_some(stream);
        }
        Ok(())
    };
    sample(requests.len() as f64, || {
        thread::scope(|scope| {
            let clients: Vec<_> = (0..clients.count).map(|_| scope.spawn(work)).collect();
            let mut ended = clients.into_iter().map(|it| it.join());
            ended.try_for_each(|it| it.unwrap_or_else(|_| bail!("a client has panicked")))
        })
    })
}

fn connect(socket: &Path) -> Result<BufReader<UnixStream>> {
    Ok(BufReader::new(UnixStream::connect(socket)?))
}

pub(super) fn ask(socket: &Path, request: &Request) -> Result<Vec<u8>> {
    exchange(&mut connect(socket)?, &encode(request, "close")?)
}

/// Head and body for one write, as Docker's client sends them.
fn encode((method, path, body): &Request, connection: &str) -> Result<Vec<u8>> {
    let body = body.as_ref().map(Value::to_string).unwrap_or_default();
    let more = format!(
        "Connection: {connection}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n",
        body.len()
    );
    let mut request = Vec::new();
    http::write_request(&mut request, method, path, &more)?;
    request.extend(body.as_bytes());
    Ok(request)
}

/// The body of the answer.
fn exchange(stream: &mut BufReader<UnixStream>, request: &[u8]) -> Result<Vec<u8>> {
    stream.get_mut().write_all(request)?;
    let answer = http::read_response(stream)?;
    ensure!(
        answer.status < 300,
        "{}: {} {}",
        String::from_utf8_lossy(request)
            .lines()
            .next()
            .unwrap_or_default(),
        answer.status,
        String::from_utf8_lossy(&answer.body)
    );
    Ok(answer.body)
}
