//! Durations in the notation of Go, and its extensions.

use std::time::Duration;

use super::Decimal;
use DurationSyntax::{Compose, Go, Words};

/// The notations of a duration; each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DurationSyntax {
    /// `1m30s` or `1.5h`, with units up to hours. Each part has at most 2⁶⁴ − 1 nanoseconds.
    Go,
    /// Also days and weeks: `1w2d`.
    Compose,
    /// Also words, blanks, months and years, in parts of any size: `1year 2 days`.
    Words,
}

/// A text is no duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// It is empty.
    #[error("value was empty")]
    Empty,
    /// No number begins at this byte.
    #[error("expected number at {0}")]
    Number(usize),
    /// This byte belongs to no number and no unit.
    #[error("invalid character at {0}")]
    Character(usize),
    /// This number has no unit.
    #[error("time unit needed, for example {0}sec or {0}ms")]
    NoUnit(String),
    /// The syntax does not have this unit.
    #[error(
        "unknown time unit {0:?}, supported units: ns, us/µs, ms, sec, min, hours, days, weeks, months, years (and few variations)"
    )]
    Unit(String),
    /// It exceeds the range of the syntax, or of [`Duration`].
    #[error("number is too large")]
    TooLarge,
}

const SECOND: u64 = 1_000_000_000;

/// Reads a duration, rounded down to nanoseconds. `0` needs no unit.
///
/// # Errors
/// When the text is no sequence of numbers with units of the syntax.
pub fn parse_duration(text: &str, syntax: DurationSyntax) -> Result<Duration, DurationError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let is_blank = |it: char| syntax == Words && it.is_whitespace();
    let is_numeric = |it: char| it.is_ascii_digit() || it == '.' || is_blank(it);
    let is_letter = |it: char| it.is_ascii_alphabetic() || it == 'µ' || it == 'μ';
    let offset = |rest: &str| text.len() - rest.len();
    let (mut sum, mut rest) = (None, text);
    while !rest.chars().all(is_blank) {
        let (digits, after) = split_while(rest, is_numeric);
        let digits = digits.replace(is_blank, "");
        let number = Decimal::parse(&digits).ok_or(DurationError::Number(offset(rest)))?;
        let (name, after) = split_while(after, is_letter);
        if after.starts_with(|it| !is_numeric(it)) {
            return Err(DurationError::Character(offset(after)));
        }
        let unit = match unit(name) {
            Some((nanos, least)) if least <= syntax => nanos,
            _ if name.is_empty() => return Err(DurationError::NoUnit(number.whole.to_owned())),
            _ => return Err(DurationError::Unit(name.to_owned())),
        };
        let nanos = number
            .times(unit)
            .filter(|it| syntax == Words || *it <= u64::MAX.into());
        let total = nanos.and_then(|it| add(sum.unwrap_or_default(), it));
        (sum, rest) = (Some(total.ok_or(DurationError::TooLarge)?), after);
    }
    sum.ok_or(DurationError::Empty)
}

fn split_while(text: &str, takes: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|it| !takes(it)).unwrap_or(text.len()))
}

/// The nanoseconds of a unit, and the first syntax that has it. A month has 30.44 days, and a year 365.25.
fn unit(name: &str) -> Option<(u64, DurationSyntax)> {
    let nanos = match name {
        "ns" | "nsec" | "nanos" => 1,
        "us" | "µs" | "μs" | "usec" => 1_000,
        "ms" | "msec" | "millis" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600 * SECOND,
        "d" | "day" | "days" => 86_400 * SECOND,
        "w" | "wk" | "wks" | "week" | "weeks" => 604_800 * SECOND,
        "M" | "month" | "months" => 2_630_016 * SECOND,
        "y" | "yr" | "yrs" | "year" | "years" => 31_557_600 * SECOND,
        _ => return None,
    };
    let syntax = match name {
        "ns" | "us" | "µs" | "ms" | "s" | "m" | "h" => Go,
        // The Greek letter: nodes of 0.11.0 read only the micro sign in log options.
        "d" | "w" | "μs" => Compose,
        _ => Words,
    };
    Some((nanos, syntax))
}

fn add(sum: Duration, nanos: u128) -> Option<Duration> {
    let second = u128::from(SECOND);
    let (seconds, nanos) = ((nanos / second).try_into(), (nanos % second).try_into());
    sum.checked_add(Duration::new(seconds.ok()?, nanos.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_syntax_includes_those_before_it() {
        for (text, millis, least) in [
            ("0", 0, Go),
            ("1m30s", 90_000, Go),
            (".5s1.ms", 501, Go),
            ("2000µs", 2, Go),
            ("1500µs500μs", 2, Compose),
            ("1w0.5d", 648_000_000, Compose),
            (" 1 hour 2min ", 3_720_000, Words),
            ("1y1M", 34_187_616_000, Words),
            ("6000000h", 21_600_000_000_000, Words),
        ] {
            for syntax in [Go, Compose, Words] {
                let expected = (least <= syntax).then(|| Duration::from_millis(millis));
                assert_eq!(parse_duration(text, syntax).ok(), expected, "{text}");
            }
        }
    }

    #[test]
    fn an_error_names_its_cause() {
        for (text, expected) in [
            (" ", DurationError::Empty),
            ("-1s", DurationError::Number(0)),
            ("1.2.3s", DurationError::Number(0)),
            ("1m,2s", DurationError::Character(2)),
            ("1m30", DurationError::NoUnit("30".to_owned())),
            ("1x", DurationError::Unit("x".to_owned())),
            ("99999999999999w", DurationError::TooLarge),
        ] {
            assert_eq!(parse_duration(text, Words), Err(expected), "{text}");
        }
    }
}
