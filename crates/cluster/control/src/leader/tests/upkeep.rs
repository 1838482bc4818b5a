//! Scheduled jobs and rebalancing.

use model::spec::{Availability, Mode, UpdateOrder};

use super::*;
use crate::object::{Cluster, Service, Slot};

const SINGLE: Mode = Mode::ReplicatedJob {
    concurrent: 1,
    total: 1,
};
const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn each_due_time_starts_one_run_whoever_leads_and_missed_ones_start_one() {
    let mut lab = Lab::new(1);
    let job = every_minute(&mut lab, SINGLE);
    let runs = |lab: &Lab| lab.state.get::<Service>(job).unwrap().iteration;
    for _ in 0..180 {
        lab.leader = Leader::new(&lab.state);
        lab.pass(MINUTE / 60);
        lab.running(job)
            .iter()
            .for_each(|it| end(&mut lab, it, TaskState::Failed));
    }
    assert_eq!((runs(&lab), lab.state.tasks_of(job).count()), (3, 3));
    lab.pass(5 * MINUTE);
    assert_eq!(runs(&lab), 4);
    for _ in 0..3 {
        lab.running(job)
            .iter()
            .for_each(|it| end(&mut lab, it, TaskState::Complete));
        lab.pass(MINUTE / 60);
    }
    assert_eq!(runs(&lab), 5);
}

#[test]
fn no_run_overlaps_one_on_a_drained_node_that_falls_silent() {
    let mut lab = Lab::new(2);
    let job = every_minute(&mut lab, SINGLE);
    lab.pass(2 * MINUTE);
    let node = lab.running(job)[0].node.unwrap();
    lab.command(|draft| {
        draft.change(node, |it: &mut Node| {
            it.spec.availability = Availability::Drain
        })
    });
    lab.agents.remove(&node);
    lab.pass(5 * MINUTE);
    assert!(lab.state.is_down(node));
    assert_eq!(lab.state.tasks_of(job).count(), 1);
}

#[test]
fn no_task_moves_off_a_node_that_is_paused_meanwhile() {
    let (mut lab, _) = piled_up(&[6]);
    lab.command(|draft| command::rebalance(draft, &[]).unwrap());
    for node in [1, 2] {
        lab.command(|draft| {
            draft.change(Id::new(node), |it: &mut Node| {
                it.spec.availability = Availability::Pause
            })
        });
    }
    lab.pass(MINUTE);
    assert_eq!(loads(&lab), [3, 3, 0]);
}

#[test]
fn global_job_leaves_the_task_of_a_silent_node_running_and_names_the_node() {
    let mut lab = Lab::new(3);
    let (job, silent) = (every_minute(&mut lab, Mode::GlobalJob), Id::new(3));
    lab.pass(2 * MINUTE);
    lab.agents.remove(&silent);
    for _ in 0..3 {
        lab.pass(MINUTE);
        for task in lab.running(job).iter().filter(|it| it.node != Some(silent)) {
            end(&mut lab, task, TaskState::Complete);
        }
    }
    let runs = lab.state.get::<Service>(job).unwrap().runs.clone().unwrap();
    assert!(
        runs.last
            .unwrap()
            .error
            .ends_with(&lab.state.node_name(silent))
    );
    assert_eq!(loads(&lab)[2], 1);
}

#[test]
fn run_outlives_new_constraints_and_holds_up_the_job_that_replaces_its_own() {
    let mut lab = Lab::new(2);
    let job = every_minute(&mut lab, SINGLE);
    lab.pass(2 * MINUTE);
    let node = lab.running(job)[0].node.unwrap();
    lab.command(|draft| {
        draft.change(job, |it: &mut Service| {
            it.spec
                .task
                .placement
                .constraints
                .push("node.hostname==none".parse().unwrap())
        });
        draft.change(node, |it: &mut Node| {
            drop(it.spec.labels.insert("a".to_owned(), String::new()))
        });
    });
    lab.pass(MINUTE);
    assert!(lab.running(job)[0].is_wanted());

    lab.agents.remove(&node);
    lab.command(|draft| draft.remove::<Service>(job));
    let again = every_minute(&mut lab, SINGLE);
    lab.pass(3 * MINUTE);
    let name = lab.state.get::<Service>(again).unwrap().spec.name.as_str();
    let problems = lab.problems();
    let reason = &problems
        .iter()
        .find(|problem| problem.object == name)
        .unwrap()
        .cause;
    assert!(reason.contains("a removed job"), "{reason}");
}

#[test]
fn a_hung_run_fails_at_its_time_limit_and_the_schedule_goes_on() {
    for mode in [SINGLE, Mode::GlobalJob] {
        let mut lab = Lab::new(1);
        let mut spec = limited(mode, "10s");
        spec.labels
            .insert(ServiceSpec::SCHEDULE.to_owned(), "@every 1m".to_owned());
        spec.task.restart.max_attempts = 3;
        let job = create_after_upgrade(&mut lab, spec);
        // The first time is due after 20 s.
        lab.pass(Duration::from_secs(29));
        assert!(lab.running(job)[0].is_wanted());
        lab.leader = Leader::new(&lab.state);
        lab.pass(Duration::from_secs(2));
        let runs = lab.state.get::<Service>(job).unwrap().runs.clone().unwrap();
        assert_eq!(
            runs.last.unwrap().error,
            "the run has exceeded its time limit of 10s"
        );
        let states = lab.state.tasks_of(job).map(|task| task.status.state);
        assert!(states.eq([TaskState::Failed]));
        lab.pass(Duration::from_secs(55));
        assert_eq!(lab.running(job)[0].iteration, 2);
    }
}

#[test]
fn a_success_that_is_reported_after_the_time_limit_counts() {
    for (is_scheduled, is_node_down) in [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut lab = Lab::new(1);
        let mut spec = limited(SINGLE, "10s");
        if is_scheduled {
            spec.labels
                .insert(ServiceSpec::SCHEDULE.to_owned(), "manual".to_owned());
        }
        let job = create_after_upgrade(&mut lab, spec);
        if is_scheduled {
            lab.command(|draft| command::run_job(draft, job).unwrap());
        }
        lab.pass(Duration::from_secs(1));
        let task = lab.running(job)[0].clone();
        let agents = std::mem::take(&mut lab.agents);
        if is_node_down {
            lab.pass(MINUTE);
        } else {
            lab.time = lab.time.after(Duration::from_secs(10));
            lab.leader = Leader::new(&lab.state);
            lab.decide();
        }
        assert!(
            lab.state
                .get::<Task>(task.id)
                .unwrap()
                .status
                .has_timed_out()
        );
        end(&mut lab, &task, TaskState::Complete);
        lab.agents = agents;
        lab.pass(Duration::from_secs(5));
        let state = lab.state.get::<Task>(task.id).unwrap().status.state;
        assert_eq!((state, lab.problems()), (TaskState::Complete, Vec::new()));
    }
}

#[test]
fn neither_restarts_nor_further_slots_nor_waiting_prolong_a_run() {
    let (concurrent, total) = (1, 3);
    for constraint in ["node.hostname!=none", "node.hostname==none"] {
        let mut lab = Lab::new(1);
        let mut spec = limited(Mode::ReplicatedJob { concurrent, total }, "1m");
        spec.task
            .placement
            .constraints
            .push(constraint.parse().unwrap());
        let job = create_after_upgrade(&mut lab, spec);
        for second in 1..=70 {
            lab.pass(MINUTE / 60);
            for task in lab.running(job) {
                end(&mut lab, &task, TaskState::Failed);
            }
            let goes_on = lab.state.tasks_of(job).any(|task| task.is_wanted());
            assert_eq!(goes_on, second <= 60, "{constraint} after {second} s");
        }
        let last = lab
            .state
            .tasks_of(job)
            .max_by_key(|task| task.age())
            .unwrap();
        assert!(last.status.has_timed_out(), "{:?}", last.status);
        assert_eq!(
            (last.slot, last.status.state),
            (Slot::Number(1), TaskState::Failed)
        );
    }
}

#[test]
fn a_global_job_without_a_schedule_gives_a_later_node_its_whole_time() {
    let mut lab = Lab::new(2);
    let set = |lab: &mut Lab, availability| {
        lab.command(|draft| {
            draft.change(Id::new(2), |node: &mut Node| {
                node.spec.availability = availability
            });
        });
    };
    set(&mut lab, Availability::Pause);
    create_after_upgrade(&mut lab, limited(Mode::GlobalJob, "10s"));
    lab.pass(MINUTE / 4);
    set(&mut lab, Availability::Active);
    lab.pass(MINUTE / 10);
    assert_eq!(loads(&lab), [0, 1, 0]);
    lab.pass(MINUTE / 10);
    assert_eq!(loads(&lab), [0; 3]);
}

#[test]
fn bad_time_limits_are_refused() {
    for (spec, refusal) in [
        (limited(SINGLE, "soon"), "is no duration"),
        (limited(Mode::Global, "1m"), "only a job"),
    ] {
        let lab = Lab::new(1);
        let mut draft = Draft::new(&lab.state, lab.time, 1);
        let error = command::create_service(&mut draft, spec).unwrap_err();
        assert!(error.to_string().contains(refusal), "{error}");
    }
}

#[test]
fn restored_cluster_repeats_no_run() {
    let mut lab = Lab::new(1);
    let job = every_minute(&mut lab, SINGLE);
    lab.pass(5 * MINUTE);
    lab.command(|draft| backups::inherit(draft, &cluster(), None));
    lab.decide();
    let job = lab.state.get::<Service>(job).unwrap();
    assert!(job.is_idle() && job.iteration == 1 && loads(&lab) == [0; 3]);
}

#[test]
fn the_fewest_tasks_move_and_none_stops_before_its_successor_runs() {
    let (mut lab, services) = piled_up(&[6, 2, 2, 2]);
    let plan = lab.command(|draft| command::rebalance(draft, &[]).unwrap());
    assert_eq!(plan.moves.values().flatten().count(), 4);
    for _ in 0..200 {
        lab.leader = Leader::new(&lab.state);
        lab.step();
        assert!(
            lab.running(services[0])
                .iter()
                .filter(|it| it.is_wanted())
                .count()
                >= 6
        );
    }
    assert_eq!(loads(&lab), [4, 4, 4]);
}

#[test]
fn single_replicas_move_only_if_they_update_start_first() {
    let (mut lab, services) = piled_up(&[1; 6]);
    let plan = lab.command(|draft| command::rebalance(draft, &[]).unwrap());
    assert!(plan.moves.is_empty());
    assert_eq!(plan.skipped[&services[0]], crate::Unmovable::StopFirst);
    for id in &services {
        lab.command(|draft| {
            draft.change(*id, |service: &mut Service| {
                service.spec.update.order = UpdateOrder::StartFirst
            });
        });
    }
    let plan = lab.command(|draft| command::rebalance(draft, &[]).unwrap());
    assert_eq!(plan.moves.len(), 2);
    for _ in 0..100 {
        lab.step();
        assert!(services.iter().all(|id| !lab.running(*id).is_empty()));
    }
    assert_eq!(loads(&lab), [2, 2, 2]);
}

#[test]
fn a_successor_that_fails_leaves_the_old_tasks_running() {
    let (mut lab, services) = piled_up(&[6]);
    lab.command(|draft| command::rebalance(draft, &[]).unwrap());
    lab.pass(MINUTE / 60);
    let successor = lab.state.tasks_on(Id::new(3)).next().unwrap().clone();
    end(&mut lab, &successor, TaskState::Failed);
    lab.pass(MINUTE);
    assert_eq!(loads(&lab), [3, 3, 0]);
    let service = lab.state.get::<Service>(services[0]).unwrap();
    assert!(
        service.rebalance.as_ref().unwrap().error.contains("failed") && service.update.is_none()
    );
}

#[test]
fn a_node_gets_tasks_after_five_minutes_unless_it_keeps_failing() {
    let (mut lab, _) = piled_up(&[6]);
    lab.command(|draft| draft.change(cluster().id, |it: &mut Cluster| it.spec.rebalance = true));
    for expected in [2, 2, 0] {
        lab.pass(4 * MINUTE);
        assert_eq!(loads(&lab)[2], 0);
        lab.pass(2 * MINUTE);
        assert_eq!(loads(&lab)[2], expected);
        let lost = lab.agents.remove_entry(&Id::new(3));
        lab.pass(MINUTE);
        lab.agents.extend(lost);
        let Node {
            id,
            description,
            status,
            ..
        } = node(3);
        lab.leader.handle_session(
            id,
            description,
            Origin {
                address: status.address,
                authority: status.authority,
            },
            lab.time,
        );
    }
}

fn every_minute(lab: &mut Lab, mode: Mode) -> Id {
    let mut spec = spec("job", 1);
    spec.mode = mode;
    spec.labels
        .insert(ServiceSpec::SCHEDULE.to_owned(), "* * * * *".to_owned());
    lab.command(|draft| command::create_service(draft, spec).unwrap())
}

fn limited(mode: Mode, limit: &str) -> ServiceSpec {
    let mut spec = spec("job", 1);
    spec.mode = mode;
    spec.labels
        .insert(ServiceSpec::RUN_TIMEOUT.to_owned(), limit.to_owned());
    spec
}

fn create_after_upgrade(lab: &mut Lab, spec: ServiceSpec) -> Id {
    lab.command(|draft| draft.raise(formats::Format::NEWEST));
    lab.command(|draft| command::create_service(draft, spec).unwrap())
}

/// Services with so many replicas, on two of three nodes.
fn piled_up(replicas: &[u64]) -> (Lab, Vec<Id>) {
    let mut lab = Lab::new(3);
    let set = |lab: &mut Lab, availability| {
        lab.command(|draft| {
            draft.change(Id::new(3), |it: &mut Node| {
                it.spec.availability = availability
            })
        })
    };
    set(&mut lab, Availability::Pause);
    let specs = replicas
        .iter()
        .enumerate()
        .map(|(index, it)| spec(&format!("web{index}"), *it));
    let services = specs
        .map(|it| lab.command(|draft| command::create_service(draft, it).unwrap()))
        .collect();
    lab.pass(MINUTE / 30);
    set(&mut lab, Availability::Active);
    (lab, services)
}

fn loads(lab: &Lab) -> [usize; 3] {
    [1, 2, 3].map(|it| {
        lab.state
            .tasks_on(Id::new(it))
            .filter(|it| it.is_wanted())
            .count()
    })
}

fn end(lab: &mut Lab, task: &Task, state: TaskState) {
    lab.leader.handle_status(
        task.node.unwrap(),
        task.id,
        TaskStatus {
            state,
            ..TaskStatus::default()
        },
    );
    lab.decide();
}
