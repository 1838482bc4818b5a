//! Needs root, and `netd-shim` built.

mod sites;

use std::path::PathBuf;

use control::{Attachment, Description, Draft, Meta, Node, NodeStatus, Service, Slot, State, Time};
use model::spec::{
    Container, DataFile, Mount, NodeSpec, Process, Role, ServiceSpec, Source, TaskSpec,
};
use model::{Affinity, Algorithm, Balancing};
use tempfile::TempDir;
use tokio::time::timeout;

use super::*;

const NODE: Id = Id::new(1);
const SERVICE: Id = Id::new(10);

/// A manager's state, without anybody who decides.
#[derive(Debug, Default)]
pub(super) struct World {
    state: State,
    index: u64,
}

impl World {
    /// A cluster of one node.
    pub(super) fn new() -> Self {
        let mut world = Self::default();
        world.change(|draft| draft.put(node()));
        world
    }

    pub(super) fn change(&mut self, change: impl FnOnce(&mut Draft)) {
        self.index += 1;
        let mut draft = Draft::new(&self.state, Time::default(), self.index.into());
        change(&mut draft);
        let transaction = draft.finish().unwrap();
        self.state.apply(transaction, self.index).unwrap();
    }

    pub(super) fn assignment(&self) -> Assignment {
        Assignment::of(&self.state, NODE)
    }
}

/// A worker whose tasks have a directory that goes with the test.
struct Site {
    world: World,
    directory: TempDir,
    instance: String,
    assignments: watch::Sender<Arc<Assignment>>,
    said: mpsc::Receiver<(Id, TaskStatus)>,
}

impl Site {
    fn new(name: &str) -> Self {
        let (assignments, said) = (watch::Sender::default(), mpsc::channel(1).1);
        let mut node = Self {
            world: World::new(),
            directory: tempfile::tempdir().unwrap(),
            instance: format!("netd-unit-{name}-{}", std::process::id()),
            assignments,
            said,
        };
        node.restart();
        node
    }

    /// Another netd takes over.
    fn restart(&mut self) {
        let (said, heard) = mpsc::channel(BACKLOG);
        self.assignments = watch::Sender::default();
        self.said = heard;
        let tasks = self.directory.path().join("tasks");
        let host = Host {
            node: NODE,
            instance: self.instance.clone(),
            executor: Executor::new(shim(), tasks),
            live: None,
            agent: None,
            images: Images::new(self.directory.path()),
            volumes: Volumes::new(self.directory.path()),
            assigned: Assigned::new(self.directory.path()),
            attachments: Attachments::default(),
            events: Events::default(),
        };
        Worker::start(
            host,
            self.assignments.subscribe(),
            watch::channel(()).1,
            said,
        )
        .unwrap();
    }

    fn change(&mut self, change: impl FnOnce(&mut Draft)) {
        self.world.change(change);
        self.assignments
            .send_replace(Arc::new(self.world.assignment()));
    }

    /// What a task says until it has come to `state`.
    async fn until(&mut self, state: TaskState) -> Vec<TaskStatus> {
        let mut all: Vec<TaskStatus> = Vec::new();
        while all.last().is_none_or(|last| last.state != state) {
            let said = timeout(Duration::from_secs(20), self.said.recv()).await;
            let (_, status) = said.unwrap().unwrap();
            // It is said again from time to time.
            if all.last() != Some(&status) {
                all.push(status);
            }
        }
        all
    }

    fn is_clean(&self) -> bool {
        let tasks = fs::read_dir(self.directory.path().join("tasks"));
        let namespaces = fs::read_dir(NAMESPACES).unwrap().map(|it| it.unwrap());
        let is_ours = |name: String| name.starts_with(&self.instance);
        let names = namespaces.map(|it| it.file_name().into_string().unwrap());
        tasks.is_ok_and(|mut it| it.next().is_none()) && !names.into_iter().any(is_ours)
    }
}

#[tokio::test]
async fn a_task_goes_from_state_to_state_and_leaves_nothing() {
    let mut node = Site::new("life");
    let end = node.directory.path().join("end");
    let script = "until test -e END; do sleep 0.01; done; test $(hostname) = web-1 && exit 3";
    let mut task = task(20, &script.replace("END", end.to_str().unwrap()));
    task.desired = TaskState::Running;
    node.change(|draft| {
        draft.put(service());
        draft.put(task);
    });
    let all = node.until(TaskState::Running).await;
    let states: Vec<_> = all.iter().map(|status| status.state).collect();
    let expected = [
        TaskState::Accepted,
        TaskState::Preparing,
        TaskState::Ready,
        TaskState::Starting,
        TaskState::Running,
    ];
    assert_eq!(states, expected);
    // One that ends earlier may never be reported as running.
    fs::write(end, "").unwrap();
    let all = node.until(TaskState::Failed).await;
    let last = all.last().unwrap();
    let end = (last.exit, last.error.as_str());
    assert_eq!(end, (Some(3), "task: non-zero exit (3)"));
    assert!(node.is_clean());
}

#[tokio::test]
async fn a_task_outlives_netd_and_is_not_started_twice() {
    let mut node = Site::new("again");
    node.change(|draft| {
        draft.put(service());
        draft.put(task(21, "exec sleep 1000"));
    });
    node.until(TaskState::Ready).await;
    let desire = |state| {
        move |draft: &mut Draft| {
            draft.change(Id::new(21), |task: &mut Task| task.desired = state);
        }
    };
    node.change(desire(TaskState::Running));
    let before = node.until(TaskState::Running).await;
    node.restart();
    node.change(|draft| {
        draft.change(Id::new(21), |task: &mut Task| {
            task.status.state = TaskState::Running;
        });
    });
    let after = node.until(TaskState::Running).await;
    assert!(before.last().unwrap().pid.is_some());
    assert_eq!(after.last(), before.last());
    assert_eq!(after.len(), 1);
    node.change(desire(TaskState::Shutdown));
    let end = node.until(TaskState::Shutdown).await;
    assert_eq!(end.last().unwrap().exit, Some(-15));
    assert!(node.is_clean());
}

#[tokio::test]
async fn a_task_that_cannot_be_made_says_why() {
    let mut node = Site::new("unfit");
    let mut task = task(22, "true");
    Arc::make_mut(&mut task.spec).process.secrets = vec![DataFile {
        id: Id::new(30),
        name: "key".to_owned(),
        target: "key".to_owned(),
        owner: (0, 0),
        mode: 0o444,
    }];
    node.change(|draft| {
        draft.put(service());
        draft.put(task);
    });
    let all = node.until(TaskState::Rejected).await;
    assert_eq!(all.last().unwrap().error, "secret key is not there");
}

#[test]
fn volumes_of_tasks_are_known_before_they_run() {
    let mut world = World::new();
    let mut task = task(23, "true");
    let mount = |name: &str| Mount {
        target: format!("/{name}"),
        subpath: None,
        recursion: None,
        tmpfs_options: Vec::new(),
        creates_source: false,
        is_read_only: false,
        source: Source::Volume {
            name: Some(name.to_owned()),
            options: BTreeMap::new(),
            is_empty: false,
            labels: BTreeMap::new(),
        },
    };
    let mounts = vec![mount("data"), mount("data-{{.Task.Slot}}")];
    Arc::make_mut(&mut task.spec).process.container = Some(Box::new(Container {
        mounts,
        ..Container::default()
    }));
    world.change(|draft| {
        draft.put(service());
        draft.put(task);
    });
    let volumes = volumes(&world.assignment());
    let of_task = |name: &str| (name.to_owned(), vec![Id::new(23)]);
    assert_eq!(volumes, BTreeMap::from(["data", "data-1"].map(of_task)));
}

fn node() -> Node {
    Node {
        id: NODE,
        meta: Meta::default(),
        spec: NodeSpec::default(),
        role: Role::Worker,
        description: Description::default(),
        status: NodeStatus {
            state: control::NodeState::Ready,
            message: String::new(),
            address: [192, 0, 2, 11].into(),
            authority: control::ca::KeyId::default(),
            since: Time::default(),
        },
        manager: None,
        ingress: Some(Attachment {
            network: Id::new(40),
            addresses: vec![[10, 0, 0, 2].into()],
        }),
    }
}

pub(super) fn service() -> Service {
    Service::new(SERVICE, ServiceSpec::new("web".parse().unwrap(), &[]))
}

pub(super) fn balancing() -> Balancing {
    Balancing {
        algorithm: Algorithm::DEFAULT_VIP,
        affinity: Affinity::default(),
    }
}

/// One that is assigned and is to be ready. Each test has its own number: control groups are called by it.
pub(super) fn task(number: u128, script: &str) -> Task {
    let process = Process {
        command: ["sh", "-c", script].map(String::from).to_vec(),
        hostname: Some("{{.Service.Name}}-{{.Task.Slot}}".to_owned()),
        ..Process::default()
    };
    Task {
        id: Id::new(number),
        meta: Meta::default(),
        service: SERVICE,
        slot: Slot::Number(1),
        spec: Arc::new(TaskSpec {
            process,
            ..TaskSpec::default()
        }),
        endpoint: Arc::default(),
        generation: 1,
        iteration: 0,
        update: None,
        node: Some(NODE),
        attachments: Vec::new(),
        network_of: None,
        desired: TaskState::Ready,
        status: TaskStatus {
            state: TaskState::Assigned,
            ..TaskStatus::default()
        },
    }
}

/// The program under test, beside this one unless something else is said.
fn shim() -> PathBuf {
    let own = std::env::current_exe().unwrap();
    let beside = || own.ancestors().nth(2).unwrap().to_owned();
    let directory = std::env::var_os("NETD_BIN_DIR").map_or_else(beside, PathBuf::from);
    let shim = directory.join("netd-shim");
    assert!(shim.exists(), "first: cargo build -p netd-shim");
    shim
}
