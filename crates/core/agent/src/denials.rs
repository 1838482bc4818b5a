//! The traffic without a rule, moved from the kernel to a file, with the time and the gaps of each service's audit.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use crate::PolicyAudit;
use dataplane::{Denial, DenialReading, Identity, NetId, Reader};
use model::policy::TaskPolicy;
use model::spec::policy::MAX_RULES;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::saved::{Saved, epoch_ms, now_ms};

/// Maximum number of a service's records. Refused traffic makes room first.
const MAX_RECORDS: usize = 1024;
/// Time for which a service is remembered after its last record or audit: 90 days.
const KEPT_MS: u64 = 90 * 86_400_000;

const LOST: &str = "the kernel has lost records, as at a reboot";
const CROWDED: &str = "it has more peers than a list has rules: allow prefixes or names";

/// Policies by their tasks' namespaces.
pub(crate) type TaskPolicies = BTreeMap<PathBuf, TaskPolicy>;

#[derive(Debug)]
pub(crate) struct DenialLog {
    saved: Saved<Services>,
    /// The tasks whose open connections have been judged.
    judged: TaskPolicies,
    is_unwritable: bool,
}

/// By the hash of the identity: the kernel knows no names.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Services(BTreeMap<u64, Service>);

/// Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Service {
    /// Ordered by their keys.
    records: Vec<Record>,
    /// The last audit, without the time `since` its tasks run here.
    audit: Option<PolicyAudit>,
    since: Option<u64>,
    active: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    key: Key,
    count: u64,
    first: u64,
    last: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Key {
    net: u32,
    client: [u32; 2],
    server: [u32; 2],
    outside: Option<IpAddr>,
    protocol: u8,
    port: u16,
    is_audit: bool,
}

impl DenialLog {
    pub(crate) fn load(state_dir: &Path) -> Self {
        Self {
            saved: Saved::load(state_dir, "denials.json"),
            judged: TaskPolicies::new(),
            is_unwritable: false,
        }
    }

    /// Adds the kernel's records, and returns all. They stay in the kernel while the file cannot be written.
    /// The open connections of new audited tasks are added too, or with `judges_all` those of all, without exception.
    pub(crate) fn update(
        &mut self,
        kernel: &Reader,
        [policies, audited]: [&TaskPolicies; 2],
        judges_all: bool,
    ) -> Result<Arc<Services>, Box<dyn Error>> {
        let (mut open, mut judged) = (Vec::new(), audited.clone());
        for (namespace, policy) in audited {
            if judges_all || self.judged.get(namespace) != Some(policy) {
                match kernel.open_denials(namespace) {
                    Ok(denials) => open.extend(denials),
                    Err(error) if judges_all => return Err(error.into()),
                    Err(_) => drop(judged.remove(namespace)),
                }
            }
        }
        let (reading, mut next) = (kernel.denials()?, self.saved.get().clone());
        next.update(&reading, &open, audited, now_ms());
        policies
            .values()
            .filter(|it| !it.is_audit)
            .for_each(|it| next.end_audit(&it.identity));
        let next = Arc::new(next);
        let saved = self.saved.replace(next.clone());
        match &saved {
            Ok(()) => {
                self.judged = judged;
                kernel.clear_denials(&reading)?;
            }
            Err(_) if self.is_unwritable => {}
            Err(error) => warn!(%error, "cannot save the denials of network policies"),
        }
        self.is_unwritable = saved.is_err();
        Ok(next)
    }
}

impl Services {
    fn update(
        &mut self,
        reading: &DenialReading,
        open: &[Denial],
        audited: &TaskPolicies,
        now: u64,
    ) {
        let audited = BTreeMap::from_iter(
            audited
                .values()
                .map(|it| (number(Identity::of(&it.identity)), it)),
        );
        for id in audited.keys() {
            self.0.entry(*id).or_default();
        }
        for denial in &reading.denials {
            self.of(denial.owner()).add(denial);
        }
        // The reading belongs to the earlier rules, the open connections to the present ones.
        for (id, service) in &mut self.0 {
            if service.since.is_some() && reading.overflowed.iter().any(|it| number(*it) == *id) {
                service.note_gap(CROWDED);
            }
            if reading.has_loss && service.since.take().is_some() {
                service.note_gap(LOST);
            }
            service.follow(audited.get(id).copied(), now);
        }
        for denial in open {
            self.of(denial.owner()).add(denial);
        }
        self.0.values_mut().for_each(Service::make_room);
        self.0
            .retain(|_, it| it.since.is_some() || now < it.active + KEPT_MS);
    }

    /// Forgets the time and the gap of a service whose policy is enforced.
    fn end_audit(&mut self, identity: &str) {
        if let Some(service) = self
            .0
            .get_mut(&number(Identity::of(identity)))
            .filter(|it| it.since.is_none())
        {
            service.audit = None;
        }
    }

    fn of(&mut self, identity: Identity) -> &mut Service {
        self.0.entry(number(identity)).or_default()
    }

    pub(crate) fn denials(&self) -> Vec<Denial> {
        let time = |ms| UNIX_EPOCH + Duration::from_millis(ms);
        let records = self.0.values().flat_map(|it| &it.records);
        records
            .map(
                |&Record {
                     key,
                     count,
                     first,
                     last,
                 }| Denial {
                    net: NetId(key.net),
                    client: Identity(key.client),
                    server: Identity(key.server),
                    outside: key.outside,
                    protocol: key.protocol,
                    port: key.port,
                    is_audit: key.is_audit,
                    count: count.max(1),
                    first: time(first),
                    last: time(last),
                },
            )
            .collect()
    }

    pub(crate) fn audits(&self, now: u64) -> Vec<PolicyAudit> {
        self.0
            .values()
            .filter_map(|it| it.audit_until(now))
            .collect()
    }
}

impl Service {
    fn add(&mut self, denial: &Denial) {
        let key = Key {
            net: denial.net.0,
            client: denial.client.0,
            server: denial.server.0,
            outside: denial.outside,
            protocol: denial.protocol,
            port: denial.port,
            is_audit: denial.is_audit,
        };
        let (count, first, last) = (denial.count, epoch_ms(denial.first), epoch_ms(denial.last));
        match self.records.binary_search_by_key(&key, |it| it.key) {
            Ok(at) => {
                self.records[at].count += count;
                self.records[at].last = last;
            }
            Err(at) => self.records.insert(
                at,
                Record {
                    key,
                    count,
                    first,
                    last,
                },
            ),
        }
        self.active = self.active.max(last);
    }

    /// Begins or ends the audit on this node. Other rules begin a new one: traffic with a rule leaves no record.
    fn follow(&mut self, policy: Option<&TaskPolicy>, now: u64) {
        let Some(policy) = policy else {
            self.audit = self.audit_until(now);
            self.active = self.since.take().map_or(self.active, |_| now);
            return;
        };
        let rules = policy.rules_text();
        if let Some(ended) = self.audit.take_if(|it| it.rules != rules) {
            self.since = None;
            if ended.gap.as_deref() == Some(CROWDED) {
                // The direction with fewer peers keeps them.
                let is_outside = self.audited(true) > self.audited(false);
                self.records
                    .retain(|it| !it.key.is_audit || it.key.outside.is_some() != is_outside);
            }
        }
        let audit = self.audit.get_or_insert_default();
        (audit.service, audit.rules) = (policy.identity.clone(), rules);
        self.active = self.active.max(*self.since.get_or_insert(now));
    }

    fn audit_until(&self, now: u64) -> Option<PolicyAudit> {
        let mut audit = self.audit.clone()?;
        audit.observed_ms += self.since.map_or(0, |it| now.saturating_sub(it));
        Some(audit)
    }

    fn audited(&self, is_outside: bool) -> usize {
        self.records
            .iter()
            .filter(|it| it.key.is_audit && it.key.outside.is_some() == is_outside)
            .count()
    }

    fn note_gap(&mut self, reason: &str) {
        if let Some(audit) = self
            .audit
            .as_mut()
            .filter(|it| it.gap.as_deref() != Some(CROWDED))
        {
            audit.gap = Some(reason.to_owned());
        }
    }

    fn make_room(&mut self) {
        if self.audited(true).max(self.audited(false)) > MAX_RULES {
            self.note_gap(CROWDED);
        }
        if self.records.len() > MAX_RECORDS {
            // Old audits leave room for the refusals of an enforced policy.
            let spare = if self.since.is_some() { 0 } else { MAX_RULES };
            self.records.sort_by_key(|it| {
                std::cmp::Reverse((it.key.is_audit, it.key.outside.is_none(), it.last))
            });
            let audited = self.records.partition_point(|it| it.key.is_audit);
            self.records
                .drain(audited.min(MAX_RECORDS - spare)..audited);
            self.records.truncate(MAX_RECORDS);
            self.records.sort_by_key(|it| it.key);
        }
    }
}

fn number(Identity([high, low]): Identity) -> u64 {
    (u64::from(high) << 32) | u64::from(low)
}

#[cfg(test)]
mod tests {
    use model::spec::ServiceSpec;

    use super::*;

    fn audited(rules: &str) -> TaskPolicies {
        let mut spec = ServiceSpec::new("any".parse().unwrap(), &["serve"]);
        spec.labels
            .insert("netd.allow.to".to_owned(), rules.to_owned());
        ["db", "busy"]
            .map(|it| {
                (
                    it.into(),
                    TaskPolicy::new(it.to_owned(), Some(&spec), &[]).unwrap(),
                )
            })
            .into()
    }

    fn denial(client: &str, port: u16) -> Denial {
        Denial {
            net: NetId::GATEWAY,
            client: Identity::of(client),
            server: Identity::ANY,
            outside: Some([192, 0, 2, 7].into()),
            protocol: 6,
            port,
            is_audit: true,
            count: 1,
            first: UNIX_EPOCH,
            last: UNIX_EPOCH,
        }
    }

    fn audit(all: &Services, name: &str, now: u64) -> (u64, bool) {
        let audit = all
            .audits(now)
            .into_iter()
            .find(|it| it.service == name)
            .unwrap();
        (audit.observed_ms, audit.gap.is_some())
    }

    #[test]
    fn too_many_peers_are_a_gap_of_their_service_until_its_rules_change() {
        let (mut all, mut reading) = (Services::default(), DenialReading::default());
        all.update(&reading, &[denial("db", 1)], &audited("none"), 0);
        reading
            .denials
            .extend((0..2000).map(|it| denial("busy", it)));
        all.update(&reading, &[], &audited("none"), 10);
        assert_eq!(
            ["db", "busy"].map(|it| audit(&all, it, 10)),
            [(10, false), (10, true)]
        );
        assert_eq!(all.denials().len(), MAX_RECORDS + 1);
        all.update(&reading, &[], &audited("192.0.2.0/24"), 20);
        assert_eq!(
            ["db", "busy"].map(|it| audit(&all, it, 25)),
            [(5, false); 2]
        );
        assert_eq!(all.denials(), [denial("db", 1)]);
    }

    #[test]
    fn only_a_loss_during_an_audit_is_a_gap_and_only_time_with_a_task_counts() {
        let (mut all, mut lost) = (Services::default(), DenialReading::default());
        lost.has_loss = true;
        all.update(&lost, &[denial("db", 1)], &audited("none"), 0);
        all.update(&DenialReading::default(), &[], &TaskPolicies::new(), 10);
        all.update(&lost, &[], &audited("none"), 50);
        assert_eq!(audit(&all, "db", 55), (15, false));
        all = serde_json::from_slice(&serde_json::to_vec(&all).unwrap()).unwrap();
        all.update(&lost, &[], &TaskPolicies::new(), 90);
        assert_eq!(
            (audit(&all, "db", 95), all.denials()),
            ((10, true), vec![denial("db", 1)])
        );
        all.end_audit("db");
        assert!(all.audits(95).iter().all(|it| it.service != "db"));
    }
}
