//! Network policy in a cluster: from an audit to enforcement, between nodes, and without managers.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use integration::lab::{Lab, Mode, Spec};
use integration::load::{self, Plan};
use integration::probe::{self, Transport};
use integration::{can_make_labs, image, netns, wait};

use super::run_in;

/// Shell functions. `task SERVICE` runs a command in its task on either node, `gets CLIENT HOST` fetches a page, and
/// `refused` expects a refusal instead of a timeout.
const PRELUDE: &str = r#"
    soon() { limit=$(($(date +%s) + 60)); until "$@" 2>soon.err; do test $(date +%s) -lt $limit || { cat soon.err >&2; return 1; }; sleep 0.2; done; }
    fails() { text=$1; shift; if "$@" >failure 2>&1; then return 1; fi; cat failure >&2; grep -q "$text" failure; }
    shows() { text=$1; shift; "$@" >shown 2>&1 || true; cat shown >&2; grep -Eq "$text" shown; }
    worker() { DOCKER_HOST=unix://$WORKER docker "$@"; }
    task() {
        name=$1; shift
        case $name in shop_db | shop_near | listed) on=worker ;; *) on=docker ;; esac
        $on exec $($on ps -q -f name=$name) "$@"
    }
    gets() { task $1 timeout 10 wget -qO- http://$2:8080 | grep -q 'from an image'; }
    refused() { fails 'Connection refused' task $1 timeout 10 wget -qO- http://$2:8080; }
    "#;

const STACK: &str = r#"
    cat >compose.yaml <<END
x-common: &common {image: "web:1", stop_signal: KILL, networks: [app]}
x-manager: &manager {placement: {constraints: [node.role==manager]}}
x-worker: &worker {placement: {constraints: [node.role==worker]}}
services:
  db: {<<: *common, deploy: {<<: *worker, labels: {netd.policy: audit}}}
  api: {<<: *common, deploy: *manager}
  web: {<<: *common, deploy: *manager}
  near: {<<: *common, deploy: *worker}
networks:
  app: {attachable: true, enable_ipv6: true, driver_opts: {encrypted: ""}}
END
    netctl image load web.tar; netctl stack deploy shop; worker ps -q >before
    soon gets shop_api db
    netctl policy suggest shop >policy.yaml; cat policy.yaml >&2
    grep -q 'netd.allow.from: "api:8080"' policy.yaml; grep -q 'netd.allow.to: "none"' policy.yaml
    grep -q 'db: # observed for' policy.yaml; grep -q 'netd.policy: enforce' policy.yaml
    shows 'shop_api +shop_db +8080/tcp +audited' netctl policy denials

    netctl stack deploy shop -c compose.yaml -c policy.yaml
    denied() { refused $1 $2 && shows "$1 +$3 +8080/tcp +refused" netctl policy denials; }
    soon denied shop_web db shop_db; refused shop_near db; refused shop_web tasks.db; gets shop_api db; soon gets shop_db web
    denied shop_db $NODE $NODE; worker ps -q | cmp - before
    shows 'shop_db +from +shop_app +api:8080 +enforce +shop_api' netctl policy ls shop
    shows '^policy .*\(shop_[a-z]+ -> ' $netctl --socket $WORKER drop ls
    trace() { $netctl --socket $NETCTL_SOCKET --socket $WORKER trace $(docker ps -f name=$1 --format '{{.Names}}') shop_db:8080; }
    shows 'no rule lets shop_web reach port 8080 of shop_db' trace shop_web
    shows 'shop_db has the rule api:8080' trace shop_api

    # A container cannot pose as a task.
    docker run -d --stop-signal KILL --name shop_api.1 --network shop_app web:1
    posing() { docker exec shop_api.1 timeout 10 wget -qO- http://db:8080; }
    soon fails 'Connection refused' posing
    netctl service update -d --allow-from-add container:shop_api.1,near:8080 shop_db
    soon posing; soon gets shop_near db; docker rm -f shop_api.1

    fails 'unknown label' netctl service update -d --label-add netd.allow.form=api shop_web
    subnet=$(docker network inspect shop_app -f '{{(index .IPAM.Config 0).Subnet}}')
    fails 'inside network shop_app' netctl service update -d --allow-to-add $subnet shop_web
    fails 'without a service' docker run --label netd.allow.from=none web:1 true
    shows 'names no service' netctl service update -d --allow-from-add apii shop_db
    "#;

/// The list of a port in host mode holds for other nodes at the task's own address, without a policy.
const LISTED: &str = r#"
    netctl service create --name listed --constraint node.hostname==n2 --stop-signal KILL --publish published=8096,target=8080,mode=host --image web:1
    fetch() { $1 run --rm --network host web:1 timeout 10 wget -qO- http://$2; }
    straight() { fetch docker $(task listed hostname -i | cut -d ' ' -f 1):8080; }
    soon straight
    netctl service update --publish-add published=8096,target=8080,from=203.0.113.0/24 listed
    soon fails 'Connection refused' straight; soon fetch worker 127.0.0.1:8096
    netctl service update --publish-add published=8096,target=8080,from=$NODE listed
    soon straight; netctl service rm listed
    "#;

/// Changes of lists, and what commands say about them.
const CHANGES: &str = r#"
    soon gets shop_api db
    soon netctl service update -d --label-rm netd.allow.from shop_db; soon gets shop_near db
    sed -i 's/encrypted: ""/&, com.docker.network.bridge.enable_icc: "false"/' compose.yaml
    fails 'would lose the restriction netd.allow.to' netctl stack deploy shop
    sed -i 's/{netd.policy: audit}/{netd.policy: audit, netd.allow.to: any}/' compose.yaml
    netctl stack deploy shop; soon refused shop_api web; soon refused shop_api near; gets shop_web web
    shows 'shop_api +shop_db +8080/tcp +audited' netctl policy denials
    shows '^tunnel +n1 +ok' $netctl --socket $WORKER doctor
    netctl service create -d --name idle --policy audit --replicas 0 --image web:1
    netctl service create --name nightly --schedule manual --network shop_app --image web:1
    shows 'idle stays under audit: no task' netctl policy suggest; grep -q 'netd.policy: audit' shown
    grep -q 'no rule of shop_db names the jobs nightly' shown; netctl service rm nightly

    fails open-port netctl service update -d --policy enforce --allow-from-add api --publish-add 8099:8080 shop_db
    netctl service update -d --policy enforce --allow-from-add api --publish-add published=8099,target=8080,from=any shop_db
    from_node() { docker run --rm --network host web:1 timeout 10 wget -qO- http://$1; }
    soon from_node 127.0.0.1:8099
    ingress=$(netctl task inspect shop_db.1 | awk '/^Network ingress/ {sub(",", "", $3); print $3}')
    # The old task answers the new port too, so the one with this address may not run yet.
    guarded() { fails 'Connection refused' from_node $ingress:81 && shows '#node +shop_db +81/tcp +refused' netctl policy denials; }
    soon guarded

    netctl network create late; netctl service create -d --name shown --replicas 0 --network late --publish 8097:80 --publish 8098:81 --image web:1
    shows 'of shown does not cover its published port to 80, 81' netctl network update --allow-from-add none late; netctl service rm shown
    shows 'names no service' netctl network update --allow-from-add api,missing shop_app; soon gets shop_api web
    netctl network update --allow-from-rm api shop_app; soon refused shop_api web
    shows 'netd.alow.form of network odd has no effect' netctl network create --label netd.alow.form=api odd
    shows 'loses the restriction netd.allow.from' netctl service update -d --label-rm netd.allow.from shop_db
    # The updater may change the service between Docker's reading and writing.
    soon docker service update -d --label-add netd.ports.from=203.0.113.0/24 shop_db
    soon shows '8099.*203.0.113.0/24' netctl port ls
    soon docker service rollback -d shop_db; shows 'keeps netd.ports.from' cat soon.err

    netctl service create -d --name auto --replicas 0 --publish target=80 --image web:1; soon shows 30000 netctl service ls
    netctl service update -d --publish-add published=30000,target=80,from=192.0.2.7 auto
    test "$(docker service inspect -f '{{len .Spec.EndpointSpec.Ports}}' auto)" = 1
    netctl service update -d --publish-add target=81,from=192.0.2.7 auto; soon shows 30001 netctl service ls
    shows 'port 30001 keeps its rule' netctl service update -d --publish-add published=30001,target=81 auto
    shows 'only its last list' netctl service update -d --publish-add target=81,from=192.0.2.8 --publish-add target=81,from=192.0.2.7 auto
    fails open-port netctl service update -d --publish-add 8098:80 auto
    shows 'container label netd.policy of idle has no effect' netctl service update -d --container-label-add netd.policy=enforce idle
    deploy() {
        echo "{version: '3.8', services: {$1: {image: 'web:1', ports: ['8097:80'], deploy: {replicas: 0, labels: {$2}}}}}" |
            docker stack deploy --prune --resolve-image never -c - s
    }
    deploy old 'netd.allow.to: none, netd.ports.from: 192.0.2.0/24'
    fails 'would lose the restriction netd.allow.to' deploy old 'netd.ports.from: 192.0.2.0/23'; soon deploy new 'netd.ports.from: 192.0.2.0/23'
    shows 192.0.2.0/23 netctl service inspect --format '{{json .Spec}}' s_new; not grep 192.0.2.0/24 shown
    shows 'has looked up' netctl service update -d --allow-to-add example.com shop_api
    shows 'add 192.0.2.9 to' netctl service update -d --host-add example.com:192.0.2.9 shop_api
    shows 'no list to enforce' netctl service update -d --policy enforce auto
    shows 'loses the list of clients of network shop_app' netctl service update -d --network-rm shop_app --network-add odd shop_web
    sed -i 's/, com.docker.network.bridge.enable_icc: "false"//' compose.yaml
    netctl service update -d --policy audit --allow-from-add probe:80 shop_api
    shows 'adds probe to the own lists of .*shop_api' netctl network update --allow-from-add probe shop_app
    shows 'also admits .*probe' netctl service create -d --name shut --replicas 0 --network shop_app --allow-from none --image web:1
    netctl network update --allow-from-add api odd; shows 'odd loses the restriction' netctl network update --allow-from-rm api --allow-from-rm none odd
    shows '`probe` still allows' netctl service update -d --allow-from-rm probe:80 shop_api
    netctl service update -d --policy enforce --allow-from-add api shop_db
    netctl policy suggest shop | grep -A3 'db: # not under audit' | grep 'netd.allow.from: "api'
    netctl policy suggest shop | grep -A3 '^networks:' | grep 'netd.allow.from: ".*probe'
    fails dropped-restriction netctl stack deploy shop
    sed -i 's/encrypted: ""/&, netd.allow.from: any/' compose.yaml
    for label in allow.from allow.to ports.from; do for name in db api; do netctl service update -d --label-rm netd.$label shop_$name; done; done
    shows 'network shop_app loses the restriction' netctl stack deploy shop
    "#;

#[test]
fn audited_stack_gets_a_policy_that_holds_through_restarts_without_managers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("policy"), 2)
    })?;
    image::write("web:1", &lab.file("web.tar"))?;
    let prelude = format!("WORKER={}{PRELUDE}", lab.socket("n2").display());
    let run = |lab: &Lab, script: &str| run_in(lab, &[&prelude, script].concat());
    run(&lab, STACK)?;
    run(&lab, LISTED)?;

    let script =
        "netctl service update -d --allow-from-rm near:8080/tcp shop_db; soon refused shop_near db";
    run(&lab, script)?;
    lab.kill("n1")?;
    lab.kill("n2")?;
    lab.start("n2")?;
    let script = r#"
        soon shows '"Underlay":[{]' $netctl --socket $WORKER status --format json
        soon gets shop_db near; refused shop_near db
        "#;
    run(&lab, script)?;

    lab.start("n1")?;
    run(&lab, CHANGES)?;

    lab.kill("n2")?;
    let script = r#"
        shows 'do not answer.*n2' netctl service update -d --allow-from-add web shop_db
        shows 'do not answer.*n2' netctl block add 192.0.2.8
        netctl block add 192.0.2.0/28; shows 'stays blocked as a part of 192.0.2.0/28' netctl block rm 192.0.2.8
        grep -q 'keep the block.*n2' shown
        netctl node rm --force n2; shows 'idle stays under audit: a node has been removed' netctl policy suggest
        netctl service update -d --allow-from-add shop_api idle; shows 'no task' netctl policy suggest
        test "$(grep -c 'idle stays.*has been removed' shown)" = 0
        "#;
    run(&lab, script)?;
    lab.down()
}

#[test]
fn a_node_that_begins_an_audit_late_is_a_gap() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("late"), 2)
    })?;
    run_in(
        &lab,
        "netctl service create --on-host --name agent --mode global sleep 600",
    )?;
    lab.kill("n2")?;
    run_in(
        &lab,
        "netctl service update -d --policy audit agent
        observed() { netctl policy suggest | grep -E 'observed for (1.|2.)s'; }; soon observed",
    )?;
    lab.start("n2")?;
    run_in(
        &lab,
        "late() { netctl policy suggest 2>&1 | grep 'node n2 has audited its task for only'; }; soon late",
    )?;
    lab.down()
}

#[test]
fn policy_holds_in_a_routed_cluster() -> Result<()> {
    if !crate::routed::can_filter() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("unwrapped"), 2)
    })?;
    lab.netctl("n1", &["network", "create", "--attachable", "plain"])?;
    lab.serve_web(
        1,
        &[
            "--network=plain",
            "--constraint=node.hostname==n2",
            "--allow-from=container:friend",
            "--label=netd.ports.from=any",
        ],
    )?;
    let (friend, other) = (
        lab.attach("n1", "plain", "friend")?,
        lab.attach("n1", "plain", "other")?,
    );
    let all = lab.ask("n2", "endpoints")?;
    let mut web = all
        .as_array()
        .into_iter()
        .flatten()
        .filter(|it| it["Node"] == "n2" && it["Network"] == "plain");
    let address = web.find_map(|it| it["Addresses"][0].as_str()?.split('/').next()?.parse().ok());
    let target = SocketAddr::new(address.with_context(|| all.to_string())?, 8080);
    let ask = |client: &str| netns::inside(client, || probe::ask(Transport::Tcp, target));
    let judged = || {
        ask(&friend.namespace)?.answered()?;
        ask(&other.namespace)?.refused().map(drop)
    };
    wait::until(super::REPLACED, "the policy holds", || judged().is_ok())?;
    let running = netns::inside(&friend.namespace, || {
        load::start(&Plan::background(load::Mode::Crr, target))
    })?;
    lab.netctl("n1", &["cluster", "update", "--routed"])?;
    crate::routed::wait_routed(&lab, judged)?;
    let is_routed = || {
        lab.netctl("n2", &["status"])
            .is_ok_and(|it| it.contains("routed to 1 of 1"))
    };
    wait::until(super::REPLACED, "status names the path", is_routed)?;
    lab.netctl("n1", &["cluster", "update", "--routed=false"])?;
    wait::until(super::REPLACED, "the setting is off", || !is_routed())?;
    judged()?;
    running.wait_for_more(20)?;
    running.stop_without_errors()?;
    lab.down()
}

#[test]
fn policy_holds_for_connections_that_ebpf_masquerades() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::up(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("natpolicy"), 1)
    })?;
    lab.set_args("n1", &["--masquerade=ebpf"]);
    lab.start_all()?;
    lab.form(1)?;
    lab.serve_in("client", "client", "elsewhere")?;
    let server = SocketAddr::new(lab.underlay().client()[0], 8080);
    lab.netctl("n1", &["network", "create", "plain"])?;
    lab.serve_web(1, &["--network=plain", "--allow-to=none"])?;
    let tasks = netns::all()?.into_iter();
    let task = tasks
        .into_iter()
        .find(|it| it.starts_with(&lab.namespace("n1-")))
        .context("a task")?;
    let ask = || netns::inside(&task, || probe::ask(Transport::Tcp, server));
    ask()?.refused()?;
    lab.netctl(
        "n1",
        &[
            "service",
            "update",
            "--allow-to-rm=none",
            &format!("--allow-to-add={server}"),
            "web",
        ],
    )?;
    wait::until(super::REPLACED, "the server sees the node's port", || {
        ask()
            .and_then(probe::Outcome::answered)
            .is_ok_and(|(it, _)| it.client.port() > 61_000)
    })?;
    lab.down()
}

#[test]
fn a_stack_of_dockers_client_keeps_its_paths_and_its_lists() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    crate::clients::run_in_lab(crate::docker::nodes("polstack", 1)?, "policy")
}
