//! A manager for unit tests.

use std::path::Path;
use std::sync::Arc;

use control::ca::{CaKey, KeyId, Signer, Signing, Trust};
use control::{Cluster, Origin};
use model::Id;
use model::spec::ClusterSpec;
use raft::{Answer, Directory, Key, Leadership, Log, Manager, Member, Transport, Unreachable};

use cluster_node::Machine;

/// There is nobody else.
#[derive(Debug)]
struct Alone;

impl Transport for Alone {
    fn send(&self, _: &Member, _: formats::Format, _: Vec<u8>) -> Answer {
        Box::pin(async { Err(Unreachable::Refused) })
    }
}

pub(crate) async fn manager(directory: &Path) -> Manager {
    Manager::start(log(directory, Arc::new(Machine)).await)
}

/// A log whose only member leads.
pub(crate) async fn log(directory: &Path, host: Arc<dyn raft::Host>) -> Log {
    let settings = raft::Settings {
        disk: Arc::new(Directory::new(directory)),
        key: Key::new(&[7; Key::LENGTH]),
        id: 1,
        host,
    };
    let log = Log::open(settings, Arc::new(Alone)).await.unwrap();
    let address = String::new();
    log.init(Member { id: 1, address }).await.unwrap();
    let mut leadership = log.leadership();
    leadership.wait_for(Leadership::is_leader).await.unwrap();
    log
}

/// One whose nodes have no certificates.
pub(crate) fn cluster() -> Cluster {
    let authority = Signer {
        certificate: Vec::new(),
        signing: Signing::Key(CaKey(Vec::new())),
        id: KeyId::default(),
        cross_signed: None,
    };
    let trust = Trust::new(authority, [1, 2]);
    Cluster::new(Id::new(1), ClusterSpec::default(), trust)
}

/// Whence nodes speak.
pub(crate) fn origin() -> Origin {
    Origin {
        address: [192, 0, 2, 1].into(),
        authority: KeyId::default(),
    }
}
