//! Runs the operator's program that tells a cloud where a floating address is: `HOOK take|release ADDRESS`.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;

use gossip::floating::HookVerb;
use tokio::process::{Child, Command};

/// Characters of the program's last line of errors that are reported.
const MAX_MESSAGE: usize = 200;

/// Starts the leader of a process group, which kills it when its input closes: at its drop, and however netd ends.
fn start_group() -> io::Result<Child> {
    Command::new("/bin/sh")
        .args(["-c", "read -r _; kill -KILL 0"])
        .stdin(Stdio::piped())
        .process_group(0)
        .spawn()
}

/// Runs the program once. Dropping the future kills it.
pub(super) async fn call(program: &Path, verb: HookVerb, address: IpAddr) -> Result<(), String> {
    let mut leader = start_group().map_err(|error| format!("start /bin/sh: {error}"))?;
    let mut command = Command::new(program);
    command
        .args([verb.as_str(), &address.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(leader.id().unwrap_or_default().cast_signed());
    let child = command.spawn().map_err(|error| error.to_string())?;
    let output = child.wait_with_output().await;
    // Programs that the call has left in the background stay.
    drop(leader.kill().await);
    let output = output.map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = errors.trim().lines().next_back().unwrap_or("no message");
    let last: String = last.chars().take(MAX_MESSAGE).collect();
    Err(format!("{}: {last}", output.status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_ends_with_the_pipe_of_its_daemon() {
        use std::os::unix::process::ExitStatusExt as _;

        let leader = start_group().unwrap();
        let group = leader.id().unwrap().cast_signed();
        let call = Command::new("sleep").arg("60").process_group(group).spawn();
        drop(leader);
        assert_eq!(call.unwrap().wait().await.unwrap().signal(), Some(9));
    }
}
