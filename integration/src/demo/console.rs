//! Output of the demo, with a count of its checks.

use std::io::{IsTerminal, Write};

use anyhow::{Context, Result};

/// Prints to standard output.
pub(super) struct Console {
    colours: bool,
    sections: usize,
    checks: usize,
    wrong: usize,
}

impl Console {
    pub(super) fn new() -> Self {
        let colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        Self {
            colours,
            sections: 0,
            checks: 0,
            wrong: 0,
        }
    }

    /// Starts a section.
    pub(super) fn section(&mut self, title: &str) -> Result<()> {
        self.sections += 1;
        let title = format!("{}. {title}", self.sections);
        let rule = "─".repeat(title.chars().count());
        self.say(&self.coloured("1", &format!("\n{title}\n{rule}")))
    }

    /// Prints a paragraph.
    pub(super) fn say(&self, text: &str) -> Result<()> {
        let mut out = std::io::stdout().lock();
        writeln!(out, "{text}").context("write to standard output")?;
        out.flush().context("write to standard output")
    }

    /// Prints a command.
    pub(super) fn command(&self, text: &str) -> Result<()> {
        self.say(&self.coloured("36", &format!("  $ {text}")))
    }

    /// Prints the output of a command.
    pub(super) fn output(&self, text: &str) -> Result<()> {
        let lines: Vec<String> = text
            .trim_end()
            .lines()
            .map(|line| format!("    {line}"))
            .collect();
        self.say(&lines.join("\n"))
    }

    /// Runs a check and prints its result.
    pub(super) fn check(&mut self, what: &str, test: impl FnOnce() -> Result<()>) -> Result<()> {
        self.checks += 1;
        match test() {
            Ok(()) => self.say(&format!("  {} {what}", self.coloured("32", "✓"))),
            Err(error) => {
                self.wrong += 1;
                self.say(&format!(
                    "  {} {what}: {error:#}",
                    self.coloured("31", "✗ FAILED:")
                ))
            }
        }
    }

    /// Number of failed checks, and of all checks.
    pub(super) fn outcome(&self) -> (usize, usize) {
        (self.wrong, self.checks)
    }

    fn coloured(&self, code: &str, text: &str) -> String {
        if self.colours {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }
}
