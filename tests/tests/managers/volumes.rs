//! A database whose volume is moved around, and the rules for its tasks.

use std::time::Duration;

use control::command::{self, CommandError};
use control::{
    Draft, MoveProgress, MoveState, Service, State, Task, TaskState, Volume, VolumeEvent,
    VolumeReport,
};
use gossip::Rng;
use model::Id;
use model::spec::{Container, Labels, Mount, ServiceSpec, Source};
use tokio::time::sleep;

use crate::world::{AGENTS, MANAGERS, World, node};

const NAME: &str = "data";

/// Moves the volume, and now and then replaces its service by a new one.
pub(crate) async fn operate(world: World) {
    let mut chance = Rng::new(world.chance().number());
    loop {
        sleep(Duration::from_millis(1_000 + chance.below(4_000) as u64)).await;
        let Some(process) = world.process(chance.below(MANAGERS)) else {
            continue;
        };
        let to = (!chance.once_in(4)).then(|| node(MANAGERS + chance.below(AGENTS)));
        let outcome = process.manager.command(|draft| order(draft, to)).await;
        let outcome = outcome.map_err(|error| error.to_string());
        world
            .story()
            .tell(format_args!("volume to {to:?}: {outcome:?}"));
    }
}

fn order(draft: &mut Draft, to: Option<Id>) -> Result<(), CommandError> {
    let service = draft.named::<Service>("db").map(|it| it.id);
    match (service, to) {
        (Some(_), Some(to)) => return command::move_volume(draft, NAME, to).map(drop),
        (Some(service), None) => return command::remove_service(draft, service),
        (None, _) => {}
    }
    let mount = Mount {
        target: "/data".to_owned(),
        is_read_only: false,
        source: Source::Volume {
            name: Some(NAME.to_owned()),
            options: Labels::new(),
            is_empty: false,
            labels: Labels::new(),
        },
        subpath: None,
        recursion: None,
        tmpfs_options: Vec::new(),
        creates_source: false,
    };
    let mut spec = ServiceSpec::new("db".parse().unwrap(), &["serve"]);
    spec.task.process.container = Some(Box::new(Container {
        image: "db".to_owned(),
        mounts: vec![mount],
        ..Container::default()
    }));
    command::create_service(draft, spec).map(drop)
}

/// The report of a move's target, which copies at once.
pub(crate) fn report(volume: &Volume, node: Id) -> Option<VolumeReport> {
    let moving = volume.moving.as_ref().filter(|it| it.to == node)?;
    let event = match moving.state {
        MoveState::Copying => VolumeEvent::Copied(MoveProgress::default()),
        MoveState::Verifying => VolumeEvent::Verified,
        MoveState::Copied | MoveState::Stopping | MoveState::Verified => return None,
    };
    Some(VolumeReport {
        volume: volume.id,
        copy: moving.id,
        event,
    })
}

/// At most one task runs: on the owner, and not during the last pass of a move.
pub(crate) fn misused(state: &State) -> Option<String> {
    let runs = |task: &Task| matches!(task.status.state, TaskState::Starting | TaskState::Running);
    let writers = state
        .all::<Task>()
        .filter(|it| it.spec.process.container.is_some() && runs(it));
    let nodes: Vec<_> = writers.map(|it| it.node).collect();
    let volume = state.named::<Volume>(NAME);
    let is_open = |it: &Volume| {
        it.moving
            .as_ref()
            .is_none_or(|it| it.state < MoveState::Verifying)
    };
    let is_right = nodes.is_empty() || volume.is_some_and(|it| is_open(it) && nodes == [it.owner]);
    (!is_right).then(|| format!("tasks on {nodes:?} write {volume:?}"))
}
