//! netd's sockets and directories in the place of Docker's.

use anyhow::{Result, ensure};
use integration::can_make_labs;
use integration::lab::Lab;

use crate::docker::{nodes, run};

#[test]
fn a_mounted_socket_outlives_netd_until_the_cleanup() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = nodes("socket", 1)?;
    let script = r#"
        docker load -q -i web.tar >/dev/null; docker volume create data >/dev/null
        docker run -d --name proxy -v /run/docker.sock:/docker.sock -v /var/lib/docker/volumes:/volumes web:1 >/dev/null
        docker exec proxy ls -d /volumes/data/_data
        ls -d "$(docker info -f '{{.DockerRootDir}}')/volumes/data" >/dev/null && docker info -f '{{.Name}} {{.LoggingDriver}}'
        files=/proc/$(docker inspect -f '{{.State.Pid}}' proxy)/root; ln -s $files/docker.sock mounted.sock
        "#;
    let output = run(&lab, script)?;
    ensure!(output == "/volumes/data/_data\nn1 json-file\n", "{output}");

    let ask = "timeout 20 docker -H unix://$PWD/mounted.sock ps --format '{{.Names}}' 2>&1; true";
    for end in [Lab::kill, Lab::stop] {
        end(&mut lab, "n1")?;
        let output = run(&lab, ask)?;
        ensure!(output.contains("netd is not running"), "{output}");
        let error = lab.netctl("n1", &["status"]).err();
        let error = error.map(|it| format!("{it:#}")).unwrap_or_default();
        ensure!(error.contains("does not answer"), "{error}");
        lab.start("n1")?;
        let output = run(&lab, ask)?;
        ensure!(output == "proxy\n", "{output}");
    }

    lab.stop("n1")?;
    lab.clean("n1")?;
    ensure!(!lab.socket("n1").exists(), "the socket is left");
    lab.down()
}
