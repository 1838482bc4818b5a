//! The stop of all tasks and containers before a power-off.

use anyhow::{Result, ensure};
use integration::{binaries, can_make_labs};

use super::{alone, node_with, run_in};

#[test]
fn a_shutdown_gives_each_container_its_signal_and_keeps_restart_policies() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = node_with("poweroff", &[])?;
    let shutdown = format!(
        "{} shutdown --socket $NETCTL_SOCKET --state-dir n1; cat data/task data/box | xargs",
        binaries::find("netd")?.display()
    );
    let script = r#"
        mkdir data
        echo 'trap "echo saved >>/data/$1; exit" $2; echo up >>/data/$1; sleep 1000 & wait' >data/db
        data=type=bind,source=$PWD/data,target=/data
        netctl service create --detach --name db --label netd.deregister-delay=200ms --restart-delay 0s --stop-signal USR1 --mount $data --image web:1 sh /data/db task USR1 >&2
        netctl run -d --name box --restart unless-stopped --stop-signal USR2 --mount $data web:1 sh /data/db box USR2 >&2
        soon test -s data/task -a -s data/box
        "#;
    let output = run_in(&lab, &format!("{script}{shutdown}"))?;
    ensure!(output == "up saved up saved\n", "{output}");

    lab.start("n1")?;
    let script = r#"
        are_back() { [ "$(cat data/task data/box | wc -l)" = 6 ]; }
        soon are_back
        "#;
    run_in(&lab, script)?;
    lab.kill("n1")?;
    let output = run_in(&lab, &shutdown)?;
    ensure!(
        output == "up saved up saved up saved up saved\n",
        "{output}"
    );
    lab.down()
}
