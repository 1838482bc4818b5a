//! Real tasks: processes in namespaces and control groups of their own. Needs root, and `netd-shim` built.
#![forbid(unsafe_code)]
#![expect(
    clippy::unwrap_used,
    reason = "clippy takes only functions marked as tests for test code"
)]

use std::env;
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use model::Id;
use model::spec::{Capabilities, Health, Process, Resources};
use runtime::{Condition, Executor, Exit, File, HealthCheck, Keeping, Running, Signal, TaskFiles};
use tempfile::TempDir;

/// Long enough for anything that has to happen.
const LONG: Duration = Duration::from_secs(20);

#[tokio::test]
async fn exit_codes_and_signals_are_told() {
    let host = Host::new();
    assert_eq!(host.end_of("exit 0").await, Exit::Code(0));
    assert_eq!(host.end_of("exit 42").await, Exit::Code(42));
    assert_eq!(host.end_of("kill -USR1 $$").await, Exit::Signal(10));
    assert_eq!(host.end_of("kill -KILL $$").await, Exit::Signal(9));
    assert_eq!(host.end_of("kill 0; sleep 9").await, Exit::Signal(15));
}

#[tokio::test]
async fn a_command_that_cannot_be_run_is_told_from_one_that_fails() {
    let host = Host::new();
    let mut task = host.task("");
    task.process.command = vec!["no-such-program".into()];
    let exit = host.start(task).await.wait().await.unwrap();
    let reason = "run no-such-program: No such file or directory (os error 2)";
    assert_eq!(exit, Exit::Failed(reason.into()));
    let mut task = host.task("true");
    task.process.directory = Some("/no/such/place".into());
    let started = host.start(task).await;
    assert!(started.status().unwrap().end.is_some(), "it never ran");
    let reason = "enter /no/such/place: No such file or directory (os error 2)";
    assert_eq!(started.wait().await.unwrap(), Exit::Failed(reason.into()));
    let mut task = host.task("true");
    task.process.user = Some("nobody-knows-me".into());
    let exit = host.start(task).await.wait().await.unwrap();
    let reason = "there is no user nobody-knows-me";
    assert_eq!(exit, Exit::Failed(reason.into()));
}

#[tokio::test]
async fn every_line_is_logged_once_and_whole() {
    let host = Host::new();
    let task = host
        .start(host.task("seq 100000; echo bad >&2; printf end"))
        .await;
    task.wait().await.unwrap();
    let log = log(&task);
    let stdout: String = said(&log, "stdout").collect();
    let numbers: String = (1..=100_000).map(|number| format!("{number}\n")).collect();
    assert!(stdout == numbers + "end");
    assert_eq!(said(&log, "stderr").collect::<Vec<_>>(), ["bad\n"]);
}

#[tokio::test]
async fn a_task_has_its_own_names_processes_user_and_files() {
    let host = Host::new();
    let mut task = host.task("hostname; echo $$; id -u; pwd; echo $A; cat /run/secrets/key /etc/hostname; ls /proc | grep -c '^[0-9]'");
    task.process.hostname = Some("task-1".into());
    task.process.user = Some("12345:12".into());
    task.process.directory = Some("/usr".into());
    task.process.environment = vec!["A=b c".into()];
    let file = |path: &str, data: &str| File {
        path: path.into(),
        data: data.into(),
        owner: (12345, 12),
        mode: 0o400,
    };
    task.files = vec![
        file("/run/secrets/key", "secret\n"),
        file("/etc/hostname", "other\n"),
    ];
    let before = fs::read_to_string("/etc/hostname").unwrap();
    let task = host.start(task).await;
    assert_eq!(task.wait().await.unwrap(), Exit::Code(0));
    let said: String = said(&log(&task), "stdout").collect();
    assert!(
        said.starts_with("task-1\n2\n12345\n/usr\nb c\nsecret\nother\n"),
        "{said}"
    );
    assert_eq!(fs::read_to_string("/etc/hostname").unwrap(), before);
    assert!(!Path::new("/run/secrets/key").exists());
}

#[tokio::test]
async fn a_task_is_in_the_network_that_it_is_given() {
    let host = Host::new();
    let name = format!("netd-test-{}", std::process::id());
    let ip = |arguments: &[&str]| Command::new("ip").args(arguments).status().unwrap();
    assert!(ip(&["netns", "add", &name]).success());
    let network = Path::new("/run/netns").join(&name);
    let inode = fs::metadata(&network).unwrap().ino();
    let mut task = host.task("readlink /proc/self/ns/net");
    task.network = Some(network);
    let task = host.start(task).await;
    let exit = task.wait().await;
    ip(&["netns", "del", &name]);
    assert_eq!(exit.unwrap(), Exit::Code(0));
    let said: String = said(&log(&task), "stdout").collect();
    assert_eq!(said, format!("net:[{inode}]\n"));
}

#[tokio::test]
async fn one_that_does_not_end_in_time_is_killed() {
    let host = Host::new();
    let polite = host.start(host.task("sleep 1000")).await;
    let exit = polite.stop(Signal::TERM, LONG).await.unwrap();
    assert_eq!(exit, Exit::Signal(15));
    let deaf = host
        .start(host.task("trap '' TERM; echo; while :; do sleep 1; done"))
        .await;
    until(|| !log(&deaf).is_empty()).await;
    let begin = Instant::now();
    let grace = Duration::from_millis(300);
    let exit = deaf.stop(Signal::TERM, grace).await.unwrap();
    assert_eq!(exit, Exit::Signal(9));
    assert!(begin.elapsed() >= grace);
}

#[tokio::test]
async fn a_shim_outlives_the_signals_of_a_power_off() {
    let host = Host::new();
    let mut task = host.task("trap 'echo saved; exit 3' USR1; echo; sleep 1000 & wait");
    task.process.stop_signal = Some("USR1".into());
    task.process.stop_grace = LONG;
    let task = host.start(task).await;
    until(|| !log(&task).is_empty()).await;
    let init = task.status().unwrap().pid.unwrap();
    let script = format!(
        "shim=$(awk '/^PPid/ {{print $2}}' /proc/{init}/status); kill -TERM $shim && kill -HUP $shim"
    );
    assert!(
        Command::new("sh")
            .args(["-c", &script])
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(task.stop_as_started().await.unwrap(), Exit::Code(3));
    assert_eq!(said(&log(&task), "stdout").collect::<String>(), "\nsaved\n");
}

#[tokio::test]
async fn a_task_is_started_once() {
    let host = Host::new();
    let task = host.task("sleep 1000");
    let running = host.start(task.clone()).await;
    host.executor.start(task).await.unwrap_err();
    assert_eq!(running.status().unwrap().end, None);
}

#[tokio::test]
async fn whatever_a_task_has_started_ends_with_it() {
    let host = Host::new();
    let task = host.start(host.task("setsid sleep 987654 & exit 3")).await;
    assert_eq!(task.wait().await.unwrap(), Exit::Code(3));
    assert!(!is_running("sleep\u{0}987654\u{0}"));
}

#[tokio::test]
async fn a_task_outlives_who_has_started_it_and_is_found_again() {
    if let Ok(directory) = env::var(CHILD) {
        start_and_die(Path::new(&directory)).await;
    }
    let host = Host::new();
    let name = "a_task_outlives_who_has_started_it_and_is_found_again";
    let child = Command::new(env::current_exe().unwrap())
        .args([name, "--exact", "--nocapture"])
        .env(CHILD, host.directory.path())
        .output()
        .unwrap();
    assert!(!child.status.success());
    let found = host.executor.adopt().unwrap();
    let [(_, task)] = found.as_slice() else {
        panic!("{found:?}");
    };
    assert_eq!(task.status().unwrap().end, None);
    let lines = log(task).len();
    until(|| log(task).len() > lines + 3).await;
    task.signal("usr1".parse().unwrap()).await.unwrap();
    assert_eq!(task.wait().await.unwrap(), Exit::Code(7));
}

/// Tells the test that it is the one to be killed, and where tasks are.
const CHILD: &str = "NETD_TEST_STARTS_IN";

async fn start_and_die(directory: &Path) {
    let executor = Executor::new(shim(), directory.to_owned());
    let script = "trap 'exit 7' USR1; while :; do echo x; sleep 0.05; done";
    executor.start(task(script)).await.unwrap();
    let own = std::process::id().to_string();
    Command::new("kill").args(["-9", &own]).status().unwrap();
}

#[tokio::test]
async fn a_task_does_not_outlive_its_shim() {
    let host = Host::new();
    let task = host.start(host.task("exec sleep 876543")).await;
    until(|| is_running("sleep\u{0}876543\u{0}")).await;
    let first = task.status().unwrap().pid.unwrap();
    let stat = fs::read_to_string(format!("/proc/{first}/stat")).unwrap();
    let shim = stat.split(' ').nth(3).unwrap();
    Command::new("kill").args(["-9", shim]).status().unwrap();
    let exit = task.wait().await.unwrap();
    assert_eq!(exit, Exit::Failed("its shim was killed".into()));
    until(|| !is_running("sleep\u{0}876543\u{0}")).await;
}

#[tokio::test]
async fn a_task_that_takes_too_much_memory_is_killed() {
    let host = Host::new();
    let mut task = host.task("head -c 200000000 /dev/zero | tail -c 150000000 > /dev/null");
    task.resources.limit_memory_bytes = 32_000_000;
    let task = host.start(task).await;
    task.wait().await.unwrap();
    let status = task.status().unwrap();
    assert!(status.end.unwrap().out_of_memory);
}

#[tokio::test]
async fn a_task_is_held_to_its_number_of_processes() {
    let host = Host::new();
    let mut task = host.task("for i in 1 2 3 4 5 6; do sleep 5 & done; echo all");
    task.resources.limit_pids = 4;
    let task = host.start(task).await;
    task.wait().await.unwrap();
    assert_eq!(said(&log(&task), "stdout").count(), 0, "it has started all");
}

#[tokio::test]
async fn a_task_has_dockers_capabilities_and_sees_nothing_of_others() {
    let host = Host::new();
    let hidden = host.directory.path().join("hidden");
    fs::create_dir(&hidden).unwrap();
    fs::write(hidden.join("key"), "secret").unwrap();
    let executor = Executor::new(shim(), host.directory.path().to_owned());
    let executor = executor.hiding(vec![hidden.clone(), "/no/such/place".into()]);
    let script =
        "grep CapEff /proc/self/status; ls $0; umount $0; touch /sys/x; ls /proc/self/fd | wc -l";
    let mut files = task(script);
    files.process.command.push(hidden.display().to_string());
    files.process.capabilities = Capabilities::DEFAULT;
    let limited = executor.start(files.clone()).await.unwrap();
    limited.wait().await.unwrap();
    let text: String = said(&log(&limited), "stdout").collect();
    // Its three streams, and what `ls` opens.
    assert_eq!(text, "CapEff:\t00000000a80425fb\n4\n");
    let errors: String = said(&log(&limited), "stderr").collect();
    assert_eq!(errors.lines().count(), 2, "{errors}");

    files.id = Id::new(RandomState::new().hash_one(1).into());
    files.process.capabilities = Capabilities::UNLIMITED;
    files.process.command[2] = "cat $0/key".to_owned();
    let unlimited = executor.start(files).await.unwrap();
    unlimited.wait().await.unwrap();
    let text: String = said(&log(&unlimited), "stdout").collect();
    assert_eq!(text, "secret", "it may do what release 0.1 let it do");
}

#[tokio::test]
async fn health_is_tested_beside_the_task() {
    let host = Host::new();
    let mut task = host.task("sleep 1000");
    task.process.hostname = Some("patient".into());
    let task = host.start(task).await;
    let short = Duration::from_millis(20);
    let health = |test: &str| Health {
        test: ["sh", "-c", test].map(String::from).to_vec(),
        interval: short,
        timeout: Duration::from_millis(500),
        retries: 2,
        start_period: Duration::ZERO,
        start_interval: short,
    };
    let works = health("test $(hostname) = patient && test -d /proc/2 && test ! -d /proc/500");
    let mut check = HealthCheck::new(task.clone(), works).unwrap();
    assert_eq!(check.changed().await, Condition::Healthy);
    let hangs = health("exec sleep 765432");
    let mut check = HealthCheck::new(task.clone(), hangs).unwrap();
    assert_eq!(check.changed().await, Condition::Unhealthy);
    until(|| !is_running("sleep\u{0}765432\u{0}")).await;
}

#[tokio::test]
async fn nothing_is_left_of_a_task_that_is_removed() {
    let host = Host::new();
    let mut task = host.task("sleep 1000");
    task.resources.limit_memory_bytes = 100_000_000;
    task.files = vec![File {
        path: "/run/secrets/x".into(),
        data: Vec::new(),
        owner: (0, 0),
        mode: 0o444,
    }];
    let task = host.start(task).await;
    let groups = task.status().unwrap().groups;
    assert!(!groups.is_empty() && groups.iter().all(|group| group.exists()));
    task.remove().await.unwrap();
    task.remove().await.unwrap();
    assert!(!groups.iter().any(|group| group.exists()));
    assert!(!task.directory().exists());
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(task.directory().to_str().unwrap()));
}

struct Host {
    directory: TempDir,
    executor: Executor,
}

impl Host {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let executor = Executor::new(shim(), directory.path().to_owned());
        Self {
            directory,
            executor,
        }
    }

    fn task(&self, script: &str) -> TaskFiles {
        task(script)
    }

    async fn start(&self, task: TaskFiles) -> Running {
        self.executor.start(task).await.unwrap()
    }

    async fn end_of(&self, script: &str) -> Exit {
        self.start(task(script)).await.wait().await.unwrap()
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
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap()
                .block_on(remove);
        });
        assert!(removing.join().is_ok() || std::thread::panicking());
    }
}

fn task(script: &str) -> TaskFiles {
    TaskFiles {
        id: Id::new(RandomState::new().hash_one(0).into()),
        name: "test".to_owned(),
        process: Process {
            command: ["sh", "-c", script].map(String::from).to_vec(),
            ..Process::default()
        },
        resources: Resources::default(),
        network: None,
        files: Vec::new(),
        root: None,
        keeping: Keeping::default(),
    }
}

/// The program under test, beside this one unless something else is said.
fn shim() -> PathBuf {
    let directory = env::var_os("NETD_BIN_DIR").map_or_else(
        || {
            env::current_exe()
                .unwrap()
                .ancestors()
                .nth(2)
                .unwrap()
                .to_owned()
        },
        PathBuf::from,
    );
    let shim = directory.join("netd-shim");
    assert!(shim.exists(), "first: cargo build -p netd-shim");
    shim
}

fn log(task: &Running) -> Vec<serde_json::Value> {
    fs::read_to_string(task.directory().join("log"))
        .unwrap_or_default()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn said<'a>(log: &'a [serde_json::Value], stream: &'a str) -> impl Iterator<Item = &'a str> {
    log.iter()
        .filter(move |entry| entry["stream"] == stream)
        .map(|entry| entry["log"].as_str().unwrap())
}

fn is_running(command: &str) -> bool {
    fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| fs::read_to_string(entry.ok()?.path().join("cmdline")).ok())
        .any(|line| line == command)
}

async fn until(is_so: impl Fn() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < LONG, "it does not happen");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
