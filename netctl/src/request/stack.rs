//! Translates subcommands for stacks into requests.

use super::managed::{self, LogsOf, TasksOf};
use super::{List, Question};
use crate::args::stack::{Source, StackLogs, StackVerb, Waiting, Wanted};
use crate::output::{Format, TemplateError};

/// A command that reads a stack's files, or changes the stack.
#[derive(Debug)]
pub(crate) enum StackRequest {
    /// Make the stack match its files.
    Deploy(Wanted, Builds, Waiting),
    /// Show the changes of a deploy.
    Diff { wanted: Wanted, exit_code: bool },
    /// Restore the previous revision.
    RollBack(String, Waiting),
    /// Remove these stacks.
    Remove(Vec<String>),
    /// Check the files, and show them.
    Config { source: Source, quiet: bool },
}

/// The images that a deploy builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Builds {
    /// All that have `build`.
    All,
    /// Those that do not exist, or have `pull_policy: build`.
    Missing,
    /// No image.
    None,
}

pub(super) fn question(verb: StackVerb) -> Result<Question, TemplateError> {
    let (format, request) = match verb {
        StackVerb::Ls(list) => return Ok(Question::List(List::Stacks, list.read()?)),
        StackVerb::Services { stack, list } => {
            return Ok(Question::List(
                List::StackServices(stack.name),
                list.read()?,
            ));
        }
        StackVerb::Ps {
            stack,
            filter,
            list,
        } => {
            let tasks = List::Tasks(TasksOf::Stack(stack.name), filter);
            return Ok(Question::List(tasks, list.read()?));
        }
        StackVerb::Logs(StackLogs { logs, services }) => {
            return managed::logs(logs, |name| LogsOf::Stack(name, services));
        }
        StackVerb::Deploy {
            wanted,
            build,
            no_build,
            waiting,
        } => {
            let builds = match (build, no_build) {
                (true, _) => Builds::All,
                (_, true) => Builds::None,
                _ => Builds::Missing,
            };
            (
                waiting.format.clone(),
                StackRequest::Deploy(wanted, builds, waiting),
            )
        }
        StackVerb::Diff {
            wanted,
            exit_code,
            format,
        } => (format, StackRequest::Diff { wanted, exit_code }),
        StackVerb::Rollback { stack, waiting } => (
            waiting.format.clone(),
            StackRequest::RollBack(stack.name, waiting),
        ),
        StackVerb::Rm { names, format } => (format, StackRequest::Remove(names)),
        StackVerb::Config {
            source,
            format,
            quiet,
        } => (
            Some(format).filter(|it| it == "json"),
            StackRequest::Config { source, quiet },
        ),
    };
    Ok(Question::Stack(
        Box::new(request),
        Format::parse(format.as_deref())?,
    ))
}
