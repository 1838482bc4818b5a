//! Containers in numbers, and what is left of them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::Lab;
use integration::{can_make_labs, command, wait};

use super::standalone::node;
use super::{REPLACED, alone, run_script};

fn names(directory: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|it| it.file_name().into_string().ok())
}

/// Mounts, namespaces, processes, control groups and files of a lab's containers.
fn left(lab: &Lab) -> Result<BTreeSet<String>> {
    let place = lab.file("n1").display().to_string();
    let mut all = BTreeSet::new();
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let mounts = mounts.lines().filter(|line| line.contains(&place));
    all.extend(mounts.map(str::to_owned));
    let prefix = format!("{}-n1.", lab.name());
    let namespaces = names(Path::new("/run/netns")).filter(|it| it.starts_with(&prefix));
    all.extend(namespaces);
    for process in names(Path::new("/proc")) {
        let command = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
        let command = String::from_utf8_lossy(&command).replace('\0', " ");
        if command.contains("netd-shim") && command.contains(&place) {
            all.insert(command);
        }
    }
    for directory in ["containers", "standalone"] {
        let place = lab.file("n1").join(directory);
        all.extend(names(&place).map(|name| format!("{directory}/{name}")));
    }
    Ok(all)
}

#[test]
fn many_containers_leave_nothing() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = node()?;
    let before = left(&lab)?;
    let script = r#"
        for worker in 1 2 3 4; do
            (for i in $(seq 50); do netctl run --rm web:1 echo done; done) &
        done
        wait
        "#;
    let output = run_script(&lab, "n1", script)?;
    ensure!(output == "done\n".repeat(200), "{output}");
    let after = || left(&lab).map(|now| now.difference(&before).cloned().collect::<Vec<_>>());
    wait::until(REPLACED, "nothing is left", || {
        after().is_ok_and(|it| it.is_empty())
    })
    .with_context(|| format!("{:?}", after()))?;

    let script = r#"
        netctl run -d --name box web:1 >/dev/null
        for i in $(seq 16); do netctl exec box sh -c "echo $i; exit $i" || echo status $? & done
        wait
        "#;
    let output = run_script(&lab, "n1", script)?;
    let lines: BTreeSet<&str> = output.lines().collect();
    ensure!(lines.len() == 32 && lines.contains("status 16"), "{output}");

    let script = r#"
        lines='seq 1000000 2000000 | sed s/$/'$(printf %092d 0)/ # 100 MB
        netctl run --log-opt max-size=200m --name talker web:1 sh -c "$lines" | md5sum
        netctl container logs talker | md5sum
        sh -c "$lines" | md5sum
        "#;
    let output = run_script(&lab, "n1", script)?;
    let sums: BTreeSet<&str> = output.lines().collect();
    ensure!(sums.len() == 1, "{output}");
    lab.down()
}

#[test]
fn netd_can_be_killed_at_any_time_in_the_life_of_a_container() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = node()?;
    let before = left(&lab)?;
    for step in 0..12 {
        let name = format!("box{step}");
        thread::scope(|scope| -> Result<()> {
            let run = scope.spawn(|| {
                let script = format!(
                    "netctl run -d --name {name} web:1 sleep 1000; netctl container rm -f {name}"
                );
                // It fails when netd ends.
                let _ = run_script(&lab, "n1", &script);
            });
            // Each time a little later.
            thread::sleep(Duration::from_millis(25 * step));
            lab.daemon("n1")?.kill();
            run.join().ok().context("a client has panicked")
        })?;
        lab.start("n1")?;
        // Whatever netd knows of it can be removed.
        let known = names(&lab.file("n1").join("containers")).collect::<Vec<_>>();
        let remove = "netctl container ls --all --quiet | xargs -r $netctl container rm --force";
        run_script(&lab, "n1", remove)?;
        let after = || left(&lab).map(|now| now.difference(&before).cloned().collect::<Vec<_>>());
        wait::until(REPLACED, "nothing is left", || {
            after().is_ok_and(|it| it.is_empty())
        })
        .with_context(|| format!("after {} ms: {:?}", 25 * step, after()))?;
        for id in known.iter().filter_map(|it| it.parse::<model::Id>().ok()) {
            let group = format!("netd/netd-{}", id.container_id());
            // With cgroup v1, each controller has a hierarchy.
            let root = Path::new("/sys/fs/cgroup");
            let hierarchies = names(root).map(|it| root.join(it)).chain([root.to_owned()]);
            let mut groups = hierarchies.map(|it| it.join(&group));
            ensure!(groups.all(|it| !it.exists()), "{group} is left");
        }
    }
    lab.down()
}

/// The state after netd is killed between the removal of a container's process and that of its namespace.
#[test]
fn namespace_of_a_container_without_a_process_is_removed_at_the_start() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = node()?;
    lab.netctl("n1", &["run", "--name", "box", "web:1", "echo"])?;
    let is_id = |name: &String| name.parse::<model::Id>().is_ok();
    let id = names(&lab.file("n1").join("containers")).find(is_id);
    let namespace = format!("{}-n1.{}", lab.name(), id.context("box has a directory")?);
    lab.netctl("n1", &["container", "wait", "box"])?;
    lab.kill("n1")?;
    command::run("ip", &["netns", "add", &namespace])?;
    lab.start("n1")?;
    ensure!(!left(&lab)?.contains(&namespace));
    lab.down()
}
