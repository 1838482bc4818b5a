//! Signals by the names that people give them.

use std::str::FromStr;

use nix::sys::signal;

/// A signal for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal(u8);

/// A text that names no signal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid signal: {0}")]
pub struct NoSignal(String);

impl Signal {
    /// Asks to end.
    pub const TERM: Self = Self(15);
    /// Ends the task and whatever it has started, at once.
    pub const KILL: Self = Self(9);

    /// Its number on Linux.
    #[must_use]
    pub const fn number(self) -> u8 {
        self.0
    }
}

impl FromStr for Signal {
    type Err = NoSignal;

    /// Reads `SIGTERM`, `term` or `15`.
    fn from_str(text: &str) -> Result<Self, NoSignal> {
        let name = text.to_uppercase();
        let known = match name.parse::<i32>() {
            Ok(number) => signal::Signal::try_from(number),
            Err(_) if name.starts_with("SIG") => name.parse(),
            Err(_) => format!("SIG{name}").parse(),
        };
        known
            .ok()
            .and_then(|signal| u8::try_from(signal as i32).ok())
            .map(Self)
            .ok_or_else(|| NoSignal(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_is_a_name_or_a_number() {
        for text in ["SIGTERM", "term", "15"] {
            assert_eq!(text.parse(), Ok(Signal::TERM));
        }
        assert_eq!("0".parse::<Signal>(), Err(NoSignal("0".into())));
        assert!("SIGSIGTERM".parse::<Signal>().is_err());
    }
}
