//! A line of progress.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};

/// One line on standard error: on a terminal it is written over, elsewhere each text is written once.
#[derive(Default)]
pub(super) struct Line {
    shown: String,
    written: BTreeSet<String>,
}

impl Line {
    pub(super) fn show(&mut self, text: &str) {
        if self.shown == text {
            return;
        }
        text.clone_into(&mut self.shown);
        let (mut out, shown) = (io::stderr(), crate::output::plain(text));
        // Nothing is left to be done when messages cannot be written.
        let _ = if out.is_terminal() {
            write!(out, "\r\x1b[K{shown}")
        } else if self.written.insert(text.to_owned()) {
            writeln!(out, "{shown}")
        } else {
            Ok(())
        };
    }

    /// Shows several texts: on a terminal side by side, elsewhere each on a line of its own.
    pub(super) fn show_all(&mut self, texts: &[&str]) {
        if io::stderr().is_terminal() {
            return self.show(&texts.join(" | "));
        }
        texts.iter().for_each(|text| self.show(text));
    }

    /// Makes room on a terminal for other output.
    pub(super) fn clear(&mut self) {
        let mut out = io::stderr();
        if out.is_terminal() && !std::mem::take(&mut self.shown).is_empty() {
            let _ = write!(out, "\r\x1b[K");
        }
    }

    pub(super) fn end(&self) {
        let mut out = io::stderr();
        if out.is_terminal() && !self.shown.is_empty() {
            let _ = writeln!(out);
        }
    }
}
