//! Real containers, started by runc or crun from a directory with busybox. Needs root, `netd-shim` built, and the packages runc
//! and busybox-static.
#![forbid(unsafe_code)]
#![expect(
    clippy::unwrap_used,
    reason = "clippy takes only functions marked as tests for test code"
)]

#[path = "containers/runtimes.rs"]
mod runtimes;

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use images::{Digest, ProcessDefaults};
use model::Id;
use model::spec::{Capabilities, Container, Health, Mount, Process, Resources, Source, Ulimit};
use runtime::{
    BadContainer, Condition, Error, Exec, Executor, Exit, File, HealthCheck, Keeping, Root,
    Running, Signal, TaskFiles, stream,
};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

const BUSYBOX: &str = "/bin/busybox";
/// Name of the image's layer.
const LAYER: &str = "base";

/// Containers of one image.
struct Host {
    directory: TempDir,
    executor: Executor,
}

impl Host {
    fn new() -> Self {
        // Longer than the address of a socket.
        let directory = TempDir::with_prefix("long-".repeat(22)).unwrap();
        let layer = directory.path().join("layers").join(LAYER);
        for place in ["bin", "etc", "data"] {
            fs::create_dir_all(layer.join(place)).unwrap();
        }
        let busybox = layer.join("bin/busybox");
        fs::copy(BUSYBOX, &busybox).unwrap();
        let list = Command::new(BUSYBOX).arg("--list").output().unwrap();
        for applet in String::from_utf8(list.stdout).unwrap().lines() {
            if applet != "busybox" {
                symlink("busybox", layer.join("bin").join(applet)).unwrap();
            }
        }
        fs::write(
            layer.join("etc/passwd"),
            "root:x:0:0::/:/bin/sh\nweb:x:33:34::/data:\n",
        )
        .unwrap();
        fs::write(layer.join("etc/group"), "logs:x:4:web\n").unwrap();
        fs::write(layer.join("data/of-image"), "1").unwrap();
        let executor = Executor::new(shim(), directory.path().join("tasks"));
        Self {
            directory,
            executor,
        }
    }

    fn layer(&self) -> PathBuf {
        self.directory.path().join("layers").join(LAYER)
    }

    fn task(&self, script: &str) -> TaskFiles {
        TaskFiles {
            id: Id::new(RandomState::new().hash_one(0).into()),
            name: "test".to_owned(),
            process: Process {
                command: ["sh", "-c", script].map(String::from).to_vec(),
                capabilities: Capabilities::DEFAULT,
                container: Some(Box::new(Container {
                    image: "test".to_owned(),
                    ..Container::default()
                })),
                ..Process::default()
            },
            resources: Resources::default(),
            network: None,
            files: Vec::new(),
            root: Some(Root {
                layers: self.directory.path().join("layers"),
                names: vec![LAYER.to_owned()],
                image: Digest::of(b""),
                defaults: ProcessDefaults::default(),
            }),
            keeping: Keeping::default(),
        }
    }

    /// Runs a task to its end, and returns what it has written.
    async fn run(&self, task: TaskFiles) -> (Exit, String) {
        let id = task.id;
        let task = self.executor.start(task).await.unwrap();
        let exit = task.wait().await.unwrap();
        (exit, self.output(id))
    }

    fn output(&self, id: Id) -> String {
        let mut log = self.executor.read_log(id, None).unwrap();
        let mut text = String::new();
        loop {
            let lines = log.read().unwrap();
            if lines.is_empty() {
                return text;
            }
            text.extend(lines.into_iter().map(|line| line.text));
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let tasks = self.executor.adopt().unwrap();
        let remove = async move {
            for (_, task) in tasks {
                task.remove().await.unwrap();
            }
        };
        // The test's own runtime cannot wait in a destructor.
        let removing = std::thread::spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime.unwrap().block_on(remove);
        });
        assert!(removing.join().is_ok() || std::thread::panicking());
    }
}

/// The settings of a task's container.
fn container(task: &mut TaskFiles) -> &mut Container {
    task.process.container.as_mut().unwrap()
}

#[tokio::test]
async fn a_container_has_its_own_files_user_and_names() {
    let host = Host::new();
    let script = "hostname; id; pwd; echo $A $B $HOME; cat /run/secrets/key; ls /; echo x > /new";
    let mut task = host.task(script);
    task.process.hostname = Some("box-1".to_owned());
    task.process.environment = vec!["B=task".to_owned()];
    task.root.as_mut().unwrap().defaults = ProcessDefaults {
        env: Some(vec!["A=image".to_owned(), "B=image".to_owned()]),
        working_dir: "/data".to_owned(),
        ..ProcessDefaults::default()
    };
    task.files = vec![File {
        path: "/run/secrets/key".into(),
        data: b"secret\n".to_vec(),
        owner: (0, 0),
        mode: 0o400,
    }];
    let (exit, output) = host.run(task).await;
    let expected = "box-1\nuid=0(root) gid=0 groups=0\n/data\nimage task /\nsecret\nbin\ndata\ndev\netc\nproc\nrun\nsys\n";
    assert_eq!((exit, output.as_str()), (Exit::Code(0), expected));
    assert!(!host.layer().join("new").exists());
    let mut task = host.task("id; echo $HOME");
    task.process.user = Some("web".to_owned());
    let (_, output) = host.run(task).await;
    assert_eq!(output, "uid=33(web) gid=34 groups=4(logs),34\n/data\n");
}

#[tokio::test]
async fn ends_and_errors_are_told() {
    let host = Host::new();
    let exit = async |script: &str| host.run(host.task(script)).await.0;
    assert_eq!(exit("exit 42").await, Exit::Code(42));
    assert_eq!(exit("kill -9 $$; sleep 1; exit 3").await, Exit::Code(3));
    let mut task = host.task("");
    task.process.command = vec!["no-such-program".to_owned()];
    let (exit, _) = host.run(task).await;
    let Exit::Failed(reason) = exit else {
        panic!("{exit:?}");
    };
    assert!(reason.contains("no-such-program"), "{reason}");
    let task = host.executor.start(host.task("sleep 1000")).await.unwrap();
    assert_eq!(task.kill().await.unwrap(), Exit::Signal(9));
    let mut task = host.task("");
    task.process.command.clear();
    let error = host.executor.start(task).await.unwrap_err();
    assert_eq!(error.to_string(), "no command specified");
}

#[tokio::test]
async fn a_container_cannot_reach_the_host() {
    let host = Host::new();
    let script = "
        exec 2>/dev/null
        mount -t tmpfs x /data && echo mounts
        unshare -U true && echo makes namespaces
        echo x > /proc/sys/kernel/domainname && echo writes sysctls
        echo x > /sys/kernel/uevent_helper && echo writes sysfs
        grep -q . /proc/timer_list && echo sees timers
        mknod /tmp-kmsg c 1 11 && (head -c1 < /tmp-kmsg) && echo reads kernel messages
        head -c1 /dev/zero > /dev/null || echo has no devices
        test $(ls -d /proc/[0-9]* | wc -l) -lt 6 || echo sees processes";
    let (exit, output) = host.run(host.task(script)).await;
    assert_eq!(exit, Exit::Code(0));
    assert_eq!(output, "");
    let status = "grep -E 'Seccomp:|CapBnd' /proc/self/status";
    let (_, output) = host.run(host.task(status)).await;
    assert_eq!(output, "CapBnd:\t00000000a80425fb\nSeccomp:\t2\n");
}

#[tokio::test]
async fn commands_beside_a_container_are_as_confined_as_it() {
    let host = Host::new();
    let task = host.executor.start(host.task("sleep 1000")).await.unwrap();
    let short = Duration::from_millis(50);
    let health = |test: &str| Health {
        test: ["sh", "-c", test].map(String::from).to_vec(),
        interval: short,
        timeout: Duration::from_secs(1),
        retries: 1,
        start_period: Duration::ZERO,
        start_interval: short,
    };
    let confined = health("grep -q 'Seccomp:.2' /proc/self/status && test -f /data/of-image");
    let mut check = HealthCheck::new(task.clone(), confined).unwrap();
    assert_eq!(check.changed().await, Condition::Healthy);
    let mut check = HealthCheck::new(task.clone(), health("exec sleep 876543")).unwrap();
    assert_eq!(check.changed().await, Condition::Unhealthy);
    for _ in 0..200 {
        if !is_running("sleep\u{0}876543\u{0}") {
            return;
        }
        tokio::time::sleep(short).await;
    }
    panic!("a test that takes too long goes on");
}

#[tokio::test]
async fn volumes_outlive_containers_and_begin_with_the_images_files() {
    let host = Host::new();
    let mount = |target: &str, source, is_read_only| Mount {
        target: target.to_owned(),
        is_read_only,
        source,
        subpath: None,
        recursion: None,
        tmpfs_options: Vec::new(),
        creates_source: false,
    };
    let volume = |name: Option<&str>| Source::Volume {
        name: name.map(str::to_owned),
        options: BTreeMap::new(),
        is_empty: false,
        labels: BTreeMap::new(),
    };
    let bind = |path: &Path| Source::Bind {
        path: path.to_str().unwrap().to_owned(),
        propagation: None,
    };
    let shared = host.directory.path().join("shared");
    fs::create_dir(&shared).unwrap();
    let mounts = vec![
        mount("/data", volume(Some("kept")), false),
        mount("/lost", volume(None), false),
        mount("/shared", bind(&shared), true),
        mount(
            "/memory",
            Source::Memory {
                size: 1 << 20,
                mode: 0o700,
            },
            false,
        ),
    ];
    let script = "ls /data; echo x > /data/new; echo x > /lost/new; echo x > /shared/new || df -m /memory | tail -1 | awk '{print $2}'";
    let mut outputs = Vec::new();
    for _ in 0..2 {
        let mut task = host.task(script);
        container(&mut task).mounts.clone_from(&mounts);
        outputs.push(host.run(task).await.1.replace('\n', " "));
    }
    let read_only = "sh: can't create /shared/new: Read-only file system ";
    let mut expected = [
        format!("of-image {read_only}1 "),
        format!("new of-image {read_only}1 "),
    ];
    for (output, expected) in outputs.iter_mut().zip(&mut expected) {
        // Both streams are read as they come.
        let words = |text: &mut String| {
            let mut words: Vec<_> = text.split(' ').map(str::to_owned).collect();
            words.sort();
            words
        };
        assert_eq!(words(output), words(expected));
    }
    let mut task = host.task("true");
    container(&mut task).mounts = vec![mount("/x", bind(Path::new("/no/such/place")), false)];
    let error = host.executor.start(task).await.unwrap_err().to_string();
    assert!(
        error.ends_with("bind source path does not exist: /no/such/place"),
        "{error}"
    );
}

#[tokio::test]
async fn settings_are_those_of_docker() {
    let host = Host::new();
    let mut task =
        host.task("ulimit -n; ulimit -Hn; echo x > /new || tty && echo $TERM; cat /proc/1/comm");
    let settings = container(&mut task);
    settings.is_read_only = true;
    settings.has_terminal = true;
    settings.has_init = true;
    let limit = Ulimit {
        soft: 100,
        hard: 200,
    };
    settings.ulimits = BTreeMap::from([("nofile".to_owned(), limit)]);
    let (exit, output) = host.run(task).await;
    let expected =
        "100\r\n200\r\nsh: can't create /new: Read-only file system\r\n/dev/pts/0\r\nxterm\r\n";
    assert_eq!(exit, Exit::Code(0), "{output}");
    assert!(output.starts_with(expected), "{output}");
    assert!(!output.ends_with("sh\r\n"), "{output}");
}

#[tokio::test]
async fn an_image_that_leads_out_of_the_container_is_refused() {
    let host = Host::new();
    for place in ["/dev", "/proc", "/sys"] {
        let link = host.layer().join(&place[1..]);
        symlink("/tmp", &link).unwrap();
        let error = host.executor.start(host.task("true")).await.unwrap_err();
        assert!(
            matches!(error, Error::Container(BadContainer::Disguised(it)) if it == place),
            "{error:?}"
        );
        fs::remove_file(link).unwrap();
    }
}

#[tokio::test]
async fn an_image_cannot_bring_its_own_devices_as_a_volume() {
    let host = Host::new();
    symlink("/dev", host.layer().join("link")).unwrap();
    for volume in ["/dev", "/dev/null", "/link", "/proc/sys", "/"] {
        let mut task = host.task("true");
        let defaults = serde_json::json!({"Volumes": {volume: {}}});
        task.root.as_mut().unwrap().defaults = serde_json::from_value(defaults).unwrap();
        let error = host.executor.start(task).await.unwrap_err();
        let is_refused = matches!(error, Error::Container(BadContainer::Covered(..)));
        assert!(is_refused, "{volume}: {error:?}");
    }
}

#[tokio::test]
async fn limits_hold_and_nothing_is_left() {
    let host = Host::new();
    let mut task = host.task("dd if=/dev/zero of=/dev/null bs=100M count=1");
    task.resources.limit_memory_bytes = 20 << 20;
    let started = host.executor.start(task).await.unwrap();
    assert_eq!(started.wait().await.unwrap(), Exit::Signal(9));
    assert!(started.status().unwrap().end.unwrap().out_of_memory);

    // Its shim is killed, as by a lack of memory.
    let abandoned = host.executor.start(host.task("sleep 1000")).await.unwrap();
    let status = abandoned.status().unwrap();
    let pid = status.pid.unwrap();
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let parent = stat
        .rsplit(')')
        .next()
        .unwrap()
        .split_whitespace()
        .nth(1)
        .unwrap()
        .to_owned();
    assert!(
        Command::new("kill")
            .args(["-9", &parent])
            .status()
            .unwrap()
            .success()
    );
    for task in [&started, &abandoned] {
        remove(task).await;
    }
    // Its new parent may not have reaped it yet.
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    assert!(stat.is_empty() || stat.contains(") Z "), "{stat}");
    assert!(!status.groups.iter().any(|group| group.exists()));
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(host.directory.path().to_str().unwrap()));
}

/// netd can be killed while it writes the files of a container, and while it removes them.
#[tokio::test]
async fn a_container_is_removed_whichever_of_its_files_is_missing() {
    let host = Host::new();
    for missing in 0.. {
        let task = host.executor.start(host.task("true")).await.unwrap();
        task.wait().await.unwrap();
        let entries = fs::read_dir(task.directory()).unwrap().flatten();
        let mut files: Vec<_> = entries.map(|it| it.path()).collect();
        files.retain(|it| it.is_file());
        files.sort();
        let Some(file) = files.get(missing) else {
            assert!(missing >= 4, "{files:?}");
            return;
        };
        fs::remove_file(file).unwrap();
        remove(&task).await;
    }
}

async fn remove(task: &Running) {
    let _ = task.signal(Signal::KILL).await;
    task.remove().await.unwrap();
    assert!(!task.directory().exists());
}

fn is_running(command: &str) -> bool {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let mut commands =
        processes.filter_map(|it| fs::read_to_string(it.path().join("cmdline")).ok());
    commands.any(|it| it == command)
}

/// The program under test, beside this one unless something else is said.
fn shim() -> PathBuf {
    let own = env::current_exe().unwrap();
    let beside = || own.ancestors().nth(2).unwrap().to_owned();
    let directory = env::var_os("NETD_BIN_DIR").map_or_else(beside, PathBuf::from);
    let shim = directory.join("netd-shim");
    assert!(
        fs::metadata(&shim).is_ok_and(|file| file.mode() & 0o100 != 0),
        "first: cargo build -p netd-shim"
    );
    shim
}

/// What a stream says until its end: output, errors, and the exit code.
async fn hear(mut from: impl AsyncRead + Unpin) -> (String, String, i32) {
    let mut all = Vec::new();
    from.read_to_end(&mut all).await.unwrap();
    let (mut output, mut errors) = (Vec::new(), Vec::new());
    let mut rest = all.as_slice();
    while let Some((kind, data)) = stream::read(&mut rest).unwrap() {
        match kind {
            stream::OUTPUT => output.extend(data),
            stream::ERROR => errors.extend(data),
            stream::END => {
                let [output, errors] = [output, errors].map(|it| String::from_utf8(it).unwrap());
                return (output, errors, i32::from_be_bytes(data.try_into().unwrap()));
            }
            _ => panic!("{kind}: {}", String::from_utf8_lossy(&data)),
        }
    }
    panic!("the stream ends without an exit code");
}

fn frames(frames: &[(u8, &[u8])]) -> Vec<u8> {
    let mut all = Vec::new();
    for (kind, data) in frames {
        stream::write(&mut all, *kind, data).unwrap();
    }
    all
}

fn exec(script: &str) -> Exec {
    Exec {
        command: ["sh", "-c", script].map(String::from).to_vec(),
        ..Exec::default()
    }
}

/// Runs a further process, and returns what it says.
async fn exec_in(task: &Running, order: Exec, input: &[(u8, &[u8])]) -> (String, String, i32) {
    let mut exec = task.exec(order).await.unwrap();
    let mut stdin = exec.stdin.take().unwrap();
    stdin.write_all(&frames(input)).await.unwrap();
    let heard = hear(exec.stdout.take().unwrap()).await;
    assert_eq!(exec.wait().await.unwrap().code(), Some(heard.2));
    heard
}

#[tokio::test]
async fn further_processes_have_input_output_and_settings_of_their_own() {
    let host = Host::new();
    let mut task = host.task("sleep 60");
    task.process.environment = vec!["A=1".to_owned(), "B=2".to_owned()];
    let task = host.executor.start(task).await.unwrap();
    let order = Exec {
        environment: vec!["B=3".to_owned()],
        user: Some("web".to_owned()),
        directory: Some("/data".into()),
        ..exec("cat; echo $A $B $(id -u) $(pwd); echo no >&2; exit 5")
    };
    let input: [(u8, &[u8]); 2] = [(stream::INPUT, b"hello\n"), (stream::INPUT, b"")];
    let heard = exec_in(&task, order, &input).await;
    assert_eq!(heard, ("hello\n1 3 33 /data\n".into(), "no\n".into(), 5));
    let order = Exec {
        has_terminal: true,
        ..exec("read x; tty; stty size; kill -9 $$")
    };
    let input: [(u8, &[u8]); 2] = [(stream::SIZE, &[0, 50, 0, 132]), (stream::INPUT, b"x\n")];
    let (output, _, code) = exec_in(&task, order, &input).await;
    assert!(output.ends_with("/dev/pts/0\r\n50 132\r\n"), "{output:?}");
    assert_eq!(code, 137);
}

#[tokio::test]
async fn a_process_ends_with_its_client_and_one_that_cannot_be_run_says_why() {
    let host = Host::new();
    let task = host.executor.start(host.task("sleep 60")).await.unwrap();
    let mut lost = task.exec(exec("echo; exec sleep 50")).await.unwrap();
    let mut begun = [0; 9];
    let output = lost.stdout.as_mut().unwrap();
    output.read_exact(&mut begun).await.unwrap();
    drop(lost.stdin.take());
    assert_eq!(lost.wait().await.unwrap().code(), Some(129));
    let (processes, _, _) = exec_in(&task, exec("ps"), &[]).await;
    assert!(!processes.contains("sleep 50"), "{processes}");
    let order = Exec {
        command: vec!["no-such-program".to_owned()],
        ..Exec::default()
    };
    let mut refused = task.exec(order).await.unwrap();
    let mut all = Vec::new();
    let output = refused.stdout.as_mut().unwrap();
    output.read_to_end(&mut all).await.unwrap();
    let (kind, reason) = stream::read(&mut all.as_slice()).unwrap().unwrap();
    let reason = String::from_utf8(reason).unwrap();
    assert_eq!(kind, stream::FAILED, "{reason}");
    assert!(reason.contains("no-such-program"), "{reason}");
}

#[tokio::test]
async fn an_attached_client_misses_nothing_and_writes_to_the_container() {
    let host = Host::new();
    let mut task = host.task("echo first; cat; head -c 3000000 /dev/zero; exit 4");
    let id = task.id;
    task.keeping.has_input = true;
    task.keeping.awaits_client = true;
    let attach = async {
        // The shim listens before it starts the container.
        loop {
            let found = host.executor.adopt().unwrap();
            let found = found.iter().find(|(it, _)| *it == id);
            if let Some((_, task)) = found
                && let Some(stream) = task.attach().await.unwrap()
            {
                return stream;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let (task, mut client) = tokio::join!(host.executor.start(task), attach);
    let task = task.unwrap();
    let input: [(u8, &[u8]); 2] = [(stream::INPUT, b"second\n"), (stream::INPUT, b"")];
    client.write_all(&frames(&input)).await.unwrap();
    let (output, errors, code) = hear(client).await;
    assert!(
        output.starts_with("first\nsecond\n\0"),
        "{:?}",
        &output[..20]
    );
    assert_eq!((output.len(), errors.len(), code), (3_000_013, 0, 4));
    assert_eq!(task.wait().await.unwrap(), Exit::Code(4));
}

#[tokio::test]
async fn a_container_that_is_started_again_has_its_changes_and_its_log() {
    let host = Host::new();
    let mut task = host.task("cat /x; echo more >> /x");
    task.keeping.changes = Some(host.directory.path().join("changes"));
    for expected in ["", "more\n", "more\nmore\nmore\n"] {
        let running = host.executor.start(task.clone()).await.unwrap();
        assert_eq!(running.wait().await.unwrap(), Exit::Code(0));
        running.remove().await.unwrap();
        let text = host
            .output(task.id)
            .replace("cat: can't open '/x': No such file or directory\n", "");
        assert_eq!(text, expected);
    }
}
