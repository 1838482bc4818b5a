//! Expiry of masqueraded connections.

use std::collections::{HashMap, HashSet};

use abi::{NatEntry, NatKey};

use super::maps::Maps;
use super::table::TableError;

impl Maps {
    /// Removes the connections that are idle, or whose task has ended. Those whose address the node has lost stay while
    /// there is room: it may return.
    pub(crate) fn expire_masqueraded(&self, now_ns: u64) -> Result<(), TableError> {
        let table = &self.masqueraded;
        let all: HashMap<NatKey, NatEntry> = table.entries()?.into_iter().collect();
        if all.is_empty() {
            return Ok(());
        }
        let tasks: HashSet<_> = self.ifaces.entries()?.into_iter().map(|it| it.0).collect();
        let addresses: HashSet<_> = self
            .addresses
            .entries()?
            .into_iter()
            .map(|it| it.0)
            .collect();
        // One task that dials dead addresses must not use up the map.
        let is_crowded = all.len() > table.capacity() as usize / 8;
        let is_over = |key: &NatKey, it: &NatEntry| {
            it.is_expired(key.protocol, now_ns)
                || is_crowded && it.is_unanswered(now_ns)
                || !tasks.contains(&it.task)
                || is_crowded && key.side == NatKey::NODE && !addresses.contains(&key.local)
        };
        let is_garbage = |key: &NatKey, entry: &NatEntry, twin: Option<NatEntry>| {
            if key.side != NatKey::TASK {
                return is_over(key, entry);
            }
            let node = key.twin(entry);
            twin.is_none_or(|it| node.twin(&it) != *key || is_over(&node, &it))
        };
        for (key, entry) in &all {
            let twin = key.twin(entry);
            // Packets have gone on since the snapshot.
            if is_garbage(key, entry, all.get(&twin).copied())
                && (key.side != NatKey::TASK || is_garbage(key, entry, table.get(&twin)?))
                && table.get(key)? == Some(*entry)
            {
                table.remove(key)?;
            }
        }
        Ok(())
    }
}
