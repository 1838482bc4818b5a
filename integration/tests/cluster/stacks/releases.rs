//! The life of a stack: order, changes, failures, rollback and removal.

use anyhow::{Context as _, Result};
use integration::can_make_labs;

use super::run;
use crate::cluster::{alone, node_with};

/// Each task notes its progress in the file `events` of the node.
const FIRST: &str = r#"
    mkdir shared; echo one >key; echo RELEASE=1 >.env
    cat >compose.yaml <<'END'
x-base: &base
  image: web:1
  stop_signal: SIGKILL
  volumes: ['${PWD}/shared:/shared']
services:
  db:
    <<: *base
    restart: always
    command: sh -c 'sleep 0.5; echo db >>/shared/events; touch /ready; exec sleep 1d'
    healthcheck: {test: [CMD, test, -e, /ready], interval: 100ms, retries: 600}
  migrate:
    <<: *base
    restart: "no"
    command: sh -c 'if [ -e /shared/broken ]; then printf "no such table\033[2J\n"; exit 3; fi; echo migrate >>/shared/events; while [ -e /shared/slow ]; do sleep 0.1; done'
    depends_on: {db: {condition: service_healthy}}
  app:
    <<: *base
    restart: always
    command: sh -c 'echo app-$RELEASE-$$(cat /run/secrets/key) | tee -a /shared/events; ${END:-exec sleep 1d}'
    secrets: [key]
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {key: {file: ./key}}
END
    netctl stack diff s | has 'create service s_app'
    test -z "$(netctl stack ls -q)"
    deploy
    test "$(echo $(cat shared/events))" = 'db migrate app-1-one'
    netctl stack logs s | has 'app-1-one'
    test -z "$(netctl stack logs s db)"

    before=$(tasks)
    netctl stack diff --exit-code s
    deploy --format json; has '"Changes":[]' <out
    test "$(tasks)" = "$before"
"#;

const ROTATION: &str = r#"
    : >shared/events; old=$(netctl secret ls -q); echo two >key
    netctl stack diff --exit-code s >plan || code=$?; test "$code" = 3
    has 'rotate secret' <plan; has 'update service s_app' <plan; not has s_db <plan; not has two <plan
    deploy
    test "$(echo $(cat shared/events))" = 'migrate app-1-two'
    test "$(netctl secret ls -q | wc -l)" = 1; test "$(netctl secret ls -q)" != "$old"

    netctl stack rollback --timeout 60s s
    test "$(tail -n 1 shared/events)" = app-1-one
    test "$(netctl secret ls -q | wc -l)" = 1
    echo one >key
"#;

const FAILURES: &str = r#"
    : >shared/events; echo RELEASE=2 >.env; touch shared/broken
    not deploy
    has 's_migrate has failed' <err; has 'no such table\u{1b}[2J' <err
    sed -n '/^Changed so far/,/^Not deployed/p' err | has s_migrate
    sed -n '/^Not deployed/,$p' err | has s_app
    test ! -s shared/events
    mv shared/broken shared/slow
    env --default-signal=INT $netctl stack deploy s 2>err & soon test -s shared/events
    kill -INT $!; not wait $!; has interrupted <err
    netctl stack diff s | not has s_migrate
    rm shared/slow; deploy
    test "$(echo $(uniq shared/events))" = 'migrate app-2-one'

    export RELEASE=3 END='exit 7'; not deploy; unset RELEASE END
    has 'update of s_app has failed' <err; has '  app-3-one' <err; has 'netctl stack rollback s' <err
    netctl stack rollback --timeout 60s s
    test "$(tail -n 1 shared/events)" = app-2-one
    export RELEASE=3 END='exit 7'; not deploy --rollback-on-failure; unset RELEASE END
    netctl stack history s | grep '^[0-9]* \* .* good'
    has 'The stack is rolled back' <err; test "$(tail -n 1 shared/events)" = app-2-one

    before=$(tasks)
    echo 'services: {new: {image: "web:1"}, app: {networks: [n]}}
networks: {n: {external: true}}' >more.yaml
    not deploy -f compose.yaml -f more.yaml; has 'external network n does not exist' <err
    echo 'services: {new: {image: "web:1"}, app: {image: "No Name"}}' >more.yaml
    not deploy --rollback-on-failure -f compose.yaml -f more.yaml; has 'No Name' <err
    test "$(tasks)" = "$before"
"#;

const PARTS: &str = r#"
    echo 'services: {far: {image: "web:1", deploy: {placement: {constraints: [node.hostname==far]}}}}' >more.yaml
    not netctl stack deploy s far -f compose.yaml -f - <more.yaml 2>err; has 'no node meets the constraints of s_far' <err
    echo 'services: {far: {image: "web:1", deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}, stop_signal: SIGKILL}}' >more.yaml
    not netctl stack deploy s far -f compose.yaml -f - --timeout 2s <more.yaml 2>err
    has 'not done after 2s' <err; has 'no suitable node' <err

    : >shared/events; export RELEASE=4
    echo 'services: {once: {image: "web:1", command: "true", restart: "no"}}' >more.yaml
    deploy once -f compose.yaml -f more.yaml; unset RELEASE
    deploy once -f compose.yaml -f more.yaml; has 's_once has exited with 0' <err
    sed -i 's/restart: "no"/restart: on-failure, healthcheck: {test: "false"}/' more.yaml
    not deploy once -f compose.yaml -f more.yaml; has 'or a health check' <err
    test ! -s shared/events
    netctl stack services s | has s_far
    deploy --prune; has 'removed service s_far' <out; has 'removed service s_once' <out

    : >shared/events; echo 'services: {db: {environment: [NEW=1]}}' >more.yaml
    deploy db -f compose.yaml -f more.yaml; has 's_migrate is not selected' <err
    deploy -f compose.yaml -f more.yaml; test "$(echo $(cat shared/events))" = 'db migrate'
"#;

const REMOVAL: &str = r#"
    docker stack ls --format '{{.Name}} {{.Services}}' | has 's 3'
    netctl stack rm s 2>&1 | has 'volumes stay'
    test -z "$(netctl task ls -q)$(netctl secret ls -q)$(netctl stack ls -q)"
    not netctl stack ps s
    deploy db
    docker stack rm s
    not netctl service inspect s_db

    echo 'services: {web: {image: "web:1", stop_signal: SIGKILL}}' >more.yaml
    docker stack deploy --detach=true -c more.yaml other
    netctl stack services other | has other_web
    netctl stack rm other
    NETCTL_SOCKET=/nowhere $netctl stack config s | has 'app-2-'
"#;

#[test]
fn a_stack_is_released_repeated_rolled_back_and_removed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = node_with("release", &[])?;
    run(&lab, FIRST).context("first deploy")?;
    run(&lab, ROTATION).context("rotation")?;
    run(&lab, FAILURES).context("failures")?;
    run(&lab, PARTS).context("single services")?;
    run(&lab, REMOVAL).context("removal")?;
    lab.down()
}
