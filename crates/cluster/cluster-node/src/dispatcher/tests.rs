//! Sessions with a real manager on the loopback interface.

use std::sync::Arc;

use crate::machine::Machine;
use control::ca::Trust;
use control::command::{self, Removal};
use control::{Cluster, Description, State, Task, TaskState, TaskStatus};
use model::spec::{ClusterSpec, NodeSpec, ServiceSpec};
use raft::{Directory, Leadership, Log};
use rpc::{Credentials, Denied, Identity, Key, LogTransport, RootCa, Tls};
use tempfile::TempDir;
use tokio::net::TcpListener;
use workloads::host::now;
use workloads::images::Images;

use super::*;
use crate::services::ManagerServices;

const CLUSTER: Id = Id::new(1);
const WORKER: Id = Id::new(2);

struct Leader {
    manager: Manager,
    address: String,
    worker: Tls,
    _files: TempDir,
}

impl Leader {
    async fn start() -> Self {
        let files = TempDir::new().unwrap();
        let dir = StateDir::of(files.path());
        dir.create_keys().unwrap();
        let ca = RootCa::new(now());
        let tls = tls(&ca, Id::new(3), Role::Manager);
        let settings = raft::Settings {
            disk: Arc::new(Directory::new(dir.log())),
            key: raft::Key::new(&[7; raft::Key::LENGTH]),
            id: 1,
            host: Arc::new(Machine),
        };
        let transport = Arc::new(LogTransport::new(tls.clone()));
        let log = Log::open(settings, transport).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let member = Member {
            id: 1,
            address: address.clone(),
        };
        log.init(member).await.unwrap();
        let mut leadership = log.leadership();
        leadership.wait_for(Leadership::is_leader).await.unwrap();
        let manager = Manager::start(log.clone());
        let trust = Trust::new(crate::init::signer(&ca, None), [1, 2]);
        let cluster = Cluster::new(CLUSTER, ClusterSpec::default(), trust);
        let creating = manager.command(|draft| {
            let first = Node::new(WORKER, NodeSpec::default(), draft.time());
            command::create_cluster(draft, cluster.clone(), first)
        });
        creating.await.unwrap();
        let services = ManagerServices {
            log,
            manager: manager.clone(),
            dir,
            tls: tls.clone(),
            notifier: Notifier::default(),
            logs: crate::task_logs::LogBroker::default(),
            blobs: crate::blobs::BlobBroker::default(),
            copies: Coordinator::default(),
            tunnels: crate::tunnels::TunnelBroker::default(),
            others: crate::OtherNodes::default(),
            switch: tokio::sync::RwLock::default(),
            images: Images::new(files.path()),
        };
        tokio::spawn(services.notifier.clone().run(manager.clone()));
        tokio::spawn(rpc::serve(listener, tls, Arc::new(services)));
        Self {
            manager,
            address,
            worker: self::tls(&ca, WORKER, Role::Worker),
            _files: files,
        }
    }

    async fn session(&self) -> Result<Session<FromNode, FromManager>, Error> {
        rpc::session(&self.address, &self.worker).await
    }

    async fn until(&self, is_so: impl Fn(&State) -> bool) {
        let mut index = 0;
        while !is_so(&self.manager.state()) {
            index = self.manager.changed(index).await;
        }
    }
}

fn tls(ca: &RootCa, node: Id, role: Role) -> Tls {
    let (cluster, key) = (CLUSTER, Key::generate());
    let identity = Identity {
        node,
        role,
        cluster,
    };
    let issued = ca.issue(&key.request(), identity, now(), Duration::from_secs(3600));
    let root = ca.certificate().to_vec();
    Tls::new(&Credentials::new(root, vec![issued.unwrap()], key).unwrap()).unwrap()
}

fn description(problem: &str) -> FromNode {
    let description = Description {
        hostname: "n1".to_owned(),
        ..Description::default()
    };
    FromNode::Description(description.reporting(&model::HostNetworks::default(), problem))
}

#[tokio::test]
async fn settings_come_before_the_assignment() {
    let leader = Leader::start().await;
    let mut session = leader.session().await.unwrap();
    let mut next = async || session.receiver.next().await.unwrap();
    assert!(matches!(next().await, FromManager::Managers { .. }));
    assert!(matches!(next().await, FromManager::Gossip { .. }));
    assert!(matches!(next().await, FromManager::Ca { .. }));
    assert!(matches!(next().await, FromManager::Encryption(_)));
    assert!(matches!(next().await, FromManager::Assignment(_)));
}

#[tokio::test]
async fn a_node_gets_its_task_once_it_has_no_problem_and_reports_its_status() {
    let leader = Leader::start().await;
    let Session {
        mut sender,
        mut receiver,
    } = leader.session().await.unwrap();
    sender.send(&description("loading")).await.unwrap();
    let has_problem = |it: &State| it.get::<Node>(WORKER).unwrap().status.message == "loading";
    leader.until(has_problem).await;
    let spec = ServiceSpec::new("web".parse().unwrap(), &["serve"]);
    let creating = |draft: &mut control::Draft| command::create_service(draft, spec.clone());
    leader.manager.command(creating).await.unwrap();
    let is = |state| move |it: &State| it.all::<Task>().any(|it| it.status.state == state);
    leader.until(is(TaskState::Pending)).await;
    sender.send(&description("")).await.unwrap();
    sender.send(&FromNode::Heartbeat).await.unwrap();
    let mut known = Assignment::default();
    while known.tasks().next().is_none() {
        let message = receiver.next().await.unwrap();
        if let FromManager::Assignment(all) = message {
            known = all;
        } else if let FromManager::Difference(difference) = message {
            known.apply(difference);
        }
    }
    let task = known.tasks().next().unwrap().id;
    let status = TaskStatus {
        state: TaskState::Running,
        ..TaskStatus::default()
    };
    sender.send(&FromNode::Status(task, status)).await.unwrap();
    leader.until(is(TaskState::Running)).await;
}

#[tokio::test]
async fn reported_containers_are_stored_until_they_have_gone() {
    let leader = Leader::start().await;
    let mut session = leader.session().await.unwrap();
    let container = StandaloneContainer {
        id: Id::new(9),
        name: "web".to_owned(),
        labels: [].into(),
        ports: Vec::new(),
        is_healthy: true,
    };
    let has_containers = |it: &State| it.get::<control::NodeContainers>(WORKER).is_some();
    let sender = &mut session.sender;
    sender
        .send(&FromNode::Containers(vec![container]))
        .await
        .unwrap();
    leader.until(has_containers).await;
    sender
        .send(&FromNode::Containers(Vec::new()))
        .await
        .unwrap();
    leader.until(|it| !has_containers(it)).await;
}

#[tokio::test]
async fn a_removed_node_loses_its_session_and_gets_no_other() {
    let leader = Leader::start().await;
    let mut session = leader.session().await.unwrap();
    let removing =
        |draft: &mut control::Draft| command::remove_node(draft, WORKER, Removal::Forced);
    leader.manager.command(removing).await.unwrap();
    let end = loop {
        if let Err(error) = session.receiver.next().await {
            break error;
        }
    };
    assert!(matches!(end, Error::Closed | Error::Io(_)), "{end:?}");
    let refusal = leader.session().await.unwrap_err();
    assert!(matches!(refusal, Error::Denied(Denied::Removed)));
}

#[tokio::test]
async fn statuses_are_answered_in_place_of_a_heartbeat_behind_them() {
    let leader = Leader::start().await;
    let mut session = leader.session().await.unwrap();
    while !matches!(
        session.receiver.next().await.unwrap(),
        FromManager::KeepLogs(_)
    ) {}
    tokio::time::sleep(HeartbeatPeriod::SHORTEST.get()).await;
    let status = FromNode::Status(Id::new(9), TaskStatus::default());
    session.sender.send(&status).await.unwrap();
    // Without an answer the session times out.
    while session.receiver.next().await.unwrap() != FromManager::Heartbeat {}
}

/// The next message that a condition picks. Sends heartbeats meanwhile.
async fn receive<T>(
    session: &mut Session<FromNode, FromManager>,
    pick: impl Fn(FromManager) -> Option<T>,
) -> T {
    let mut heartbeats = rpc::heartbeats(HeartbeatPeriod::SHORTEST);
    loop {
        tokio::select! {
            _ = heartbeats.tick() => session.sender.send(&FromNode::Heartbeat).await.unwrap(),
            message = session.receiver.next() => if let Some(picked) = pick(message.unwrap()) {
                return picked;
            },
        }
    }
}

#[tokio::test]
async fn a_large_cluster_has_rare_heartbeats_and_sends_only_the_key_that_has_changed() {
    let leader = Leader::start().await;
    let mut session = leader.session().await.unwrap();
    session.sender.send(&description("")).await.unwrap();
    leader
        .until(|state| state.format() == formats::Format::NEWEST)
        .await;
    let set_key = |draft: &mut control::Draft, number: u8, key: &str| {
        let end = control::TunnelEnd {
            key: key.to_owned(),
            ..control::TunnelEnd::default()
        };
        draft.change(Id::new(number.into()), |node: &mut Node| {
            node.status.address = [192, 0, 2, number].into();
            node.description.set_tunnel(&Ok(end));
        });
    };
    let growing = leader.manager.command(|draft| {
        for number in 10..50_u8 {
            command::add_node(draft, Id::new(number.into()), Role::Worker)?;
            set_key(draft, number, "old");
        }
        draft.change(CLUSTER, |cluster: &mut Cluster| {
            cluster.spec.encrypted = true
        });
        Ok(())
    });
    growing.await.unwrap();
    let (mut period, mut keys) = (HeartbeatPeriod::SHORTEST, 0);
    while period == HeartbeatPeriod::SHORTEST || keys == 0 {
        let message = receive(&mut session, Some).await;
        if let FromManager::Period(told) = message {
            period = told;
        } else if let FromManager::Encryption(all) = message {
            keys = all.nodes.len();
        }
    }
    assert_eq!((period.get(), keys), (Duration::from_secs(1), 40));
    let rotating = leader.manager.command(|draft| {
        set_key(draft, 10, "new");
        Ok(())
    });
    rotating.await.unwrap();
    let difference = receive(&mut session, |message| {
        assert!(!matches!(message, FromManager::Encryption(_)));
        let FromManager::Keys(difference) = message else {
            return None;
        };
        Some(difference)
    });
    assert_eq!(difference.await.put.len(), 1);
}
