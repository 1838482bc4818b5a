//! Containers and their host: reboots, mounts and the system's log.

use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use integration::process::{self, Process};
use integration::{can_make_labs, netns};

use super::{REPLACED, alone, node_with, run_in, shared_node};

#[test]
fn containers_follow_their_restart_policy_when_all_processes_were_lost() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = node_with("reboot", &[])?;
    let script = r#"
        for policy in no always unless-stopped; do
            netctl run -d --name $policy --restart $policy web:1 sh -c 'echo up >>/boots; exec sleep 1000' >&2
            netctl run -d --name stopped-$policy --restart $policy web:1 >&2
            netctl container stop -t 0 stopped-$policy >&2
        done
        "#;
    run_in(&lab, script)?;
    lab.kill("n1")?;
    // The shims, which take their containers along.
    let shims = process::inside(&lab.namespace("n1"))?;
    ensure!(shims.len() >= 3, "{shims:?}");
    shims.iter().for_each(Process::kill);
    lab.start("n1")?;
    let script = r#"
        has_restarted() { [ "$(netctl exec $1 cat /boots | wc -l)" = 2 ]; }
        soon has_restarted always
        soon has_restarted unless-stopped
        soon netctl exec stopped-always true
        netctl container ls --format '{{.Name}}' | sort | xargs
        "#;
    let output = run_in(&lab, script)?;
    ensure!(
        output == "always stopped-always unless-stopped\n",
        "{output}"
    );
    lab.down()
}

#[test]
fn later_mounts_of_the_host_reach_a_container_by_propagation_only() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = shared_node()?;
    let script = r#"
        mkdir shared; mount -t tmpfs shared shared; trap 'umount --recursive --lazy shared' EXIT
        mount --make-shared shared; mkdir shared/later
        netctl run -d --name slave --mount type=bind,source=$PWD/shared,target=/slave,bind-propagation=rslave \
            --mount type=bind,source=$PWD/shared,target=/private web:1 >&2
        mount -t tmpfs later shared/later; touch shared/later/file
        netctl exec slave find /slave /private -name file
        netctl container rm --force slave >&2
        "#;
    let output = run_in(&lab, script)?;
    ensure!(output == "/slave/later/file\n", "{output}");
    lab.release()
}

#[test]
fn lines_of_a_container_reach_syslog() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = shared_node()?;
    let server = netns::inside(&lab.namespace("n1"), || UdpSocket::bind("127.0.0.1:514"))??;
    server.set_read_timeout(Some(REPLACED))?;
    let script = r#"
        netctl run --rm --log-driver syslog --log-opt syslog-address=udp://127.0.0.1:514 --log-opt tag=shop \
            --log-opt syslog-facility=local3 web:1 sh -c 'printf "one\ntwo words\n"; echo bad >&2'
        "#;
    run_in(&lab, script)?;
    let mut messages = Vec::new();
    for _ in 0..3 {
        let mut message = [0; 512];
        let length = server.recv(&mut message)?;
        let message = String::from_utf8_lossy(&message[..length]);
        // RFC 3164: `<PRIORITY>TIME TAG[PID]: LINE`.
        let priority = message.split_inclusive('>').next().unwrap_or_default();
        let tagged = message.split_once(" shop[").map(|(_, rest)| rest);
        let line = tagged.and_then(|rest| rest.split_once("]: "));
        let (_, line) = line.with_context(|| message.to_string())?;
        messages.push(format!("{priority}{line}"));
    }
    // The two streams have no common order. local3 is 19, err 3 and info 6.
    messages.sort_by_key(|message| message.starts_with("<158>"));
    ensure!(
        messages == ["<155>bad", "<158>one", "<158>two words"],
        "{messages:?}"
    );
    server.set_nonblocking(true)?;
    ensure!(server.recv(&mut [0; 512]).is_err(), "a line came twice");
    lab.release()
}
