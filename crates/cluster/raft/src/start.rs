//! Opens the log.

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;

use crate::clock::Clock;
use crate::disk::{Disk, DiskError};
use crate::elections::{self, HEARTBEAT, VOTE_LEASE};
use crate::events::Publisher;
use crate::host::Host;
use crate::journal::Journal;
use crate::leadership;
use crate::log::Log;
use crate::log_size;
use crate::machine::Machine;
use crate::network::{Contacts, Network};
use crate::proposals;
use crate::rekey;
use crate::seal::Key;
use crate::store::Store;
use crate::transport::Transport;
use crate::wire::Raft;
use crate::writer::Writer;

/// Settings of a manager's log.
#[derive(Clone, Debug)]
pub struct Settings {
    pub disk: Arc<dyn Disk>,
    /// Encrypts the files.
    pub key: Key,
    /// This manager's identifier in the log: a random number from when it joined.
    pub id: u64,
    pub host: Arc<dyn Host>,
}

impl Settings {
    pub(crate) fn store(&self) -> Result<Store, DiskError> {
        Store::open(self.disk.clone(), self.key.clone())
    }
}

/// The log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A file is unusable.
    #[error("the log cannot be used")]
    Disk(#[from] DiskError),
    /// The files are inconsistent.
    #[error("the log does not start")]
    Start(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl Log {
    /// Opens the log with everything that it had when it was closed or killed. It takes part in elections at once.
    ///
    /// # Errors
    /// When its files cannot be read, or are damaged.
    pub async fn open(
        settings: Settings,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, OpenError> {
        let publisher = Publisher::new();
        let (state, events) = (publisher.state(), publisher.events());
        let membership = publisher.membership();
        let store = settings.store()?;
        let closing = store.closing();
        let files = {
            let store = store.clone();
            move || read(&store, publisher)
        };
        let (journal, mut machine) = store.run(files).await?;
        drop(store);
        let Settings { id, host, .. } = settings;
        let write_format = journal.write_format().clone();
        let mut writer = Writer::start(id, journal.clone());
        let snapshots = machine.snapshots();
        let is_long = writer.is_long();
        writer.set_saved(machine.saved());
        let durable = writer.durable().clone();
        machine.set_log(&durable, &write_format);
        let contacts = Contacts::default();
        let network = Network {
            contacts: contacts.clone(),
            transport: transport.clone(),
            durable: durable.clone(),
            write_format: write_format.clone(),
        };
        let raft = Raft::new(id, Arc::new(config()), network, writer, machine).await;
        let raft = raft.map_err(|fault| OpenError::Start(fault.into()))?;

        let (leader, leadership) = watch::channel(leadership::Leadership::Unknown);
        let is_transferring = watch::Sender::default();
        tokio::spawn(leadership::run(
            raft.metrics(),
            is_transferring.subscribe(),
            leader,
        ));
        let (leader_seen, refused) = (watch::Sender::default(), watch::Sender::default());
        tokio::spawn(elections::run(
            raft.clone(),
            (transport.clone(), host.clone()),
            (write_format.clone(), durable.clone()),
            (leader_seen.subscribe(), refused.subscribe()),
        ));
        tokio::spawn(log_size::run(raft.clone(), is_long));
        let (proposals, queue) = proposals::queue();
        tokio::spawn(proposals::run(raft.clone(), queue));
        Ok(Self {
            id,
            clock: Clock::new(&*host),
            host,
            journal: journal.downgrade(),
            rekey: rekey::start(&raft, journal, snapshots),
            raft,
            transport,
            leadership,
            proposals,
            state,
            membership,
            events,
            leader_seen,
            refused,
            is_transferring,
            contacts,
            durable,
            write_format,
            files: closing,
        })
    }
}

fn read(store: &Store, publisher: Publisher) -> Result<(Journal, Machine), DiskError> {
    let journal = Journal::open(store.clone())?;
    let machine = Machine::open(store.clone(), publisher)?;
    machine.check(&journal)?;
    Ok((journal, machine))
}

fn config() -> Config {
    let millis = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: "netd".to_owned(),
        heartbeat_interval: millis(HEARTBEAT),
        // openraft grants no vote for the greater one after a heartbeat. `elections` has the other timeouts.
        election_timeout_min: millis(VOTE_LEASE) - 1,
        election_timeout_max: millis(VOTE_LEASE),
        enable_elect: false,
        // For one part; the last part also has to be decoded and written.
        install_snapshot_timeout: 30_000,
        snapshot_max_chunk_size: 1 << 20,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(5000),
        max_in_snapshot_log_to_keep: 1000,
        ..Config::default()
    }
}
