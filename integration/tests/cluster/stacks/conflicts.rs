//! Deploys that meet other deploys, earlier options of a volume, and files that were written for one machine.

use anyhow::{Context as _, Result};
use integration::can_make_labs;

use super::run;
use crate::cluster::{alone, node_with};

/// The first deploy waits for its migration, which waits for the file `go`.
const TWO_DEPLOYS: &str = r#"
    cat >compose.yaml <<'END'
services:
  migrate:
    image: web:1
    command: sh -c 'echo begin $V >>/gate/events; until [ -e /gate/go ]; do sleep 0.1; done; echo end $V >>/gate/events'
    stop_signal: SIGKILL
    volumes: ['./gate:/gate']
  app:
    image: web:1
    stop_signal: SIGKILL
    environment: {V: '$V', PASSWORD: 'secret-$V'}
    labels: {login: '${LOGIN:-none}'}
    depends_on: {migrate: {condition: service_completed_successfully}}
END
    V=1 $netctl stack deploy s >first 2>&1 & first=$!
    soon grep -q 'begin 1' gate/events
    netctl stack history s | has "process $first"
    export V=2; (WITHIN=500ms; not deploy); has 'take over with --force' <err
    $netctl stack deploy s >second 2>&1 & second=$!
    soon grep -q 'is being deployed by' second
    touch gate/go; wait $first; wait $second
    test "$(echo $(cat gate/events))" = 'begin 1 end 1 begin 2 end 2'

    export V=3; LOGIN=secret-word $netctl stack diff s >plan; has 'login: changed' <plan
    has 'Environment[PASSWORD]: changed' <plan; not grep secret plan
    netctl stack diff --show-values s | has secret-3
    rm gate/go; $netctl stack deploy s >first 2>&1 & first=$!
    soon grep -q 'begin 3' gate/events; kill -9 $first; touch gate/go
    deploy --force; netctl stack history s | not has 'under way'
    netctl stack rm s
"#;

const FOR_COMPOSE: &str = r#"
    mkdir one two; cat >compose.yaml <<'END'
services:
  seed: {image: 'web:1', command: sh -c 'echo seeded >>/data/log; sleep 1.1', volumes: ['./data:/data']}
  web:
    image: web:1
    stop_signal: SIGKILL
    healthcheck: {test: wget -qO- web:8080, interval: 100ms}
    networks: {fixed: {ipv4_address: 10.77.0.9}}
    volumes: ['disk:/disk']
networks: {fixed: {ipam: {config: [{subnet: 10.77.0.0/24}]}}}
volumes: {disk: {driver_opts: {type: none, o: bind, device: '$PWD/$DISK'}}}
END
    export DISK=one; deploy
    netctl exec $(netctl service ps -q s_web) ip address | has 10.77.0.9/
    echo 'services: {web: {image: "web:1", stop_signal: SIGKILL, networks: [fixed]}}
networks: {fixed: {}}' >more.yaml
    docker stack deploy --detach=true --resolve-image never -c more.yaml s 2>&1 | has 'has the fixed address 10.77.0.9'
    is_done() { netctl service ps s_seed | grep -qi complete; }; soon is_done
    export DISK=two; not deploy; has 'volume s_disk exists on n1 with other options' <err
    echo 'services: {quits: {image: "web:1", command: "true", ports: ["8098:80"]}}' >more.yaml
    not deploy quits -f compose.yaml -f more.yaml; has 'although it has ports' <err
    test $(netctl service ps -q s_seed | wc -l) = 1; test "$(cat data/log)" = seeded
    netctl stack rm s
"#;

/// Neither `image prune` nor an image without the volume keeps a rollback from finding the rows.
const OTHER_IMAGE: &str = r#"
    tar -xOf web.tar layer.tar | netctl image import --change 'VOLUME /data' - db:1
    release() { echo "services: {db: {image: '$1', command: sh -c 'mkdir -p /data; echo row >>/data/rows; sleep 1d', stop_signal: SIGKILL}}" >compose.yaml; deploy; }
    mkdir -p covered/data; touch covered/data/code; tar -xOf web.tar layer.tar >covered.tar; tar -C covered -rf covered.tar data
    netctl image import covered.tar db:0
    release db:1; release web:1; release db:0; has 'started without volume s_db_data_' <err
    netctl service scale s_db=0; netctl image prune --all
    netctl stack rollback s
    test $(netctl exec $(netctl service ps -q s_db | head -n 1) grep -c row /data/rows) = 3
    docker run --rm -v $(netctl volume ls -q | grep s_db_data):/data web:1 true 2>&1 | has 'service s_db writes volume'
    netctl stack rm s
"#;

/// A replica has an inner volume of its own, and the only task has the outer one's directory.
const INNER_VOLUME: &str = r#"
    tar -xOf web.tar layer.tar | netctl image import --change 'VOLUME data' --change 'VOLUME /data/db' - db:2
    cat >compose.yaml <<'END'
services:
  named: &db {image: 'db:2', command: sh -c 'echo row >>/data/db/rows; sleep 1d', stop_signal: SIGKILL, volumes: ['data:/data'], ports: ['8099:80']}
  unnamed: {<<: *db, volumes: [], ports: []}
volumes: {data: {}}
END
    deploy; not netctl service scale s_named=2 2>err; has '[forked-data]' <err
    netctl service update --label-add netd.scope=node --replicas 2 s_named; netctl service scale s_unnamed=2
    netctl service update --detach --force --publish-add published=8099,target=80,from=192.0.2.0/24 --label-rm netd.scope --replicas 1 s_named
    netctl service update --detach --force --replicas 1 s_unnamed
    has_both() { test "$(cat n1/volumes/$1/_data/db/rows | wc -l)" -ge 2; }
    soon has_both s_data; soon has_both $(netctl volume ls --format '{{.Name}} {{.Owner}}' | awk '/^s_unnamed.* n1/ {print $1}')
    docker service create --no-resolve-image -d --name reader --stop-signal KILL --mount src=s_data,dst=/data,ro db:2 sh -c 'cat /data/db/rows; sleep 1d'
    reads() { netctl service logs reader | grep -qw row; }; soon reads; netctl service rm reader
    deploy; netctl service inspect --format json s_named | has 192.0.2.0/24
    docker run --rm -v s_data:/data:ro db:2 grep -q row /data/db/rows
    sed -i 's/^  named:/  renamed:/' compose.yaml
    deploy --prune; netctl service inspect --format json s_renamed | has 192.0.2.0/24
    not deploy -f missing.yaml; netctl stack rollback s; netctl service inspect s_renamed
    netctl stack rm s
"#;

/// Files that only the node sees: a job's input, and a directory that has gone.
const ON_THE_NODE: &str = r#"
    mkdir steps; echo 1 >steps/1; cat >compose.yaml <<'END'
services:
  migrate: {image: 'web:1', command: sh -c 'cat /steps/* >/state/done', volumes: ['./steps:/steps', './state:/state']}
  db:
    image: web:1
    command: sh -c 'trap "sleep 1; touch /state/ended; exit" TERM; sleep 1d & wait'
    volumes: ['./state:/state']
    scale: ${SCALE:-1}
    depends_on: {migrate: {condition: service_completed_successfully}}
END
    deploy; echo 2 >steps/2; deploy; test "$(echo $(cat state/done))" = '1 2'
    echo 'services: {migrate: {command: [sh, -c, "trap : TERM; touch /state/begun; sleep 1d & wait; exit 0"]}}' >more.yaml
    deploy -f compose.yaml -f more.yaml & deploying=$!
    soon test -e state/begun; docker stop $(docker ps -q --filter name=s_migrate); not wait $deploying
    export SCALE=0; deploy; test -e state/ended
    mv state elsewhere; netctl service update --detach --replicas 1 s_db
    waits() { netctl service ps --no-trunc s_db | grep -q 'state is missing'; }; soon waits
    test ! -e state; mv elsewhere state; netctl service scale s_db=1; netctl stack rm s
"#;

/// Only a directory outside of `/run` ties its service, so this one is not among the lab's files.
const ABSOLUTE_PATH: &str = r#"
    rows=$(mktemp -d -p /var/tmp); trap 'rm -r $rows' EXIT
    netctl service create --name wiki --stop-signal KILL --mount type=bind,src=$rows,dst=/rows \
        --mount type=bind,src=$PWD,dst=/lab --image web:1
    is_tied() { test "$(netctl service inspect --format '{{range .Ties}}{{.Target}} {{.Node}}{{end}}' wiki)" = '/rows n1'; }
    soon is_tied
    not docker service scale -d wiki=2 2>err; has '[forked-data]' <err
    not docker node update --availability drain n1 2>err; has 'cannot leave (wiki)' <err
    netctl service rm wiki
"#;

#[test]
fn a_deploy_that_succeeds_has_deployed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = node_with("conflicts", &[])?;
    run(&lab, TWO_DEPLOYS).context("two deploys")?;
    run(&lab, FOR_COMPOSE).context("a file for Compose")?;
    run(&lab, OTHER_IMAGE).context("another image")?;
    run(&lab, INNER_VOLUME).context("an inner volume")?;
    run(&lab, ON_THE_NODE).context("files of the node")?;
    run(&lab, ABSOLUTE_PATH).context("an absolute path")?;
    lab.down()
}
