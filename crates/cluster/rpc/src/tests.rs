use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use control::ca::{Digest, JoinSecret};
use control::{Assignment, Description, Draft, Meta, State, TaskState, TaskStatus, Time};
use formats::Format;
use model::Id;
use model::spec::Role;
use raft::{Member, Transport as _, Unreachable};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex, split};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::connection::open;
use crate::service::Service;
use crate::testing::{Cluster, DAY, MANAGER, WORKER, now};
use crate::{
    BadCredentials, BlobPart, BlobQuery, Candidate, Credentials, Denied, Error, FromManager,
    FromNode, LogEvent, LogLine, LogQuery, LogSource, LogTransport, Tls, deliver_logs, join,
    open_tunnel, query_blob, query_logs, renew, session,
};

/// Sends a request to a manager without a log, which returns the request.
async fn ask(tls: &Tls, address: &str) -> Result<Vec<u8>, Unreachable> {
    let lines = LogTransport::new(tls.clone());
    let (id, address) = (1, address.to_owned());
    let member = Member { id, address };
    lines.send(&member, Format::NEWEST, vec![7]).await
}

/// The cause of a failed request.
fn cause(answer: Result<Vec<u8>, Unreachable>) -> Error {
    match answer.unwrap_err() {
        Unreachable::Failed(error) => *error.downcast().unwrap(),
        Unreachable::Refused => Error::Refused,
    }
}

#[tokio::test]
async fn the_token_determines_the_role_of_a_joining_node() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.1").await;
    for (secret, role) in [(WORKER, Role::Worker), (MANAGER, Role::Manager)] {
        let credentials = join(&address, &cluster.token(secret), Candidate::default())
            .await
            .unwrap();
        let certificate = credentials.certificate();
        let identity = certificate.identity;
        assert_eq!((identity.role, identity.cluster), (role, cluster.id));
        let life = certificate.until.since(certificate.from);
        assert_eq!(life, DAY + Duration::from_secs(3600));
        let tls = Tls::new(&credentials).unwrap();
        assert_eq!(ask(&tls, &address).await.is_ok(), role == Role::Manager);
    }
}

#[tokio::test]
async fn a_token_of_another_cluster_is_refused() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.2").await;
    let mut token = cluster.token(JoinSecret::new(3));
    let error = join(&address, &token, Candidate::default())
        .await
        .unwrap_err();
    assert_eq!(error.to_string(), "invalid join token");
    token.digest = Digest([0; 32]);
    let error = join(&address, &token, Candidate::default())
        .await
        .unwrap_err();
    assert_eq!(error.to_string(), "remote CA does not match fingerprint");
}

#[tokio::test]
async fn any_node_may_query_images() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.15").await;
    let worker = cluster.tls(7, Role::Worker);
    let first = async |query| {
        let mut parts = query_blob(&address, &worker, query).await.unwrap();
        parts.next().await.unwrap()
    };
    let content = |digest: &str| BlobQuery::Content(digest.to_owned());
    assert_eq!(first(content("x")).await, BlobPart::Data(vec![7].into()));
    assert_eq!(first(content("y")).await, BlobPart::Missing);
}

#[tokio::test]
async fn managers_alone_reach_the_api_of_nodes() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.16").await;
    let worker = cluster.tls(7, Role::Worker);
    open_tunnel(&address, &worker, Id::new(9))
        .await
        .unwrap_err();
    let manager = cluster.tls(8, Role::Manager);
    let tunnel = open_tunnel(&address, &manager, Id::new(9)).await.unwrap();
    let (mut near, far) = duplex(1 << 10);
    let joined = tokio::spawn(tunnel.join(far));
    let sent = vec![7; 200_000];
    let (mut reader, mut writer) = split(&mut near);
    let writing = async {
        writer.write_all(&sent).await.unwrap();
        writer.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let (read, ()) = tokio::join!(reader.read_to_end(&mut received), writing);
    assert!(read.unwrap() == sent.len() && received == sent);
    joined.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_worker_is_refused_where_managers_ask_each_other() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.3").await;
    let worker = cluster.tls(7, Role::Worker);
    let error = cause(ask(&worker, &address).await);
    assert!(matches!(error, Error::Denied(Denied::Role)), "{error:?}");
    let manager = cluster.tls(8, Role::Manager);
    assert_eq!(ask(&manager, &address).await.unwrap(), [7]);
}

#[tokio::test]
async fn a_manager_that_was_demoted_is_heard_no_more_on_open_connections() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.12").await;
    let lines = LogTransport::new(cluster.tls(8, Role::Manager));
    let ask = || {
        let address = address.clone();
        lines.send(&Member { id: 1, address }, Format::NEWEST, vec![7])
    };
    assert_eq!(ask().await.unwrap(), [7]);
    let demote = |(_, role): &mut (Id, Role)| *role = Role::Worker;
    cluster.nodes.lock().unwrap().iter_mut().for_each(demote);
    let error = cause(ask().await);
    assert!(matches!(error, Error::Denied(Denied::Removed)), "{error:?}");
}

/// Forwards connections to a server, with a delay of 60 ms.
async fn distant(address: String) -> String {
    let listener = TcpListener::bind("127.77.1.13:0").await.unwrap();
    let relay = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(&address).await.unwrap();
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            tokio::spawn(forward_late(from_client, to_server));
            tokio::spawn(forward_late(from_server, to_client));
        }
    });
    relay
}

async fn forward_late(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        sleep(Duration::from_millis(60)).await;
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}

#[tokio::test]
async fn short_questions_reach_a_distant_manager() {
    let cluster = Cluster::new(1);
    let address = distant(cluster.manager("127.77.1.14").await).await;
    let lines = LogTransport::new(cluster.tls(8, Role::Manager));
    let member = Member { id: 1, address };
    // Opening a connection takes longer than each of them waits.
    let ask = || lines.send(&member, Format::NEWEST, vec![7]);
    for _ in 0..20 {
        if let Ok(answer) = timeout(Duration::from_millis(200), ask()).await {
            assert_eq!(answer.unwrap(), [7]);
            return;
        }
    }
    panic!("no answer to any of 20 questions");
}

#[tokio::test]
async fn nodes_of_another_cluster_are_refused() {
    let (ours, theirs) = (Cluster::new(1), Cluster::new(1));
    let address = ours.manager("127.77.1.4").await;
    let error = cause(ask(&theirs.tls(7, Role::Manager), &address).await);
    assert!(matches!(error, Error::OtherCluster), "{error:?}");
    // A node that trusts our CA, and has its certificate from another.
    let unknown = theirs.credentials(7, Role::Manager, now());
    let certificate = unknown.certificate().der.to_vec();
    let root = ours.ca.certificate().to_vec();
    let unknown = Credentials::new(root, vec![certificate], unknown.key).unwrap();
    let error = cause(ask(&Tls::new(&unknown).unwrap(), &address).await);
    assert!(matches!(error, Error::OtherCluster), "{error:?}");
}

#[tokio::test]
async fn a_certificate_that_has_expired_is_told_from_others() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.5").await;
    let made = Time(now().0 - Time(0).after(2 * DAY).0);
    let late = cluster.credentials(7, Role::Manager, made);
    let error = cause(ask(&Tls::new(&late).unwrap(), &address).await);
    assert!(matches!(error, Error::Expired), "{error:?}");
}

#[tokio::test]
async fn a_refused_connection_is_reported_as_such() {
    let tls = Cluster::new(1).tls(7, Role::Manager);
    let error = ask(&tls, "127.77.1.6:1").await.unwrap_err();
    assert!(matches!(error, Unreachable::Refused), "{error:?}");
}

#[tokio::test]
async fn formats_below_the_floor_or_that_of_the_cluster_are_refused() {
    for format in [Format::new(9), Format::FLOOR, Format::NEWEST] {
        let cluster = Cluster::with_format(1, format);
        let address = cluster.manager("127.77.1.21").await;
        let tls = cluster.tls(7, Role::Manager).current();
        for service in Service::ALL {
            let oldest = if service == Service::Log {
                // A manager that was away learns the new format from the log.
                Format::FLOOR
            } else {
                format.max(Format::FLOOR)
            };
            for offered in Format::known() {
                let case = format!("{service:?} in format {offered}, cluster in {format}");
                match open(&address, &tls, (service, [offered])).await {
                    Ok((_, writer)) => {
                        assert!(offered >= oldest && writer.format() == offered, "{case}")
                    }
                    Err(error @ Error::Version) => {
                        assert!(offered < oldest, "{case}");
                        assert!(
                            error.to_string().ends_with("install 0.11.0 first"),
                            "{error}"
                        );
                    }
                    Err(error) => panic!("{case}: {error:?}"),
                }
            }
        }
    }
}

#[tokio::test]
async fn certificates_from_a_clock_that_was_ahead_are_accepted() {
    let cluster = Cluster::new(1);
    let early = |node| cluster.credentials(node, Role::Manager, now().after(80 * DAY));
    let [server, client] = [7, 8].map(|node| Tls::new(&early(node)).unwrap());
    let (_, log) = tokio::sync::watch::channel(None);
    let (address, _) = cluster.answer("127.77.1.22:0", server, log).await;
    ask(&client, &address).await.unwrap();
    let token = cluster.token(WORKER);
    join(&address, &token, Candidate::default()).await.unwrap();
}

#[tokio::test]
async fn a_node_that_was_removed_is_told_so() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.7").await;
    let tls = cluster.tls(7, Role::Worker);
    cluster.nodes.lock().unwrap().pop();
    let error = session(&address, &tls).await.unwrap_err();
    assert!(matches!(error, Error::Denied(Denied::Removed)), "{error:?}");
    // Without a leader the manager may just have missed its join.
    cluster.is_leaderless.store(true, Ordering::Relaxed);
    let error = session(&address, &tls).await.unwrap_err();
    assert!(
        matches!(error, Error::Denied(Denied::Unavailable)),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_worker_that_is_promoted_goes_on_with_its_next_certificate() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.8").await;
    let worker = cluster.credentials(7, Role::Worker, now());
    let tls = Tls::new(&worker).unwrap();
    assert!(ask(&tls, &address).await.is_err());
    cluster.nodes.lock().unwrap().last_mut().unwrap().1 = Role::Manager;
    let next = renew(&address, &tls, &worker).await.unwrap();
    tls.exchange(&next).unwrap();
    assert_eq!(tls.identity().role, Role::Manager);
    assert!(ask(&tls, &address).await.is_ok());
}

#[tokio::test]
async fn a_crash_while_the_key_is_replaced_leaves_certificate_and_log_usable() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.41").await;
    let old = cluster.credentials(7, Role::Manager, now());
    let new = renew(&address, &Tls::new(&old).unwrap(), &old)
        .await
        .unwrap();
    let logs = [&old, &new].map(|it| it.log_key().seal(vec![7]));
    assert_eq!(old.log_key().unseal(&logs[1]), None);
    let directory = tempfile::tempdir().unwrap();
    new.save(directory.path(), None).unwrap();
    for written in [&old, &new] {
        let certificate = crate::pem(&written.certificate().der);
        std::fs::write(directory.path().join("swarm-node.crt"), certificate).unwrap();
        let read = Credentials::load(directory.path(), None).unwrap();
        Tls::new(&read).unwrap();
        assert!(logs.iter().all(|it| read.log_key().unseal(it).is_some()));
    }
}

#[test]
fn credentials_read_back_from_their_files() {
    let directory = tempfile::tempdir().unwrap();
    let credentials = Cluster::new(1).credentials(7, Role::Worker, now());
    credentials.save(directory.path(), None).unwrap();
    let read = Credentials::load(directory.path(), None).unwrap();
    assert_eq!(read.certificate(), credentials.certificate());
    assert_eq!(read.root, credentials.root);
    Tls::new(&read).unwrap();
}

#[test]
fn a_locked_key_is_of_no_use_without_the_right_one() {
    let directory = tempfile::tempdir().unwrap();
    let credentials = Cluster::new(1).credentials(7, Role::Manager, now());
    let [lock, other] = [1, 2].map(|it| raft::Key::new(&[it; raft::Key::LENGTH]));
    credentials.save(directory.path(), Some(&lock)).unwrap();
    let load = |lock| Credentials::load(directory.path(), lock);
    assert!(matches!(load(None), Err(BadCredentials::Locked)));
    assert!(matches!(load(Some(&other)), Err(BadCredentials::WrongKey)));
    let read = load(Some(&lock)).unwrap();
    let log = read.log_key().seal(vec![7]);
    assert_eq!(credentials.log_key().unseal(&log), Some(vec![7]));
    let identity = Credentials::identity_in(directory.path()).unwrap();
    assert_eq!(identity, credentials.certificate().identity);
}

#[test]
fn an_authority_is_the_same_on_every_manager() {
    let cluster = Cluster::new(1);
    let ca = &cluster.ca;
    let (certificate, key) = (ca.certificate().to_vec(), ca.key().to_vec());
    let other = crate::RootCa::restore(certificate, key).unwrap();
    assert_eq!(other.digest(), ca.digest());
    assert!(crate::RootCa::restore(vec![1], vec![2]).is_err());
}

#[tokio::test]
async fn nodes_understand_each_other_while_one_authority_follows_another() {
    let cluster = Cluster::new(1);
    let next = crate::RootCa::new(now());
    let cross_signed = cluster.ca.cross_sign(&next, now());
    // A node with a certificate of the next CA, which trusts the present or the next one.
    let old = cluster.credentials(7, Role::Manager, now());
    let key = old.key.clone();
    let certificate = next.issue(&key.request(), old.certificate().identity, now(), DAY);
    let chain = vec![certificate.unwrap(), cross_signed];
    let root = cluster.ca.certificate().to_vec();
    let new = Credentials::new(root, chain, key).unwrap();
    assert_eq!(new.certificate().issuer, next.id());
    assert_ne!(old.certificate().issuer, next.id());
    let settled = new.clone().trusting(next.certificate().to_vec());
    let (_, log) = tokio::sync::watch::channel(None);
    let pairs = [
        (&old, &new),
        (&new, &old),
        (&new, &new),
        (&settled, &new),
        (&new, &settled),
    ];
    for (number, (asks, answers)) in pairs.into_iter().enumerate() {
        let tls = Tls::new(answers).unwrap();
        let (address, _) = cluster.answer("127.77.1.11:0", tls, log.clone()).await;
        let answer = ask(&Tls::new(asks).unwrap(), &address).await;
        assert!(answer.is_ok(), "{number}: {answer:?}");
    }
}

/// The assignment of node 7 with so many tasks.
fn assignment(tasks: u128) -> Assignment {
    let mut state = State::default();
    let mut draft = Draft::new(&state, Time(1), 1);
    for number in 1..=tasks {
        draft.put(control::Task {
            id: Id::new(number),
            meta: Meta::default(),
            service: Id::new(1),
            slot: control::Slot::Node(Id::new(7)),
            spec: Arc::default(),
            endpoint: Arc::default(),
            generation: 1,
            iteration: 0,
            update: None,
            node: Some(Id::new(7)),
            attachments: Vec::new(),
            network_of: None,
            desired: TaskState::Running,
            status: TaskStatus {
                state: TaskState::Assigned,
                ..TaskStatus::default()
            },
        });
    }
    if let Some(transaction) = draft.finish() {
        state.apply(transaction, 1).unwrap();
    }
    Assignment::of(&state, Id::new(7))
}

#[tokio::test]
async fn a_node_follows_its_assignment_by_differences() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.9").await;
    let tls = cluster.tls(7, Role::Worker);
    let mut session = session(&address, &tls).await.unwrap();
    // Longer than one packet, or one record of TLS.
    let steps = [assignment(500), assignment(501), assignment(1)];
    let first = FromManager::Assignment(steps[0].clone());
    cluster.told.send_modify(|told| told.push(first));
    let FromManager::Assignment(mut known) = session.receiver.next().await.unwrap() else {
        panic!("the assignment comes first");
    };
    assert_eq!(known, steps[0]);
    for pair in steps.windows(2) {
        let difference = FromManager::Difference(pair[0].difference_to(&pair[1]).unwrap());
        cluster.told.send_modify(|told| told.push(difference));
        let FromManager::Difference(difference) = session.receiver.next().await.unwrap() else {
            panic!("then what has changed");
        };
        known.apply(difference);
        assert_eq!(known, pair[1]);
    }
}

#[tokio::test]
async fn a_manager_hears_what_a_node_says_and_from_where() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.10").await;
    let tls = cluster.tls(7, Role::Worker);
    let mut session = session(&address, &tls).await.unwrap();
    let says = [
        FromNode::Description(Description::default()),
        FromNode::Heartbeat,
        FromNode::Status(Id::new(1), TaskStatus::default()),
        FromNode::Leave,
    ];
    for message in &says {
        session.sender.send(message).await.unwrap();
    }
    let mut said = cluster.said.subscribe();
    let heard = said.wait_for(|all| all.len() == says.len()).await.unwrap();
    let from = (Id::new(7), [127, 0, 0, 1].into());
    let expected = says.map(|message| (from.0, from.1, message));
    assert_eq!(*heard, expected);
}

#[tokio::test]
async fn managers_query_logs_that_nodes_deliver() {
    let cluster = Cluster::new(1);
    let address = cluster.manager("127.77.1.11").await;
    let query = LogQuery {
        source: LogSource::Service(Id::new(5)),
        tail: Some(3),
        since: 4,
        follow: true,
    };
    let manager = cluster.tls(8, Role::Manager);
    let mut answer = query_logs(&address, &manager, query.clone()).await.unwrap();
    let LogEvent::Missing { reason, .. } = answer.next().await.unwrap() else {
        panic!("it returns the query");
    };
    assert_eq!(reason, format!("{query:?}"));
    assert_eq!(answer.next().await.unwrap(), LogEvent::End);

    let worker = cluster.tls(7, Role::Worker);
    let mut refused = query_logs(&address, &worker, query).await.unwrap();
    assert!(refused.next().await.is_err(), "a worker can read logs");
    let lines = LogEvent::Lines(vec![LogLine {
        task: Id::new(6),
        time: 1,
        is_stderr: true,
        text: "text\n".to_owned(),
    }]);
    let mut sender = deliver_logs(&address, &worker, 9).await.unwrap();
    sender.send(&lines).await.unwrap();
    let mut logs = cluster.logs.subscribe();
    let logs = logs.wait_for(|all| !all.is_empty()).await.unwrap();
    assert_eq!(*logs, [(Id::new(7), 9, lines)]);
}

mod log;
mod recorded;
