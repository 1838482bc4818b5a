//! Load balancing: round robin order, source hashing by client, the same Maglev choice on every
//! node, and connection counts.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, HTTP_PORT, PROBE};
use integration::lab::{Family, Lab, Spec};
use integration::load::{self, Mode, Plan};
use integration::probe::{self, PersistentConnection, Transport};
use integration::{api, can_make_labs, netns, wait};

/// Lowest port that nodes assign to clients in case of a collision.
const LOWEST_GIVEN: u16 = 20_000;
/// Number of connections, enough to distinguish the algorithms.
const CONNECTIONS: usize = 40;

/// Sends `CONNECTIONS` requests one after the other; counts the answers by task.
fn answers(lab: &Lab, member: &str, target: SocketAddr) -> Result<BTreeMap<String, usize>> {
    let mut answers = BTreeMap::new();
    for _ in 0..CONNECTIONS {
        let ask = || probe::ask(Transport::Tcp, target);
        let (answer, _) = netns::inside(&lab.namespace(member), ask)?.answered()?;
        *answers.entry(answer.task).or_default() += 1;
    }
    Ok(answers)
}

fn address(lab: &Lab, node: &str, family: Family) -> Result<IpAddr> {
    let node = lab.document().node(node).context("no such node")?;
    family.of(&node.addresses).context("no address")
}

#[test]
fn round_robin_uses_all_backends_in_turn() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::shared("balance")?;
    for family in Family::BOTH {
        let vip = demo::topology(&lab).vip("web", family).context("a VIP")?;
        let answers = answers(&lab, PROBE, SocketAddr::new(vip, 80))?;
        let wanted = ["web-1", "web-2"].map(|task| (task.to_owned(), CONNECTIONS / 2));
        ensure!(answers == BTreeMap::from(wanted), "{family:?}: {answers:?}");
    }
    lab.release()
}

#[test]
fn source_hashing_keeps_the_backend_of_a_client() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::up(Spec::new(&Spec::unique_name("sh"), 3))?;
    let mut topology = demo::topology(&lab);
    topology.service[0].algorithm = Some("sh".to_owned());
    lab.apply_topology(&topology)?;
    for family in Family::BOTH {
        let vip = topology.vip("web", family).context("a VIP")?;
        let answers = answers(&lab, PROBE, SocketAddr::new(vip, 80))?;
        ensure!(answers.len() == 1, "{family:?}: {answers:?}");
    }
    lab.down()
}

#[test]
fn maglev_selects_the_same_backend_on_every_node() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::shared("balance")?;
    for family in Family::BOTH {
        let client = family
            .of(&lab.document().client.addresses)
            .context("an address")?;
        let mut met = BTreeMap::new();
        for port in 20_000..20_012 {
            let mut tasks = Vec::new();
            for node in lab.nodes() {
                let target = SocketAddr::new(address(&lab, &node, family)?, HTTP_PORT);
                let source = SocketAddr::new(client, port);
                let ask = || PersistentConnection::connect_from(source, target)?.ask();
                let answer = netns::inside(&lab.namespace("client"), ask)??;
                // The next node may assign another port while the previous connection is closing.
                let is_first = tasks.is_empty();
                ensure!(
                    answer.client.ip() == client
                        && (answer.client.port() == port
                            || (!is_first && answer.client.port() >= LOWEST_GIVEN)),
                    "the server saw {}",
                    answer.client
                );
                tasks.push(answer.task);
            }
            tasks.dedup();
            ensure!(tasks.len() == 1, "port {port} was led to {tasks:?}");
            *met.entry(tasks.remove(0)).or_insert(0) += 1;
        }
        ensure!(met.len() == 2, "{family:?}: both are picked: {met:?}");
    }
    lab.release()
}

#[test]
fn connection_counts_include_open_connections_only() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::up(Spec::new(&Spec::unique_name("count"), 3))?;
    let vip = demo::topology(&lab)
        .vip("web", Family::V4)
        .context("a VIP")?;
    let plan = Plan {
        connections: 6,
        ..Plan::new(Mode::Rr, SocketAddr::new(vip, 80))
    };
    let counts = || -> Result<(u64, u64)> {
        let vip = api::get(&lab.socket("n1"), "vips/web")?;
        let backends = vip["Backends"].as_array().context("backends")?;
        let sum = |key: &str| {
            backends
                .iter()
                .filter_map(|backend| backend[key].as_u64())
                .sum()
        };
        Ok((sum("Active"), sum("Total")))
    };
    let running = netns::inside(&lab.namespace(PROBE), || load::start(&plan))?;
    let patience = Duration::from_secs(10);
    wait::until(patience, "six connections are active", || {
        counts().is_ok_and(|counts| counts == (6, 6))
    })?;
    let report = running.stop()?;
    ensure!(report.errors == 0, "{:?}", report.error_kinds);
    wait::until(patience, "no connection is active", || {
        counts().is_ok_and(|counts| counts == (0, 6))
    })?;
    lab.down()
}
