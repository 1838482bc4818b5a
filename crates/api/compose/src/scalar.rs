//! Numbers and durations in the spellings of YAML and Go.

use std::time::Duration;

use api::{DurationSyntax, parse_duration};

/// An integer of YAML 1.1: `0440` is octal, and `1_000` is 1000.
pub(crate) fn integer(text: &str) -> Option<i64> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if !unsigned.starts_with(|it: char| it.is_ascii_digit()) {
        return None;
    }
    let digits = unsigned.replace('_', "").to_ascii_lowercase();
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ if digits.starts_with('0') => (8, digits.as_str()),
        _ => (10, digits.as_str()),
    };
    let number = i64::try_from(u64::from_str_radix(digits, radix).ok()?).ok()?;
    Some(if text.starts_with('-') {
        -number
    } else {
        number
    })
}

pub(crate) fn number(text: &str) -> Option<f64> {
    let number = text.replace('_', "").parse::<f64>().ok();
    number.filter(|it| it.is_finite() && !text.starts_with('_'))
}

/// The text that Docker Compose makes of an unquoted number: `1.10` is `1.1`.
pub(crate) fn respelled(text: &str) -> Option<String> {
    if let Some(integer) = integer(text) {
        return Some(integer.to_string());
    }
    if let Ok(large @ 0x8000_0000_0000_0000..) = text.parse::<u64>() {
        return Some(large.to_string());
    }
    let number = number(text)?;
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        -4..6 => number.to_string(),
        exponent => format!("{digits}e{exponent:+03}"),
    })
}

/// A duration of Go, with days and weeks: `1m30s`, `1.5h`.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    let time = parse_duration(text, DurationSyntax::Compose).ok();
    time.filter(|it| u64::try_from(it.as_nanos()).is_ok())
}

/// A duration as Go prints it.
pub(crate) fn duration_text(time: Duration) -> String {
    let (minutes, seconds) = (time.as_secs() / 60, time.as_secs() % 60);
    let rest = Duration::new(seconds, time.subsec_nanos());
    let fraction = format!("{seconds}.{:09}", rest.subsec_nanos());
    let seconds = fraction.trim_end_matches('0').trim_end_matches('.');
    match minutes {
        0 if time.is_zero() => "0s".to_owned(),
        0 => format!("{rest:?}"),
        1..60 => format!("{minutes}m{seconds}s"),
        60.. => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_reads_back() {
        for text in ["0s", "1.5µs", "100ms", "10s", "1m0s", "1m10.25s", "26h3m0s"] {
            assert_eq!(duration(text).map(duration_text).as_deref(), Some(text));
        }
        for bad in [
            "",
            "5",
            "s",
            "-1s",
            "1y",
            "1s1",
            "1.2.3s",
            "99999999999999w",
        ] {
            assert_eq!(duration(bad), None, "{bad}");
        }
    }

    #[test]
    fn other_texts_are_no_numbers() {
        for text in [
            "22:22", "1.2.3", "inf", "nan", "_1", "1e400", "-", "0x", "é1",
        ] {
            assert_eq!(respelled(text), None, "{text}");
        }
    }
}
