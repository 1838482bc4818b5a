//! The network policies of this node's tasks, and the addresses of the DNS names in them, remembered over restarts.
//!
//! A task keeps its last policy while managers say nothing about it, as after a restart of netd without them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use dataplane::Reader;
use dataplane::traffic::open_connections;
use dns::server::Resolved;
use model::policy::{Destination, TaskPolicy};
use tokio::sync::watch;
use topology::{NAMESPACES, NodePart};
use tracing::warn;

use crate::desired::{PolicyInput, ResolvedNames};
use crate::saved::{Saved, epoch_ms, now_ms};

/// Time for which an address stays allowed after its last use. Many programs keep addresses beyond their TTL.
const KEPT_MS: u64 = 3_600_000;
/// The time of an address is not updated more often: that writes a file.
const PRECISION_MS: u64 = 60_000;
/// Maximum number of resolved addresses of a service; the least recent ones make room.
const MAX_ADDRESSES: usize = 4096;

/// Policies by the tasks' namespaces.
#[derive(Debug)]
pub(crate) struct Policies {
    all: Saved<BTreeMap<PathBuf, TaskPolicy>>,
    resolved: Saved<ResolvedNames>,
    /// The tasks with a rule by DNS name, and those under audit, which may get one.
    resolving: watch::Sender<BTreeSet<PathBuf>>,
}

impl Policies {
    /// Loads them from a state directory.
    pub(crate) fn load(state_dir: &Path) -> Self {
        let all = Saved::load(state_dir, "policies.json");
        Self {
            resolving: watch::Sender::new(resolving(all.get())),
            resolved: Saved::load(state_dir, "resolved.json"),
            all,
        }
    }

    pub(crate) fn input(&self) -> PolicyInput {
        PolicyInput {
            tasks: self.all.snapshot(),
            resolved: self.resolved.snapshot(),
        }
    }

    fn resolved(&self) -> &ResolvedNames {
        self.resolved.get()
    }

    /// The tasks whose DNS answers [`Self::learn`] needs.
    pub(crate) fn resolving(&self) -> watch::Receiver<BTreeSet<PathBuf>> {
        self.resolving.subscribe()
    }

    /// Takes the policies in an assignment, and forgets tasks whose namespaces are gone. Returns whether the policy
    /// of a task has changed.
    pub(crate) fn update(&mut self, part: &NodePart) -> bool {
        let has_changed = self.all.change(|all| {
            all.retain(|namespace, _| namespace.exists());
            let mut has_changed = false;
            for (name, policy) in &part.policies {
                let namespace = Path::new(NAMESPACES).join(name);
                let before = match policy {
                    Some(policy) => all.insert(namespace, policy.clone()),
                    None => all.remove(&namespace),
                };
                has_changed |= before != *policy;
            }
            // Rules are kept by identity, so a stopping task of a removed service would lend its own to a new one of that name.
            let present = BTreeMap::from_iter(
                part.policies
                    .values()
                    .flatten()
                    .map(|it| (&it.identity, it)),
            );
            for old in all.values_mut() {
                let Some(new) = present.get(&old.identity).filter(|it| **it != old) else {
                    continue;
                };
                let before = old.clone();
                for (network, rules) in &mut old.from {
                    if let Some(new) = new.from.get(network) {
                        rules.clone_from(new);
                    }
                }
                if old.to.is_some() && new.to.is_some() {
                    old.to.clone_from(&new.to);
                }
                has_changed |= *old != before;
            }
            has_changed
        });
        self.resolving.send_replace(resolving(self.all.get()));
        has_changed
    }

    /// Notes the addresses in an answer, if a rule of the task has one of its names or it is audited. Returns whether one is new.
    pub(crate) fn learn(&mut self, answer: &Resolved, kernel: Option<&Reader>) -> bool {
        answer
            .names
            .iter()
            .filter(|it| self.learn_name(it, answer, kernel))
            .count()
            > 0
    }

    fn learn_name(&mut self, name: &str, answer: &Resolved, kernel: Option<&Reader>) -> bool {
        let has_name = |it: &&TaskPolicy| {
            it.is_audit || it.to.iter().flatten().any(|it| it.peer.has_name(name))
        };
        let Some(policy) = self.all.get().get(&answer.namespace).filter(has_name) else {
            return false;
        };
        let known = self
            .resolved
            .get()
            .get(&policy.identity)
            .and_then(|it| it.get(name));
        let (times, now) = (
            answer.addresses.iter().map(|it| known?.get(it).copied()),
            now_ms(),
        );
        let oldest = times.min().flatten();
        if oldest.is_some_and(|it| now < it + PRECISION_MS) {
            return false;
        }
        let identity = policy.identity.clone();
        let count = self.resolved.change(|all| {
            let names = all.entry(identity.clone()).or_default();
            let addresses = names.entry(name.to_owned()).or_default();
            addresses.extend(answer.addresses.iter().map(|it| (*it, now)));
            names.values().map(BTreeMap::len).sum::<usize>()
        });
        if count > MAX_ADDRESSES {
            self.note_uses(now, kernel);
            self.resolved
                .change(|all| all.get_mut(&identity).map(make_room));
        }
        oldest.is_none()
    }

    /// Forgets the addresses that no task has resolved or used for a while. Returns whether there were any.
    pub(crate) fn expire(&mut self, kernel: Option<&Reader>) -> bool {
        let now = now_ms();
        let is_old = |time: &u64| now > time + KEPT_MS;
        let has_old = |all: &ResolvedNames| {
            all.values()
                .flat_map(BTreeMap::values)
                .flat_map(BTreeMap::values)
                .any(is_old)
        };
        if !has_old(self.resolved()) || !self.note_uses(now, kernel) || !has_old(self.resolved()) {
            return false;
        }
        self.resolved.change(|all| {
            all.retain(|_, names| {
                retain(names, |_, time| !is_old(time));
                !names.is_empty()
            });
        });
        true
    }

    /// Counts open connections, SYNs and datagrams as a use of their addresses. Returns whether the kernel has listed them.
    fn note_uses(&mut self, now: u64, kernel: Option<&Reader>) -> bool {
        let last_use = match kernel.map(Reader::last_uses).transpose() {
            Ok(last_use) => last_use,
            Err(error) => {
                warn!(%error, "cannot read the use of resolved addresses");
                return false;
            }
        };
        let mut used = BTreeSet::new();
        for namespace in self.resolving.borrow().iter() {
            match open_connections(namespace, &[]) {
                Ok(open) => used.extend(open.into_iter().filter_map(|it| it.server)),
                Err(error) => {
                    warn!(%error, "cannot list the connections to resolved addresses");
                    return false;
                }
            }
        }
        // The kernel notes no use without a rule.
        let audited = BTreeSet::from_iter(
            self.all
                .get()
                .values()
                .filter(|it| it.is_audit)
                .map(|it| &it.identity),
        );
        self.resolved.change(|all| {
            for (identity, names) in all {
                for (address, time) in names.values_mut().flatten() {
                    let sent = last_use
                        .as_ref()
                        .and_then(|it| it(identity, *address))
                        .map_or(0, epoch_ms);
                    *time = if used.contains(address) || audited.contains(identity) {
                        now
                    } else {
                        sent.max(*time)
                    };
                }
            }
        });
        true
    }
}

type Names = BTreeMap<String, BTreeMap<IpAddr, u64>>;

/// Removes the least recent eighth.
fn make_room(names: &mut Names) {
    let mut times: Vec<u64> = names.values().flat_map(BTreeMap::values).copied().collect();
    times.sort_unstable();
    let (mut excess, last) = (times.len() / 8, times[times.len() / 8]);
    excess -= times.iter().filter(|it| **it < last).count();
    retain(names, |_, time| {
        let goes_too = *time == last && excess > 0;
        excess -= usize::from(goes_too);
        *time >= last && !goes_too
    });
}

fn retain(names: &mut Names, mut stays: impl FnMut(&IpAddr, &mut u64) -> bool) {
    names.retain(|_, addresses| {
        addresses.retain(&mut stays);
        !addresses.is_empty()
    });
}

fn resolving(all: &BTreeMap<PathBuf, TaskPolicy>) -> BTreeSet<PathBuf> {
    let has_names = |policy: &TaskPolicy| {
        let mut rules = policy.to.iter().flatten();
        policy.is_audit || rules.any(|it| matches!(it.peer, Destination::Name(_)))
    };
    let tasks = all.iter().filter(|(_, policy)| has_names(policy));
    tasks.map(|(namespace, _)| namespace.clone()).collect()
}

#[cfg(test)]
mod tests {
    use model::spec::ServiceSpec;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn a_new_service_does_not_get_the_rules_of_a_removed_one() {
        let directory = tempfile::tempdir().unwrap();
        let mut policies = Policies::load(directory.path());
        // The first namespace has to exist.
        for (namespace, list) in [("/", "192.0.2.7"), ("new", "none")] {
            let (mut spec, mut part) = (
                ServiceSpec::new("web".parse().unwrap(), &["serve"]),
                NodePart::default(),
            );
            spec.labels
                .insert("netd.allow.to".to_owned(), list.to_owned());
            part.policies.insert(
                namespace.to_owned(),
                TaskPolicy::new("web".to_owned(), Some(&spec), &[]),
            );
            policies.update(&part);
        }
        assert_eq!(policies.all.get()[Path::new("/")].to, Some(Vec::new()));
    }

    #[test]
    fn addresses_of_allowed_names_outlive_a_restart_and_expire() {
        let directory = tempfile::tempdir().unwrap();
        let mut spec = ServiceSpec::new("web".parse().unwrap(), &["serve"]);
        spec.labels
            .insert("netd.allow.to".to_owned(), "*.example.com".to_owned());
        let mut part = NodePart::default();
        part.policies.insert(
            "gone".to_owned(),
            TaskPolicy::new("web".to_owned(), Some(&spec), &[]),
        );
        let answer = |name: &str| Resolved {
            namespace: Path::new(NAMESPACES).join("gone"),
            names: ["alias.example.net", name].map(String::from).into(),
            addresses: vec![[192, 0, 2, 7].into()],
            pending: oneshot::channel().0,
        };
        let mut policies = Policies::load(directory.path());
        assert!(policies.update(&part));
        assert!(!policies.learn(&answer("example.org"), None));
        assert!(policies.learn(&answer("api.example.com"), None));

        let mut policies = Policies::load(directory.path());
        assert!(!policies.learn(&answer("api.example.com"), None) && !policies.expire(None));
        policies.resolved.change(|all| {
            retain(all.get_mut("web").unwrap(), |_, time| {
                *time -= KEPT_MS + 1;
                true
            });
        });
        assert!(policies.expire(None) && policies.resolved().is_empty());

        part.policies
            .values_mut()
            .flatten()
            .for_each(|it| it.is_audit = true);
        assert!(policies.update(&part) && policies.learn(&answer("example.org"), None));
    }
}
