//! Messages on standard error: errors, warnings and notes.
//!
//! A message says what failed, why, and the next command. The text may come from other machines, so its control
//! characters are escaped.

use std::io::{self, Write as _};

use crate::output::plain;

/// Reports that the command, or a part of it, has failed.
pub(crate) fn error(text: &str) {
    print(Level::Error, text);
}

/// Reports a risk or a problem that does not fail the command.
pub(crate) fn warning(text: &str) {
    print(Level::Warning, text);
}

/// Reports progress or plain information.
pub(crate) fn note(text: &str) {
    print(Level::Note, text);
}

#[derive(Clone, Copy)]
enum Level {
    Error,
    Warning,
    Note,
}

fn print(level: Level, text: &str) {
    // A closed standard error is no reason to stop, and the exit code reports a failure, too.
    let _ = writeln!(io::stderr(), "{}", line(level, text));
}

fn line(level: Level, text: &str) -> String {
    let prefix = match level {
        Level::Error => "netctl: error: ",
        Level::Warning => "netctl: warning: ",
        Level::Note => "",
    };
    format!("{prefix}{}", plain(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_warnings_and_notes_look_different() {
        assert_eq!(line(Level::Error, "no quorum"), "netctl: error: no quorum");
        assert_eq!(
            line(Level::Warning, "no backup"),
            "netctl: warning: no backup"
        );
        assert_eq!(line(Level::Note, "installing"), "installing");
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(line(Level::Note, "a\rb"), r"a\rb");
    }
}
