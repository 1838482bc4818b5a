//! DNS answers match the load balancer's backends at all times.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Result, ensure};
use integration::lab::demo::PROBE;
use integration::{can_make_labs, netns, wait};

use super::client::{A, RESOLVER, TIMEOUT, TestLab, ask, found, query, read};

const LEAVING: &str = "web-2";

#[test]
fn dns_follows_the_state_of_backends() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("dnstruth")?;
    let whole = bench.topology.clone();
    let both = found(&["10.0.1.11", "10.0.1.12"]);
    let one = found(&["10.0.1.11"]);
    let names = ["pool", "tasks.web", "tasks.pool.app"];
    let all = |bench: &TestLab, wanted| {
        bench.inside(|| {
            for name in names {
                let answer = ask(name, A)?;
                ensure!(answer == wanted, "{name}: {answer:?}");
            }
            Ok(())
        })
    };
    all(&bench, both.clone())?;

    bench.topology.drain(LEAVING);
    bench.lab.apply_topology(&bench.topology)?;
    all(&bench, one.clone())?;
    ensure!(bench.inside(|| ask(LEAVING, A))? == found(&[]));

    bench.lab.apply_topology(&whole)?;
    all(&bench, both)?;
    ensure!(bench.inside(|| ask(LEAVING, A))? == found(&["10.0.1.12"]));

    bench.topology.remove(LEAVING);
    bench.lab.apply_topology(&bench.topology)?;
    all(&bench, one)?;
    let gone = bench.inside(|| ask("12.1.0.10.in-addr.arpa", 12))?;
    ensure!(gone.code == 3, "{gone:?}");
    bench.lab.down()
}

#[test]
fn no_connection_is_refused_while_dns_changes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("dnschange")?;
    let (namespace, stop) = (bench.lab.namespace(PROBE), AtomicBool::new(false));
    let asked = std::thread::scope(|scope| {
        let asking = scope.spawn(|| {
            let work = || -> Result<u32> {
                let mut count = 0;
                while !stop.load(Relaxed) {
                    let (web, pool) = (ask("web", A)?, ask("pool", A)?);
                    ensure!(web == found(&["10.0.1.2"]), "{web:?}");
                    ensure!(pool.code == 0 && !pool.addresses.is_empty(), "{pool:?}");
                    count += 1;
                }
                Ok(count)
            };
            netns::inside(&namespace, work)?
        });
        let changed = (0..4).try_for_each(|round| {
            let mut topology = bench.topology.clone();
            match round % 2 {
                0 => topology.remove(LEAVING),
                _ => topology.service[2].backends.reverse(),
            }
            bench.lab.apply_topology(&topology)
        });
        stop.store(true, Relaxed);
        let asked = asking.join().expect("asking does not panic");
        changed.and(asked)
    })?;
    ensure!(asked > 10, "only {asked} questions");
    bench.lab.down()
}

#[test]
fn connected_dns_socket_survives_a_restart() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("dnskill")?;
    let asked = query("web", A);
    let socket = bench.inside(|| {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(TIMEOUT / 10))?;
        socket.connect(RESOLVER)?;
        Ok(socket)
    })?;
    let ask = || -> Result<()> {
        let mut room = [0; 512];
        socket.send(&asked)?;
        let length = socket.recv(&mut room)?;
        ensure!(read(&asked, &room[..length])? == found(&["10.0.1.2"]));
        Ok(())
    };
    let goes_on = || wait::until(TIMEOUT, "names are answered", || ask().is_ok());
    goes_on()?;
    bench.wait_holder("n1")?;
    bench.lab.kill("n1")?;
    goes_on()?;
    bench.lab.start("n1")?;
    goes_on()?;
    bench.lab.down()
}
