//! The takeover of a swarm of Docker's own daemons.

use anyhow::{Result, ensure};
use integration::lab::{Lab, Spec};
use integration::registry::Registry;
use integration::{can_make_labs, command, image, shop};

use crate::clients::run_in_lab;

/// Kills `netctl migrate` when it reports a step. Waiting for a line that never comes is an error.
fn interrupt(lab: &Lab, args: &str, step: &str) -> Result<()> {
    let script = format!(
        r#"rm -f progress; mkfifo progress; $netctl migrate --docker-socket $PWD/'swarm/{{name}}.sock' --force {args} --ignore ipv6 2>progress &
        sed -u -e 'w /dev/stderr' -e '/{step}/q' progress | grep '{step}'; sleep 0.05; kill -KILL $! || true"#
    );
    super::run_in(lab, &script).map(drop)
}

#[test]
fn a_shop_moves_returns_and_moves_with_every_sale_although_netctl_is_killed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::with_swarm(Spec::new(&Spec::unique_name("takeover"), 3))?;
    shop::deploy_on_swarm(&lab)?;
    let there = [
        "copying",
        "creating",
        "stopping",
        r"moving the volumes\|starting netd",
        "starting netd",
    ];
    let back = [
        "removing",
        r"moving the volumes\|starting the swarm",
        "starting the swarm",
    ];
    for (verb, steps) in [("move", &there[..]), ("back", &back), ("move", &[])] {
        let sales = shop::while_buying(&lab, || {
            steps
                .iter()
                .try_for_each(|it| interrupt(&lab, &format!("{verb} shop"), it))?;
            lab.migrate(&format!("{verb} shop --force")).map(drop)
        });
        sales?.check()?;
        ensure!(lab.dockerd("n1", &["ps", "-q"])?.is_empty() == (verb == "move"));
        // A deploy or a removal finds the services of a stack by this list.
        ensure!(
            lab.dockerd("n1", &["stack", "services", "shop"])?
                .contains("shop_db")
                == (verb == "back")
        );
    }
    let stock = shop::apples(&lab)?;
    let spare = "volume create -o type=none -o o=bind -o device=/srv/spare spare";
    lab.dockerd("n1", &Vec::from_iter(spare.split(' ')))?;
    lab.dockerd("n1", &["volume", "create", "left"])?;
    std::fs::write(lab.file("swarm/n1/volumes/left/_data/file"), "1")?;
    interrupt(&lab, "finish --yes", "has left")?;
    let stopped = ["create", "--name=wiki", "--network=none", "nginx:stable"];
    lab.dockerd("n1", &stopped)?;
    ensure!(lab.migrate("finish --yes --force").is_err());
    let rest = lab.migrate("finish --yes --ignore socket")?;
    ensure!(
        rest.contains("keeps its socket for the stopped wiki"),
        "{rest}"
    );
    ensure!(lab.migrate("status")?.contains("has ended") && lab.migrate("back shop").is_err());
    ensure!(lab.dockerd("n1", &["node", "ls"]).is_err() && shop::apples(&lab)? == stock);
    super::run_in(
        &lab,
        "DOCKER_API_VERSION=1.41 docker -H unix://n1.sock volume prune -f; $netctl volume inspect spare | grep /srv/spare",
    )?;
    let twin = "($netctl service create -d --name twin --mount src=left,dst=/data --image 127.0.0.1:1/web 2>&1 || true) | grep 'left has not moved'";
    super::run_in(&lab, twin)?;
    super::run_in(
        &lab,
        "($netctl config rm $($netctl config ls -q) 2>&1 || true) | grep 'migrate forget'",
    )?;
    ensure!(lab.migrate("forget").is_err());
    ensure!(lab.migrate("forget --ignore socket").is_err());
    lab.migrate("forget --ignore socket,devices")?;
    super::run_in(
        &lab,
        "$netctl service create -d --name twin --mount src=left,dst=/data --image 127.0.0.1:1/web",
    )?;
    let saved = command::run("tar", &["-tf", &lab.file("n1/swarm.tar").to_string_lossy()])?;
    ensure!(saved.contains("swarm/raft/wal-v3-encrypted/"), "{saved}");
    lab.down()
}

#[test]
fn ports_switch_without_a_failed_request_and_obstacles_change_nothing() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::with_swarm(Spec::new(&Spec::unique_name("handover"), 2))?;
    image::write("web:1", &lab.file("web.tar"))?;
    run_in_lab(lab, "migrate")
}

#[test]
fn unnamed_volumes_show_the_same_files_after_a_move_or_block_it() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::with_swarm(Spec::new(&Spec::unique_name("mounts"), 1))?;
    image::write("web:1", &lab.file("web.tar"))?;
    let registry = Registry::start(&lab, "n1", ([127, 0, 0, 1], 5000).into())?;
    let pulled = registry.push(&lab.file("web.tar"), "pulled:1")?;
    lab.dockerd("n1", &["pull", &pulled])?;
    registry.stop()?;
    run_in_lab(lab, "migrate-mounts")
}
