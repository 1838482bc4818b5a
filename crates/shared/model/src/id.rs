//! Names that nobody chose.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Identifies an object for ever; a random number. Written as 25 digits of base 36, as Swarm does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Id(u128);

/// A string that is no identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an identifier has 25 characters of 0-9 and a-z")]
pub struct BadId;

/// 36²⁵ is more than 2¹²⁸.
const LENGTH: usize = 25;
const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

impl Id {
    /// The identifier of a random number.
    #[must_use]
    pub const fn new(random: u128) -> Self {
        Self(random)
    }

    /// A new identifier that can name a container, from the first suitable number that `random` returns.
    ///
    /// The first 12 digits of a container's ID are its host name. If none of them is a letter, as for one number in 281,
    /// resolvers take the name for an IPv4 address, and programs in the container cannot look up their own name.
    pub fn draw(mut random: impl FnMut() -> u128) -> Self {
        loop {
            let number = random();
            let host_name = &number.to_be_bytes()[..6];
            if host_name.iter().any(|byte| byte >> 4 > 9 || byte & 0xf > 9) {
                return Self(number);
            }
        }
    }

    /// The random number.
    #[must_use]
    pub const fn get(self) -> u128 {
        self.0
    }

    /// The same as the ID of a container: 64 hexadecimal digits, as Docker's clients expect.
    #[must_use]
    pub fn container_id(self) -> String {
        // The second half only fills the place.
        let rest = self.0.rotate_left(61) ^ (self.0 >> 7);
        format!("{:032x}{rest:032x}", self.0)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        let mut text = [b'0'; LENGTH];
        for place in text.iter_mut().rev() {
            let digit = usize::try_from(rest % 36).expect("less than 36");
            *place = DIGITS[digit];
            rest /= 36;
        }
        f.pad(std::str::from_utf8(&text).expect("digits"))
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Id {
    type Err = BadId;

    fn from_str(text: &str) -> Result<Self, BadId> {
        if text.len() != LENGTH {
            return Err(BadId);
        }
        let mut number: u128 = 0;
        for byte in text.bytes() {
            let digit = DIGITS.iter().position(|digit| *digit == byte);
            let digit = digit.and_then(|digit| u128::try_from(digit).ok());
            let shifted = number.checked_mul(36).ok_or(BadId)?;
            number = shifted.checked_add(digit.ok_or(BadId)?).ok_or(BadId)?;
        }
        Ok(Self(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identifier_reads_back_from_its_digits() {
        for number in [0, 1, 35, 36, 1 << 77, u128::MAX] {
            let text = Id::new(number).to_string();
            assert_eq!((text.len(), text.parse()), (25, Ok(Id::new(number))));
        }
    }

    #[test]
    fn a_drawn_identifier_gives_no_numeric_host_name() {
        let numeric = 0x6232_5163_4675_ffff_ffff_ffff_ffff_ffff;
        for (number, host_name) in [(0xa << 124, "a00000000000"), (0xa << 80, "00000000000a")] {
            let mut numbers = [numeric, 0, number].into_iter();
            let id = Id::draw(|| numbers.next().unwrap());
            assert_eq!(&id.container_id()[..12], host_name);
        }
    }

    #[test]
    fn what_is_no_number_of_128_bits_is_refused() {
        for text in ["", "1", &"z".repeat(25), &"A".repeat(25), &"0".repeat(26)] {
            assert_eq!(text.parse::<Id>(), Err(BadId), "{text}");
        }
    }
}
