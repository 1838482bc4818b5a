//! Objects that are large, or fail on a node, affect no others; connections to lost tasks end.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Result;
use integration::lab::{Family, Lab, Mode, Spec};
use integration::{can_make_labs, netns, wait};

use super::{REPLACED, all_answer, alone, target};

/// A manager and a worker, with the service `web` on the worker.
fn two(prefix: &str, options: &[&str]) -> Result<Lab> {
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 2)
    })?;
    lab.serve_web(1, &[&["--constraint=node.hostname==n2"], options].concat())?;
    Ok(lab)
}

fn connect(lab: &Lab, address: SocketAddr) -> Result<TcpStream> {
    let connect = || TcpStream::connect_timeout(&address, Duration::from_secs(1));
    Ok(netns::inside(&lab.namespace("client"), connect)??)
}

#[test]
fn a_port_range_beyond_one_record_answers_on_other_nodes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = two("range", &["--publish=10000-13000:5080-8080"])?;
    all_answer(&lab)?;
    let node = target(&lab, "n1", Family::V4)?.ip();
    let answers = || connect(&lab, (node, 13_000).into()).is_ok();
    wait::until(REPLACED, "the last port answers", answers)?;
    lab.down()
}

#[test]
fn connections_to_a_lost_task_are_reset_once_it_is_replaced() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = two("reset", &[])?;
    all_answer(&lab)?;
    let mut stream = connect(&lab, target(&lab, "n1", Family::V4)?)?;
    stream.set_read_timeout(Some(Duration::from_millis(200)))?;
    lab.kill("n2")?;
    lab.unplug("n2")?;
    let moved = [
        "service",
        "update",
        "--detach",
        "--constraint-rm=node.hostname==n2",
        "web",
    ];
    lab.netctl("n1", &moved)?;
    // Retransmissions back off: the one after the node counts as lost may come much later.
    stream.write_all(b"GET / HTTP/1.1\r\n")?;
    wait::until(Duration::from_secs(40), "the connection is reset", || {
        let read = stream.read(&mut [0]);
        read.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset)
    })?;
    all_answer(&lab)?;
    lab.down()
}

#[test]
fn a_rolling_update_needs_no_full_pass() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = two("edits", &[])?;
    all_answer(&lab)?;
    let passes = |node| anyhow::Ok(lab.ask(node, "status")?["Audit"]["FullPasses"].clone());
    let before = [passes("n1")?, passes("n2")?];
    assert!(before[1]["change"].is_u64(), "{before:?}");
    lab.netctl(
        "n1",
        &[
            "service",
            "update",
            "--force",
            "--replicas=3",
            "--publish-add=9000:8080",
            "--constraint-rm=node.hostname==n2",
            "web",
        ],
    )?;
    all_answer(&lab)?;
    assert_eq!([passes("n1")?, passes("n2")?], before);
    lab.down()
}
