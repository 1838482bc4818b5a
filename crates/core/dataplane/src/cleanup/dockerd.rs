//! The state in which a removal leaves a dockerd that has started after netd.
//!
//! That dockerd has found forwarding on. It needs the setting, and has not given `FORWARD` the policy that closes unpublished ports.

use std::io;
use std::process::Command;

use crate::kernel::sysctl;

pub(super) fn has_bridge() -> bool {
    let links = sysctl::interfaces("ipv4");
    links
        .iter()
        .any(|link| ["docker0", "docker_gwbridge"].contains(&link.as_str()))
}

/// Sets the policy that dockerd would have set, if dockerd manages the rules of iptables.
pub(super) fn close_forwarding() -> io::Result<()> {
    let iptables = |arguments: &[&str]| {
        Command::new("iptables")
            .arg("--wait")
            .args(arguments)
            .output()
    };
    if !iptables(&["--list-rules", "DOCKER"]).is_ok_and(|listed| listed.status.success()) {
        return Ok(());
    }
    let set = iptables(&["--policy", "FORWARD", "DROP"])?;
    let error = || io::Error::other(String::from_utf8_lossy(&set.stderr).into_owned());
    set.status.success().then_some(()).ok_or_else(error)
}
