//! Canaries in a cluster whose leader and agents run.

use model::spec::{Availability, FailureAction, Mode};

use super::*;
use crate::testing::{with_directory, with_volumes};
use crate::{CanarySettings, CanaryState, Service, TaskEndings};

const SECOND: Duration = Duration::from_secs(1);
const SETTINGS: CanarySettings = CanarySettings {
    replicas: 1,
    share: 10,
    max_errors: None,
};

fn release(spec: &mut ServiceSpec) {
    spec.task.process.environment = vec!["RELEASE=2".to_owned()];
}

impl Lab {
    /// A cluster of three nodes that runs a service.
    fn running_service(spec: ServiceSpec) -> (Self, Id) {
        let mut lab = Self::new(3);
        lab.command(|draft| draft.raise(formats::Format::NEWEST));
        let ingress = NetworkSpec {
            ingress: true,
            ..NetworkSpec::named("ingress".parse().unwrap())
        };
        lab.command(|draft| command::create_network(draft, ingress).unwrap());
        let id = lab.command(|draft| command::create_service(draft, spec).unwrap());
        lab.pass(2 * SECOND);
        (lab, id)
    }

    /// The same with a running canary.
    fn with_canary(spec: ServiceSpec, settings: CanarySettings) -> (Self, Id) {
        let (mut lab, id) = Self::running_service(spec);
        lab.start_canary(id, release, settings).unwrap();
        lab.pass(2 * SECOND);
        (lab, id)
    }

    fn stored(&self, id: Id) -> Arc<Service> {
        self.state.get::<Service>(id).unwrap().clone()
    }

    fn start_canary(
        &mut self,
        id: Id,
        edit: fn(&mut ServiceSpec),
        settings: CanarySettings,
    ) -> Result<(), String> {
        let service = self.stored(id);
        let (mut spec, version) = (service.spec.clone(), service.meta.version);
        edit(&mut spec);
        let started =
            self.command(|draft| command::start_canary(draft, id, version, spec, settings));
        started.map(drop).map_err(|error| error.to_string())
    }

    /// The slot and the release of each task that serves.
    fn releases(&self, id: Id) -> String {
        let serving = self.state.all_tasks_of(id).filter(|task| task.is_serving());
        let release = |task: &Task| 1 + task.spec.process.environment.len();
        Vec::from_iter(serving.map(|task| format!("{}:{}", task.slot, release(task)))).join(" ")
    }

    fn canary_state(&self, id: Id) -> Option<CanaryState> {
        Some(self.stored(id).canary.as_ref()?.state.clone())
    }

    fn fail_task(&mut self, task: &Task) {
        let status = TaskStatus {
            state: TaskState::Failed,
            error: "exit 1".to_owned(),
            ..TaskStatus::default()
        };
        self.leader
            .handle_status(task.node.unwrap(), task.id, status);
        self.decide();
    }

    fn canary_task(&self, id: Id) -> Arc<Task> {
        let mut tasks = self.state.canary_tasks(id);
        tasks.find(|task| task.is_wanted()).unwrap().clone()
    }
}

#[test]
fn a_canary_is_extra_tasks_and_its_abort_changes_nothing_else() {
    let (mut lab, web) = Lab::running_service(spec("web", 2));
    let (before, tasks) = (lab.stored(web), lab.running(web));
    lab.start_canary(web, release, SETTINGS).unwrap();
    for (replicas, expected) in [
        (2, "1:1 2:1 canary-1:2 canary-2:2"),
        (1, "1:1 2:1 canary-1:2"),
    ] {
        let settings = CanarySettings {
            replicas,
            ..SETTINGS
        };
        lab.command(|draft| command::update_canary(draft, web, settings).unwrap());
        lab.pass(2 * SECOND);
        assert_eq!(lab.releases(web), expected);
    }
    lab.command(|draft| command::abort_canary(draft, web).unwrap());
    lab.pass(2 * SECOND);
    let after = lab.stored(web);
    assert_eq!(
        Service {
            meta: before.meta,
            ..Service::clone(&after)
        },
        *before
    );
    assert_eq!(
        (lab.running(web), lab.state.canary_tasks(web).count()),
        (tasks, 0)
    );
}

#[test]
fn a_promoted_canary_serves_until_the_update_has_ended() {
    let (mut lab, web) = Lab::with_canary(spec("web", 2), SETTINGS);
    lab.command(|draft| command::promote_canary(draft, web).unwrap());
    let refusal = lab.command(|draft| command::abort_canary(draft, web));
    assert!(
        refusal
            .unwrap_err()
            .to_string()
            .contains("service rollback web")
    );
    for _ in 0..600 {
        lab.step();
        if lab.canary_state(web) == Some(CanaryState::Closing) {
            assert!(lab.releases(web).ends_with("canary-1:2"));
        } else {
            assert_eq!(lab.releases(web), "1:2 2:2");
        }
    }
    assert_eq!(
        (lab.canary_state(web), lab.state.canary_tasks(web).count()),
        (None, 0)
    );
}

#[test]
fn a_canary_ends_with_a_promotion_that_fails() {
    for action in [FailureAction::Pause, FailureAction::Rollback] {
        let mut spec = spec("web", 2);
        spec.update.failure_action = action;
        let (mut lab, web) = Lab::with_canary(spec, SETTINGS);
        lab.command(|draft| command::promote_canary(draft, web).unwrap());
        lab.decide();
        let new = lab.state.tasks_of(web).find(|task| task.update.is_some());
        lab.fail_task(&new.unwrap().clone());
        assert_eq!(lab.canary_state(web), None, "{action:?}");
    }
}

#[test]
fn a_failed_task_aborts_its_canary_and_keeps_its_log_until_the_next_one() {
    let (mut lab, web) = Lab::with_canary(spec("web", 1), SETTINGS);
    let task = lab.canary_task(web);
    lab.fail_task(&task);
    lab.pass(20 * SECOND);
    let reason = "task web.canary-1 has failed: exit 1".to_owned();
    assert_eq!(lab.canary_state(web), Some(CanaryState::Aborted(reason)));
    assert_eq!(
        Vec::from_iter(lab.state.canary_tasks(web).map(|kept| kept.id)),
        [task.id]
    );
    assert!(lab.state.get::<TaskEndings>(web).is_none() && lab.problems().is_empty());
    let refusal = lab.command(|draft| command::promote_canary(draft, web));
    assert!(
        refusal
            .unwrap_err()
            .to_string()
            .contains("has been aborted")
    );

    lab.start_canary(web, release, SETTINGS).unwrap();
    lab.pass(2 * SECOND);
    assert_eq!(lab.releases(web), "1:1 canary-1:2");
    assert_eq!(lab.state.canary_tasks(web).count(), 1);
}

#[test]
fn a_canary_outlasts_a_scale_a_drain_a_lost_node_and_the_leader_but_not_its_service() {
    let (mut lab, web) = Lab::with_canary(spec("web", 1), SETTINGS);
    let scale = command::Verb::Scale {
        id: web,
        replicas: 2,
        keeps_previous: true,
    };
    lab.command(|draft| command::admit(draft, scale).unwrap());
    let node = lab.canary_task(web).node.unwrap();
    let drain = |node: &mut Node| node.spec.availability = Availability::Drain;
    lab.command(|draft| draft.change(node, drain));
    lab.pass(5 * SECOND);
    lab.leader = Leader::new(&lab.state);
    let lost_task = lab.canary_task(web);
    let lost = lost_task.node.unwrap();
    lab.agents.remove(&lost);
    lab.pass(90 * SECOND);
    lab.fail_task(&lost_task);
    assert_eq!(lab.releases(web), "1:1 2:1 canary-1:2");
    assert!(![node, lost].contains(&lab.canary_task(web).node.unwrap()));

    lab.command(|draft| command::remove_service(draft, web).unwrap());
    lab.pass(2 * SECOND);
    assert!(
        lab.state
            .all::<Task>()
            .all(|task| task.desired == TaskState::Remove)
    );
}

#[test]
fn ten_errors_above_the_limit_abort_the_canary_that_has_made_them() {
    let mut routed = spec("web", 1);
    routed
        .labels
        .insert(ServiceSpec::HTTP.to_owned(), "a.test=80".to_owned());
    let settings = CanarySettings {
        max_errors: Some(200),
        ..SETTINGS
    };
    for (requests, errors, is_earlier, expected) in [
        (9, 9, false, "1:1 canary-1:2"),
        (500, 10, false, "1:1 canary-1:2"),
        (499, 10, true, "1:1 canary-1:2"),
        (499, 10, false, "1:1"),
    ] {
        let (mut lab, web) = Lab::with_canary(routed.clone(), settings);
        assert_eq!(
            lab.canary_task(web).attachments.len(),
            1,
            "it is on the ingress network"
        );
        let started = lab.stored(web).canary.as_ref().unwrap().started;
        let started = if is_earlier { Time(1) } else { started };
        lab.command(|draft| command::judge_canary(draft, web, started, requests, errors));
        lab.pass(SECOND);
        assert_eq!(lab.releases(web), expected, "{errors} of {requests}");
    }
}

#[test]
fn a_canary_is_refused_where_it_could_harm_or_would_prove_nothing() {
    type Edit = fn(&mut ServiceSpec);
    let web = |edit: Edit| {
        let mut spec = spec("web", 1);
        edit(&mut spec);
        spec
    };
    let rows: [(ServiceSpec, Edit, &str); 9] = [
        (spec("web", 0), release, "no replicas"),
        (
            web(|_| {}),
            |spec| spec.task = with_directory("web", "/srv/web").task,
            "one writer",
        ),
        (web(|spec| spec.mode = Mode::Global), release, "global"),
        (web(|spec| spec.mode = Mode::GlobalJob), release, "a job"),
        (
            web(|spec| spec.endpoint.mode = model::EndpointMode::RoundRobin),
            release,
            "dnsrr",
        ),
        (with_volumes("db", 1, &["data"]), release, "one writer"),
        (
            web(|_| {}),
            |spec| spec.task = with_volumes("web", 1, &["data"]).task,
            "one writer",
        ),
        (web(|_| {}), |_| {}, "state a change"),
        (
            web(|_| {}),
            |spec| spec.mode = Mode::Replicated { replicas: 5 },
            "only the tasks",
        ),
    ];
    for (spec, edit, expected) in rows {
        let (mut lab, id) = Lab::running_service(spec);
        let refusal = lab.start_canary(id, edit, SETTINGS).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let (mut lab, id) = Lab::running_service(web(|_| {}));
    for (settings, expected) in [
        (
            CanarySettings {
                max_errors: Some(1),
                ..SETTINGS
            },
            "no route",
        ),
        (
            CanarySettings {
                share: 101,
                ..SETTINGS
            },
            "at most 100%",
        ),
        (
            CanarySettings {
                replicas: 0,
                ..SETTINGS
            },
            "1 to 100",
        ),
    ] {
        let refusal = lab.start_canary(id, release, settings).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    lab.start_canary(id, release, SETTINGS).unwrap();
    assert!(
        lab.start_canary(id, release, SETTINGS)
            .unwrap_err()
            .contains("has a canary")
    );
    lab.command(|draft| command::promote_canary(draft, id).unwrap());
    lab.decide();
    let restart: Edit = |spec| spec.task.force += 1;
    assert!(
        lab.start_canary(id, restart, SETTINGS)
            .unwrap_err()
            .contains("has not finished")
    );
}

#[test]
fn the_volumes_of_a_canarys_image_do_not_become_those_of_its_service() {
    let (mut lab, web) = Lab::with_canary(spec("web", 1), SETTINGS);
    let (before, task) = (lab.stored(web), lab.canary_task(web));
    let status = TaskStatus {
        unnamed_volumes: vec!["/data".to_owned()],
        ..task.status.clone()
    };
    lab.leader
        .handle_status(task.node.unwrap(), task.id, status);
    lab.decide();
    assert_eq!(lab.stored(web), before);
}

#[test]
fn a_scale_to_zero_leaves_no_canary_with_all_the_traffic() {
    let (mut lab, web) = Lab::with_canary(spec("web", 1), SETTINGS);
    let scale = command::Verb::Scale {
        id: web,
        replicas: 0,
        keeps_previous: true,
    };
    lab.command(|draft| command::admit(draft, scale).unwrap());
    lab.decide();
    assert_eq!(lab.releases(web), "");
}

#[test]
fn the_same_spec_from_another_client_leaves_the_canary_open() {
    let (mut lab, web) = Lab::with_canary(spec("web", 1), SETTINGS);
    let service = lab.stored(web);
    let (mut spec, version) = (service.spec.clone(), service.meta.version);
    spec.task.placement.platforms = vec![node(1).description.platform];
    lab.command(|draft| command::update_service(draft, web, version, spec).unwrap());
    lab.pass(SECOND);
    assert_eq!(lab.canary_state(web), Some(CanaryState::Open));
}
