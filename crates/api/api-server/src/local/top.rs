//! The processes of a container, as ps(1) of the host shows them.

use std::collections::BTreeSet;
use std::process::Stdio;

use api::ProcessTable;
use tokio::process::Command;
use workloads::containers::ContainerError;

use crate::Handle;
use crate::refusal::Refusal;

pub(crate) async fn process_table(
    agent: &Handle,
    name: &str,
    options: &str,
) -> Result<ProcessTable, Refusal> {
    let container = agent.containers.lookup(name)?;
    let processes = container.process()?.processes();
    let processes = processes.map_err(ContainerError::from)?;
    let mut ps = Command::new("ps");
    let pids: BTreeSet<_> = processes.iter().map(|it| it.pid).collect();
    // Options such as `-o pid` alone select only processes of netd's terminal.
    let listed: Vec<_> = pids.iter().map(u32::to_string).collect();
    ps.args(options.split_ascii_whitespace());
    ps.args((!listed.is_empty()).then(|| format!("-p{}", listed.join(","))));
    let output = ps.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output =
        output.map_err(|error| Refusal::Failed(format!("run ps (apt install procps): {error}")))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    // It also fails, without a word, if no process matches.
    if let Some(reason) = errors.lines().next().filter(|_| !output.status.success()) {
        return Err(Refusal::Unusable(format!("ps: {reason}")));
    }
    let table = select(&String::from_utf8_lossy(&output.stdout), &pids);
    let table = table
        .ok_or_else(|| Refusal::Unusable("Couldn't find PID field in ps output".to_owned()))?;
    container.emit("top");
    Ok(table)
}

/// The rows of these processes and of their threads; `None` without a column of PIDs.
fn select(output: &str, pids: &BTreeSet<u32>) -> Option<ProcessTable> {
    let mut rows = output.lines().map(|it| {
        it.split_ascii_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    });
    let titles = rows.next()?;
    let column = titles.iter().position(|it| it == "PID")?;
    let (mut processes, mut is_own) = (Vec::new(), false);
    for mut row in rows.filter(|it| it.len() >= titles.len()) {
        // Threads follow their process, with a dash for a PID.
        if row[column] != "-" {
            is_own = row[column].parse().is_ok_and(|pid| pids.contains(&pid));
        }
        if is_own {
            // Only the last column can have blanks.
            let last = row.split_off(titles.len() - 1).join(" ");
            row.push(last);
            processes.push(row);
        }
    }
    Some(ProcessTable { titles, processes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rows_of_the_container_are_kept() {
        let output = "USER PID CMD\nroot 1 init\nroot - -\napp 7 sleep  60\napp - -\n\n";
        let table = select(output, &[7].into()).unwrap();
        assert_eq!(
            table.processes,
            [["app", "7", "sleep 60"], ["app", "-", "-"]]
        );
        assert_eq!(select("USER\nroot\n", &[7].into()), None);
    }
}
