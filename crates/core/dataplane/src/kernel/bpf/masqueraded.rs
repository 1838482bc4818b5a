//! Expiry of masqueraded connections.

use std::collections::{HashMap, HashSet};

use abi::{NatEntry, NatKey, SharedMap, protocol};

use super::maps::Maps;
use super::table::TableError;
use crate::crowding::{self, ABANDONED_NS, Claim, Worth};

impl Maps {
    /// Removes the connections that are idle, or whose task has ended. Those whose address the node has lost stay while
    /// there is room: it may return. Then makes room if the map is crowded, and renews the shares. Returns the entries that are left.
    pub(crate) fn expire_masqueraded(&self, now_ns: u64) -> Result<usize, TableError> {
        let (mut left, capacity) = (
            self.remove_idle(now_ns)?,
            self.masqueraded.capacity() as usize,
        );
        if crowding::is_crowded(left.len(), capacity) {
            let owners = left.iter().filter(|(key, _)| key.side != NatKey::TASK);
            let claims = owners.map(|(key, entry)| claim(key, entry, now_ns));
            let gone = crowding::surplus(claims.collect(), capacity);
            let keys = Vec::from_iter(gone.iter().flat_map(|it| &it.key[..it.entries]).copied());
            self.masqueraded.remove_all(&keys)?;
            for key in &keys {
                left.remove(key);
            }
        }
        self.renew_shares(SharedMap::Masqueraded, capacity.saturating_sub(left.len()))?;
        Ok(left.len())
    }

    /// Returns the entries that are left.
    fn remove_idle(&self, now_ns: u64) -> Result<HashMap<NatKey, NatEntry>, TableError> {
        let table = &self.masqueraded;
        let all: HashMap<NatKey, NatEntry> = table.entries()?.into_iter().collect();
        if all.is_empty() {
            return Ok(all);
        }
        let mut left = HashMap::new();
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
            } else {
                left.insert(*key, *entry);
            }
        }
        Ok(left)
    }
}

fn claim(key: &NatKey, entry: &NatEntry, now_ns: u64) -> Claim<[NatKey; 2]> {
    let is_closing = entry.seen & (NatEntry::TASK_END | NatEntry::SERVER_END) != 0;
    Claim {
        key: [*key, key.twin(entry)],
        holder: entry.task,
        entries: if key.side == NatKey::HOST { 1 } else { 2 },
        worth: match key.protocol {
            protocol::TCP if is_closing && entry.last_ns + ABANDONED_NS < now_ns => {
                Worth::Abandoned
            }
            protocol::TCP => Worth::Connection,
            _ => Worth::Datagrams,
        },
        last_ns: entry.last_ns,
    }
}
