//! Output of a command that changes a stack: changes on standard output, progress and warnings on standard error.

use std::io::{self, IsTerminal as _, Write};

use api::StackReport;

use crate::failure::Failure;
use crate::message;
use crate::noun::stack::{Outcome, done};
use crate::output::{Format, plain, single};
use crate::run::line::Line;

pub(super) struct Console<'a> {
    pub(super) outcome: Outcome,
    format: &'a Format,
    out: &'a mut dyn Write,
    line: Line,
    is_quiet: bool,
}

impl<'a> Console<'a> {
    pub(super) fn new(format: &'a Format, out: &'a mut dyn Write) -> Self {
        Self {
            outcome: Outcome::default(),
            format,
            out,
            line: Line::default(),
            is_quiet: false,
        }
    }

    pub(super) fn quiet_if(self, is_quiet: bool) -> Self {
        Self { is_quiet, ..self }
    }

    /// Shows a warning once: managers repeat theirs at each step.
    pub(super) fn warn(&mut self, warning: String) {
        if !self.outcome.warnings.contains(&warning) {
            self.line.clear();
            message::warning(&warning);
            self.outcome.warnings.push(warning);
        }
    }

    /// Shows a line of progress that stays.
    pub(super) fn note(&mut self, text: &str) {
        if !self.is_quiet {
            self.line.clear();
            message::note(text);
        }
    }

    /// Shows the services that are waited for: in one line on a terminal, elsewhere each new state in a line of its own.
    pub(super) fn progress(&mut self, states: &[&str]) {
        match states {
            _ if self.is_quiet => {}
            [_, ..] if io::stderr().is_terminal() => {
                // A line that wraps cannot be written over.
                let size = rustix::termios::tcgetwinsize(io::stderr());
                let columns = size
                    .ok()
                    .and_then(|it| it.ws_col.checked_sub(1))
                    .unwrap_or(79);
                let text = plain(&states.join(" | ")).replace(['\n', '\t'], " ");
                self.line
                    .show(&String::from_iter(text.chars().take(columns.into())));
            }
            _ => states.iter().for_each(|it| self.line.show(&plain(it))),
        }
    }

    /// Shows the last state of a service.
    pub(super) fn settled(&mut self, state: &str) {
        if io::stderr().is_terminal() {
            self.note(state);
        } else {
            self.progress(&[state]);
        }
    }

    pub(super) const fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    /// Notes changes that managers have made.
    pub(super) fn record(&mut self, report: StackReport) {
        for warning in report.warnings {
            self.warn(warning);
        }
        if !self.is_quiet && matches!(self.format, Format::Human) {
            self.line.clear();
            // A closed pipe must not end a deploy halfway.
            for change in &report.changes {
                let _ = writeln!(self.out, "{}", done(change));
            }
            let _ = self.out.flush();
        }
        self.outcome.changes.extend(report.changes);
    }

    /// Writes the outcome for programs, also after a failure.
    pub(super) fn conclude(mut self, result: Result<(), Failure>) -> Result<(), Failure> {
        self.line.clear();
        self.outcome.error = result.as_ref().err().map(Failure::explanation);
        let shown = single(&self.outcome, self.format, |_| Vec::new(), &mut self.out);
        result.and(shown.map_err(Failure::from))
    }
}
