//! `netctl run`, `netctl exec` and `netctl container`.

use std::io::{self, IsTerminal as _, Write};

use api::{Client, ClientError, ContainerSpec, ImagePull, NodeApi as _, RestartPolicy, Stop};

use super::each::{change_each, each};
use super::logs::{self, Origin};
use super::print::{self, say, warn};
use super::stream::{End, INTERRUPT, StreamOptions, TERMINATE, converse, passed_signals};
use super::{copy, image, login, usage};
use crate::args::container::{AlterVerb, ContainerVerb, ExecArgs, Pull, Run};
use crate::failure::Failure;
use crate::message;
use crate::noun::container::describe;

/// The status of "no such image".
const NOT_FOUND: u16 = 404;
const BAD_REQUEST: u16 = 400;
/// Exit codes that Docker has for a container or a command that cannot be started.
const NO_CONTAINER: u8 = 125;
const NO_COMMAND: u8 = 126;
const NO_PROGRAM: u8 = 127;
/// After how many signals a user is let go whose container does not end.
const MAX_ENDINGS: usize = 3;
/// As of a program that SIGINT has ended.
const INTERRUPTED: u8 = 130;

/// Whether Ctrl-C ends a command with status 0. It kills a query, and `run` and `exec` handle it themselves.
pub(super) const fn succeeds_on_interrupt(verb: &ContainerVerb) -> bool {
    use ContainerVerb::{Diff, Exec, Inspect, Ls, Run, Stats, Top};
    !matches!(
        verb,
        Ls { .. } | Inspect { .. } | Top(_) | Diff { .. } | Stats(_) | Run(_) | Exec(_)
    )
}

/// Does what was asked, and prints the names of containers.
pub(super) async fn execute(
    client: &Client,
    verb: ContainerVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        ContainerVerb::Ls { filter, list } => {
            let mut all = if filter.tasks {
                client.container_history().await?
            } else {
                client.containers().await?
            };
            all.retain(|it| filter.takes(it));
            print::rows(&all, &list, out)
        }
        ContainerVerb::Inspect { names, format } => {
            let found = each(&names, |name| client.container(name)).await?;
            found.show(&format, describe, out)
        }
        ContainerVerb::Top(it) => print::rows(&client.processes(&it.name).await?, &it.list, out),
        ContainerVerb::Diff { name, list } => {
            print::rows(&client.container_changes(&name).await?, &list, out)
        }
        ContainerVerb::Stats(it) => {
            print::rows(&usage::rates(client, it.names).await?, &it.list, out)
        }
        ContainerVerb::Logs(it) => logs::show(client, Origin::Container, &it, out).await,
        ContainerVerb::Run(run) => start_new(client, *run, out).await,
        ContainerVerb::Create(create) => {
            let pull = create.pull;
            let id = make(client, &create.spec()?, pull).await?;
            say(&[id], out)
        }
        ContainerVerb::Start(it) => {
            change_each(&it.names, |name| client.start_container(name), out).await
        }
        ContainerVerb::Stop(it) => {
            let (names, how) = stop(it);
            change_each(&names, |name| client.stop_container(name, &how), out).await
        }
        ContainerVerb::Restart(it) => {
            let (names, how) = stop(it);
            change_each(&names, |name| client.restart_container(name, &how), out).await
        }
        ContainerVerb::Kill { signal, names } => {
            let kill = |name| client.signal_container(name, &signal);
            change_each(&names.names, kill, out).await
        }
        ContainerVerb::Pause(it) => {
            change_each(&it.names, |name| client.pause_container(name), out).await
        }
        ContainerVerb::Unpause(it) => {
            change_each(&it.names, |name| client.resume_container(name), out).await
        }
        ContainerVerb::Cp { from, to } => copy::copy(client, &from, &to, out).await,
        ContainerVerb::Rm { force, names } => {
            let remove = |name| client.remove_container(name, force);
            change_each(&names.names, remove, out).await
        }
        ContainerVerb::Prune { force } => {
            let mut all = client.containers().await?;
            all.retain(|it| !it.state.is_active());
            let names: Vec<_> = all.into_iter().map(|it| it.id).collect();
            let question = format!("Remove {} containers with their files?", names.len());
            if names.is_empty() || !force && !is_confirmed(&question)? {
                return Ok(());
            }
            change_each(&names, |name| client.remove_container(name, false), out).await
        }
        ContainerVerb::Wait(it) => {
            let wait = async |name: &str| {
                let ended = client.wait_for_container(name, false).await?;
                Ok(ended.exit.unwrap_or_default().to_string())
            };
            each(&it.names, wait).await?.report(out)
        }
        ContainerVerb::Attach { name, terminal } => {
            let container = client.container(&name).await?;
            if !container.state.is_active() {
                let why = "You cannot attach to a stopped container, start it first";
                return Err(Failure::Over(why.to_owned()));
            }
            let stream_options = stream_options(&container.spec);
            stream_options.check()?;
            let streams = client.attach_container(&name).await?;
            ended(converse(streams, stream_options, terminal.detach_keys).await?)
        }
        ContainerVerb::Exec(args) => exec(client, args).await,
        ContainerVerb::Alter(verb) => alter(client, verb, out).await,
    }
}

/// Changes containers, and makes images and archives of them.
async fn alter(client: &Client, verb: AlterVerb, out: &mut impl Write) -> Result<(), Failure> {
    match verb {
        AlterVerb::Export(it) => {
            let name = it.name;
            image::write_archive(it.output, out, async |mut to| {
                let archive = client.export_container(&name).await?;
                client.write_archive(archive, &mut to).await
            })
            .await
        }
        AlterVerb::Commit(it) => {
            let name = it.name.clone();
            let image = client.commit_container(&name, &it.commit()).await?;
            say(&[image.id], out)
        }
        AlterVerb::Rename { name, new } => {
            client.rename_container(&name, &new).await?;
            say(&[new], out)
        }
        AlterVerb::Update(it) => {
            let update = async |name: &str| {
                let container = client.container(name).await?;
                let before = api::ContainerUpdate::of(&container.spec);
                let after =
                    it.applied_to(before.clone())
                        .map_err(|error| ClientError::Refused {
                            status: BAD_REQUEST,
                            reason: api::Reason::Other,
                            message: format!("{name}: {error}"),
                        })?;
                if after != before {
                    warn(&client.update_container(name, &after).await?.warnings);
                }
                if let Some((policy, max)) = it.restart {
                    client.set_restart_policy(name, policy, max).await?;
                }
                Ok(name.to_owned())
            };
            each(&it.names.names, update).await?.report(out)
        }
    }
}

fn stop(args: crate::args::container::Stop) -> (Vec<String>, Stop) {
    let grace_ms = args.time.map(|it| it.saturating_mul(1000));
    let signal = args.signal;
    (args.names.names, Stop { signal, grace_ms })
}

fn stream_options(spec: &ContainerSpec) -> StreamOptions {
    let container = spec.task.container.as_ref();
    StreamOptions {
        is_interactive: spec.open_stdin,
        ends_input: spec.stdin_once,
        has_terminal: container.is_some_and(|it| it.tty),
    }
}

/// This program ends as the process has.
fn ended(end: End) -> Result<(), Failure> {
    match end {
        End::Exit(0) | End::Detached => Ok(()),
        End::Exit(code) => Err(Failure::Exit(u8::try_from(code).unwrap_or(1))),
    }
}

/// Runs a command in a container.
pub(super) async fn exec(client: &Client, args: ExecArgs) -> Result<(), Failure> {
    let exec = args.exec();
    let stream_options = StreamOptions {
        is_interactive: args.interactive,
        ends_input: true,
        has_terminal: exec.tty,
    };
    stream_options.check()?;
    let streams = client.exec(&args.name, &exec).await?;
    let talk = async {
        tokio::select! {
            end = converse(streams, stream_options, args.terminal.detach_keys) => end,
            _ = tokio::signal::ctrl_c() => Err(Failure::Exit(INTERRUPTED)),
        }
    };
    match talk.await {
        Err(Failure::NotStarted(reason)) => {
            message::error(&reason);
            Err(Failure::Exit(NO_COMMAND))
        }
        end => ended(end?),
    }
}

/// Makes a container, starts it, and stays with it unless it is to be left alone.
pub(super) async fn start_new(
    client: &Client,
    run: Run,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let Run {
        detach,
        terminal,
        create,
    } = run;
    let pull = create.pull;
    let mut spec = create.spec()?;
    spec.stdin_once = spec.open_stdin && !detach;
    if !detach {
        stream_options(&spec).check()?;
    }
    let outcome = async {
        let id = make(client, &spec, pull).await?;
        let started = if detach {
            client.start_container(&id).await.map(|_| None)
        } else {
            // The start waits for clients that are attached before it.
            let streams = client.attach_container(&id).await?;
            client.start_container(&id).await.map(|_| Some(streams))
        };
        if started.is_err() && spec.auto_remove {
            // It may be gone already.
            let _ = client.remove_container(&id, true).await;
        }
        Ok::<_, Failure>((id, started?))
    };
    let (id, streams) = match outcome.await {
        Ok(started) => started,
        Err(Failure::Client(error @ ClientError::Refused { .. })) => {
            let reason = error.to_string();
            message::error(&reason);
            return Err(Failure::Exit(code(&reason)));
        }
        Err(error) => {
            message::error(&error.outcome().1.unwrap_or_default());
            return Err(Failure::Exit(NO_CONTAINER));
        }
    };
    let Some(streams) = streams else {
        return say(&[id], out);
    };
    let mut signals = passed_signals().map_err(Failure::Start)?;
    let talk = converse(streams, stream_options(&spec), terminal.detach_keys);
    tokio::pin!(talk);
    let mut endings = 0;
    loop {
        tokio::select! {
            end = &mut talk => {
                let end = end?;
                if spec.restart == RestartPolicy::No && end != End::Detached {
                    // The next command finds it ended, or removed; it may be gone already.
                    let _ = client.wait_for_container(&id, spec.auto_remove).await;
                }
                return ended(end);
            }
            Some(signal) = signals.recv() => {
                // It may have ended just now.
                let _ = client.signal_container(&id, signal).await;
                endings += usize::from([INTERRUPT, TERMINATE].contains(&signal));
                if endings == MAX_ENDINGS {
                    let text = format!("container {id} is still running after {MAX_ENDINGS} signals: end the container with `netctl container kill {id}`");
                    return Err(Failure::Over(text));
                }
            }
        }
    }
}

/// The exit code that Docker's client has for a container that cannot be started.
fn code(reason: &str) -> u8 {
    // As crun and runc say it.
    let reason = reason.to_lowercase();
    let is_missing = reason.contains("executable file") && reason.contains("not found");
    if is_missing || reason.contains("no such file or directory") {
        NO_PROGRAM
    } else if reason.contains("permission denied") {
        NO_COMMAND
    } else {
        NO_CONTAINER
    }
}

/// Asks for confirmation; a script has no terminal and is not asked.
fn is_confirmed(question: &str) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(true);
    }
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [y/N] ");
    asked
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(Failure::Start)?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

/// Makes a container, and pulls its image before if that is needed.
async fn make(client: &Client, spec: &ContainerSpec, pull: Pull) -> Result<String, Failure> {
    if pull == Pull::Always {
        pull_image(client, spec).await?;
    }
    let made = match client.create_container(spec).await {
        Err(ClientError::Refused {
            status: NOT_FOUND, ..
        }) if pull == Pull::Missing => {
            pull_image(client, spec).await?;
            client.create_container(spec).await?
        }
        made => made?,
    };
    warn(&made.warnings);
    Ok(made.id)
}

async fn pull_image(client: &Client, spec: &ContainerSpec) -> Result<(), Failure> {
    let name = spec.task.container.as_ref().map(|it| it.image.clone());
    let name = name.unwrap_or_default();
    let (user, password) = login::credentials(&name).unwrap_or_default();
    let pull = ImagePull {
        name,
        user,
        password,
        ..ImagePull::default()
    };
    image::pull_image(client, &pull).await.map(|_| ())
}
