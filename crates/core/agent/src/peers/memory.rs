//! Records of other nodes, persisted across restarts.
//!
//! After a restart the kernel still routes to all peers, but netd has no gossip from them yet. The saved records apply
//! until it has, and so does their liveness: a restart does not bring back the backends of a dead node.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use model::NodeName;
use serde::{Deserialize, Serialize};
use swim::{Change, Presence, Snapshot};
use topology::cluster::Owners;
use topology::record;
use topology::record::tombstones::Tombstones;
use topology::record::unheard::{self, Question, Remaining};
use tracing::warn;

use super::Records;

/// Time after the start for gossip to rediscover saved nodes.
const REDISCOVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Time from the first contact until saved nodes that have not appeared count as dead. The contact brings all live
/// members; this is what the failure detector would give the others.
const APPEARANCE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the records of a dead node count, as in gossip.
const REMEMBER_DEAD: Duration = Duration::from_secs(24 * 3600);
/// Minimum interval between writes: a crash loses the records received within it.
const REST: Duration = Duration::from_secs(1);

/// Identifies a boot of the host.
const BOOT: &str = "/proc/sys/kernel/random/boot_id";

/// File contents after [`record::VERSION`].
#[derive(Debug, Default, Serialize, Deserialize)]
struct Contents<R = BTreeMap<String, Vec<u8>>> {
    /// The start of the host in which it was written.
    boot: String,
    /// The records of each node, with the version up to which they were complete.
    tables: BTreeMap<String, (u64, R)>,
}

/// A record's body, written in one piece. It reads as a `Vec<u8>`, and a list of pairs as a map.
struct Bytes<'a>(&'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// Times of death by node. They follow the [`Contents`], where releases before 0.10.0 neither write nor read them.
type Deaths = BTreeMap<String, SystemTime>;

/// The lives that the versions of the tables belong to; after the [`Deaths`].
type Lives = BTreeMap<String, u64>;

/// All that follows the [`Contents`].
type Appendix = (Deaths, Lives, BTreeMap<NodeName, Tombstones>);

/// Saved records of peers.
#[derive(Debug)]
pub(super) struct Memory {
    node: NodeName,
    file: PathBuf,
    /// Of the time before the start; empty once it no longer counts.
    before: BTreeMap<NodeName, (u64, Records)>,
    lives: Lives,
    /// The tombstones that were in force.
    pub(super) tombstones: BTreeMap<NodeName, Tombstones>,
    /// Times of death of the saved nodes that were dead before the start, or have not appeared since.
    dead: BTreeMap<NodeName, Instant>,
    /// Deadline for the other saved nodes to appear; `None` once it has passed.
    expected_until: Option<Instant>,
    /// Since when this node listens.
    started: Instant,
    /// Whether the tasks of dead nodes get replaced.
    pub(super) has_managers: bool,
    until: Instant,
    /// Time of the last write, and the records written.
    written: Option<(Instant, Owners)>,
    /// The thread of that write: it takes long in a large cluster, and must not delay a change.
    writer: Option<JoinHandle<()>>,
    /// Whether newer records have arrived since.
    is_behind: bool,
}

impl Memory {
    /// Loads the saved records from a state directory, or starts empty. The node's own records from
    /// before a reboot are dropped: its tasks have ended.
    pub(super) fn load(state_dir: &Path, node: &NodeName) -> Self {
        let file = state_dir.join(dataplane::DAEMON_STATE_DIR).join("peers");
        let (contents, (deaths, lives, tombstones)) = read(&file).unwrap_or_else(|error| {
            warn!(file = %file.display(), %error, "cannot read the saved records of other nodes");
            Default::default()
        });
        let table = |(name, (version, records)): (String, (u64, BTreeMap<_, Vec<u8>>))| {
            let records = records.into_iter().map(|(key, body)| (key, body.into()));
            Some((name.parse().ok()?, (version, records.collect())))
        };
        let mut before: BTreeMap<_, _> = contents.tables.into_iter().filter_map(table).collect();
        if contents.boot != boot() {
            before.remove(node);
        }
        let started = Instant::now();
        let death = |(name, time): (String, SystemTime)| {
            let died = started.checked_sub(time.elapsed().unwrap_or_default());
            Some((name.parse().ok()?, died.unwrap_or(started)))
        };
        Self {
            node: node.clone(),
            file,
            dead: deaths.into_iter().filter_map(death).collect(),
            expected_until: (!before.is_empty()).then_some(started + REDISCOVERY_TIMEOUT),
            before,
            started,
            lives,
            tombstones,
            has_managers: false,
            until: started + REDISCOVERY_TIMEOUT,
            written: None,
            writer: None,
            is_behind: false,
        }
    }

    /// Forgets everything, also what is written down: it is about another cluster.
    pub(super) fn erase(&mut self) {
        self.await_writer();
        match fs::remove_file(&self.file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!(file = %self.file.display(), %error, "cannot remove the saved records of other nodes");
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// When there is something to be forgotten or written, if nothing else happens.
    pub(super) fn due(&self) -> Option<Instant> {
        let fades = (!self.before.is_empty()).then_some(self.until);
        let written = self.written.as_ref().filter(|_| self.is_behind);
        let is_written = written.map(|(last, _)| *last + REST);
        [fades, self.expected_until, is_written]
            .into_iter()
            .flatten()
            .min()
    }

    /// Saved records of a node, until all have been received again.
    pub(super) fn of(&self, node: &NodeName, snapshot: &Snapshot) -> Option<&Records> {
        let (version, records) = self.before.get(node)?;
        let Some(table) = snapshot.tables.get(node) else {
            return Some(records);
        };
        // After a restart of all nodes, versions and lives begin anew: the present life of a member may have a lower
        // number. An owner publishes `node` with all its other records.
        let lives = table.whole_life().zip(self.lives.get(node.as_str()));
        let is_later = lives.is_some_and(|(life, saved)| {
            life > *saved || life != *saved && snapshot.liveness.contains_key(node)
        });
        (table.version() < *version && !(is_later && table.get("node").is_some()))
            .then_some(records)
    }

    /// Saved records of a node.
    pub(super) fn records(&self, node: &NodeName) -> Records {
        let before = self.before.get(node);
        before
            .map(|(_, records)| records.clone())
            .unwrap_or_default()
    }

    /// The time of a node's death; `None` while it is alive, or expected to appear. A node known only through other
    /// nodes' gossip counts as dead since this node started.
    pub(super) fn dead_since(&self, node: &NodeName, snapshot: &Snapshot) -> Option<Instant> {
        if let Some(it) = snapshot.liveness.get(node) {
            return (it.presence != Presence::Alive).then_some(it.since);
        }
        let unknown = (!self.before.contains_key(node)).then_some(self.started);
        self.dead.get(node).copied().or(unknown)
    }

    /// The nodes known before the restart.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.before.keys()
    }

    /// Stops expecting the nodes that have not appeared in time. Expires unconfirmed records once the timeout has passed
    /// and a peer could have confirmed them.
    pub(super) fn fade(&mut self, snapshot: &Snapshot, has_company: bool, now: Instant) {
        if has_company && let Some(deadline) = &mut self.expected_until {
            *deadline = (*deadline).min(now + APPEARANCE_TIMEOUT);
        }
        if self.expected_until.take_if(|it| *it <= now).is_some() {
            for name in self.before.keys().filter(|it| **it != self.node) {
                self.dead.entry(name.clone()).or_insert(now);
            }
        }
        if now < self.started + REDISCOVERY_TIMEOUT || now >= self.until {
            self.remove_outdated_services(snapshot);
        }
        if now < self.until {
            return;
        }
        self.until = now + REDISCOVERY_TIMEOUT;
        // No peer has the records of a dead node if all have restarted, while its tasks may still run. Without managers
        // nothing would tell that from a node that has left during this one's absence.
        let may_run = |died: &Instant| {
            (self.has_managers || *died < self.started) && now < *died + REMEMBER_DEAD
        };
        if has_company {
            self.before.retain(|name, _| {
                !snapshot.tables.contains_key(name) && self.dead.get(name).is_some_and(may_run)
            });
        }
        if self.has_managers {
            self.until = now + APPEARANCE_TIMEOUT;
            self.remove_ended_tasks(snapshot);
        }
    }

    /// Applies the questions of nodes that have saved later records.
    fn remove_outdated_services(&mut self, snapshot: &Snapshot) {
        for (name, (version, records)) in self
            .before
            .iter_mut()
            .filter(|(name, _)| self.dead.contains_key(*name))
        {
            let saved = (self.lives.get(name.as_str()).copied(), *version);
            let questions = snapshot
                .tables
                .values()
                .filter_map(|it| Question::published(name, it));
            if let Some(latest) = questions
                .max_by_key(|it| it.saved)
                .filter(|it| it.saved > saved)
            {
                latest.remove_outdated(records);
            }
        }
    }

    /// Applies the leader's answers. A dead member's may be older than the saved records.
    fn remove_ended_tasks(&mut self, snapshot: &Snapshot) {
        let is_alive = |name: &NodeName| {
            *name == self.node
                || snapshot
                    .liveness
                    .get(name)
                    .is_some_and(|it| it.presence == Presence::Alive)
        };
        self.before.retain(|name, (_, records)| {
            let mut tables = snapshot
                .tables
                .iter()
                .filter(|(writer, _)| is_alive(writer));
            if let Some(remaining) = tables.find_map(|(_, it)| Remaining::published(name, it)) {
                let kept = remaining.filter(&records.clone().into_iter().collect());
                records.retain(|key, _| kept.contains_key(key.as_str()));
            }
            !records.is_empty()
        });
    }

    /// The changes of this node's questions about [`unheard`] nodes.
    pub(super) fn questions(&self, snapshot: &Snapshot) -> Vec<Change> {
        let names = self.nodes().filter(|it| {
            self.has_managers && self.dead.contains_key(*it) && !snapshot.tables.contains_key(*it)
        });
        let own = snapshot.tables.get(&self.node).map(|it| &**it);
        unheard::changes(
            own,
            unheard::QUESTION,
            names.map(|it| {
                let (version, records) = &self.before[it];
                let saved = (self.lives.get(it.as_str()).copied(), *version);
                (it.clone(), Question::new(saved, records).encode())
            }),
        )
    }

    /// Saves the received records if `owners` have changed; rate-limited and in the background unless `is_last`.
    pub(super) fn keep(
        &mut self,
        snapshot: &Snapshot,
        owners: &Owners,
        tombstones: &BTreeMap<NodeName, Tombstones>,
        is_last: bool,
    ) {
        let is_outdated = self.written.as_ref().is_none_or(|(_, last)| last != owners);
        if let Some((last, _)) = &mut self.written
            && self.writer.as_ref().is_some_and(|it| !it.is_finished())
        {
            *last = Instant::now();
        }
        self.is_behind = is_outdated
            && self
                .written
                .as_ref()
                .is_some_and(|(last, _)| last.elapsed() < REST);
        if is_outdated && (is_last || !self.is_behind) {
            self.await_writer();
            self.written = Some((Instant::now(), owners.clone()));
            let unheard = self
                .before
                .iter()
                .filter(|(name, _)| **name != self.node && self.of(name, snapshot).is_some());
            let unheard = unheard
                .map(|(name, it)| (name.clone(), it.clone()))
                .collect();
            let (file, tables, appendix) = (
                self.file.clone(),
                snapshot.tables.clone(),
                (
                    self.deaths(snapshot),
                    self.lives(snapshot),
                    tombstones.clone(),
                ),
            );
            let owners = owners.clone();
            let report = |error: io::Error| warn!(%error, "cannot save the records of other nodes");
            let save =
                move || write(&file, &tables, &owners, &unheard, &appendix).unwrap_or_else(report);
            self.writer = thread::Builder::new()
                .name("peers".to_owned())
                .spawn(save)
                .map_err(report)
                .ok();
        }
        if is_last {
            self.await_writer();
        }
    }

    fn await_writer(&mut self) {
        // A panic has been printed.
        drop(self.writer.take().map(JoinHandle::join));
    }

    fn lives(&self, snapshot: &Snapshot) -> Lives {
        let life = |name: &NodeName| match self.of(name, snapshot) {
            Some(_) => self.lives.get(name.as_str()).copied(),
            None => snapshot.tables.get(name)?.whole_life(),
        };
        let names = snapshot.tables.keys().chain(self.nodes());
        names
            .filter_map(|it| Some((it.to_string(), life(it)?)))
            .collect()
    }

    fn deaths(&self, snapshot: &Snapshot) -> Deaths {
        let nodes = snapshot.tables.keys();
        let others = nodes.chain(self.nodes()).filter(|it| **it != self.node);
        let death = |name: &NodeName| {
            let ago = self.dead_since(name, snapshot)?.elapsed();
            Some((name.to_string(), SystemTime::now().checked_sub(ago)?))
        };
        others.filter_map(death).collect()
    }
}

fn write(
    file: &Path,
    tables: &gossip::Tables,
    owners: &Owners,
    unheard: &BTreeMap<NodeName, (u64, Records)>,
    appendix: &Appendix,
) -> io::Result<()> {
    let heard = tables.iter().map(|(name, table)| {
        // Without the records that tombstones hide.
        let counted = owners
            .get(name)
            .map(|it| it.published.as_ref().unwrap_or(&it.records));
        let records = table
            .entries()
            .filter(|(key, ..)| counted.is_some_and(|it| it.contains_key(*key)));
        let records = records.map(|(key, body, _)| (key, Bytes(body)));
        (name.to_string(), (table.version(), Vec::from_iter(records)))
    });
    let unheard = unheard.iter().map(|(name, (version, records))| {
        let records = records
            .iter()
            .map(|(key, body)| (key.as_str(), Bytes(body)));
        (name.to_string(), (*version, records.collect()))
    });
    let contents = Contents {
        boot: boot(),
        tables: heard.chain(unheard).collect(),
    };
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    let draft = file.with_extension("new");
    let bytes =
        postcard::to_allocvec(&(record::VERSION, contents, appendix)).map_err(io::Error::other)?;
    fs::write(&draft, bytes)?;
    fs::rename(&draft, file)
}

/// Ignores files of another version; gossip soon restores their contents.
fn read(file: &Path) -> io::Result<(Contents, Appendix)> {
    let bytes = match fs::read(file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        Err(error) => return Err(error),
    };
    let (version, rest) = postcard::take_from_bytes::<u16>(&bytes).map_err(io::Error::other)?;
    if version != record::VERSION {
        return Ok(Default::default());
    }
    let (contents, rest) = postcard::take_from_bytes(rest).map_err(io::Error::other)?;
    Ok((contents, postcard::from_bytes(rest).unwrap_or_default()))
}

fn boot() -> String {
    // Without it every start is like the first of a host.
    fs::read_to_string(BOOT).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gossip::Body;
    use swim::Liveness;

    use super::*;

    fn written(directory: &Path, boot: String, version: u16) -> Memory {
        let records = BTreeMap::from([("node".to_owned(), vec![1_u8])]);
        let table = |name: &str| (name.to_owned(), (7, records.clone()));
        let contents = Contents {
            boot,
            tables: BTreeMap::from([table("n1"), table("n2")]),
        };
        let notes = directory.join(dataplane::DAEMON_STATE_DIR);
        fs::create_dir_all(&notes).unwrap();
        let bytes = postcard::to_allocvec(&(version, contents)).unwrap();
        fs::write(notes.join("peers"), bytes).unwrap();
        Memory::load(directory, &"n1".parse().unwrap())
    }

    fn nothing_heard() -> Snapshot {
        Snapshot {
            tables: gossip::Tables::default(),
            liveness: Arc::default(),
            mark: gossip::Mark::default(),
        }
    }

    fn nodes(memory: &Memory) -> Vec<String> {
        memory.nodes().map(ToString::to_string).collect()
    }

    #[test]
    fn what_was_heard_holds_until_there_was_time_to_hear_it_again() {
        let directory = tempfile::tempdir().unwrap();
        let mut memory = written(directory.path(), boot(), record::VERSION);
        assert_eq!(nodes(&memory), ["n1", "n2"]);
        let body: Body = Arc::from([1]);
        assert_eq!(memory.records(&"n1".parse().unwrap())["node"], body);
        memory.fade(&nothing_heard(), true, memory.started);
        assert_eq!(nodes(&memory).len(), 2, "too early");
        memory.fade(&nothing_heard(), false, memory.until);
        assert_eq!(
            nodes(&memory).len(),
            2,
            "nobody is there who could have said it"
        );
        memory.fade(&nothing_heard(), true, memory.until);
        assert_eq!((nodes(&memory).len(), memory.due()), (0, None));
    }

    #[test]
    fn a_saved_node_that_does_not_appear_is_dead_and_stays_so_after_a_restart() {
        for (has_company, timeout) in [(true, APPEARANCE_TIMEOUT), (false, REDISCOVERY_TIMEOUT)] {
            let directory = tempfile::tempdir().unwrap();
            let mut memory = written(directory.path(), boot(), record::VERSION);
            let (n2, snapshot) = ("n2".parse().unwrap(), nothing_heard());
            memory.fade(&nothing_heard(), has_company, memory.started);
            assert_eq!(memory.dead_since(&n2, &snapshot), None);
            let deadline = memory.started + timeout;
            assert_eq!(memory.due(), Some(deadline));
            memory.fade(&nothing_heard(), false, deadline);
            assert_eq!(memory.dead_since(&n2, &snapshot), Some(deadline));

            memory.keep(&snapshot, &Owners::new(), &BTreeMap::new(), true);
            let restarted = Memory::load(directory.path(), &memory.node);
            assert_eq!(nodes(&restarted), ["n2"]);
            assert!(restarted.dead_since(&n2, &snapshot).is_some());
            let alive = Liveness {
                presence: Presence::Alive,
                since: deadline,
            };
            let liveness = Arc::new(vec![(n2.clone(), alive)].into());
            let snapshot = Snapshot {
                liveness,
                ..snapshot
            };
            assert_eq!(restarted.dead_since(&n2, &snapshot), None);

            let bytes = fs::read(&memory.file).unwrap();
            let (_, earlier): (u16, Contents) = postcard::from_bytes(&bytes).unwrap();
            assert!(earlier.tables.contains_key("n2"), "as 0.9.0 reads it");
        }
    }

    #[test]
    fn a_node_that_was_dead_before_is_kept_for_a_day_if_no_peer_knows_it() {
        let directory = tempfile::tempdir().unwrap();
        let mut memory = written(directory.path(), boot(), record::VERSION);
        memory.dead.insert("n2".parse().unwrap(), memory.started);
        memory.started += REST;
        memory.fade(&nothing_heard(), true, memory.until);
        assert_eq!(nodes(&memory), ["n2"]);
        memory.fade(&nothing_heard(), true, memory.started + REMEMBER_DEAD);
        assert_eq!(nodes(&memory), [""; 0]);
    }

    #[test]
    fn saved_records_end_with_another_life_of_a_member_whatever_its_number() {
        let directory = tempfile::tempdir().unwrap();
        let mut memory = written(directory.path(), boot(), record::VERSION);
        let (n2, now): (NodeName, _) = ("n2".parse().unwrap(), memory.started);
        let mut owner = gossip::Gossip::new(gossip::Settings::new(n2.clone(), 1), now);
        owner
            .write(vec![("node".to_owned(), Some(Arc::from([2])))], now)
            .unwrap();
        let mut snapshot = Snapshot {
            tables: owner.snapshot(),
            ..nothing_heard()
        };
        memory.lives.insert(n2.to_string(), u64::MAX);
        assert!(
            memory.of(&n2, &snapshot).is_some(),
            "a third node's copy may be older"
        );
        let alive = Liveness {
            presence: Presence::Alive,
            since: now,
        };
        snapshot.liveness = Arc::new(vec![(n2.clone(), alive)].into());
        assert!(memory.of(&n2, &snapshot).is_none());
        memory.lives.insert(n2.to_string(), owner.life());
        assert!(memory.of(&n2, &snapshot).is_some(), "versions are missing");
    }

    #[test]
    fn a_host_that_was_started_again_has_no_tasks() {
        let directory = tempfile::tempdir().unwrap();
        let memory = written(directory.path(), "another".to_owned(), record::VERSION);
        assert_eq!(nodes(&memory), ["n2"]);
    }

    #[test]
    fn what_another_version_has_written_is_no_error() {
        let directory = tempfile::tempdir().unwrap();
        let memory = written(directory.path(), boot(), record::VERSION + 1);
        assert_eq!(nodes(&memory).len(), 0);
    }
}
