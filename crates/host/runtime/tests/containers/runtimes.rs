//! Settings mean the same under runc and under crun. Needs both.

use std::os::unix::fs::PermissionsExt;

use model::spec::Cgroup;

use super::*;

/// A host for each runtime.
fn hosts() -> [Host; 2] {
    /// crun refuses hosts with controllers of version 1 beside version 2: there it runs without any.
    const CRUN: &str = r#"#!/bin/sh
        [ -e /sys/fs/cgroup/cgroup.controllers ] && exec crun "$@"
        exec unshare -m --propagation slave sh -c \
            'mount -t cgroup2 none /sys/fs/cgroup && exec crun --cgroup-manager=disabled "$@"' - "$@""#;
    let mut hosts = [Host::new(), Host::new()];
    let crun = hosts[1].directory.path().join("crun");
    fs::write(&crun, CRUN).unwrap();
    fs::set_permissions(&crun, fs::Permissions::from_mode(0o755)).unwrap();
    for (host, runtime) in hosts.iter_mut().zip(["runc", crun.to_str().unwrap()]) {
        host.executor = host.executor.clone().with_runtime(Some(runtime.into()));
    }
    hosts
}

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

#[tokio::test]
async fn a_container_has_its_settings() {
    let script = "exec 2>&1
        ls /.dockerenv; grep -c ' /proc proc' /etc/mtab; env | grep -E '^(A|B)='
        hostname; cat /proc/sys/kernel/domainname; wc -c < /proc/cpuinfo
        cp /bin/busybox /run/true && /run/true && stat -c %u /run; mkdir /x; ln -s a /b";
    for host in hosts() {
        let mut task = host.task(script);
        task.process.environment = words("A=1 A B=2 C");
        task.process.hostname = Some("mail".into());
        let settings = container(&mut task);
        settings.domain_name = "example.org".into();
        settings.host_access.masked_paths = Some(words("/proc/cpuinfo"));
        settings.host_access.seccomp = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
            {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28},
            {"names": ["symlink", "symlinkat"], "action": "SCMP_ACT_ERRNO", "excludes": {"caps": ["CAP_CHOWN"]}}]}"#
            .into();
        settings.mounts.push(Mount {
            target: "/run".into(),
            is_read_only: false,
            source: Source::Memory {
                size: 0,
                mode: 0o755,
            },
            subpath: None,
            recursion: None,
            tmpfs_options: words("exec uid=7 noatime size=10%"),
            creates_source: false,
        });
        let expected = "/.dockerenv\n1\nB=2\nmail\nexample.org\n0\n7\n\
            mkdir: can't create directory '/x': No space left on device\n";
        assert_eq!(host.run(task).await, (Exit::Code(0), expected.to_owned()));
    }
}

#[tokio::test]
async fn a_file_is_mounted_read_only_over_one_of_the_image() {
    for host in hosts() {
        let file = host.directory.path().join("group");
        fs::write(&file, "own:x:7:\n").unwrap();
        let mut task = host.task("cat /etc/group; touch /etc/group 2>/dev/null || echo refused");
        container(&mut task).mounts.push(Mount {
            target: "/etc/group".into(),
            is_read_only: true,
            source: Source::Bind {
                path: file.display().to_string(),
                propagation: None,
            },
            subpath: None,
            recursion: None,
            tmpfs_options: Vec::new(),
            creates_source: false,
        });
        let expected = "own:x:7:\nrefused\n".to_owned();
        assert_eq!(host.run(task).await, (Exit::Code(0), expected));
    }
}

#[tokio::test]
async fn other_processes_join_a_container() {
    for host in hosts() {
        let mut task = host.task("exec sleep 1000");
        container(&mut task).groups = words("999");
        let first = host.executor.start(task).await.unwrap();
        let order = Exec {
            user: Some("web".into()),
            environment: words("HOME"),
            ..exec("id -G; echo shared > /dev/shm/file")
        };
        assert_eq!(exec_in(&first, order, &[]).await.0, "34 4 999\n");
        let order = Exec {
            is_privileged: true,
            ..exec("renice -n -1 $$ >/dev/null && echo able")
        };
        assert_eq!(exec_in(&first, order, &[]).await.0, "able\n");
        assert!(first.files().unwrap().stat("/dev/shm/file").await.is_ok());
        assert!(first.files().unwrap().stat("/proc/1").await.is_err());

        let mut task = host
            .task("cat /dev/shm/file; tr -d '\\0' < /proc/1/cmdline | grep -c 1000; exec sleep 50");
        let (id, pid) = (task.id, first.status().unwrap().pid);
        (task.keeping.pid_namespace_of, task.keeping.ipc_namespace_of) = (pid, pid);
        let second = host.executor.start(task).await.unwrap();
        while host.output(id).lines().count() < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(host.output(id), "shared\n1\n");
        let signal = "RTMIN+3".parse().unwrap();
        let exit = second.stop(signal, Duration::from_secs(20)).await;
        assert_eq!(exit.unwrap(), Exit::Signal(37));
    }
}

#[tokio::test]
async fn a_pipe_in_the_place_of_the_users_is_refused() {
    let host = Host::new();
    let task = host.executor.start(host.task("sleep 60")).await.unwrap();
    exec_in(&task, exec("rm /etc/group; mkfifo /etc/group"), &[]).await;
    let error = task.exec(exec("true")).await.unwrap_err().to_string();
    assert_eq!(error, "/etc/group of the container is not a regular file");
}

#[tokio::test]
async fn settings_of_the_cgroup_hold_or_are_refused() {
    let host = Host::new();
    let mut task = host.task("sleep 60");
    task.resources.limit_memory_bytes = 64 << 20;
    container(&mut task).cgroup.cpuset_cpus = "60000".into();
    let error = host.executor.start(task.clone()).await.unwrap_err();
    assert!(error.to_string().contains("cpuset-cpus 60000"), "{error}");
    container(&mut task).cgroup.cpuset_cpus = "0".into();
    let running = host.executor.start(task.clone()).await.unwrap();
    let groups = running.status().unwrap().groups;
    let has = |files: [(&str, &str); 2]| {
        let read = |group: &PathBuf, file| fs::read_to_string(group.join(file)).unwrap_or_default();
        let mut all = groups.iter().flat_map(|group| files.map(|it| (group, it)));
        all.any(|(group, (file, value))| read(group, file).trim() == value)
    };
    assert!(groups[0].ends_with(format!("netd-{}", task.id.container_id())));
    assert!(has([("cpuset.cpus", "0"); 2]));
    let weight = Cgroup {
        cpu_shares: 2,
        ..Cgroup::default()
    };
    running.limit(&task.resources, &weight).unwrap();
    assert!(has([("cpu.weight", "1"), ("cpu.shares", "2")]));
}
