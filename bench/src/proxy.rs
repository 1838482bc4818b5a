//! `proxy`: the CPU time and the memory of `netd-proxy` alone, against nginx, HAProxy, Traefik and Caddy.
//!
//! Each proxy has one thread on the server's CPU. The clients and the backend share the other CPU, and their time does not count.

mod clients;
mod servers;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration::lab::{Lab, Spec};
use integration::netns;
use rustix::process::{Resource, getrlimit, setrlimit};

use self::clients::{Clients, Protocol};
use self::servers::{Kind, Server, Site};
use super::report::{Row, median};
use super::{Effort, cpu, labs, profile, progress};

/// The idle connections of `memory-…`.
const IDLE_CONNECTIONS: usize = 1000;
/// Most rounds of `memory-…`. Each starts all proxies again, and memory hardly varies.
const MEMORY_ROUNDS: usize = 3;
/// The routes of the large table in `routes`.
const MANY_ROUTES: usize = 1000;

/// The figures of one proxy, one for each round.
struct Series {
    name: &'static str,
    values: Vec<f64>,
}

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("proxy: requests, handshakes and memory of netd-proxy and its peers");
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).context("raise the limit of open files")?;
    let mut kinds = vec![Kind::Netd { routes: 1 }];
    kinds.extend(Kind::peers()?);
    let lab = Lab::up(Spec::new(&Spec::unique_name("proxy"), 1))?;
    let site = Site::write(&lab.file("site"))?;
    let rows = netns::inside(&lab.namespace("n1"), || measure(&site, &kinds, effort))??;
    labs::retire(lab);
    Ok(rows)
}

/// The first of `kinds` is netd's. All processes inherit the namespace and the CPU of the calling thread.
fn measure(site: &Site, kinds: &[Kind], effort: &Effort) -> Result<Vec<Row>> {
    cpu::pin(cpu::CLIENT)?;
    let clients = Clients::new(site)?;
    let _backend = site.start_backend()?;
    let mut rows = cpu_rows(site, kinds, &clients, effort)?;
    rows.extend(memory_rows(site, kinds, &clients, effort)?);
    Ok(rows)
}

fn cpu_rows(site: &Site, kinds: &[Kind], clients: &Clients, effort: &Effort) -> Result<Vec<Row>> {
    let servers = kinds.iter().map(|kind| start(site, kind, clients));
    let servers = servers.collect::<Result<Vec<_>>>()?;
    let all = Vec::from_iter(&servers);
    let mut rows = Vec::new();
    for protocol in [Protocol::Http1, Protocol::Http2, Protocol::Handshake] {
        let series = costs(&all, protocol, clients, effort)?;
        rows.extend(compare(protocol.name(), &series, "ns")?);
    }
    let routes = MANY_ROUTES;
    let many = start(site, &Kind::Netd { routes }, clients)?;
    let series = costs(&[&many, &servers[0]], Protocol::Http1, clients, effort)?;
    rows.push(row("routes", &series[0], &series[1], "ns")?);
    Ok(rows)
}

/// Starts a proxy, and waits for the backend's answer through it.
fn start(site: &Site, kind: &Kind, clients: &Clients) -> Result<Server> {
    let server = site.start(kind)?;
    let answered = clients.wait_for(server.port);
    answered.with_context(|| format!("start {}: {}", server.name, server.log()))?;
    Ok(server)
}

/// The CPU time of each server for one operation, in nanoseconds.
fn costs(
    servers: &[&Server],
    protocol: Protocol,
    clients: &Clients,
    effort: &Effort,
) -> Result<Vec<Series>> {
    // wrk counts whole seconds.
    let turn = Duration::from_secs((effort.window.as_secs() / 2).max(1));
    let load = |server: &Server| {
        let operations = clients.load(protocol, server.port, turn);
        operations.with_context(|| format!("{} through {}", protocol.name(), server.name))
    };
    let series = alternate(servers, effort.rounds, |server| {
        let before = server.cpu_seconds()?;
        let operations = load(server)?;
        let cost = (server.cpu_seconds()? - before) * 1e9 / operations;
        progress(&format!(
            "  {}, {}: {cost:.0} ns",
            protocol.name(),
            server.name
        ));
        Ok(cost)
    })?;
    if let Some(ours) = servers.first().filter(|_| effort.profiles) {
        // With the client and the backend, on both CPUs.
        profile::show(&format!("{} {}", protocol.name(), ours.name), || {
            let (idle, begin) = (cpu::Idle::now()?, Instant::now());
            let operations = load(ours)?;
            let busy = cpu::Idle::now()?.busy_since(idle, begin.elapsed().as_secs_f64());
            Ok(busy * 1e9 / operations)
        })?;
    }
    Ok(named(servers.iter().map(|server| server.name), series))
}

/// Measures a new process each time: one that has been under load keeps the memory that it needed then.
fn memory_rows(
    site: &Site,
    kinds: &[Kind],
    clients: &Clients,
    effort: &Effort,
) -> Result<Vec<Row>> {
    let series = alternate(kinds, effort.rounds.min(MEMORY_ROUNDS), |kind| {
        let server = start(site, kind, clients)?;
        let size = clients.beside_idle(server.port, IDLE_CONNECTIONS, || server.memory_mb());
        let size = size.with_context(|| format!("idle connections to {}", server.name))?;
        progress(&format!("  memory, {}: {size:.1} MB", server.name));
        Ok(size)
    })?;
    compare("memory", &named(kinds.iter().map(Kind::name), series), "MB")
}

/// Measures all subjects in each round. Every other round has the reverse order, so that a steady change meets all of them alike.
fn alternate<T>(
    subjects: &[T],
    rounds: usize,
    sample: impl Fn(&T) -> Result<f64>,
) -> Result<Vec<Vec<f64>>> {
    let mut all = vec![Vec::new(); subjects.len()];
    for round in 0..rounds {
        let mut turns = Vec::from_iter(subjects.iter().zip(&mut all));
        if round % 2 == 1 {
            turns.reverse();
        }
        for (subject, values) in turns {
            values.push(sample(subject)?);
        }
    }
    Ok(all)
}

fn named(names: impl Iterator<Item = &'static str>, all: Vec<Vec<f64>>) -> Vec<Series> {
    let pairs = names.zip(all);
    pairs
        .map(|(name, values)| Series { name, values })
        .collect()
}

/// A row for each series after the first, which is netd's.
fn compare(prefix: &str, series: &[Series], unit: &'static str) -> Result<Vec<Row>> {
    let (ours, peers) = series.split_first().context("no proxy was measured")?;
    let against = |peer: &Series| row(&format!("{prefix}-{}", peer.name), ours, peer, unit);
    peers.iter().map(against).collect()
}

fn row(variant: &str, ours: &Series, peer: &Series, unit: &'static str) -> Result<Row> {
    let middle = |values: &[f64]| median(values).context("no round was run");
    let pairs = ours.values.iter().zip(&peer.values);
    let ratios = Vec::from_iter(pairs.map(|(own, other)| own / other));
    let (ratio, spread) = middle(&ratios)?;
    Ok(Row {
        peer: Some(peer.name.to_owned()),
        peer_value: Some(middle(&peer.values)?.0),
        ratio: Some(ratio),
        spread: Some(spread),
        ..Row::absolute("proxy", variant, middle(&ours.values)?.0, unit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_netds_cost_by_the_peers_in_the_same_round() {
        let values = vec![vec![1.0, 4.0, 9.0], vec![2.0, 16.0, 9.0]];
        let series = named(["netd", "nginx"].into_iter(), values);
        let rows = compare("http1", &series, "ns").unwrap();
        assert_eq!(rows.len(), 1);
        assert_eq!(rows[0].variant, "http1-nginx");
        assert_eq!((rows[0].ours, rows[0].ratio), (4.0, Some(0.5)));
    }
}
