//! Owners, fences and moves of volumes.

mod handovers;
mod outages;
mod restores;
mod safety;
mod takeover;

use model::spec::{Availability, Mode, Source, UpdateOrder};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::command::{CommandError, Observed, Removal, Request, Verb};
use crate::testing::{put, with_volumes};
use crate::{MoveProgress, MoveState, Service, Volume, VolumeEvent, VolumeFiles, VolumeReport};

const N1: Id = Id::new(1);
const N2: Id = Id::new(2);
const SECOND: Duration = Duration::from_secs(1);

fn database(name: &str, volumes: &[&str]) -> ServiceSpec {
    with_volumes(name, 1, volumes)
}

fn found(node: Id, is_empty: bool) -> command::FoundCopy {
    command::FoundCopy {
        node,
        is_empty,
        details: "3 bytes".to_owned(),
    }
}

/// Gives all mounts an option, or else a label.
fn with(mut spec: ServiceSpec, (name, value): (&str, &str)) -> ServiceSpec {
    for mount in &mut spec.task.process.container.as_mut().unwrap().mounts {
        if let Source::Volume {
            options, labels, ..
        } = &mut mount.source
        {
            let all = if name == "type" { options } else { labels };
            all.insert(name.to_owned(), value.to_owned());
        }
    }
    spec
}

fn lab() -> Lab {
    Lab::new(3)
}

impl Lab {
    fn start(&mut self, spec: ServiceSpec) -> Id {
        let id = self.command(|draft| command::create_service(draft, spec).unwrap());
        self.pass(SECOND);
        id
    }

    fn edit(&mut self, id: Id, edit: impl FnOnce(&mut ServiceSpec)) {
        let service = self.state.get::<Service>(id).unwrap().clone();
        let (mut spec, version) = (service.spec.clone(), service.meta.version);
        edit(&mut spec);
        self.command(|it| command::update_service(it, id, version, spec).unwrap());
    }

    /// Gives a single task a second one, with the label that allows it.
    fn fork(&mut self, id: Id) {
        self.edit(id, |spec| {
            spec.mode = Mode::Replicated { replicas: 2 };
            spec.labels
                .insert("netd.scope".to_owned(), "node".to_owned());
        });
    }

    /// Takes back [`Self::fork`].
    fn unite(&mut self, id: Id) {
        self.edit(id, |spec| {
            spec.mode = Mode::Replicated { replicas: 1 };
            spec.labels.remove("netd.scope");
        });
    }

    /// Creates or updates a service, after nodes have reported these copies of a volume.
    fn adopt(
        &mut self,
        spec: ServiceSpec,
        volume: &str,
        copies: Vec<command::FoundCopy>,
    ) -> Result<Id, CommandError> {
        let observed = Observed {
            copies: [(volume.to_owned(), copies)].into(),
            ..Observed::default()
        };
        let request = Request {
            verb: put(&self.state, spec),
            origin: command::Origin::Operator,
            forces_data: false,
            observed: &observed,
        };
        self.command(|draft| command::admit(draft, request))
            .map(|admitted| admitted.id)
    }

    /// The notes or the refusal that a spec would get.
    fn findings(&self, spec: &ServiceSpec) -> String {
        let mut draft = Draft::new(&self.state, self.time, 7);
        match command::admit(&mut draft, put(&self.state, spec.clone())) {
            Ok(admitted) => {
                Vec::from_iter(admitted.notes.iter().map(ToString::to_string)).join("; ")
            }
            Err(refusal) => refusal.to_string(),
        }
    }

    fn set(&mut self, node: Id, availability: Availability) {
        self.command(|it| it.change(node, |it: &mut Node| it.spec.availability = availability));
        self.decide();
    }

    fn volume(&self, name: &str) -> Arc<Volume> {
        self.state.named::<Volume>(name).unwrap().clone()
    }

    fn nodes(&self, service: Id) -> Vec<Id> {
        self.running(service)
            .iter()
            .filter_map(|it| it.node)
            .collect()
    }

    fn reason(&self, service: Id) -> String {
        let mut tasks = self.state.tasks_of(service);
        let waiting = tasks.find(|it| it.is_wanted() && it.node.is_none());
        waiting.unwrap().status.error.clone()
    }

    fn report(&mut self, name: &str, event: VolumeEvent) {
        let volume = self.volume(name);
        let own = (volume.owner.unwrap(), volume.copy);
        let (node, copy) = volume.moving.as_ref().map_or(own, |it| (it.to, it.id));
        let volume = volume.id;
        let report = VolumeReport {
            volume,
            copy,
            event,
        };
        self.command(|draft| command::report_volume(draft, node, &report));
        self.decide();
    }

    /// Has the targets that are up take their next step.
    pub(super) fn transfer(&mut self) {
        for volume in self.state.all::<Volume>().cloned().collect::<Vec<_>>() {
            let moving = self.volume(&volume.name).moving.clone();
            match moving
                .filter(|it| self.agents.contains_key(&it.to))
                .map(|it| it.state)
            {
                Some(MoveState::Copying) => {
                    self.report(&volume.name, VolumeEvent::Copied(MoveProgress::default()));
                }
                Some(MoveState::Verifying) => self.report(&volume.name, VolumeEvent::Verified),
                _ => {}
            }
        }
    }

    fn finish_moves(&mut self) {
        for _ in 0..3 {
            self.transfer();
            self.pass(SECOND);
        }
    }
}

#[test]
fn a_task_waits_for_the_owner_of_its_volume_until_a_person_decides() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    assert_eq!(lab.volume("data").owner, Some(N1));
    assert_eq!(lab.volume("data").services, ["db"]);
    lab.silence(N1);
    lab.pass(20 * SECOND);
    lab.time = lab.time.after(48 * 3600 * SECOND);
    lab.pass(SECOND);
    let reason = lab.reason(db);
    assert!(reason.starts_with("volume data is on n1 (data): node n1 is down"));
    assert_eq!(lab.volume("data").users.len(), 1);
    let refusal = lab.command(|it| command::remove_node(it, N1, Removal::Down));
    assert!(refusal.unwrap_err().to_string().contains("(data)"));
    lab.command(|it| command::recover_volume(it, "data", Some(N2)).unwrap());
    lab.pass(SECOND);
    assert_eq!(lab.nodes(db), [N2]);
    let refusal = lab.command(|it| command::recover_volume(it, "data", Some(Id::new(3))));
    assert!(refusal.unwrap_err().to_string().contains("in use on n2"));
}

#[test]
fn a_task_that_has_just_begun_to_start_does_not_hold_up_a_recovery() {
    for (age, is_refused) in [(0, false), (6, true)] {
        let mut lab = lab();
        lab.start(database("db", &["data"]));
        let (task, time) = (*lab.volume("data").users.keys().next().unwrap(), lab.time);
        lab.time = time.after(age * SECOND);
        let recovery = lab.command(|draft| {
            draft.change(task, |it: &mut Task| {
                (it.status.state, it.status.since) = (TaskState::Starting, time);
            });
            command::recover_volume(draft, "data", Some(N2))
        });
        assert_eq!(recovery.is_err(), is_refused);
    }
}

#[test]
fn only_volumes_with_one_writer_have_an_owner() {
    let mut lab = lab();
    let replicas = |mut spec: ServiceSpec, mode| {
        spec.mode = mode;
        spec
    };
    let three = Mode::Replicated { replicas: 3 };
    lab.start(replicas(database("slots", &["s{{.Task.Slot}}"]), three));
    lab.start(replicas(database("many", &["many"]), three));
    lab.start(replicas(database("all", &["all"]), Mode::Global));
    lab.start(database("task", &["t{{.Task.ID}}"]));
    lab.start(with(database("cache", &["cache"]), ("netd.scope", "node")));
    let owners = lab
        .state
        .all::<Volume>()
        .map(|it| (it.name.as_str(), it.owner));
    let owners: BTreeMap<_, _> = owners.collect();
    assert_eq!(Vec::from_iter(owners.keys().copied()), ["s1", "s2", "s3"]);
    assert_eq!(BTreeSet::from_iter(owners.values()).len(), 3);
    let misspelt = with(database("x", &["x"]), ("netd.scope", "nodes"));
    lab.command(|it| command::create_service(it, misspelt).unwrap_err());
}

#[test]
fn a_drain_moves_all_volumes_of_a_task_and_the_services_that_share_them() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data", "wal"]));
    let backup = lab.start(with(database("backup", &["wal"]), ("netd.writers", "many")));
    assert_eq!(lab.nodes(backup), [N1]);
    lab.set(N1, Availability::Drain);
    lab.report("data", VolumeEvent::Copied(MoveProgress::default()));
    lab.pass(SECOND);
    assert_eq!(lab.nodes(db), [N1], "it runs until all is copied");
    lab.finish_moves();
    assert_eq!([lab.nodes(db), lab.nodes(backup)], [[N2], [N2]]);
    assert_eq!(lab.volume("wal").owner, Some(N2));
}

#[test]
fn a_failed_move_tries_another_node_and_is_repeated_later() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.set(N1, Availability::Drain);
    lab.transfer();
    lab.pass(SECOND);
    assert_eq!(lab.reason(db), "volume data is moving to n2 (data)");
    lab.report("data", VolumeEvent::Failed("disk full".to_owned()));
    lab.report("data", VolumeEvent::Failed("disk full".to_owned()));
    lab.pass(110 * SECOND);
    assert_eq!(lab.nodes(db), [N1]);
    let volume = lab.volume("data");
    assert_eq!(volume.moving, None);
    assert_eq!(
        volume.failure.as_ref().unwrap().reason,
        "not moved to n3: disk full"
    );
    lab.pass(11 * SECOND);
    lab.finish_moves();
    assert_eq!(lab.nodes(db), [N2]);
}

#[test]
fn a_second_move_is_refused_and_one_to_the_owner_cancels() {
    let mut lab = lab();
    lab.start(database("db", &["data"]));
    lab.command(|it| command::move_volume(it, "data", N2).unwrap());
    let refusal = lab.command(|it| command::move_volume(it, "data", Id::new(3)));
    assert!(refusal.unwrap_err().to_string().contains("is moving to n2"));
    lab.command(|it| command::move_volume(it, "data", N1).unwrap());
    assert_eq!(lab.volume("data").moving, None);
}

#[test]
fn a_writer_on_a_device_waits_for_that_of_a_removed_service() {
    let mut lab = lab();
    let shared = || with(database("db", &["data"]), ("type", "nfs"));
    let first = lab.start(shared());
    lab.silence(N1);
    lab.command(|it| command::remove_service(it, first).unwrap());
    let second = lab.start(shared());
    assert!(lab.reason(second).contains("may still be written on n1"));
    lab.command(|it| command::remove_node(it, N1, Removal::Forced).unwrap());
    lab.pass(SECOND);
    assert_eq!(lab.nodes(second), [N2]);
}

#[test]
fn the_node_of_the_running_task_becomes_the_owner_of_a_volume_without_a_record() {
    let mut lab = Lab::new(3);
    lab.start(spec("web", 1));
    let db = lab.start(database("db", &["data"]));
    // Data from before format 8 has no records of volumes.
    let record = lab.volume("data").id;
    lab.command(|draft| draft.remove::<Volume>(record));
    lab.leader = Leader::new(&lab.state);
    lab.pass(SECOND);
    let volume = lab.volume("data");
    assert_eq!((volume.owner, lab.nodes(db)), (Some(N2), vec![N2]));
    assert_eq!(
        (volume.files, volume.users.len()),
        (VolumeFiles::Adopted, 1)
    );
}

#[test]
fn a_volume_outlives_its_service_until_it_is_removed() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.report("data", VolumeEvent::Marked);
    lab.command(|it| command::remove_service(it, db).unwrap());
    lab.start(spec("web", 1));
    assert_eq!(lab.volume("data").files, VolumeFiles::Marked);
    lab.report("data", VolumeEvent::Removed);
    assert_eq!(lab.state.all::<Volume>().count(), 0);
}

#[test]
fn a_drain_fits_the_present_specs_and_the_moves_under_way() {
    let mut lab = lab();
    let mut services = Vec::new();
    for name in ["a", "b"] {
        let mut spec = database(name, &[name]);
        spec.task.placement.max_per_node = 1;
        spec.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
        services.push(lab.start(spec));
    }
    lab.start(spec("web", 3));
    for id in &services {
        lab.edit(*id, |it| it.task.placement.constraints.clear());
    }
    lab.set(N1, Availability::Drain);
    lab.finish_moves();
    let nodes: BTreeSet<_> = services.iter().flat_map(|it| lab.nodes(*it)).collect();
    assert_eq!(nodes, [N2, Id::new(3)].into());
}

#[test]
fn the_last_replica_returns_to_the_owner() {
    let mut lab = lab();
    let db = lab.start(database("db", &["data"]));
    lab.fork(db);
    lab.pass(SECOND);
    lab.set(N1, Availability::Drain);
    lab.pass(SECOND);
    lab.set(N1, Availability::Active);
    assert!(!lab.nodes(db).contains(&N1));
    lab.unite(db);
    lab.pass(2 * SECOND);
    assert_eq!(lab.nodes(db), [N1]);
}

#[test]
fn the_last_replica_waits_for_a_removed_one_on_the_owner() {
    let mut lab = lab();
    let mut spec = database("db", &["data"]);
    spec.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    let db = lab.start(spec);
    lab.fork(db);
    lab.pass(SECOND);
    let replicas = lab.running(db);
    lab.unite(db);
    lab.decide();
    let users = &lab.volume("data").users;
    assert_eq!(
        replicas
            .iter()
            .filter(|it| users.contains_key(&it.id))
            .count(),
        2
    );
    lab.pass(SECOND);
    assert_eq!(lab.volume("data").users.len(), 1);
}

#[test]
fn a_lost_volume_is_restored_where_replicas_can_use_it() {
    let mut lab = lab();
    lab.start(database("db", &["data"]));
    let mut replicas = with(with_volumes("web", 2, &["data"]), ("netd.writers", "many"));
    replicas.task.placement.constraints = vec!["node.hostname==n3".parse().unwrap()];
    lab.start(replicas);
    lab.agents.remove(&N1);
    lab.pass(60 * SECOND);
    let volume = lab.volume("data");
    assert!(
        backups::Subject::Volume(volume.id)
            .dump_obstacle(&lab.state)
            .is_some()
    );
    assert!(backups::left_out(&lab.state, &volume, N2).eq(["web"]));
    assert_eq!(
        backups::new_place(&lab.state, &[backups::Subject::Volume(volume.id)], None),
        Ok(Id::new(3))
    );
}

#[test]
fn a_reader_adopts_the_only_copy_for_the_writer_that_follows() {
    let mut lab = lab();
    let mut reader = database("backup", &["data"]);
    reader.task.process.container.as_mut().unwrap().mounts[0].is_read_only = true;
    let backup = lab.adopt(reader, "data", vec![found(N2, false)]).unwrap();
    let db = lab.start(database("db", &["data"]));
    assert_eq!([lab.nodes(backup), lab.nodes(db)], [[N2], [N2]]);
}

/// Applies one disturbance to the service `db`.
fn disturb(lab: &mut Lab, spec: &ServiceSpec, (kind, node): (u8, Id)) {
    let db = lab.state.named::<Service>("db").unwrap().id;
    let is_moving = lab.state.all::<Volume>().any(|it| it.moving.is_some());
    match kind {
        0 => lab.set(node, Availability::Drain),
        1 => lab.set(node, Availability::Active),
        2 if lab.agents.contains_key(&node) && lab.agents.len() > 2 => lab.silence(node),
        3 if !lab.agents.contains_key(&node) => lab.resume(node),
        4 => drop(lab.command(|it| command::move_volume(it, "data", node))),
        5 if is_moving => lab.report("data", VolumeEvent::Failed("fault".to_owned())),
        6 => lab.edit(db, |it| it.task.force += 1),
        7 => {
            lab.command(|it| command::remove_service(it, db).unwrap());
            lab.command(|it| command::create_service(it, spec.clone()).unwrap());
        }
        8 => lab.leader = Leader::new(&lab.state),
        9 => lab.time = lab.time.after(20 * SECOND),
        _ => lab.transfer(),
    }
}

/// At most one task may be running, on a silent node too, and only where the data is.
fn check(lab: &Lab, data: &mut Option<(Id, Id)>) {
    let has_started =
        |it: &&Arc<Task>| matches!(it.status.state, TaskState::Starting | TaskState::Running);
    let writers: Vec<_> = lab.state.all::<Task>().filter(has_started).collect();
    assert!(writers.len() <= 1, "{writers:#?}");
    let Some(volume) = lab.state.named::<Volume>("data") else {
        return assert!(writers.is_empty());
    };
    let Some(owner) = volume.owner else { return };
    assert!(writers.iter().all(|it| it.node == Some(owner)));
    // The owner changes only to a node that has verified a copy of files without a writer.
    let verified = volume
        .moving
        .as_ref()
        .filter(|it| it.state >= MoveState::Verifying);
    assert!(verified.is_none() || writers.is_empty());
    let next = (owner, verified.map_or(owner, |it| it.to));
    assert!(
        data.replace(next)
            .is_none_or(|(before, to)| [before, to].contains(&owner))
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tier::quick_or_full(4, 48), rng_seed: RngSeed::Fixed(33), ..ProptestConfig::default() })]

    #[test]
    fn a_volume_has_one_writer_whatever_happens(
        is_device: bool,
        script in prop::collection::vec((0..14_u8, 1..=3_u128, 1..6_usize), 40),
    ) {
        let mut spec = database("db", &["data"]);
        spec.update.order = UpdateOrder::StartFirst;
        let spec = if is_device { with(spec, ("type", "nfs")) } else { spec };
        let (mut lab, mut data) = (lab(), None);
        lab.start(spec.clone());
        for (kind, node, steps) in script {
            disturb(&mut lab, &spec, (kind, Id::new(node)));
            for _ in 0..steps {
                lab.step();
                check(&lab, &mut data);
            }
        }
        for node in (1..=3).map(Id::new) {
            lab.resume(node);
            lab.set(node, Availability::Active);
        }
        lab.finish_moves();
        lab.pass(5 * SECOND);
        let db = lab.state.named::<Service>("db").unwrap().id;
        let tasks: Vec<_> = lab.state.all::<Task>().collect();
        prop_assert_eq!(lab.running(db).len(), 1, "{:#?}", tasks);
    }
}
