//! Moves the application in `examples/shop` while a customer buys from it.

use anyhow::{Result, ensure};
use integration::lab::Lab;
use integration::shop;

use crate::cluster::run_in;

/// Patterns for the lines of progress of a move while the swarm's tasks run.
pub(super) const STEPS_OF_PREPARATION: &[&str] = &["copying", "creating"];
/// Those of the rest of a move. A command that continues a killed one may be past the volumes.
pub(super) const STEPS_OF_SWITCH: &[&str] = &[
    "stopping",
    r"moving the volumes\|starting netd",
    "starting netd",
];
/// Those of a return.
pub(super) const STEPS_OF_RETURN: &[&str] = &[
    "removing",
    r"moving the volumes\|starting the swarm",
    "starting the swarm",
];

/// Starts both clusters, and the shop in the swarm.
pub(super) fn start(nodes: u8) -> Result<Lab> {
    let lab = super::clusters(nodes)?;
    shop::deploy_on_swarm(&lab)?;
    Ok(lab)
}

/// Kills a `move` or a `back` at each of the `steps`, and then lets one end. No confirmed sale may be lost.
pub(super) fn migrate(lab: &Lab, verb: &str, steps: &[&str]) -> Result<()> {
    let sales = shop::while_buying(lab, || {
        for step in steps {
            interrupt(lab, &format!("{verb} shop"), step)?;
        }
        lab.migrate(&format!("{verb} shop --force")).map(drop)
    });
    sales?.check()?;
    ensure!(lab.dockerd("n1", &["ps", "-q"])?.is_empty() == (verb == "move"));
    // A deploy or a removal finds the services of a stack by this list.
    let services = lab.dockerd("n1", &["stack", "services", "shop"])?;
    ensure!(services.contains("shop_db") == (verb == "back"));
    Ok(())
}

/// Kills `netctl migrate` when it reports a step. Waiting for a line that never comes is an error.
pub(super) fn interrupt(lab: &Lab, args: &str, step: &str) -> Result<()> {
    let script = format!(
        r#"rm -f progress; mkfifo progress; $netctl migrate --docker-socket $PWD/'swarm/{{name}}.sock' --force {args} --ignore ipv6 2>progress &
        sed -u -e 'w /dev/stderr' -e '/{step}/q' progress | grep '{step}'; sleep 0.05; kill -KILL $! || true"#
    );
    run_in(lab, &script).map(drop)
}
