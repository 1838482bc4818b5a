//! Managers that listen on real sockets.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use control::ca::{BadToken, JoinSecret, JoinSecrets, JoinToken};
use control::{Origin, Time};
use formats::Format;
use model::Id;
use model::spec::Role;
use raft::Log;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::{
    Applicant, Chain, Credentials, Denied, FromManager, FromNode, Identity, Key, LogEvent,
    LogQuery, MessageReceiver, MessageSender, RootCa, Services, Session, Tls, serve,
};

pub(crate) const WORKER: JoinSecret = JoinSecret::new(1);
pub(crate) const MANAGER: JoinSecret = JoinSecret::new(2);
pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

/// State that all managers of a cluster share.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) id: Id,
    pub(crate) format: Format,
    pub(crate) ca: RootCa,
    secrets: JoinSecrets,
    /// Nodes with their desired roles.
    pub(crate) nodes: Mutex<Vec<(Id, Role)>>,
    /// Whether managers have no leader.
    pub(crate) is_leaderless: AtomicBool,
    /// Messages for every node, in order.
    pub(crate) told: watch::Sender<Vec<FromManager>>,
    /// Messages of nodes.
    pub(crate) said: watch::Sender<Vec<(Id, IpAddr, FromNode)>>,
    /// Delivered logs, with node and request.
    pub(crate) logs: watch::Sender<Vec<(Id, u64, LogEvent)>>,
}

pub(crate) struct Manager {
    cluster: Arc<Cluster>,
    log: watch::Receiver<Option<Log>>,
}

pub(crate) fn now() -> Time {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    Time(now.as_millis().try_into().unwrap())
}

impl Cluster {
    pub(crate) fn new(id: u128) -> Arc<Self> {
        Self::with_format(id, Format::NEWEST)
    }

    pub(crate) fn with_format(id: u128, format: Format) -> Arc<Self> {
        Arc::new(Self {
            id: Id::new(id),
            format,
            ca: RootCa::new(now()),
            secrets: JoinSecrets {
                worker: WORKER,
                manager: MANAGER,
            },
            is_leaderless: AtomicBool::new(false),
            nodes: Mutex::default(),
            told: watch::Sender::default(),
            said: watch::Sender::default(),
            logs: watch::Sender::default(),
        })
    }

    pub(crate) fn token(&self, secret: JoinSecret) -> JoinToken {
        let digest = self.ca.digest();
        JoinToken { digest, secret }
    }

    /// Credentials issued at some time.
    pub(crate) fn credentials(&self, node: u128, role: Role, made: Time) -> Credentials {
        let (node, cluster) = (Id::new(node), self.id);
        let identity = Identity {
            node,
            role,
            cluster,
        };
        self.nodes.lock().unwrap().push((node, role));
        let key = Key::generate();
        let certificate = self.ca.issue(&key.request(), identity, made, DAY);
        let root = self.ca.certificate().to_vec();
        Credentials::new(root, vec![certificate.unwrap()], key).unwrap()
    }

    pub(crate) fn tls(&self, node: u128, role: Role) -> Tls {
        Tls::new(&self.credentials(node, role, now())).unwrap()
    }

    /// Starts a manager, and returns its address.
    pub(crate) async fn manager(self: &Arc<Self>, ip: &str) -> String {
        let tls = self.tls(1 << 100, Role::Manager);
        let (_, log) = watch::channel(None);
        let (address, _) = self.answer(&format!("{ip}:0"), tls, log).await;
        address
    }

    pub(crate) async fn answer(
        self: &Arc<Self>,
        at: &str,
        tls: Tls,
        log: watch::Receiver<Option<Log>>,
    ) -> (String, JoinHandle<()>) {
        let listener = TcpListener::bind(at).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let cluster = self.clone();
        let manager = Arc::new(Manager { cluster, log });
        let answering = tokio::spawn(serve(listener, tls, manager));
        (address, answering)
    }
}

impl Services for Manager {
    fn format(&self) -> Format {
        self.cluster.format
    }

    fn knows(&self, node: &Identity) -> bool {
        let nodes = self.cluster.nodes.lock().unwrap();
        nodes.iter().any(|(known, _)| *known == node.node)
    }

    fn may_be_behind(&self) -> bool {
        self.cluster.is_leaderless.load(Ordering::Relaxed)
    }

    fn is_manager(&self, node: &Identity) -> bool {
        let nodes = self.cluster.nodes.lock().unwrap();
        nodes.contains(&(node.node, Role::Manager))
    }

    async fn log(&self, _: Identity, format: Format, request: Vec<u8>) -> Vec<u8> {
        let log = self.log.borrow().clone();
        match log {
            Some(log) => log.handle(format, &request).await,
            None => request,
        }
    }

    async fn certificate(&self, applicant: Applicant, request: Vec<u8>) -> Result<Chain, Denied> {
        let (node, role) = {
            let mut nodes = self.cluster.nodes.lock().unwrap();
            match applicant {
                Applicant::Joining(secret, _) => {
                    let role = self.cluster.secrets.role(&secret).ok_or(BadToken)?;
                    let node = Id::new(1000 + u128::try_from(nodes.len()).unwrap());
                    nodes.push((node, role));
                    (node, role)
                }
                Applicant::Node(identity) => {
                    let known = nodes.iter().find(|(node, _)| *node == identity.node);
                    *known.ok_or(Denied::Removed)?
                }
            }
        };
        let cluster = self.cluster.id;
        let identity = Identity {
            node,
            role,
            cluster,
        };
        let certificate = self.cluster.ca.issue(&request, identity, now(), DAY);
        Ok(vec![certificate.map_err(|_| Denied::Request)?])
    }

    async fn session(
        &self,
        node: Identity,
        origin: Origin,
        mut session: Session<FromManager, FromNode>,
    ) {
        let mut told = self.cluster.told.subscribe();
        let mut next = 0;
        loop {
            let message = told.borrow_and_update().get(next).cloned();
            if let Some(message) = message {
                session.sender.send(&message).await.unwrap();
                next += 1;
                continue;
            }
            tokio::select! {
                _ = told.changed() => {}
                heard = session.receiver.next() => match heard {
                    Ok(said) => self.cluster.said.send_modify(|all| {
                        all.push((node.node, origin.address, said));
                    }),
                    Err(_) => return,
                },
            }
        }
    }

    /// Returns the query itself.
    async fn send_logs(&self, _: Identity, query: LogQuery, mut sender: MessageSender<LogEvent>) {
        let (node, reason) = (self.cluster.id, format!("{query:?}"));
        let missing = LogEvent::Missing { node, reason };
        sender.send(&missing).await.unwrap();
        sender.send(&LogEvent::End).await.unwrap();
    }

    async fn receive_logs(
        &self,
        node: Identity,
        request: u64,
        mut receiver: MessageReceiver<LogEvent>,
    ) {
        while let Ok(event) = receiver.next().await {
            let event = (node.node, request, event);
            self.cluster.logs.send_modify(|all| all.push(event));
        }
    }

    /// Has content `x` alone.
    async fn send_blob(
        &self,
        _: Identity,
        query: crate::BlobQuery,
        mut sender: MessageSender<crate::BlobPart>,
    ) {
        let parts = match query {
            crate::BlobQuery::Content(digest) if digest == "x" => {
                vec![crate::BlobPart::Data(vec![7].into()), crate::BlobPart::End]
            }
            crate::BlobQuery::Content(_)
            | crate::BlobQuery::Name { .. }
            | crate::BlobQuery::Loaded(_)
            | crate::BlobQuery::Lease(_) => {
                vec![crate::BlobPart::Missing]
            }
        };
        for part in parts {
            sender.send(&part).await.unwrap();
        }
    }

    async fn receive_blob(&self, _: Identity, _: u64, _: MessageReceiver<crate::BlobPart>) {}

    /// Returns what it receives.
    async fn open_tunnel(&self, _: Identity, _: Id, mut tunnel: crate::Tunnel) {
        let greeting = crate::TunnelPart::Data(bytes::Bytes::new());
        tunnel.sender.send(&greeting).await.unwrap();
        while let Ok(part) = tunnel.receiver.next().await {
            tunnel.sender.send(&part).await.unwrap();
        }
    }

    async fn accept_tunnel(&self, _: Identity, _: u64, _: crate::Tunnel) {}

    async fn serve_api(&self, _: Identity, _: crate::Tunnel) {}
}
