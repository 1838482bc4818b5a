//! Blocking queries of netd's catalog, against those of Consul. Each is one server with its log on disk.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::catalog::{Api, Connection, LISTEN, allow_many_files};
use integration::lab::{Lab, Mode, Spec};
use integration::process::Process;
use integration::{api, clients};
use serde_json::json;

use super::containers::compared;
use super::report::{Row, median};
use super::{Effort, progress};
use crate::labs;

const HEALTH: &str = "/v1/health/service/web";
const CHANGES_PER_ROUND: usize = 10;
const WAITING: usize = 1000;
/// Time for a server to take requests and to finish its last change.
const SETTLE: Duration = Duration::from_millis(100);

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    let program = clients::from_conda("consul")
        .context("needs Consul, which setup takes from conda-forge by micromamba")?;
    allow_many_files()?;
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("catalog"), 1)
    };
    spec.node_args
        .insert("n1".to_owned(), vec![LISTEN.to_owned()]);
    let lab = Lab::started(spec)?;
    lab.serve_web(1, &["--label=netd.tags=first"])?;
    let netd = (Api::of(&lab, "n1"), lab.daemon("n1")?);
    let consul = Api::consul(&lab, &program, "n1")?;
    let rows = vec![
        change(&lab, &netd.0, &consul.0, effort)?,
        idle(&netd, &consul, effort)?,
    ];
    labs::retire(lab);
    Ok(rows)
}

/// From the request that changes a service's tag to the answer of a waiting query.
fn change(lab: &Lab, netd: &Api, consul: &Api, effort: &Effort) -> Result<Row> {
    progress("catalog: tags change");
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for number in 0..effort.rounds * CHANGES_PER_ROUND {
        let tag = format!("tag-{number}");
        let mut service = lab.ask("n1", "services/web")?;
        service["Spec"]["Labels"]["netd.tags"] = json!(tag);
        let update = json!({"Version": service["Version"], "Spec": service["Spec"]});
        let update = || api::create(&lab.socket("n1"), "services/web/update", &update);
        ours.push(latency(netd, &tag, update)?);

        let service = json!({"Name": "web", "Port": 8080, "Tags": [tag]}).to_string();
        let mut writer = consul.connect(1)?.pop().context("a connection")?;
        let register = || writer.send("PUT", "/v1/agent/service/register", &service);
        theirs.push(latency(consul, &tag, register)?);
    }
    // A table shows no fractions.
    let row = compared(("catalog", "change"), &ours, ("consul", &theirs))?;
    Ok(Row { unit: "µs", ..row })
}

/// In microseconds.
fn latency<T>(api: &Api, tag: &str, change: impl FnOnce() -> Result<T>) -> Result<f64> {
    let mut reader = api.send("GET", &api.get(HEALTH)?.next(HEALTH)?, "")?;
    sleep(SETTLE);
    let begin = Instant::now();
    change()?;
    loop {
        let answer = reader.receive()?;
        if answer.body[0]["Service"]["Tags"][0] == tag {
            return Ok(begin.elapsed().as_secs_f64() * 1e6);
        }
        reader.send("GET", &answer.next(HEALTH)?, "")?;
    }
}

/// CPU time that waiting queries add to that of a server without any.
fn idle(netd: &(Api, Process), consul: &(Api, Process), effort: &Effort) -> Result<Row> {
    progress("catalog: queries wait");
    let added = |(api, process): &(Api, Process)| {
        let without = load(process, effort)?;
        let target = api.get(HEALTH)?.next(HEALTH)? + "&wait=10m";
        let mut waiting = api.connect(WAITING)?;
        waiting
            .iter_mut()
            .try_for_each(|it| it.send("GET", &target, ""))?;
        sleep(SETTLE * 10);
        let with = load(process, effort)?;
        ensure!(
            !waiting.iter().any(Connection::has_answer),
            "a query has not waited"
        );
        progress(&format!(
            "  {without:.0} µs/s without, {with:.0} µs/s with them"
        ));
        Ok((with - without).max(0.0))
    };
    Ok(Row {
        peer: Some("consul".to_owned()),
        peer_value: Some(added(consul)?),
        ..Row::absolute("catalog", "idle", added(netd)?, "µs/s")
    })
}

/// Microseconds of CPU time per second: the median of the rounds.
fn load(process: &Process, effort: &Effort) -> Result<f64> {
    let used = || {
        let threads = fs::read_dir(format!("/proc/{}/task", process.pid))?.flatten();
        let stats = threads.filter_map(|it| fs::read_to_string(it.path().join("schedstat")).ok());
        let times = stats.filter_map(|it| it.split(' ').next()?.parse::<f64>().ok());
        anyhow::Ok(times.sum::<f64>() / 1e3)
    };
    let round = |_| {
        let before = used()?;
        sleep(effort.window);
        Ok((used()? - before) / effort.window.as_secs_f64())
    };
    let rounds: Vec<_> = (0..effort.rounds).map(round).collect::<Result<_>>()?;
    Ok(median(&rounds).context("something was measured")?.0)
}
