//! Numbered releases, their outcomes, and the release that a rollback restores.

use super::others::{change_web, release, running_release};
use super::*;
use crate::object::{Outcome, Update, UpdateState};

/// An event in the life of a stack.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// A deploy that sees its tasks run.
    Good(&'static str),
    /// A deploy whose client leaves after its last step. Its tasks run.
    Detached(&'static str),
    /// The same, but its update is paused.
    Failed(&'static str),
    /// A deploy that ends before its last step.
    Interrupted(&'static str),
    /// A deploy that is refused.
    Refused,
    /// An update by another client.
    Other(&'static str),
    Scale,
    Rollback,
    RollbackTo(u64),
}

fn after(mut world: World, events: &[Event]) -> World {
    for event in events {
        let last = DeployStep {
            is_last: true,
            hold: new_hold(&world),
            ..only("web")
        };
        match *event {
            Event::Good(name) => drop(deploy(&mut world, &release(name))),
            Event::Detached(name) => drop(step(&mut world, &release(name), &last)),
            Event::Failed(name) => {
                world
                    .ask(|draft| deploy_stack(draft, SHOP, &release(name), &last))
                    .unwrap();
                let (id, started) = (web(&world).id, world.time);
                let update = Update {
                    state: UpdateState::Paused,
                    started,
                    ended: None,
                    message: String::new(),
                };
                world.decide(|draft| {
                    draft.change(id, |web: &mut Service| web.update = Some(update))
                });
                converge(&mut world, TaskState::Complete);
            }
            Event::Interrupted(name) => drop(step(
                &mut world,
                &release(name),
                &DeployStep {
                    is_last: false,
                    ..last
                },
            )),
            Event::Refused => drop(step(
                &mut world,
                &Revision::default(),
                &DeployStep::default(),
            )),
            Event::Other(name) => {
                change_web(&mut world, |spec| {
                    spec.task.process.hostname = Some(name.to_owned())
                });
                converge(&mut world, TaskState::Complete);
            }
            Event::Scale => change_web(&mut world, |spec| {
                spec.mode = Mode::Replicated { replicas: 2 }
            }),
            Event::Rollback => drop(roll_back(&mut world)),
            Event::RollbackTo(number) => drop(roll_back_within(
                &mut world,
                StackRollback {
                    to: Some(number),
                    ..BACK
                },
            )),
        }
    }
    world
}

fn history(world: &World) -> &StackHistory {
    world.state.named::<StackHistory>(SHOP).unwrap()
}

#[test]
fn a_rollback_restores_the_newest_good_release_before_the_running_one() {
    use Event::{Detached, Failed, Good, Interrupted, Other, Refused, Rollback, RollbackTo, Scale};
    let table: [(&[Event], &str); 15] = [
        (&[Good("b"), Refused, Rollback], "a"),
        (&[Good("b"), Refused, Good("b")], "a"),
        (&[Good("b")], "a"),
        (&[Good("b"), Good("b")], "a"),
        (&[Good("b"), Scale], "a"),
        (&[Good("b"), Failed("c"), Failed("d")], "b"),
        (&[Failed("b"), Good("c")], "a"),
        (&[Detached("b"), Good("c")], "b"),
        (&[Interrupted("b"), Good("c")], "a"),
        (&[Good("b"), Refused], "b"),
        (&[Good("b"), Other("x")], "b"),
        (&[Other("x"), Good("c")], "x"),
        (&[Good("b"), Good("c"), Rollback], "a"),
        (&[Good("b"), Rollback, Good("c")], "a"),
        (
            &[
                Good("b"),
                Good("c"),
                RollbackTo(1),
                RollbackTo(3),
                Good("d"),
            ],
            "c",
        ),
    ];
    for (events, expected) in table {
        let world = after(world(), &[&[Good("a")], events, &[Rollback]].concat());
        assert_eq!(running_release(&world), expected, "{events:?}");
    }
}

#[test]
fn the_leader_records_the_outcome_of_a_release_without_its_client() {
    let world = after(
        world(),
        &[
            Event::Detached("a"),
            Event::Failed("b"),
            Event::Interrupted("c"),
            Event::Good("d"),
        ],
    );
    let releases = history(&world).releases.iter();
    assert_eq!(
        Vec::from_iter(releases.map(|release| (release.number, release.outcome.clone()))),
        [
            (1, Outcome::Good),
            (2, Outcome::Failed("the update of web is paused".to_owned())),
            (3, Outcome::Unfinished),
            (4, Outcome::Good),
        ]
    );
}

#[test]
fn a_refused_deploy_leaves_a_release_to_settle() {
    let mut world = after(world(), &[Event::Good("a")]);
    let last = DeployStep {
        is_last: true,
        ..only("web")
    };
    world
        .ask(|draft| deploy_stack(draft, SHOP, &release("b"), &last))
        .unwrap();
    let world = after(world, &[Event::Refused]);
    assert_eq!(history(&world).release(2).unwrap().outcome, Outcome::Good);
    assert_eq!(running_release(&after(world, &[Event::Rollback])), "b");
}

#[test]
fn the_leader_finishes_a_rollback_whose_client_has_left() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    let mut second = shop("b");
    second.networks[0].spec.name = "front".parse().unwrap();
    deploy(&mut world, &second);
    world
        .ask(|draft| roll_back_stack(draft, SHOP, BACK))
        .unwrap();
    assert_eq!(names::<Network>(&world), ["back", "front"]);
    converge(&mut world, TaskState::Complete);
    converge(&mut world, TaskState::Complete);
    assert!(!history(&world).is_unfinished());
    assert_eq!(objects(&world), ["web", "back", "password"]);
}

#[test]
fn no_rollback_makes_a_failed_release_good() {
    let mut world = after(
        world(),
        &[Event::Good("a"), Event::Failed("x"), Event::Rollback],
    );
    let request = StackRollback {
        to: Some(2),
        ..BACK
    };
    let (_, text) = world.refusal(|draft| roll_back_stack(draft, SHOP, request));
    assert!(
        text.starts_with("release 2 of stack shop has failed"),
        "{text}"
    );
}

#[test]
fn failed_deploys_displace_no_good_release() {
    let failures = [Event::Failed("x"), Event::Failed("y")].repeat(8);
    let world = after(world(), &[&[Event::Good("a")][..], &failures].concat());
    let numbers = Vec::from_iter(
        history(&world)
            .releases
            .iter()
            .map(|release| release.number),
    );
    assert!(numbers[0] == 1 && numbers.len() <= 12, "{numbers:?}");
    assert_eq!(world.state.all::<SavedRevision>().count(), numbers.len());
    let mut world = after(world, &[Event::Rollback]);
    assert_eq!(running_release(&world), "a");
    let request = StackRollback {
        to: Some(2),
        ..BACK
    };
    let (_, text) = world.refusal(|draft| roll_back_stack(draft, SHOP, request));
    assert!(text.starts_with("stack shop has no release 2"), "{text}");
}

#[test]
fn the_previous_revision_of_format_9_becomes_a_release() {
    let old = || {
        let events = [Event::Good("b"), Event::Interrupted("c")];
        let mut world = after(World::with_nodes(1), &events);
        let mut history = StackHistory::clone(history(&world));
        world.decide(|draft| {
            let saved = history.rollback_target().unwrap().revision.unwrap();
            history.previous = Some(draft.get::<SavedRevision>(saved).unwrap().revision.clone());
            for release in history.releases.drain(..) {
                release
                    .revision
                    .into_iter()
                    .for_each(|id| draft.remove::<SavedRevision>(id));
            }
            (history.is_deploying, history.running) = (true, 0);
            draft.put(history);
        });
        world.raise_from_format_9();
        world
    };
    assert_eq!(running_release(&after(old(), &[Event::Rollback])), "b");

    let world = old();
    let world = after(world, &[Event::Good("d"), Event::Rollback]);
    assert_eq!(running_release(&world), "b");
    assert_eq!(
        (history(&world).releases.len(), &history(&world).previous),
        (3, &None)
    );
}
