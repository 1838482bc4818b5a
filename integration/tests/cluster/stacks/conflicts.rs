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

    export V=3; netctl stack diff s >plan; has 'Environment[PASSWORD]: changed' <plan; not grep secret plan
    netctl stack diff --show-values s | has secret-3
    rm gate/go; $netctl stack deploy s >first 2>&1 & first=$!
    soon grep -q 'begin 3' gate/events; kill -9 $first; touch gate/go
    deploy --force; netctl stack history s | has 'No deploy is under way'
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
    is_done() { netctl service ps s_seed | grep -qi complete; }; soon is_done
    export DISK=two; not deploy; has 'volume s_disk exists on n1 with other options' <err
    test $(netctl service ps -q s_seed | wc -l) = 1; test "$(cat data/log)" = seeded
    netctl stack rm s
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
    lab.down()
}
