//! Isolation of containers and host commands from their node.

use anyhow::{Result, ensure};
use integration::can_make_labs;

use super::{alone, node_with, run_in, shared_node};

#[test]
fn containers_and_their_further_processes_are_confined() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = shared_node()?;
    std::fs::write(lab.file("try.c"), include_str!("isolation.c"))?;
    let script = r#"
        musl-gcc -static -o try try.c
        netctl run --rm -v $PWD/try:/try web:1 /try
        netctl run -d --name box -v $PWD/try:/try web:1 >/dev/null
        netctl exec box /try
        netctl run --rm --security-opt seccomp=unconfined -v $PWD/try:/try web:1 /try | grep personality
        netctl run --rm --security-opt apparmor=missing web:1 echo runs || echo refused
        netctl run --rm --sysctl net.ipv4.missing=1 web:1 echo runs || echo refused
        netctl secret create key try.c >/dev/null
        netctl service create --name app --secret source=key,target=/etc/key --image web:1 >/dev/null
        netctl exec app.1 sh -c 'echo >>/etc/hosts && echo hosts; echo >>/etc/key || echo read-only'
        netctl node inspect n1 --format '{{.Runtime}}' | grep -Ec '^(crun|runc) [0-9]'
        "#;
    let output = run_in(&lab, script)?;
    ensure!(
        output == "personality\nrefused\nrefused\nhosts\nread-only\n1\n",
        "{output}"
    );
    lab.release()
}

#[test]
fn host_commands_cannot_use_a_socket_that_they_see() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let directory = tempfile::tempdir()?;
    let socket = directory.path().join("docker.sock").display().to_string();
    let lab = node_with("socket", &["--docker-socket", &socket])?;
    let script = format!(
        r#"
        ask='curl -s --unix-socket {socket} http://netd/_ping'
        $ask
        netctl service create --on-host --name job --mode replicated-job sh -c "test -S {socket} && ($ask || echo refused)" >/dev/null
        netctl service logs job
        "#
    );
    let output = run_in(&lab, &script)?;
    ensure!(
        output.starts_with("OK") && output.ends_with("refused\n"),
        "{output}"
    );
    lab.down()
}
