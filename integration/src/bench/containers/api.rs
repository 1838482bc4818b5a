//! Docker's API with many services and a long log, against Docker's daemon.

use std::io::{BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::{IMAGE, lab};
use crate::bench::report::{Row, median};
use crate::bench::{Effort, progress};
use crate::dockerd::Dockerd;
use crate::http;

const SERVICES: usize = 10_000;
/// Services that are changed or shown one by one.
const SOME: usize = 1_000;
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

/// Requests per second and bytes of a log per second, of both.
pub(in crate::bench) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("api: 10,000 services by Docker's API");
    let lab = lab("api")?;
    let docker = Dockerd::start(&lab)?;
    docker.load(&lab.file("image.tar"))?;
    docker.run(&["swarm", "init", "--advertise-addr", "127.0.0.1"])?;
    let (own, other) = (lab.socket("n1"), docker.socket());
    let mut rows = Vec::new();
    let mut compare = |variant: &str, unit, measure: &dyn Fn(&Path) -> Result<Vec<f64>>| {
        let (ours, theirs) = (measure(&own)?, measure(&other)?);
        let row = compared((variant, unit), &ours, &theirs)?;
        progress(&format!(
            "  {variant}: {:.0} {unit}, dockerd {:.0}",
            row.ours,
            row.peer_value.unwrap_or_default()
        ));
        rows.push(row);
        Ok::<_, anyhow::Error>(())
    };
    // A request without work: the upper limit for all others of these clients.
    compare("ping", "1/s", &|socket| {
        let ping = |_| ("GET", "/_ping".to_owned(), None);
        Ok(vec![rate(socket, (FEW, SERVICES), ping)?])
    })?;
    compare("create", "1/s", &|socket| {
        Ok(vec![rate(socket, (FEW, SERVICES), create)?])
    })?;
    compare("list", "1/s", &|socket| {
        let list = |_| ("GET", "/v1.41/services".to_owned(), None);
        let once = |_| Ok(1.0 / timed(socket, &list(0))?);
        (0..effort.rounds.max(3)).map(once).collect()
    })?;
    compare("inspect", "1/s", &|socket| {
        let inspect = |number| ("GET", format!("/v1.41/services/s-{number}"), None);
        Ok(vec![rate(socket, (FEW, SOME), inspect)?])
    })?;
    compare("tasks", "1/s", &|socket| {
        let tasks = |number| {
            let filters = format!("%7B%22service%22:[%22s-{number}%22]%7D");
            ("GET", format!("/v1.41/tasks?filters={filters}"), None)
        };
        Ok(vec![rate(socket, (FEW, SOME), tasks)?])
    })?;
    compare("update", "1/s", &|socket| {
        let services = ask(socket, &("GET", "/v1.41/services".to_owned(), None))?;
        let services: Vec<Value> = serde_json::from_slice(&services)?;
        let update = |number: usize| {
            let service = &services[number];
            let mut spec = service["Spec"].clone();
            spec["Labels"]["changed"] = json!("yes");
            let (id, version) = (&service["ID"], &service["Version"]["Index"]);
            let id = id.as_str().unwrap_or_default();
            let path = format!("/v1.41/services/{id}/update?version={version}");
            ("POST", path, Some(spec))
        };
        Ok(vec![rate(socket, (FEW, SOME), update)?])
    })?;
    compare("create-saturated", "1/s", &|socket| {
        let another = |number| create(SERVICES + number);
        Ok(vec![rate(socket, (MANY, SERVICES), another)?])
    })?;
    compare("logs", "MB/s", &|socket| {
        let host = format!("unix://{}", socket.display());
        let write = format!("yes {} | head -n {LINES}", "x".repeat(99));
        let run = [
            "--host", &host, "run", "--name", "log", IMAGE, "sh", "-c", &write,
        ];
        ensure!(crate::command::run("docker", &run)?.len() == 100 * LINES);
        let path = "/v1.41/containers/log/logs?stdout=1";
        let read =
            |_| Ok((100 * LINES) as f64 / 1e6 / timed(socket, &("GET", path.to_owned(), None))?);
        (0..effort.rounds.max(3)).map(read).collect()
    })?;
    docker.stop()?;
    lab.netctl("n1", &["container", "rm", "--force", "log"])?;
    lab.down()?;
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

/// Rates, and ours ÷ Docker's.
fn compared((variant, unit): (&str, &'static str), ours: &[f64], theirs: &[f64]) -> Result<Row> {
    let (own, _) = median(ours).context("something was measured")?;
    let (other, _) = median(theirs).context("something was measured")?;
    Ok(Row {
        peer: Some("dockerd".to_owned()),
        peer_value: Some(other),
        ratio: Some(own / other),
        ..Row::absolute("api", variant, own, unit)
    })
}

/// Requests per second of several clients at once, for all numbers below `count`.
fn rate(
    socket: &Path,
    (clients, count): (Clients, usize),
    request: impl Fn(usize) -> Request,
) -> Result<f64> {
    // Clients share the processors with the daemon, and should take little of them.
    let requests = (0..count).map(|number| encode(&request(number), clients.connection));
    let requests = requests.collect::<Result<Vec<_>>>()?;
    let next = AtomicUsize::new(0);
    let begin = Instant::now();
    let work = || {
        let mut kept = None;
        while let Some(request) = requests.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut stream = kept.take().map_or_else(|| connect(socket), Ok)?;
            exchange(&mut stream, request)?;
            kept = (clients.connection != "close").then_some(stream);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..clients.count).map(|_| scope.spawn(work)).collect();
        let mut ended = clients.into_iter().map(|it| it.join());
        ended.try_for_each(|it| it.unwrap_or_else(|_| bail!("a client has panicked")))
    })?;
    Ok(count as f64 / begin.elapsed().as_secs_f64())
}

fn timed(socket: &Path, request: &Request) -> Result<f64> {
    let begin = Instant::now();
    ask(socket, request)?;
    Ok(begin.elapsed().as_secs_f64())
}

fn connect(socket: &Path) -> Result<BufReader<UnixStream>> {
    Ok(BufReader::new(UnixStream::connect(socket)?))
}

fn ask(socket: &Path, request: &Request) -> Result<Vec<u8>> {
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
