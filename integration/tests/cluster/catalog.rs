//! Consul's API for readers: on the manager n1 with the addresses of tasks, on the worker n2 with published ports.

mod readers;
mod reference;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::catalog::{Api, Connection, LISTEN, allow_many_files};
use integration::lab::{Lab, Mode, Spec, TIMEOUT};
use integration::{binaries, can_make_labs, command, image, wait};
use serde_json::{Value, json};

use super::{alone, node_with, run_in, run_script};

const WEB: &str = "/v1/health/service/web";

#[test]
fn readers_follow_services_and_containers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("catalog"), 2)
    };
    for (node, addresses) in [("n1", "ingress"), ("n2", "published")] {
        let args = vec![
            LISTEN.to_owned(),
            format!("--catalog-addresses={addresses}"),
        ];
        spec.node_args.insert(node.to_owned(), args);
    }
    let mut lab = Lab::started(spec)?;
    let options = [
        "--constraint=node.hostname==n2",
        "--update-monitor=100ms",
        "--label=netd.tags=blue",
        "--label=traefik.enable=true",
        "--label=traefik.http.routers.web.rule=PathPrefix(`/`)",
        "--label=traefik.http.services.web.loadbalancer.server.port=8080",
    ];
    lab.serve_web(1, &options)?;
    let (manager, worker) = (Api::of(&lab, "n1"), Api::of(&lab, "n2"));
    reference::answers_are_like_those_of_consul(&lab, &worker).context("reference")?;
    readers::follow_scaling_and_an_update(&lab).context("readers")?;

    worker.until(WEB, |it| statuses(it) == ["passing"])?;
    let bystander = worker.send("GET", &worker.get(WEB)?.next(WEB)?, "")?;
    containers_are_listed(&lab, &worker).context("containers")?;
    a_task_is_critical_before_it_stops(&lab, &worker).context("delay")?;
    an_unhealthy_task_is_critical_while_it_stops(&lab, &worker).context("health")?;
    ensure!(!bystander.has_answer(), "other services have woken a query");

    waiting_is_bounded(&lab, &manager).context("bounds")?;
    changes_of_membership_never_empty_it(&mut lab, &manager, &worker).context("membership")?;
    lab.down()
}

#[test]
fn waiting_queries_end_with_their_token_and_with_their_network() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let options = [
        "--catalog-address=0.0.0.0:8500",
        "--catalog-addresses=network:back",
    ];
    let lab = node_with("catalog", &options)?;
    run_in(&lab, "netctl network create back")?;
    let (api, path) = (Api::of(&lab, "n1"), "/v1/catalog/services");
    let token = run_in(&lab, "soon netctl token create --role discover proxy")?;
    let token = format!("token={}", token.trim());
    let answer = api.until(&format!("{path}?{token}"), |it| *it == json!({}))?;
    ensure!(api.get(path)?.status == 401);
    let mut reader = api.send("GET", &format!("{}&{token}", answer.next(path)?), "")?;
    run_in(&lab, "netctl token rm proxy")?;
    ensure!(reader.receive()?.status == 401);

    // The catalog of a network ends with it.
    let token = run_in(&lab, "netctl token create --role discover other")?;
    let target = format!("{path}?token={}", token.trim());
    let mut reader = api.send(
        "GET",
        &format!("{}&token={}", answer.next(path)?, token.trim()),
        "",
    )?;
    run_in(&lab, "netctl network rm back")?;
    ensure!(reader.receive()?.status == 500 && api.get(&target)?.status == 500);
    lab.down()
}

fn containers_are_listed(lab: &Lab, api: &Api) -> Result<()> {
    let archive = lab.file("web.tar");
    image::write("web:1", &archive)?;
    let script = format!(
        r#"set -e; netctl image load {}
        netctl run -d --name box -p 9000:8080 -p 127.0.0.1:9001:8081 --label 'netd.tags=a"b,<c>' web:1"#,
        archive.display()
    );
    run_script(lab, "n2", &script)?;
    let path = "/v1/health/service/box";
    let found = api.until(path, |it| statuses(it) == ["passing"])?.body;
    let shown = ["Address", "Port", "Tags"].map(|it| &found[0]["Service"][it]);
    ensure!(
        json!(shown) == json!([lab.vtep("n2")?, 9000, ["a\"b", "<c>"]]),
        "{found}"
    );
    let services = api.get("/v1/catalog/services")?.body;
    ensure!(services.get("box-8081").is_none(), "{services}");
    lab.netctl("n2", &["container", "rm", "--force", "box"])?;
    api.until(path, |it| *it == json!([])).map(drop)
}

fn a_task_is_critical_before_it_stops(lab: &Lab, api: &Api) -> Result<()> {
    const DELAY: Duration = Duration::from_secs(3);
    let create = format!(
        "netctl service create --on-host --name edge --publish mode=host,published=8081,target=8080 \
         --constraint node.hostname==n2 --label netd.deregister-delay=3s -e TASK=edge -e NODE=n2 {} serve",
        binaries::find("netd-lab")?.display()
    );
    run_in(lab, &create)?;
    let url = format!("http://{}:8081/", lab.vtep("n2")?);
    let serves =
        || command::run_inside(&lab.namespace("client"), "curl", &["-sSm10", &url]).is_ok();
    wait::until(TIMEOUT, "the task serves", serves)?;
    let path = "/v1/health/service/edge";
    let before = api.until(path, |it| statuses(it) == ["passing"])?;
    let mut reader = api.send("GET", &before.next(path)?, "")?;
    let begin = Instant::now();
    lab.netctl("n1", &["service", "scale", "--detach", "edge=0"])?;
    let mut next = reader.receive()?;
    // The service changes before its task does.
    if statuses(&next.body) == ["passing"] {
        next = api.get(&next.next(path)?)?;
    }
    ensure!(
        statuses(&next.body) == ["critical"] && next.index > before.index,
        "{next:?}"
    );
    wait::until(TIMEOUT, "the task stops", || !serves())?;
    ensure!(
        begin.elapsed() >= DELAY,
        "a request has failed during the delay"
    );
    api.until(path, |it| *it == json!([])).map(drop)
}

fn an_unhealthy_task_is_critical_while_it_stops(lab: &Lab, api: &Api) -> Result<()> {
    // The task ignores its stop signal, and stays until the test lets it end.
    let create = r#"netctl service create --name sick --publish 8082:80 --constraint node.hostname==n2 --image web:1 \
        --restart-condition none --stop-grace-period 10m --health-cmd 'test ! -e /sick' --health-interval 200ms --health-retries 1 \
        -- sh -c 'trap "" TERM; for _ in $(seq 3000); do test -e /end && exit; sleep 0.1; done'"#;
    run_in(lab, create)?;
    let path = "/v1/health/service/sick";
    api.until(path, |it| statuses(it) == ["passing"])?;
    let tasks = lab.running_tasks("sick")?;
    let container = tasks.first().and_then(|it| it["ContainerID"].as_str());
    let container = container.context("the container of the task")?;
    lab.netctl("n2", &["exec", container, "touch", "/sick"])?;
    api.until(path, |it| statuses(it) == ["critical"])?;
    // The container may end before this command does.
    let _ = lab.netctl("n2", &["exec", container, "touch", "/end"]);
    api.until(path, |it| *it == json!([])).map(drop)
}

fn waiting_is_bounded(lab: &Lab, api: &Api) -> Result<()> {
    const WAITING: usize = 4096;
    const CONNECTIONS: usize = 5120;
    allow_many_files()?;
    let path = "/v1/catalog/service/late";
    let target = api.get(path)?.next(path)?;
    let mut waiting = Vec::new();
    for _ in 0..=WAITING {
        waiting.push(api.send("GET", &target, "")?);
    }
    let refused = || waiting.iter().position(Connection::has_answer);
    let refused = wait::some(TIMEOUT, "a refusal", refused)?;
    ensure!(waiting.remove(refused).receive()?.status == 429);
    let mut others = Vec::new();
    let status = loop {
        let mut connection = api.connect(1)?.pop().context("a connection")?;
        // The server may have answered and closed it already.
        let _ = connection.send("GET", "/v1/catalog/datacenters", "");
        match connection.receive()?.status {
            200 if others.len() < CONNECTIONS - WAITING => others.push(connection),
            status => break status,
        }
    };
    ensure!(
        status == 503 && others.len() > 1000,
        "{status} after {}",
        others.len()
    );

    // Clients that have gone leave their places to others.
    waiting.truncate(100);
    api.until(&format!("{target}&wait=1ms"), |it| *it == json!([]))?;
    run_in(
        lab,
        "netctl service create --on-host --detach --name late --publish 8083:80 sleep 600",
    )?;
    for mut reader in waiting {
        let answer = reader.receive()?;
        ensure!(answer.body[0]["ServiceName"] == "late", "{answer:?}");
    }
    Ok(())
}

fn changes_of_membership_never_empty_it(lab: &mut Lab, manager: &Api, worker: &Api) -> Result<()> {
    let tag = |lab: &Lab, tag: &str| {
        let script = format!("soon netctl service update --detach --label-add netd.tags={tag} web");
        run_in(lab, &script)?;
        worker.until(WEB, |it| it[0]["Service"]["Tags"][0] == tag)
    };
    let before = manager.get(WEB)?;
    let consistent = format!("{WEB}?consistent");
    worker.until(&consistent, |_| true)?;
    lab.kill("n1")?;
    let is_cut_off = || worker.get(&consistent).is_ok_and(|it| it.status == 500);
    wait::until(TIMEOUT, "n2 misses its manager", is_cut_off)?;
    ensure!(statuses(&worker.get(WEB)?.body) == ["passing"]);
    lab.spawn("n1")?;
    let first = manager.until(WEB, |_| true)?;
    ensure!(
        first.body[0].is_object() && first.index >= before.index,
        "{first:?}"
    );
    tag(lab, "restarted")?;
    lab.netctl("n1", &["node", "promote", "n2"])?;
    lab.wait_managers(2)?;
    tag(lab, "promoted")?;
    lab.netctl("n1", &["node", "demote", "n2"])?;
    lab.wait_managers(1)?;
    let is_worker = || lab.ask("n2", "nodes").is_err();
    wait::until(TIMEOUT, "n2 is a worker", is_worker)?;
    tag(lab, "demoted")?;
    run_script(lab, "n2", "netctl cluster leave --force")?;
    let is_refused = || worker.get(WEB).is_ok_and(|it| it.status == 500);
    wait::until(TIMEOUT, "n2 has no catalog", is_refused)
}

/// The status of each instance's own check.
fn statuses(health: &Value) -> Vec<&str> {
    let instances = health.as_array().into_iter().flatten();
    instances
        .filter_map(|it| it["Checks"][1]["Status"].as_str())
        .collect()
}
