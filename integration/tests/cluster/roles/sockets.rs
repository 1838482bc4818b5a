//! Tasks on a worker that read the cluster through a socket of their own.

use anyhow::{Context as _, Result, ensure};
use integration::lab::Lab;
use integration::{can_make_labs, clients, image};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use super::{pair, run, write_certificates};

/// Shell functions for Traefik on the worker, which runs without root.
const PROXY: &str = r#"
    worker() { DOCKER_HOST=unix://$WORKER docker "$@"; }
    page() { test "$(ip netns exec $CLIENT curl -s -m 2 -H "Host: $1" $NODE)" = 'from an image'; }
    proxy() { worker ps -q -f name=traefik; }
    "#;

#[test]
fn traefik_on_a_worker_discovers_services_through_restarts() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let Some(traefik) = clients::from_conda("traefik") else {
        integration::report_skip("needs Traefik, which setup takes from conda-forge by micromamba");
        return Ok(());
    };
    let directory = tempfile::tempdir()?;
    write_certificates(directory.path(), &[])?;
    let certificates = directory.path().display();
    let options = format!("--api-address 0.0.0.0:2380 --api-tls {certificates}");
    let mut lab = pair("scoped", ["--api-address 0.0.0.0:2380", &options])?;
    image::write_program("traefik:3", &lab.file("traefik.tar"), &traefik)?;
    let functions = format!("WORKER={}{PROXY}", lab.socket("n2").display());
    let run = |lab: &Lab, script: &str| run(lab, &[&functions, script].concat());

    let answer = ask_as_worker(&lab, "GET /services")?;
    ensure!(answer.contains("the node runs no task with"), "{answer}");
    let script = r#"
        fails 'only value is .discover' docker service create -d --label netd.api=admin web:1
        fails 'only value is .discover' docker service create -d --container-label netd.api= web:1
        fails 'with an image' netctl service create --on-host --name host --label netd.api=discover -- true
        worker load -q -i traefik.tar; docker network create -d overlay app
        docker service create -d --name web --stop-signal KILL --network app --constraint node.role==manager -e A=spec-env \
            --label 'traefik.http.routers.web.rule=Host(`web.test`)' --label traefik.http.services.web.loadbalancer.server.port=8080 web:1
        docker service create -d --no-resolve-image --name traefik --label netd.api=discover --constraint node.role==worker --user 1000 \
            --publish 80:8000 --network app --stop-signal KILL traefik:3 sh -c 'exec traefik --entrypoints.web.address=:8000 \
            --providers.swarm.endpoint=$DOCKER_HOST --providers.swarm.refreshSeconds=1 --providers.swarm.network=app'
        soon page web.test; proxy >before
        fails 'Read-only' worker exec -u 0 $(proxy) rm /run/netd-api/docker.sock
        socket=$(ls n2/api/*/docker.sock); test $(stat -c %a n2/api) = 700
        curl -s --unix-socket $socket http://netd/services >answer; grep -q web.test answer; not grep spec-env answer
        status 403 curl --unix-socket $socket -X DELETE http://netd/services/web
        status 403 curl --unix-socket $socket http://netd/netd/v1/cluster/tokens
        netctl token create remote --role read >remote.token; netctl token create proxy --role discover >proxy.token
        plain() { status $1 ip netns exec $CLIENT curl -H "Authorization: Bearer $2" $NODE:2380/services; }
        plain 401 ''; plain 403 $(cat remote.token); plain 200 $(cat proxy.token); grep -q 'in clear text' n1*.log
        "#;
    run(&lab, script)?;
    let answer = ask_as_worker(&lab, "GET /services")?;
    ensure!(answer.contains("web.test"), "{answer}");
    let script = format!(
        r#"ask="n2 curl --cacert {certificates}/ca.pem https://localhost:2380/netd/v1/flows"
        status 401 $ask; status 200 $ask -H "Authorization: Bearer $(cat remote.token)"; not grep -q 'in clear text' n2*.log
        flows="$netctl --host https://localhost:2380 flow ls"; token=NETD_TOKEN=$(cat remote.token)
        fails 'unknown CA' n2 env $token $flows; n2 env $token NETD_CACERT={certificates}/ca.pem $flows"#
    );
    run(&lab, &script)?;

    for node in ["n2", "n1"] {
        lab.kill(node)?;
        lab.start(node)?;
    }
    let script = r#"
        soon docker service update -d --label-add 'traefik.http.routers.web.rule=Host(`new.test`)' web
        soon page new.test; test $(proxy) = $(cat before)

        has_socket() { worker exec $(proxy) sh -c 'test -S /run/netd-api/docker.sock -a -n "$DOCKER_HOST" && echo yes || echo no' | grep -q $1; }
        docker service update -d --label-rm netd.api traefik; soon has_socket no
        docker service update -d --label-add netd.api=discover traefik; soon has_socket yes
        docker service update -d --label-rm netd.api traefik; soon has_socket no
        "#;
    run(&lab, script)?;
    let answer = ask_as_worker(&lab, "GET /services")?;
    ensure!(answer.contains("the node runs no task with"), "{answer}");
    lab.down()
}

/// The manager's answer to a request with the worker's certificate.
fn ask_as_worker(lab: &Lab, call: &str) -> Result<String> {
    let tls = super::super::trust::credentials(lab, "n2")?;
    let manager = format!("{}:2377", lab.vtep("n1")?);
    let ask = async {
        let tunnel = rpc::open_api(&manager, &tls).await?;
        let (mut near, far) = duplex(1 << 16);
        tokio::spawn(tunnel.join(far));
        let request = format!("{call} HTTP/1.0\r\n\r\n");
        near.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        near.read_to_string(&mut answer).await?;
        anyhow::Ok(answer)
    };
    integration::netns::inside(&lab.namespace("n2"), || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(ask)
    })?
    .context("ask as the worker")
}
