//! The other writers of a task's volumes on its node.

use anyhow::{Result, bail};
use control::command::has_many_writers;
use control::{Assignment, Service, Task, Volume};
use images::ProcessDefaults;
use model::Id;
use model::spec::Process;

use super::{Host, unnamed};

/// A standalone container that writes a volume which is meant for one task.
struct Writer {
    container: Id,
    /// `None` if a release before 0.10.0 has started it.
    program: Option<String>,
    command: Vec<String>,
    volume: String,
}

fn standalone(host: &Host, task: Id) -> Vec<Writer> {
    let (assignment, volumes) = (host.assigned.get(), &host.volumes);
    if assignment
        .get::<Task>(task)
        .is_some_and(|it| shares_volumes(&assignment, it))
    {
        return Vec::new();
    }
    let written = assignment
        .all::<Volume>()
        .filter(|it| it.users.get(&task).is_some_and(|it| it.writes));
    let own = written.filter(|it| {
        volumes
            .find(&it.name)
            .is_ok_and(|it| !has_many_writers(&it.settings.labels))
    });
    let writers = own.flat_map(|volume| {
        let writer = |(container, program, command)| Writer {
            container,
            program,
            command,
            volume: volume.name.clone(),
        };
        volumes
            .standalone_writers(&volume.name)
            .into_iter()
            .map(writer)
    });
    writers.collect()
}

/// Whether the service of a task states that others write its volumes, too.
pub(crate) fn shares_volumes(assignment: &Assignment, task: &Task) -> bool {
    let service = assignment.get::<Service>(task.service);
    service.is_some_and(|it| has_many_writers(&it.spec.labels))
}

/// Refuses a task that would run the program of a container on that container's files, as one that is to replace it.
pub(super) fn check(
    host: &Host,
    task: Id,
    (process, image): (&Process, &ProcessDefaults),
) -> Result<()> {
    for Writer {
        container,
        program,
        command,
        volume,
    } in standalone(host, task)
    {
        let process = runtime::with_image(process.clone(), image);
        let is_same = match program.zip(process.program()) {
            Some((one, other)) => Process::is_same_program(&one, &other),
            None => command.ends_with(
                &[
                    process
                        .container
                        .and_then(|it| it.entrypoint)
                        .unwrap_or_default(),
                    process.command,
                ]
                .concat(),
            ),
        };
        if is_same {
            bail!(
                "container {:.12} runs the same program on volume {volume}: two writers can damage the data; stop the container",
                container.container_id()
            );
        }
    }
    Ok(())
}

/// A remark for each container that runs another program.
pub(super) fn remarks(host: &Host, task: Id) -> Vec<String> {
    let remark = |it: Writer| {
        format!(
            "beside container {:.12}, which writes volume {}, too",
            it.container.container_id(),
            it.volume
        )
    };
    standalone(host, task).into_iter().map(remark).collect()
}

/// The volumes of which a task is the one writer: those that it claims, and for the first replica on a node those that
/// the node owns and no task has. A scale back to one keeps that replica.
pub(super) fn sole(host: &Host, task: &Task) -> Vec<String> {
    let assignment = host.assigned.get();
    let mut all = unnamed::claimed(&assignment, task.id);
    let is_first = assignment
        .tasks()
        .all(|it| it.service != task.service || it.slot >= task.slot || !it.is_wanted());
    let owned = assignment
        .all::<Volume>()
        .filter(|it| it.owner == task.node && it.users.is_empty());
    let mounts = || task.spec.process.container.iter().flat_map(|it| &it.mounts);
    let owned = owned
        .filter(|volume| is_first && mounts().any(|it| it.volume_name() == Some(&volume.name)));
    let is_free = |it: &String| {
        host.executor
            .volume_users()
            .is_ok_and(|users| !users.contains_key(it))
    };
    all.extend(owned.map(|it| it.name.clone()).filter(is_free));
    all
}
