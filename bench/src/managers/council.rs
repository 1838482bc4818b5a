//! Managers in this process, that reach each other over TLS on loopback and have their logs on disk.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use control::ca::{CaKey, Signer, Signing, Trust};
use control::command::create_cluster;
use control::{Cluster, Description, Node, Origin, Time};
use formats::Format;
use model::spec::{ClusterSpec, NodeSpec, Role};
use model::{HostNetworks, Id};
use raft::{Directory, Key, Log, Manager, Member, Settings};
use rpc::{
    Applicant, BlobPart, BlobQuery, Chain, Credentials, Denied, FromManager, FromNode, Identity,
    LogEvent, LogQuery, LogTransport, MessageReceiver, MessageSender, RootCa, Services, Session,
    Tls, Tunnel,
};
use rustix::rand::{GetRandomFlags, getrandom};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// All managers of a cluster.
#[derive(Debug)]
pub(super) struct Council {
    members: Vec<(Log, Manager)>,
    directory: TempDir,
    /// Those who answer other managers; they end with this.
    doors: JoinSet<()>,
}

impl Council {
    /// A new cluster with so many managers, without nodes.
    pub(super) async fn of(count: u64) -> Result<Self> {
        let directory = directory()?;
        let authority = RootCa::new(now());
        let mut council = Self {
            members: Vec::new(),
            directory,
            doors: JoinSet::new(),
        };
        for id in 1..=count {
            council.add(&authority, id).await?;
        }
        let leader = council.leader().await;
        let creating = leader.command(|draft| {
            // The cluster's format is the newest that its first node knows.
            let description = Description::default().reporting(&HostNetworks::default(), "");
            let first = Node {
                description,
                ..Node::new(Id::new(1), NodeSpec::default(), Time::default())
            };
            create_cluster(draft, cluster(&authority), first)?;
            draft.remove::<Node>(Id::new(1));
            Ok(())
        });
        creating.await?;
        Ok(council)
    }

    async fn add(&mut self, authority: &RootCa, id: u64) -> Result<()> {
        let tls = tls(authority, id)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let member = Member {
            id,
            address: listener.local_addr()?.to_string(),
        };
        let settings = Settings {
            disk: Arc::new(Directory::new(self.directory.path().join(id.to_string()))),
            key: Key::new(&[7; Key::LENGTH]),
            id,
            host: Arc::new(Machine),
        };
        let log = Log::open(settings, Arc::new(LogTransport::new(tls.clone()))).await?;
        let door = Arc::new(Door(log.clone()));
        self.doors.spawn(rpc::serve(listener, tls, door));
        match self.members.first() {
            None => log.init(member).await?,
            Some((first, _)) => {
                first.add(member).await?;
                first.promote(id).await?;
            }
        }
        self.members.push((log.clone(), Manager::start(log)));
        Ok(())
    }

    /// The manager that leads, once there is one.
    pub(super) async fn leader(&self) -> Manager {
        loop {
            let mut managers = self.members.iter().map(|(_, manager)| manager);
            if let Some(leader) = managers.find(|it| it.leads()) {
                return leader.clone();
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Ends it, and leaves nothing on disk.
    pub(super) async fn close(self) -> Result<()> {
        for (log, manager) in self.members {
            drop(manager);
            log.close().await;
        }
        self.directory.close().context("remove the logs")
    }
}

/// A new directory on a disk, until the value is dropped: what is in memory says nothing about commits.
pub(super) fn directory() -> Result<TempDir> {
    let mut name = tempfile::Builder::new();
    let directory = name.prefix("netd-bench-").tempdir_in("/var/tmp");
    directory.context("make a directory")
}

fn cluster(authority: &RootCa) -> Cluster {
    let signer = Signer {
        certificate: authority.certificate().to_vec(),
        signing: Signing::Key(CaKey(authority.key().to_vec())),
        id: authority.id(),
        cross_signed: None,
    };
    Cluster::new(
        Id::new(1),
        ClusterSpec::default(),
        Trust::new(signer, [1, 2]),
    )
}

fn tls(authority: &RootCa, id: u64) -> Result<Tls> {
    let key = rpc::Key::generate();
    let identity = Identity {
        node: Id::new(id.into()),
        role: Role::Manager,
        cluster: Id::new(1),
    };
    let day = Duration::from_secs(24 * 3600);
    let certificate = authority.issue(&key.request(), identity, now(), day)?;
    let root = authority.certificate().to_vec();
    Ok(Tls::new(&Credentials::new(root, vec![certificate], key)?)?)
}

/// This machine.
#[derive(Debug)]
pub(super) struct Machine;

impl raft::Host for Machine {
    fn now(&self) -> Time {
        now()
    }

    fn random(&self) -> u128 {
        let mut bytes = [0; 16];
        let filled = getrandom(&mut bytes, GetRandomFlags::empty());
        filled.expect("the kernel has random numbers");
        u128::from_ne_bytes(bytes)
    }
}

fn now() -> Time {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    let millis = time.map_or(0, |time| time.as_millis());
    Time(u64::try_from(millis).unwrap_or(u64::MAX))
}

/// Answers managers, and nobody else.
struct Door(Log);

impl Services for Door {
    fn format(&self) -> Format {
        Format::NEWEST
    }

    fn knows(&self, _: &Identity) -> bool {
        true
    }

    fn is_manager(&self, _: &Identity) -> bool {
        true
    }

    async fn log(&self, _: Identity, format: Format, request: Vec<u8>) -> Vec<u8> {
        self.0.handle(format, &request).await
    }

    async fn certificate(&self, _: Applicant, _: Vec<u8>) -> Result<Chain, Denied> {
        Err(Denied::Unavailable)
    }

    async fn session(&self, _: Identity, _: Origin, _: Session<FromManager, FromNode>) {}

    async fn send_logs(&self, _: Identity, _: LogQuery, _: MessageSender<LogEvent>) {}

    async fn receive_logs(&self, _: Identity, _: u64, _: MessageReceiver<LogEvent>) {}

    async fn send_blob(&self, _: Identity, _: BlobQuery, _: MessageSender<BlobPart>) {}

    async fn open_tunnel(&self, _: Identity, _: Id, _: Tunnel) {}

    async fn accept_tunnel(&self, _: Identity, _: u64, _: Tunnel) {}

    async fn serve_api(&self, _: Identity, _: Tunnel) {}

    async fn receive_blob(&self, _: Identity, _: u64, _: MessageReceiver<BlobPart>) {}
}
