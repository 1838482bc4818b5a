//! Tools for Docker Swarm with netd.

use anyhow::{Context as _, Result, ensure};
use integration::{can_make_labs, clients, image};
use serde_json::Value;

use super::docker::{nodes, run};
use super::dockerd::ask;

/// A request, and fields of its answer.
type Answer = (&'static str, &'static [&'static str]);

/// What tools ask for, and the fields that they read of the first object, with `$` for the service's ID. Each tool's requests are in
/// its order.
const READ: &[(&str, &[Answer])] = &[
    (
        "Traefik",
        &[
            ("GET /version", &["/ApiVersion"]),
            (
                "GET /services",
                &["/0/Spec/Labels/kind", "/0/Endpoint/VirtualIPs/0/Addr"],
            ),
            (
                r#"GET /networks?filters={"scope":{"swarm":true}}"#,
                &["/0/Id", "/0/Name"],
            ),
            (
                r#"GET /tasks?filters={"service":{"$":true},"desired-state":{"running":true}}"#,
                &[
                    "/0/NodeID",
                    "/0/Slot",
                    "/0/Status/ContainerStatus/ContainerID",
                    "/0/NetworksAttachments/0/Network/ID",
                    "/0/NetworksAttachments/0/Addresses/0",
                ],
            ),
        ],
    ),
    (
        "caddy-docker-proxy",
        &[
            ("GET /info", &["/Swarm/ControlAvailable"]),
            ("GET /configs", &["/0/Spec/Data", "/0/Spec/Labels"]),
            ("GET /networks/app", &["/Id", "/Scope", "/Ingress"]),
        ],
    ),
    (
        "Prometheus",
        &[
            (
                "GET /nodes",
                &[
                    "/0/Status/Addr",
                    "/0/Status/State",
                    "/0/Description/Hostname",
                    "/0/Description/Engine/EngineVersion",
                    "/0/ManagerStatus/Leader",
                ],
            ),
            (
                "GET /services",
                &[
                    "/0/Endpoint/Ports/0/PublishMode",
                    "/0/Spec/TaskTemplate/ContainerSpec/Image",
                    "/0/Spec/Mode/Replicated/Replicas",
                ],
            ),
        ],
    ),
    (
        "Dokploy",
        &[(
            r#"GET /containers/json?filters={"label":["com.docker.swarm.service.name=web"],"status":["running"]}"#,
            &["/0/Id", "/0/Names/0", "/0/Labels/com.docker.swarm.task.id"],
        )],
    ),
    (
        "Portainer",
        &[
            (
                "GET /info",
                &["/Swarm/NodeID", "/Swarm/Cluster/ID", "/NCPU"],
            ),
            ("GET /services/$", &["/Version/Index", "/Spec/Name"]),
            (
                "GET /system/df",
                &["/Images/0/Size", "/Containers/0/Id", "/LayersSize"],
            ),
        ],
    ),
];

#[test]
fn tools_find_the_fields_that_they_read() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("tools", 1)?;
    let script = r#"
        docker load -q -i web.tar >/dev/null; docker swarm init >/dev/null; docker network create -d overlay app >/dev/null
        echo text | docker config create settings - >/dev/null
        docker service create -q --name web --label kind=page --network app --publish 8080:8080 --stop-grace-period 0s web:1
        "#;
    let service = run(&lab, script)?;
    let socket = lab.socket("n1");
    for (tool, requests) in READ {
        for (request, fields) in *requests {
            let request = request.replace('$', service.trim());
            let (status, answer) = ask(&socket, &request)?;
            ensure!(status == 200, "{tool}: {request}: {status} {answer}");
            for field in *fields {
                let value = answer.pointer(field).unwrap_or(&Value::Null);
                let is_there = !value.is_null() && value != "";
                ensure!(is_there, "{tool}: {request}: no {field} in {answer}");
            }
        }
    }
    // Tools look up the networks of tasks by this.
    let (_, network) = ask(&socket, "GET /networks/app")?;
    let (_, tasks) = ask(&socket, "GET /tasks")?;
    let attachments = tasks[0]["NetworksAttachments"].as_array();
    let mut attachments = attachments.context("attachments")?.iter();
    ensure!(
        attachments.any(|it| it["Network"]["ID"] == network["Id"]),
        "{tasks}"
    );
    lab.down()
}

#[test]
fn traefik_follows_services_through_a_restart_of_netd() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let Some(traefik) = clients::from_conda("traefik") else {
        integration::report_skip("needs Traefik, which setup takes from conda-forge by micromamba");
        return Ok(());
    };
    let mut lab = nodes("traefik", 2)?;
    image::write_program("traefik:3", &lab.file("traefik.tar"), &traefik)?;
    let script = r#"
        docker swarm init >/dev/null; address=$(docker info --format '{{(index .Swarm.RemoteManagers 0).Addr}}')
        docker2 swarm join --token $(docker swarm join-token -q worker) $address >/dev/null
        docker load -q -i web.tar; docker load -q -i traefik.tar; docker network create -d overlay app >/dev/null
        docker service create -q --name web --replicas 2 --stop-signal KILL --network app --label 'traefik.http.routers.web.rule=Host(`web.test`)' \
            --label traefik.http.services.web.loadbalancer.server.port=8080 web:1 >/dev/null
        docker service create -q --name traefik --constraint node.role==manager --publish 80:80 --network app \
            --mount type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock traefik:3 traefik --entrypoints.web.address=:80 \
            --providers.swarm.endpoint=unix:///var/run/docker.sock --providers.swarm.refreshSeconds=1 --providers.swarm.network=app >/dev/null
        docker node inspect --format '{{.Status.Addr}}' n2
        "#;
    let output = run(&lab, script)?;
    let address = output.lines().last().context("the address of n2")?;
    let client = lab.namespace("client");
    let expect_page = |host: &str| {
        let request = format!(
            "for i in $(seq 200); do wget -q -O- --header 'Host: {host}' http://{address}/ && exit; sleep 0.2; done; exit 1"
        );
        let page = integration::command::run_inside(&client, "sh", &["-c", &request])?;
        ensure!(page == "from an image\n", "{page}");
        Ok(())
    };
    expect_page("web.test")?;

    let proxy = "docker ps -q -f name=traefik";
    let before = run(&lab, proxy)?;
    lab.kill("n1")?;
    lab.start("n1")?;
    let update = "docker service update -d --force --label-add 'traefik.http.routers.web.rule=Host(`new.test`)' web";
    run(
        &lab,
        &format!("for i in $(seq 50); do {update} && exit; sleep 0.2; done; exit 1"),
    )?;
    expect_page("new.test")?;
    ensure!(run(&lab, proxy)? == before, "Traefik was replaced");
    lab.down()
}

/// Neither Debian nor conda-forge has BuildKit: its static `buildkitd` and `buildctl` have to be in `PATH`.
#[test]
fn buildx_builds_an_image_with_its_container_driver() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let find = "{ command -v buildkitd && command -v buildctl; } >/dev/null && command -v runc";
    let Ok(runc) = integration::command::run("sh", &["-c", find]) else {
        integration::report_skip("needs buildkitd, buildctl and runc");
        return Ok(());
    };
    let Some(buildx) = clients::from_conda("docker-buildx") else {
        integration::report_skip("needs buildx, which setup takes from conda-forge by micromamba");
        return Ok(());
    };
    let lab = nodes("buildx", 1)?;
    image::write_program("runc:1", &lab.file("runc.tar"), runc.trim().as_ref())?;
    let script = r#"
        set -e
        docker load -q -i runc.tar >&2; docker create --name parts runc:1 >&2
        for program in buildkitd buildctl; do docker cp -L $(command -v $program) parts:/bin; done
        # buildx tries to pull it first.
        builder=localhost:1/buildkit:1
        docker commit -c 'ENTRYPOINT ["buildkitd"]' -c 'CMD []' -c 'ENV TMPDIR=/' parts $builder >&2; docker rm parts >&2
        mkdir context; cp $(command -v busybox) context
        printf '%s\n' 'FROM scratch' 'COPY busybox /' 'RUN ["/busybox", "sh", "-c", "echo built >/note"]' >context/Dockerfile
        docker buildx create --use --driver docker-container --driver-opt image=$builder >&2
        docker buildx build --load --tag app:1 context
        docker run --rm app:1 /busybox cat /note
        docker buildx rm; docker ps -aq; docker volume ls -q
        "#;
    let plugin = format!(
        "mkdir -p docker/cli-plugins; ln -s $(command -v {}) docker/cli-plugins",
        buildx.display()
    );
    let output = run(&lab, &(plugin + script))?;
    ensure!(output == "built\n", "{output}");
    lab.down()
}
