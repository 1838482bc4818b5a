//! Sizes and durations as people write them: a decimal number with a unit.

mod duration;
mod size;

pub use duration::{DurationError, DurationSyntax, parse_duration};
pub use size::{SizeError, parse_size};

/// A number such as `15`, `1.5`, `1.` or `.5`.
#[derive(Clone, Copy)]
struct Decimal<'a> {
    whole: &'a str,
    fraction: &'a str,
}

impl<'a> Decimal<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let mut digits = whole.bytes().chain(fraction.bytes());
        let is_number = digits.clone().next().is_some() && digits.all(|it| it.is_ascii_digit());
        is_number.then_some(Self { whole, fraction })
    }

    /// Multiplies by a unit, and rounds down. `None` on overflow.
    fn times(self, unit: u64) -> Option<u128> {
        let scaled = |digit: u8| u128::from(digit - b'0') * u128::from(unit);
        let whole = self
            .whole
            .bytes()
            .map(scaled)
            .try_fold(0_u128, |sum, it| sum.checked_mul(10)?.checked_add(it))?;
        let fraction = self.fraction.bytes().map(scaled);
        whole.checked_add(fraction.rfold(0, |sum, it| (sum + it) / 10))
    }
}
