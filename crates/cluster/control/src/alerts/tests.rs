use std::time::Duration;

use model::spec::{Labels, SecretSpec};

use super::*;
use crate::command::{self, CommandError};
use crate::object::{AlertMessages, AlertPurpose};
use crate::testing::World;

const SECOND: Duration = Duration::from_secs(1);

fn problem(name: &str, since: Time, effect_of: Option<&str>) -> Problem {
    Problem {
        key: format!("service/{name}"),
        code: Code::TasksMissing,
        object: name.to_owned(),
        title: String::new(),
        cause: String::new(),
        since,
        is_critical: false,
        next: String::new(),
        next_on: None,
        effect_of: effect_of.map(|cause| format!("service/{cause}")),
        task: None,
    }
}

fn purpose(format: AlertFormat, after: Duration) -> AlertPurpose {
    AlertPurpose::Problems(AlertMessages {
        format,
        after,
        has_output: true,
    })
}

fn create_secret(world: &mut World) -> Id {
    let spec = SecretSpec {
        name: "url".to_owned(),
        labels: Labels::new(),
        data: vec![1],
        is_template: false,
    };
    world
        .ask(|draft| command::create_secret(draft, spec))
        .unwrap()
}

/// A cluster with an alert after three seconds.
fn cluster(format: AlertFormat) -> (World, Id) {
    let mut world = World::with_nodes(1);
    world.decide(|draft| draft.raise(formats::Format::NEWEST));
    let url = create_secret(&mut world);
    let creating =
        |draft: &mut Draft| command::create_alert(draft, "ops", url, purpose(format, 3 * SECOND));
    let alert = world.ask(creating).unwrap();
    (world, alert)
}

/// One second of the driver, which keeps nothing between its ticks. Returns the delivered message.
fn tick(world: &mut World, alert: Id, problems: &[Problem], is_up: bool) -> Owed {
    let last = world.time;
    world.decide(|draft| _ = record(draft, problems, last));
    let message = owed(&world.state, world.state.get(alert).unwrap(), world.time);
    if !message.is_empty() {
        let result = is_up.then_some(()).ok_or("down");
        world.decide(|draft| note_delivery(draft, alert, &message, result));
    }
    world.wait(SECOND);
    if is_up { message } else { Owed::default() }
}

#[test]
fn a_receiver_hears_once_of_the_beginning_and_of_the_end() {
    // Each column is a second. `x` is a problem, `X` a critical one, `e` an effect, `!` a receiver that is down, `+` and `-` are messages.
    for (course, receiver, expected) in [
        ("xxxxxx..", "        ", "   +  - "),
        ("xxx.x", "     ", "   - "),
        ("xx.xx.xx.", "         ", "         "),
        ("xxxx.xxxx.", "          ", "   +-   +-"),
        (
            "xxxxXXXXxxxxXXXX.",
            "                 ",
            "   +   +        -",
        ),
        ("xXxXxX.", "       ", "   +  -"),
        ("eeeeee..", "        ", "        "),
        ("eeeexx..", "        ", "        "),
        ("eeeexxxx.", "         ", "       +-"),
        ("xxxxee..", "        ", "   +  - "),
        ("xxxxxxx..", "  !!!    ", "     + - "),
        ("xxxxx...", "   !!!! ", "       -"),
        ("xxxx....", "    !!! ", "   +   -"),
    ] {
        let (mut world, alert) = cluster(AlertFormat::Json);
        let seconds = course
            .chars()
            .zip(receiver.chars())
            .map(|(state, receiver)| {
                let cause = (state == 'e').then_some("db");
                let present = Problem {
                    is_critical: state == 'X',
                    ..problem("web", Time(0), cause)
                };
                let problems = Vec::from_iter((state != '.').then_some(present));
                let message = tick(&mut world, alert, &problems, receiver == ' ');
                match (message.open.len(), message.ended.len()) {
                    (0, 0) => ' ',
                    (1, 0) => '+',
                    (0, 1) => '-',
                    _ => '?',
                }
            });
        assert_eq!(String::from_iter(seconds), expected, "{course}");
        tick(&mut world, alert, &[], true);
        assert_eq!(world.state.all::<ProblemRecord>().count(), 0, "{course}");
    }
}

#[test]
fn a_thousand_problems_are_one_text_or_ten_documents() {
    let problems =
        Vec::from_iter((0..1000).map(|number| problem(&format!("s{number}"), Time(0), None)));
    for (format, expected) in [
        (AlertFormat::Slack, vec![1000]),
        (AlertFormat::Json, vec![100; 10]),
    ] {
        let (mut world, alert) = cluster(format);
        let sizes = (0..15).map(|_| tick(&mut world, alert, &problems, true).open.len());
        assert_eq!(Vec::from_iter(sizes.filter(|size| *size > 0)), expected);
    }
}

#[test]
fn the_records_for_a_dead_receiver_are_bounded_and_go_with_it() {
    let (mut world, alert) = cluster(AlertFormat::Slack);
    let problems =
        Vec::from_iter((0..1500).map(|number| problem(&format!("s{number}"), Time(0), None)));
    for present in [&problems[..], &[], &problems, &[]] {
        tick(&mut world, alert, present, false);
        world.wait(10 * SECOND);
    }
    assert_eq!(world.state.all::<ProblemRecord>().count(), MAX_ENDED);
    world.decide(|draft| draft.remove::<Alert>(alert));
    world.decide(|draft| _ = record(draft, &[], Time(0)));
    assert_eq!(world.state.all::<ProblemRecord>().count(), 0);
}

#[test]
fn an_alert_keeps_its_secret() {
    let create = |world: &mut World, name: &str, url, after| -> Result<Id, CommandError> {
        world
            .ask(|draft| command::create_alert(draft, name, url, purpose(AlertFormat::Json, after)))
    };
    let (mut world, alert) = cluster(AlertFormat::Json);
    let url = world.state.get::<Alert>(alert).unwrap().url_secret;
    for (name, url, after, text) in [
        ("OPS", url, SECOND, "already exists"),
        ("a b", url, SECOND, "name"),
        ("chat", url, Duration::ZERO, "between 1 s and 24 h"),
        ("chat", Id::new(9), SECOND, "not found"),
    ] {
        let refusal = create(&mut world, name, url, after)
            .unwrap_err()
            .to_string();
        assert!(refusal.contains(text), "{refusal}");
    }
    let (_, refusal) = world.refusal(|draft| command::remove_secret(draft, url));
    assert!(refusal.contains("netctl alert rm ops"), "{refusal}");
}

#[test]
fn a_restored_cluster_sends_nothing_until_a_test() {
    let (mut world, alert) = cluster(AlertFormat::Json);
    let problems = [problem("web", Time(0), None)];
    let sent = |world: &mut World| {
        (0..5)
            .map(|_| tick(world, alert, &problems, true).open.len())
            .sum::<usize>()
    };
    assert_eq!(sent(&mut world), 1);
    world.decide(command::suspend_alerts);
    assert_eq!(sent(&mut world), 0);
    world.decide(|draft| note_delivery(draft, alert, &Owed::default(), Ok(())));
    assert_eq!(sent(&mut world), 1);
}

#[test]
fn no_end_is_posted_before_the_service_has_its_tasks() {
    let (mut world, alert) = cluster(AlertFormat::Json);
    let web = crate::testing::service(10, "web", 1);
    world.put(crate::testing::task(11, &web, 1));
    world.put(web);
    for _ in 0..5 {
        tick(&mut world, alert, &[problem("web", Time(0), None)], true);
    }
    assert!(tick(&mut world, alert, &[], true).is_empty());
    world.decide(|draft| {
        draft.change(Id::new(11), |task: &mut crate::Task| {
            task.status.state = crate::TaskState::Running
        })
    });
    assert_eq!(tick(&mut world, alert, &[], true).ended.len(), 1);
}

#[test]
fn a_lost_quorum_is_posted_once_and_its_end_even_without_its_beginning() {
    // Each column is a second. `x` lacks the quorum, `!` is a receiver that is down, `+` and `-` are messages.
    for (course, receiver, expected) in [
        ("xxxxxx..", "        ", "   +  - "),
        ("xx.xx.xx.", "         ", "         "),
        ("xxxx.xxxx.", "          ", "   +-   +-"),
        ("xxxxxxxx.", "   !!    ", "      + -"),
        ("xxxxx....", "   !!    ", "      -  "),
    ] {
        let (world, alert) = cluster(AlertFormat::Json);
        let alert = world.state.get::<Alert>(alert).unwrap();
        let (mut line, mut lost) = (Line::default(), None);
        let seconds = course.chars().zip(receiver.chars()).zip(1..);
        let messages = seconds.map(|((state, receiver), second)| {
            let now = Time(second * 1000);
            lost = (state == 'x').then(|| lost.unwrap_or(now));
            if line.outage_due(alert, lost).is_some_and(|due| due <= now) {
                line.note_outage(problem("quorum", now, None));
            }
            let (step, mark) = match line.next(lost.is_none(), now) {
                Some(step @ Step::QuorumLost) => (step, '+'),
                Some(step @ Step::QuorumBack(..)) => (step, '-'),
                Some(Step::Recorded) | None => return ' ',
            };
            line.start(step, now);
            if receiver == '!' {
                line.fail(Duration::ZERO, now);
                return ' ';
            }
            line.succeed();
            mark
        });
        assert_eq!(String::from_iter(messages), expected, "{course}");
    }
}

#[test]
fn pauses_double_up_to_a_minute_and_a_receiver_may_ask_for_ten() {
    let mut line = Line::default();
    let mut pause = |asked| {
        line.fail(asked * SECOND, Time(0));
        (1..).find(|second| line.next(true, Time(second * 1000)).is_some())
    };
    let pauses = [0, 0, 0, 0, 0, 0, 0, 0, 90, 86_400].map(|asked| pause(asked).unwrap());
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 90, 600]);
}

#[test]
fn the_records_are_settled_only_when_each_has_its_problem() {
    let (mut world, alert) = cluster(AlertFormat::Json);
    let problems = [problem("web", Time(0), None)];
    let is_settled = |world: &World, problems: &[Problem]| {
        record(
            &mut Draft::new(&world.state, world.time, 0),
            problems,
            Time(0),
        )
    };
    assert!(is_settled(&world, &[]) && !is_settled(&world, &problems));
    for _ in 0..5 {
        tick(&mut world, alert, &problems, true);
    }
    assert!(is_settled(&world, &problems) && !is_settled(&world, &[]));
    // The record stays while the receiver is owed the end.
    tick(&mut world, alert, &[], false);
    assert!(!is_settled(&world, &[]));
}
