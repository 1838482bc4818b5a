//! Numbers of bytes as people write them.

use super::Decimal;

/// A text is no number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SizeError {
    /// It does not begin with a number.
    #[error("expected a number such as 64m")]
    Number,
    /// The number has another unit.
    #[error("expected one of the units b, k, m, g, t and p")]
    Unit,
    /// It exceeds 2⁶⁴ − 1.
    #[error("the size is too large")]
    TooLarge,
}

/// Reads a number of bytes: `64m`, `64MB` and `64MiB` are 64 · 2²⁰. A fraction, as in `1.5g`, is rounded down to bytes.
///
/// # Errors
/// When the text is no number, or has an unknown unit.
pub fn parse_size(text: &str) -> Result<u64, SizeError> {
    let lower = text.to_ascii_lowercase();
    let digits = lower.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let shift = match &lower[digits.len()..] {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        "p" | "pb" | "pib" => 50,
        _ => return Err(SizeError::Unit),
    };
    let digits = digits.strip_prefix('+').unwrap_or(digits).trim_end();
    let number = Decimal::parse(digits).ok_or(SizeError::Number)?;
    let bytes = number.times(1 << shift).and_then(|it| it.try_into().ok());
    bytes.ok_or(SizeError::TooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_powers_of_1024() {
        for (text, size) in [
            ("5", 5),
            ("64m", 64 << 20),
            ("1KiB", 1024),
            ("2Gb", 2 << 30),
            ("1.5g", 3 << 29),
            (".3 kB", 307),
            ("+1  k", 1024),
        ] {
            assert_eq!(parse_size(text), Ok(size), "{text}");
        }
        assert_eq!(parse_size("m"), Err(SizeError::Number));
        assert_eq!(parse_size(""), Err(SizeError::Number));
        assert_eq!(parse_size("-1"), Err(SizeError::Number));
        assert_eq!(parse_size("1.5.1g"), Err(SizeError::Number));
        assert_eq!(parse_size("1e"), Err(SizeError::Unit));
        assert_eq!(parse_size("99999999999t"), Err(SizeError::TooLarge));
    }
}
