//! Files that were written for Compose on one machine, in a cluster of two.

use anyhow::{Context as _, Result};
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, command, image, report_skip, shop};

use super::run;
use crate::cluster::alone;

/// Without the shared volume, the scheduler would spread `reader` over both nodes.
const MEANINGS: &str = r#"
    netctl image load web.tar; mkdir site; echo page >site/index.html
    cat >compose.yaml <<'END'
x-base: &base {image: 'web:1', stop_signal: SIGKILL, restart: always}
services:
  web:
    <<: *base
    container_name: front
    ports: ['127.0.0.1:8081:8080', '8082:8080']
    volumes: ['./site:/www:ro']
  writer:
    <<: *base
    command: sh -c 'echo shared >/data/file; exec sleep 1d'
    volumes: ['files:/data']
    deploy: {placement: {constraints: [node.hostname==n2]}}
  reader:
    <<: *base
    command: sh -c 'until [ -s /data/file ] && wget -O /page front:8080; do sleep 0.1; done; echo $$(cat /data/file /page); exec sleep 1d'
    volumes: ['files:/data']
    depends_on: [web, writer]
volumes: {files: {}}
END
    deploy
    has_read() { netctl stack logs s reader 2>/dev/null | grep -q '@n2  | shared page'; }; soon has_read
    get() { nsenter --net=/run/netns/$1 curl -sf --max-time 2 $2; }
    soon get $CLIENT $NODE:8082; soon get ${CLIENT%client}n1 127.0.0.1:8081
    not get $CLIENT $NODE:8081

    echo other >site/index.html; deploy; not has s_writer <out
    is_new() { test "$(get $CLIENT $NODE:8082)" = other; }; soon is_new
    netctl stack rm s; netctl volume ls | has s_files
"#;

const BUILD: &str = r#"
    mkdir app; echo one >app/a; echo one >app/b; echo b >app/.dockerignore
    printf '%s\n' 'FROM web:1' 'COPY . /app' 'CMD echo $(ls -A /app) $(cat /app/a); exec sleep 1d' >Dockerfile
    echo 'services:
      app: {build: {context: app, dockerfile: ../Dockerfile}, image: "localhost:1/app", pull_policy: build, stop_signal: SIGKILL}
      worker: {image: "localhost:1/app", stop_signal: SIGKILL}' >compose.yaml
    netctl stack diff s | has 'create service s_app'
    deploy; netctl stack logs s | has '| .dockerignore a one'
    echo two >app/b; touch app/a; deploy --build; test ! -s out
    echo two >app/a; deploy --build; netctl stack logs s worker | has 'a two'
    netctl image prune; netctl stack rollback s; deploy --no-build; test ! -s out; has 'is older than' <err
    netctl stack rm s
"#;

#[test]
fn names_ports_volumes_and_builds_keep_their_meaning() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("compose"), 2)
    })?;
    image::write("web:1", &lab.file("web.tar"))?;
    run(&lab, MEANINGS)?;
    if command::run("buildah", &["--version"]).is_ok() {
        run(&lab, BUILD).context("build")?;
    } else {
        report_skip("needs buildah");
    }

    shop::prepare(&lab, "n1")?;
    let example = format!(
        r#"cd shop; deploy; not grep warning err
        get() {{ nsenter --net=/run/netns/$CLIENT curl -sf --max-time 10 "$@"; }}
        soon get {url}/
        get -X POST {url}/buy/pears | has 'pears 9'"#,
        url = shop::url(&lab, "n2")?
    );
    run(&lab, &example).context("the example")?;
    lab.down()
}
