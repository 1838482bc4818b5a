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

    /// Reads `SIGTERM`, `term`, `15` or `SIGRTMIN+3`.
    fn from_str(text: &str) -> Result<Self, NoSignal> {
        let name = text.to_uppercase();
        let number = name.parse().ok();
        let number = number.or_else(|| by_name(name.strip_prefix("SIG").unwrap_or(&name)));
        let number = number.filter(|it| matches!(it, 1..=31 | RTMIN..=RTMAX));
        number.map(Self).ok_or_else(|| NoSignal(text.to_owned()))
    }
}

/// The real-time signals that glibc leaves to programs.
const RTMIN: u8 = 34;
const RTMAX: u8 = 64;

fn by_name(name: &str) -> Option<u8> {
    let real_time = match name.split_at_checked("RTMIN+".len()) {
        Some(("RTMIN+", offset)) => RTMIN.checked_add(offset.parse().ok()?),
        Some(("RTMAX-", offset)) => RTMAX.checked_sub(offset.parse().ok()?),
        _ => None,
    };
    let usual = match name {
        "RTMIN" => return Some(RTMIN),
        "RTMAX" => return Some(RTMAX),
        "CLD" => "CHLD",
        "IOT" => "ABRT",
        "POLL" => "IO",
        name => name,
    };
    let usual = format!("SIG{usual}").parse::<signal::Signal>().ok();
    let usual = usual.and_then(|it| u8::try_from(it as i32).ok());
    usual.or(real_time.filter(|it| *it >= RTMIN))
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
        for text in ["SIGRTMIN+3", "rtmax-27", "37"] {
            assert_eq!(text.parse(), Ok(Signal(37)));
        }
        for text in ["SIGSIGTERM", "32", "65", "RTMIN+31", "RTMAX-55"] {
            assert!(text.parse::<Signal>().is_err(), "{text}");
        }
    }
}
