//! Holders that are drained without a session, leave, are removed, or lose netd.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::Result;
use integration::can_make_labs;
use integration::lab::{Lab, Mode, Spec};

use super::run_in;

#[test]
fn no_command_ends_before_the_address_of_a_departing_node_has_moved() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let (hook, path) = (directory.path().join("hook"), directory.path().display());
    let program = format!(
        "#!/bin/sh\n[ $1 = take ] || exit 0\n[ ! -e {path}/slow ] || {{ sleep 6; touch {path}/taken; }}\n"
    );
    fs::write(&hook, program)?;
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755))?;
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("departs"), 3)
    };
    let option = vec![format!("--address-hook={}", hook.display())];
    spec.node_args
        .extend(["n1", "n2", "n3"].map(|it| (it.to_owned(), option.clone())));
    let lab = Lab::started(spec)?;
    let [address, _] = lab.underlay().host(50);
    let script = format!(
        r#"N2=${{CLIENT%client}}n2; shows() {{ netctl "$1" ls | grep "$2"; }}
        netctl address create {address}; netctl address move {address} n2
        ip netns exec $N2 nft 'table inet alone {{ chain out {{ type filter hook output priority 0; tcp dport 2377 reject with tcp reset; }}; }}'
        soon shows node 'n2  *down'; netctl node update --availability drain n2; shows address 'one  *n[13] '
        ip netns exec $N2 nft delete table inet alone; soon shows node 'n2  *ready'; netctl node update --availability active n2
        depart() {{
            rm -f {path}/slow; soon netctl address move {address} $1; shift
            touch {path}/slow; rm -f {path}/taken; "$@"; test -e {path}/taken
        }}
        depart n2 env NETCTL_SOCKET=$PWD/n2.sock "$netctl" cluster leave
        depart n3 netctl node rm --force n3"#
    );
    run_in(&lab, &script)?;
    lab.down()
}

#[test]
fn an_address_outlasts_the_end_of_netd_on_its_holder_and_then_on_the_next() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("inturn"), 3)
    })?;
    let [address, _] = lab.underlay().host(50);
    let lease = format!(
        r#"lease() {{ left=$1; shift; for it; do ip -n ${{CLIENT%client}}$it address show to {address}; done | grep -E "valid_lft ${{left}}sec"; }}"#
    );
    let script = format!(
        "netctl address create {address}; netctl address move {address} n2; soon lease '..?' n2"
    );
    run_in(&lab, &format!("{lease}; {script}"))?;
    lab.kill("n2")?;
    run_in(&lab, &format!("{lease}; soon lease '.*' n1 n3; sleep 0.5"))?;
    lab.kill("n1")?;
    lab.kill("n3")?;
    run_in(&lab, &format!("{lease}; soon lease ... n1 n2 n3"))?;
    lab.down()
}
