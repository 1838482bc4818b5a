//! The state machine: applies committed transactions to the state in memory, and writes snapshots of it.

use std::io::Cursor;

use control::{State, Transaction};
use openraft::storage::RaftStateMachine;
use openraft::{CommittedLeaderId, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};

use tokio::sync::watch;

use crate::disk::DiskError;
use crate::durable::Durable;
use crate::events::{Committed, Publisher, StateEvent};
use crate::journal::Journal;
use crate::snapshot::Snapshots;
use crate::store::Store;
use crate::wire::{
    self, Entry, LogId, Membership, Outcome, Outcomes, SnapshotMeta, StorageError, Types,
};
use crate::write_format::WriteFormat;

/// Name of the state's type in the schemas.
const STATE: &str = "State";

/// The state with its position in the log. Snapshots are made of clones.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    state: State,
    applied: Option<LogId>,
    membership: Membership,
    snapshots: Snapshots,
    publisher: Publisher,
    /// Entries are applied only when they are on disk.
    durable: Option<Durable>,
    /// Raised with the format of the state.
    write_format: Option<WriteFormat>,
}

impl Machine {
    /// Starts with the newest snapshot, if there is one. The log has the later entries.
    pub(crate) fn open(store: Store, publisher: Publisher) -> Result<Self, DiskError> {
        let mut machine = Self {
            state: State::default(),
            applied: None,
            membership: Membership::default(),
            snapshots: Snapshots::new(store),
            publisher,
            durable: None,
            write_format: None,
        };
        if let Some((meta, state)) = machine.snapshots.read()? {
            machine.load_snapshot(&meta, &state)?;
        }
        Ok(machine)
    }

    /// Connects the state machine with the log.
    pub(crate) fn set_log(&mut self, durable: &Durable, write_format: &WriteFormat) {
        write_format.raise(self.state.format());
        self.durable = Some(durable.clone());
        self.write_format = Some(write_format.clone());
    }

    /// Starts with the state of another log.
    pub(crate) fn replace_state(&mut self, Committed { index, state }: Committed) {
        self.state = state;
        self.applied = Some(LogId::new(CommittedLeaderId::new(1, 0), index));
    }

    /// Checks that the log continues the snapshot.
    pub(crate) fn check(&self, journal: &Journal) -> Result<(), DiskError> {
        if self.applied.is_some() && journal.is_new() {
            return Err(journal.missing());
        }
        if self.applied < journal.purged() {
            return Err(self.missing());
        }
        Ok(())
    }

    /// Last log index of the snapshot on disk.
    pub(crate) fn saved(&self) -> watch::Receiver<Option<LogId>> {
        self.snapshots.saved()
    }

    pub(crate) fn snapshots(&self) -> Snapshots {
        self.snapshots.detached()
    }

    pub(crate) fn missing(&self) -> DiskError {
        self.snapshots.missing()
    }

    /// The last applied entry.
    pub(crate) const fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// Applies the entries after a snapshot.
    pub(crate) fn replay(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            self.apply_entry(entry);
        }
    }

    /// Replaces the members at `at`, changes the state, and writes it as the only snapshot.
    pub(crate) fn reset(
        &mut self,
        at: LogId,
        membership: Membership,
        host: &dyn crate::host::Host,
        change: impl FnOnce(&State) -> Option<Transaction>,
    ) -> Result<(), DiskError> {
        let mut before = Committed {
            index: at.index,
            state: std::mem::take(&mut self.state),
        };
        before.raise_to_floor(host);
        self.state = before.state;
        if let Some(transaction) = change(&self.state) {
            let applied = self.state.apply(transaction, at.index);
            applied.expect("it was made for this state");
        }
        self.applied = Some(at);
        self.membership = membership;
        self.save().map(drop)
    }

    fn load_snapshot(&mut self, meta: &SnapshotMeta, state: &[u8]) -> Result<(), DiskError> {
        let path = self.snapshots.path();
        let (format, state) = formats::read_label(state);
        if !format.is_known() {
            return Err(DiskError::Newer { path, format });
        }
        let state = formats::decode(format, STATE, state);
        self.state = state.map_err(|_| DiskError::damaged(&path))?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish([StateEvent::Lagged]);
        Ok(())
    }

    fn publish(&self, events: impl IntoIterator<Item = StateEvent>) {
        if let Some(write_format) = &self.write_format {
            write_format.raise(self.state.format());
        }
        let now = Committed {
            index: self.applied.map_or(0, |applied| applied.index),
            state: self.state.clone(),
        };
        self.publisher.publish_membership(&self.membership);
        self.publisher.publish(now, events);
    }

    fn apply_entry(&mut self, entry: Entry) -> Outcomes {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Outcomes::default(),
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(self.applied, membership);
                Outcomes::default()
            }
            EntryPayload::Normal(transactions) => {
                let transactions = transactions.into_iter();
                let apply = |transaction| -> Outcome {
                    let events = self.state.apply(transaction, entry.log_id.index)?;
                    Ok(events.into())
                };
                let all = transactions.map(apply).collect();
                Outcomes { all }
            }
        }
    }

    /// Writes a snapshot. This blocks.
    fn save(&self) -> Result<Snapshot<Types>, DiskError> {
        let at = self.applied.unwrap_or_default();
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: format!("{}-{}", at.leader_id.term, at.index),
        };
        let format = self.state.format();
        let state = formats::label(format, wire::encode(format, STATE, &self.state));
        self.snapshots.write(&meta, &state)?;
        Ok(snapshot(meta, state))
    }
}

fn snapshot(meta: SnapshotMeta, state: Vec<u8>) -> Snapshot<Types> {
    let snapshot = Box::new(Cursor::new(state));
    Snapshot { meta, snapshot }
}

/// Runs blocking work on a clone, outside of the runtime's threads.
async fn run_blocking<T: Send + 'static>(
    machine: Machine,
    work: impl FnOnce(Machine) -> Result<T, DiskError> + Send + 'static,
) -> Result<T, StorageError> {
    let store = machine.snapshots.store().clone();
    Ok(store.run(move || work(machine)).await?)
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        run_blocking(self.clone(), |machine| machine.save()).await
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), StorageError> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Outcomes>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        if let (Some(durable), Some(last)) = (&self.durable, entries.last()) {
            let durable = durable.wait_for(last.log_id.index).await;
            durable.map_err(|fault| StorageError::from(&*fault))?;
        }
        let entries = entries.into_iter();
        let outcomes: Vec<_> = entries.map(|entry| self.apply_entry(entry)).collect();
        let changes = outcomes.iter().flat_map(|outcomes| &outcomes.all);
        let changes = changes.filter_map(|outcome| outcome.as_ref().ok());
        self.publish(changes.cloned().map(StateEvent::Applied));
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let (mut machine, meta) = (self.clone(), meta.clone());
        let installing = move || {
            let state = snapshot.into_inner();
            machine.load_snapshot(&meta, &state)?;
            machine.snapshots.write(&meta, &state)?;
            Ok(machine)
        };
        let store = self.snapshots.store().clone();
        *self = store.run(installing).await.map_err(|fault| {
            let error = StorageError::from(&fault);
            // The log waits for this snapshot, and would report another reason.
            if let Some(durable) = &self.durable {
                durable.fail(fault);
            }
            error
        })?;
        if let (Some(durable), Some(last)) = (&self.durable, self.applied) {
            durable.advance(last.index + 1);
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        let stored = run_blocking(self.clone(), |machine| machine.snapshots.read()).await?;
        Ok(stored.map(|(meta, state)| snapshot(meta, state)))
    }
}

#[cfg(test)]
mod kills;
#[cfg(test)]
mod tests;
