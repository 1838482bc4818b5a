//! Which data backups cover, and on which files tasks start in a restored cluster.

use super::*;
use crate::backups::{RestoreSource, Subject, Work};
use crate::object::{BackupSettings, Cluster, NodeData, NodeState, Secret, VolumeReport};
use crate::schedule::Schedule;
use crate::testing::{with_directory, with_stated_tie};

const N3: Id = Id::new(3);

fn lab() -> Lab {
    let mut lab = Lab::new(3);
    lab.command(|draft| draft.raise(formats::Format::NEWEST));
    lab
}

fn with_label(mut spec: ServiceSpec, (name, value): (&str, &str)) -> ServiceSpec {
    spec.labels.insert(name.to_owned(), value.to_owned());
    spec
}

impl Lab {
    fn enable_backups(&mut self) {
        let schedule = Schedule::new("@daily", None, self.time).unwrap();
        self.command(|draft| {
            let spec = model::spec::SecretSpec {
                name: "password".to_owned(),
                labels: [].into(),
                data: b"sesame".to_vec(),
                is_template: false,
            };
            let password = draft.new_id();
            draft.put(Secret {
                id: password,
                meta: crate::Meta::default(),
                spec,
            });
            let settings = BackupSettings {
                repository: "/backups".to_owned(),
                repository_id: "1".to_owned(),
                password,
                credentials: None,
                keep: [1; 4],
                max_pause: SECOND,
                command_timeout: SECOND,
            };
            command::enable_backups(draft, settings, schedule).unwrap();
        });
        self.decide();
    }

    /// Makes this the cluster that is restored on n3. The other nodes are lost.
    fn restore(&mut self, has_repository: bool) {
        let old = Cluster::clone(self.state.cluster().unwrap());
        let source = RestoreSource {
            repository: "/backups".to_owned(),
            password: b"sesame".to_vec(),
            credentials: Vec::new(),
        };
        self.agents.retain(|node, _| *node == N3);
        self.command(|draft| {
            command::reset_other_nodes(draft, N3);
            backups::inherit(draft, &old, has_repository.then_some(&source));
        });
        self.leader = Leader::new(&self.state);
    }

    fn covered(&self) -> Vec<&str> {
        let covered = backups::subjects(&self.state)
            .into_iter()
            .filter(|subject| subject.is_covered(&self.state));
        let mut names = Vec::from_iter(covered.map(|subject| subject.name(&self.state)));
        names.sort_unstable();
        names
    }

    fn survey(&mut self, node: Id, found: &[(&str, &str, bool)]) {
        let host = self.state.node_name(node);
        let record = |(name, service, has_files): &(&str, &str, bool)| NodeData {
            services: vec![(*service).to_owned()],
            has_files: *has_files,
            ..NodeData::new(name, &host)
        };
        self.command(|draft| {
            backups::note_volumes(draft, node, found.iter().map(record).collect())
        });
        self.decide();
    }
}

#[test]
fn backups_cover_what_is_written_unless_all_its_writers_say_no() {
    let mut lab = lab();
    lab.enable_backups();
    let no = (backups::LABEL, "false");
    lab.start(with_stated_tie(with_directory("db", "/srv/db"), "n1"));
    lab.start(with_stated_tie(
        with_directory("inner", "/srv/db/logs/"),
        "n1",
    ));
    lab.start(with_label(
        with_stated_tie(with_directory("media", "/srv/media"), "n2"),
        no,
    ));
    lab.start(with_stated_tie(
        with_directory("index", "/srv/media/index"),
        "n2",
    ));
    lab.start(with_volumes("web", 3, &["uploads", "unused"]));
    let cache = lab.start(with_label(with_volumes("cache", 3, &["cache"]), no));
    lab.survey(
        N2,
        &[
            ("uploads", "web", true),
            ("unused", "web", false),
            ("cache", "cache", true),
        ],
    );
    let expected = ["/srv/db@n1", "/srv/media/index@n2", "uploads@n2"];
    assert_eq!(lab.covered(), expected);
    lab.command(|draft| command::remove_service(draft, cache).unwrap());
    lab.survey(N2, &[("uploads", "web", false), ("cache", "cache", true)]);
    assert_eq!(lab.covered(), expected);
    lab.survey(N2, &[]);
    assert_eq!(lab.covered(), expected[..2]);
}

#[test]
fn the_directory_of_a_removed_service_stays_in_backups() {
    let mut lab = lab();
    lab.enable_backups();
    let db = lab.start(with_stated_tie(with_directory("db", "/srv/db"), "n1"));
    lab.command(|draft| {
        draft.change(db, |service: &mut Service| service.ties[0].has_files = true);
    });
    lab.decide();
    lab.command(|draft| command::remove_service(draft, db).unwrap());
    lab.pass(60 * SECOND);
    assert!(lab.state.get::<Service>(db).is_none());
    assert_eq!(lab.covered(), ["/srv/db@n1"]);
}

#[test]
fn a_label_replaces_the_schedule_of_the_cluster() {
    let mut lab = lab();
    lab.enable_backups();
    let db = lab.start(with_label(
        database("db", &["often"]),
        (backups::SCHEDULE, "*/5 * * * *"),
    ));
    lab.start(database("blog", &["daily"]));
    let requests = |lab: &Lab| ["often", "daily"].map(|name| lab.volume(name).backup.requested);
    lab.pass(16 * 60 * SECOND);
    assert_eq!(requests(&lab), [3, 0]);
    lab.edit(db, |spec| spec.labels.clear());
    lab.pass(16 * 60 * SECOND);
    assert_eq!(requests(&lab), [3, 0]);
}

#[test]
fn a_directory_and_a_copy_are_restored_on_a_node_with_another_name_before_their_tasks_start() {
    let mut lab = lab();
    lab.enable_backups();
    let web = lab.start(with_volumes("web", 2, &["uploads"]));
    assert!(!lab.nodes(web).contains(&N3));
    let db = lab.start(with_stated_tie(with_directory("db", "/srv/db"), "n1"));
    lab.survey(N1, &[("uploads", "web", true)]);
    lab.restore(true);
    lab.pass(90 * SECOND);
    for (service, name) in [(db, "/srv/db@n1"), (web, "uploads@n1")] {
        assert!(!lab.nodes(service).contains(&N3), "{name}");
        let subject = Subject::named(&lab.state, name).unwrap();
        let work = backups::next_work(&lab.state, &[], lab.time);
        assert!(
            matches!(work, Some(Work::Restore(N3, _))),
            "{name}: {work:?}"
        );
        let id = subject.data(&lab.state).unwrap().id;
        lab.command(|draft| backups::settle_on(draft, id, N3, false));
        lab.command(|draft| {
            for subject in [subject, Subject::State] {
                subject.change(draft, |record| {
                    record.answer(u64::MAX, Ok(()), Time::default())
                });
            }
        });
        lab.pass(10 * SECOND);
        assert!(lab.nodes(service).contains(&N3), "{name}");
    }
    assert_eq!(lab.covered(), ["/srv/db@n3", "uploads@n3"]);
}

#[test]
fn a_volume_returns_to_its_old_owner_only_when_no_node_can_have_a_newer_copy() {
    for (of_n2, owner) in [(None, N1), (Some("data"), N1), (Some("other"), N3)] {
        let mut lab = lab();
        lab.start(database("db", &["data"]));
        let copy = lab.volume("data").copy;
        lab.restore(false);
        // n3 stands for the machine of n1, which has joined again.
        lab.command(|draft| {
            draft.change(N3, |node: &mut Node| {
                node.description.hostname = "n1".to_owned()
            });
            command::report_volume_names(draft, N3, ["data".to_owned()].into());
            command::report_volume(
                draft,
                N3,
                &VolumeReport {
                    volume: copy,
                    copy,
                    event: VolumeEvent::Found("data".to_owned()),
                },
            );
            if let Some(name) = of_n2 {
                let now = draft.time();
                draft.change(N2, |node: &mut Node| {
                    node.set_state(NodeState::Ready, "", now)
                });
                command::report_volume_names(draft, N2, [name.to_owned()].into());
            }
        });
        lab.decide();
        assert_eq!(lab.volume("data").owner, Some(owner), "{of_n2:?}");
    }
}
