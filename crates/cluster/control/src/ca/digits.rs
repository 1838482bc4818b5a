//! Large numbers in base 36, as in tokens.

const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// 36⁵⁰ is more than 2²⁵⁶.
pub(super) const LENGTH: usize = 50;

/// Encodes a big-endian number with leading zeros.
pub(super) fn write(mut number: [u8; 32]) -> String {
    let mut digits = [b'0'; LENGTH];
    for place in digits.iter_mut().rev() {
        let mut rest: u16 = 0;
        for byte in &mut number {
            let part = rest << 8 | u16::from(*byte);
            *byte = u8::try_from(part / 36).expect("the rest was less than 36");
            rest = part % 36;
        }
        *place = DIGITS[usize::from(rest)];
    }
    digits.map(char::from).iter().collect()
}

/// Decodes a number; `None` unless [`write`] can have encoded it.
pub(super) fn read(text: &str) -> Option<[u8; 32]> {
    let mut number = [0; 32];
    if text.len() != LENGTH {
        return None;
    }
    for digit in text.bytes() {
        let digit = DIGITS.iter().position(|known| *known == digit)?;
        let mut carry = u16::try_from(digit).ok()?;
        for byte in number.iter_mut().rev() {
            let [high, low] = (u16::from(*byte) * 36 + carry).to_be_bytes();
            *byte = low;
            carry = high.into();
        }
        if carry > 0 {
            return None;
        }
    }
    Some(number)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_are_encoded_with_the_usual_digits() {
        let mut number = [0; 32];
        number[31] = 35;
        assert_eq!(write(number), format!("{}z", "0".repeat(49)));
        number[30] = 1;
        assert_eq!(write(number), format!("{}83", "0".repeat(48)));
    }

    #[test]
    fn what_is_no_number_of_256_bits_is_refused() {
        for text in ["", "1", &"z".repeat(50), &"A".repeat(50), &"0".repeat(51)] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_number_reads_back(number: [u8; 32]) {
            prop_assert_eq!(read(&write(number)), Some(number));
        }
    }
}
